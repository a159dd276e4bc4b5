#include <stdlib.h>

#include "client/base/mutant.h"
#include "storage/store/store_impl.h"

/* Fills the row cache before clients read the rows. The rows come from the cache that a resize has replaced, from the
 * memtable that is being checkpointed, and from a pass in which a thread reads the whole checkpoint.
 * (1) The last two sources take only room that the cache has never used, so they displace no row that was read.
 * (2) A row is added only if it is the current one: no newer memtable has it, and no checkpoint has ended since.
 * (3) The loop does a bounded step in each turn, and a larger one in each tick. It never reads the checkpoint here. */
enum {
    TICK_BYTES = 1 << 20,
    TURN_BYTES = 64 << 10,
    STEP_SHARE = 32,     /* A step fills at most 1/32 of the cache, which frees only 1/16 at a time. */
    ROW_COST_BYTES = 64, /* A lookup counts as so many bytes of a step. */
    BATCH_ROWS = 16,     /* So many rows are prefetched together. */
    START_SHARE = 64,    /* A pass begins once reads have missed 1/64 of the rows. */
    FETCH_MISSES = 16,   /* A cold read counts as so many misses. */
    WORTH_BYTES = 16 << 20,
    AHEAD_BYTES = 256 << 10, /* A pass requests AHEAD_PAGES pages after every so many bytes of rows. */
    AHEAD_PAGES = 128,
};

struct cache_pass {
    struct job job;
    struct checkpoint *checkpoint;
    bool is_reading;       /* While this is true, the thread owns the fields below. */
    uint64_t view_changes; /* The store had this count of view changes when the read began. */
    size_t bytes_max;      /* One read takes about so many bytes. */
    struct row_key from, next;
    bool is_last;
    struct kv_buf rows; /* Each row is a struct pass_row, followed by its key and its plain value. */
    uint64_t stored_bytes, plain_bytes;
};

struct pass_row {
    size_t key_size, value_size;
};

static bool has_unused_room(const struct store *s)
{
    return row_cache_bytes_used(s->cache) <= row_cache_bytes(s->cache) / 8 * 7;
}

/* Tells whether to cache so many bytes of rows ahead of time. Reads cache a small amount soon enough. */
static bool is_worth_filling(const struct store *s, uint64_t bytes)
{
    return bytes >= WORTH_BYTES || bytes >= s->o.cache_bytes_max / STEP_SHARE;
}

static size_t step_bytes(const struct store *s, bool is_tick)
{
    size_t share = row_cache_bytes(s->cache) / STEP_SHARE, bytes = is_tick ? TICK_BYTES : TURN_BYTES;
    return share < bytes ? share : bytes;
}

/* Adds those rows that neither the cache nor a newer table knows. Returns the cost, in bytes. */
static size_t batch_add(struct store *s, const struct store_row *rows, uint32_t count, const struct memtable *newer)
{
    uint32_t hashes[BATCH_ROWS];
    size_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) hashes[i] = store_hint(s, STORE_DATA, rows[i].key, rows[i].sub);
    for (uint32_t i = 0; i < count; i++) store_hint_row(s, hashes[i]);
    for (uint32_t i = 0; i < count; i++) {
        const struct store_row *r = &rows[i];
        struct kv_slice known;
        bytes += ROW_COST_BYTES;
        if (r->value.size > ROW_CACHE_VALUE_BYTES_MAX ||
            row_cache_get(s->cache, hashes[i], STORE_DATA, r->key, &known) != MEMTABLE_NOTHING ||
            memtable_get(s->active, STORE_DATA, r->key, r->sub, &known) != MEMTABLE_NOTHING ||
            (newer != NULL && memtable_get(newer, STORE_DATA, r->key, r->sub, &known) != MEMTABLE_NOTHING))
            continue;
        row_cache_add(s->cache, hashes[i], STORE_DATA, r->key, &r->value);
        bytes += r->key.size + r->value.size;
    }
    return bytes;
}

/* ---- the rows of a checkpoint ---- */

void cache_fill_frozen(struct store *s)
{
    s->fill.written = is_worth_filling(s, memtable_bytes(s->frozen)) ? memtable_newest(s->frozen, STORE_DATA) : NULL;
}

/* Only the active table is newer than the frozen one. That still holds once the frozen table has become the spare one,
 * because the next cut takes the spare table away. */
static void written_step(struct store *s, size_t bytes_max)
{
    struct cache_fill *f = &s->fill;
    for (size_t bytes = 0; f->written != NULL && bytes < bytes_max;) {
        struct store_row rows[BATCH_ROWS];
        uint32_t count = 0;
        bool deleted = false;
        for (uint32_t i = 0; i < BATCH_ROWS && memtable_older(&f->written, &rows[count], &deleted); i++)
            count += !deleted;
        bytes += (size_t)(BATCH_ROWS - count) * ROW_COST_BYTES + batch_add(s, rows, count, NULL);
    }
}

/* ---- the pass, off the loop ---- */

/* Appends the row in plain form, unless it is too large for the cache or cannot be decoded. */
static void pass_take(struct cache_pass *p, struct store_row row, struct kv_arena *memory)
{
    size_t stored_size = row.value.size;
    if (stored_size > ROW_CACHE_VALUE_BYTES_MAX ||
        stored_row_plain_bytes(STORE_DATA, row.value, stored_size) > ROW_CACHE_VALUE_BYTES_MAX ||
        !stored_row_decode(STORE_DATA, row.key, &row.value, memory))
        return;
    kv_buf_append(&p->rows, &(struct pass_row){row.key.size, row.value.size}, sizeof(struct pass_row));
    kv_buf_append_slice(&p->rows, row.key);
    kv_buf_append_slice(&p->rows, row.value);
    p->stored_bytes += row.key.size + stored_size;
    p->plain_bytes += row.key.size + row.value.size;
    if (memory->used > 0) kv_arena_reset(memory);
}

static enum kv_err pass_read(struct cache_pass *p, struct checkpoint_view *view)
{
    const struct checkpoint_ops *ops = p->checkpoint->ops;
    struct checkpoint_cursor *cursor = NULL;
    struct kv_arena memory = {0};
    struct store_row row;
    enum kv_err err = ops->seek(view, STORE_DATA, row_key_slice(&p->from), &cursor);
    if (err != KV_OK) return err;
    for (size_t bytes = 0, ahead = 0; (err = ops->next(cursor, &row)) == KV_OK && bytes < p->bytes_max;) {
        if (bytes >= ahead && ops->read_ahead != NULL) {
            ops->read_ahead(view, &(struct checkpoint_ahead){STORE_DATA, &row.key, 1, AHEAD_PAGES});
            ahead = bytes + AHEAD_BYTES;
        }
        size_t size_before = p->rows.size;
        pass_take(p, row, &memory);
        bytes += p->rows.size > size_before ? p->rows.size - size_before : ROW_COST_BYTES;
    }
    if (err == KV_OK) row_key_set(&p->next, row.key);
    kv_arena_free(&memory);
    ops->close(cursor);
    return err;
}

/* An error ends the pass, and is left to the read that needs the row. */
static void pass_run(struct job *j)
{
    struct cache_pass *p = container_of(j, struct cache_pass, job);
    const struct checkpoint_ops *ops = p->checkpoint->ops;
    struct checkpoint_view *view = NULL;
    if (ops->view_open(p->checkpoint, &view) != KV_OK) return;
    p->is_last = pass_read(p, view) != KV_OK || p->rows.failed;
    if (p->rows.failed) kv_buf_clear(&p->rows);
    ops->view_close(view);
}

/* ---- the pass, on the loop ---- */

static void pass_done(struct job *j)
{
    struct cache_pass *p = container_of(j, struct cache_pass, job);
    job_end(j);
    p->is_reading = false;
    j->store->read_stored_bytes += p->stored_bytes;
    j->store->read_plain_bytes += p->plain_bytes;
}

static void pass_discard(struct job *)
{
    /* cache_fill_free() frees the pass, which outlives its jobs. */
}

static void pass_submit(struct store *s, struct cache_pass *p)
{
    kv_buf_clear(&p->rows);
    p->job = (struct job){.run = pass_run, .done = pass_done, .discard = pass_discard};
    p->is_reading = p->is_last = true;
    p->view_changes = s->view_changes;
    p->bytes_max = step_bytes(s, true);
    p->stored_bytes = p->plain_bytes = 0;
    job_begin(s, &p->job);
    job_work_in(&p->job, DISK_LANE_BULK);
}

void cache_fill_free(struct store *s)
{
    if (s->fill.pass != NULL) kv_buf_free(&s->fill.pass->rows);
    free(s->fill.pass);
    s->fill.pass = NULL;
    s->fill.misses = 0;
}

static void pass_step(struct store *s, struct cache_pass *p, size_t bytes_max)
{
    if (p->view_changes != s->view_changes && !MUTANT(cache_takes_outdated_fetch)) {
        pass_submit(s, p);
        return;
    }
    for (size_t bytes = 0; p->rows.size > 0 && bytes < bytes_max;) {
        struct kv_slice left = kv_buf_slice(&p->rows);
        struct store_row rows[BATCH_ROWS];
        uint32_t count = 0;
        size_t at = 0;
        for (struct pass_row sizes; count < BATCH_ROWS && at < left.size; at += sizes.key_size + sizes.value_size) {
            memcpy(&sizes, left.data + at, sizeof sizes);
            at += sizeof sizes;
            rows[count++] = (struct store_row){.key = kv_slice(left.data + at, sizes.key_size),
                                               .value = kv_slice(left.data + at + sizes.key_size, sizes.value_size)};
        }
        bytes += batch_add(s, rows, count, s->frozen);
        kv_buf_consume(&p->rows, at);
    }
    if (p->rows.size > 0) return;
    p->from = p->next;
    if (p->is_last) cache_fill_free(s);
    else pass_submit(s, p);
}

/* A pass takes all keys in order, so it is of use only if the whole state fits. */
static void pass_consider(struct store *s)
{
    struct cache_fill *f = &s->fill;
    bool is_due = f->is_pass_due && is_worth_filling(s, s->budget.state_bytes);
    f->is_pass_due = false;
    if ((!is_due && f->misses < BATCH_ROWS) || cache_state_bytes(s) > row_cache_bytes(s->cache)) return;
    uint64_t rows = s->o.checkpoint->ops->rows(s->view, STORE_DATA);
    if (rows == 0 || (!is_due && f->misses < rows / START_SHARE)) return;
    f->pass = calloc(1, sizeof *f->pass);
    if (f->pass == NULL) return;
    f->pass->checkpoint = s->o.checkpoint;
    pass_submit(s, f->pass);
}

void cache_fill_fetched(struct store *s)
{
    if (is_worth_filling(s, s->budget.state_bytes)) s->fill.misses += FETCH_MISSES;
}

void cache_fill_step(struct store *s, bool is_tick)
{
    struct cache_fill *f = &s->fill;
    if (s->frozen == NULL && s->spare == NULL) f->written = NULL;
    if (s->cache == NULL || s->view == NULL || s->poisoned) return;
    size_t bytes_max = step_bytes(s, is_tick);
    if (row_cache_is_moving(s->cache)) {
        cache_free(s, row_cache_move(s->cache, bytes_max));
    } else if (!has_unused_room(s)) {
        if (f->pass != NULL && !f->pass->is_reading) cache_fill_free(s);
    } else if (f->written != NULL) {
        written_step(s, bytes_max);
    } else if (f->pass == NULL) {
        if (is_tick) pass_consider(s);
    } else if (!f->pass->is_reading) {
        pass_step(s, f->pass, bytes_max);
    }
}
