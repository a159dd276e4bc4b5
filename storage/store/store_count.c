#include <stdlib.h>

#include "client/base/arena.h"
#include "storage/store/store_impl.h"

/* Counts the keys of a range at one instant. The memtables' rows are summarised on the loop, at most PAGE_TABLE_ROWS
 * of them. Off the loop the key index gives the checkpoint's count, and each memtable row replaces its predecessor in
 * it. Without an index, or with more expired keys than PAGE_DEADLINES, the checkpoint's rows are read instead. */
enum { PAGE_TABLE_ROWS = 4096, PAGE_READ_ROWS = 32768, PAGE_DEADLINES = 32768 };

struct newer_row {
    struct kv_slice key;
    struct row_summary summary;
};

struct counting {
    struct job job;
    struct store_count *user;
    struct checkpoint *checkpoint;
    struct checkpoint_view *view; /* NULL: a deleted range hides the checkpoint */
    struct row_key from, to;      /* of the page */
    uint64_t clock_ms, wall_ms;
    uint64_t floor_ms; /* a checkpoint row with an earlier deadline is shadowed by a memtable */
    struct kv_arena keys;
    struct newer_row *rows;
    uint32_t row_count;
    struct store_tally live;
    int64_t undecided;
};

static struct kv_range page(const struct counting *n)
{
    return (struct kv_range){row_key_slice(&n->from), row_key_slice(&n->to)};
}

static void page_end_before(struct counting *n, struct kv_slice key)
{
    if (key.size > 0 && kv_range_has(page(n), key)) row_key_set(&n->to, key);
}

/* ---- on the loop ---- */

/* Ends the page where a deleted range of the table begins or ends. True: the page lies inside one. */
static bool page_is_wiped(struct counting *n, const struct memtable *t)
{
    if (t == NULL) return false;
    struct memtable_cursor at = memtable_ranges_seek(t, STORE_DATA, page(n).from);
    struct kv_range range;
    if (!memtable_ranges_next(&at, &range)) return false;
    bool is_inside = kv_range_has(range, page(n).from);
    page_end_before(n, is_inside ? range.to : range.from);
    return is_inside;
}

struct layer {
    struct memtable_cursor cursor;
    struct store_row row;
    bool deleted, valid;
};

static void layer_next(struct layer *l, const struct counting *n)
{
    l->valid = memtable_next(&l->cursor, &l->row, &l->deleted) && kv_range_has(page(n), l->row.key);
}

static bool layer_open(struct layer *l, const struct counting *n, struct memtable *t)
{
    *l = (struct layer){0};
    if (t != NULL && !memtable_seek(t, STORE_DATA, page(n).from, &l->cursor)) return false;
    layer_next(l, n);
    return true;
}

static enum kv_err tables_summarise(struct counting *n, struct memtable *newer, struct memtable *older)
{
    struct layer a, b;
    if (!layer_open(&a, n, newer) || !layer_open(&b, n, older)) return KV_NO_MEMORY;
    if ((a.valid || b.valid) && (n->rows = malloc(PAGE_TABLE_ROWS * sizeof *n->rows)) == NULL) return KV_NO_MEMORY;
    while (a.valid || b.valid) {
        int order = a.valid && b.valid ? kv_slice_cmp(a.row.key, b.row.key) : (int)b.valid - (int)a.valid;
        struct layer *l = order <= 0 ? &a : &b;
        if (n->row_count == PAGE_TABLE_ROWS) {
            page_end_before(n, l->row.key);
            break;
        }
        struct newer_row *row = &n->rows[n->row_count++];
        *row = (struct newer_row){.key = kv_arena_copy(&n->keys, l->row.key)};
        if (row->key.data == NULL) return KV_NO_MEMORY;
        if (!l->deleted) row->summary = row_summary(l->row.key, l->row.value);
        if (order == 0) layer_next(&b, n);
        layer_next(l, n);
    }
    return KV_OK;
}

/* ---- off the loop ---- */

/* Takes a key out of the count again if it has expired. */
static void judge(struct counting *n, uint64_t deadline_ms, int64_t times)
{
    if (deadline_ms < n->floor_ms) return;
    if (deadline_ms <= n->clock_ms) tally_add(&n->live, &(struct store_tally){.keys = 1, .expiring = 1}, -times);
    else if (deadline_ms <= n->wall_ms) n->undecided += times;
}

static void add_judged(struct counting *n, struct row_summary summary, int64_t times)
{
    tally_add(&n->live, &summary.tally, times);
    if (summary.tally.expiring != 0) judge(n, summary.remove_ms, times);
}

/* Adds the checkpoint's rows. `alone`: without help from the index, so they are judged, and end the page early. */
static enum kv_err add_rows(struct counting *n, struct kv_range range, bool alone)
{
    const struct checkpoint_ops *ops = n->checkpoint->ops;
    struct checkpoint_cursor *cursor;
    struct store_row row;
    enum kv_err err = ops->seek(n->view, STORE_DATA, range.from, &cursor);
    if (err != KV_OK) return err;
    for (uint32_t read = 0; (err = ops->next(cursor, &row)) == KV_OK && kv_range_has(range, row.key); read++) {
        if (alone && read == PAGE_READ_ROWS) {
            page_end_before(n, row.key);
            break;
        }
        struct row_summary summary = row_summary(row.key, row.value);
        if (alone) add_judged(n, summary, 1);
        else tally_add(&n->live, &summary.tally, 1);
    }
    ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* KV_NOT_FOUND: too many, or damaged. */
static enum kv_err judge_deadlines(struct counting *n)
{
    uint8_t memory[DEADLINE_KEY_BYTES];
    uint64_t until_ms = n->wall_ms > n->clock_ms ? n->wall_ms : n->clock_ms;
    struct deadline_cursor cursor;
    struct store_row row;
    struct deadline d;
    uint32_t read = 0;
    enum kv_err err =
        deadline_cursor_open(&cursor, n->checkpoint->ops, n->view, deadline_range(n->floor_ms, memory).from);
    while (err == KV_OK && (err = deadline_cursor_next(&cursor, &row)) == KV_OK && deadline_read(&row, &d) &&
           d.remove_ms <= until_ms && ++read <= PAGE_DEADLINES)
        if (d.is_key && kv_range_has(page(n), d.key)) judge(n, d.remove_ms, 1);
    deadline_cursor_close(&cursor);
    if (err == KV_CONDITION || read > PAGE_DEADLINES) return KV_NOT_FOUND;
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* KV_NOT_FOUND: the index is of no help. */
static enum kv_err add_indexed(struct counting *n)
{
    struct row_key from, to;
    if (!index_is_complete(n->checkpoint, n->view)) return KV_NOT_FOUND;
    enum kv_err err = index_sum(n->checkpoint, n->view, page(n), &n->live, &from, &to);
    if (err == KV_OK) err = judge_deadlines(n);
    if (err == KV_OK && from.size > 0) err = add_rows(n, (struct kv_range){page(n).from, row_key_slice(&from)}, false);
    return err == KV_OK ? add_rows(n, (struct kv_range){row_key_slice(&to), page(n).to}, false) : err;
}

static void count_run(struct job *j)
{
    struct counting *n = container_of(j, struct counting, job);
    enum kv_err err = n->view == NULL ? KV_OK : add_indexed(n);
    if (err == KV_NOT_FOUND) {
        n->live = (struct store_tally){0};
        n->undecided = 0;
        err = add_rows(n, page(n), true);
    }
    for (uint32_t i = 0; err == KV_OK && i < n->row_count && kv_range_has(page(n), n->rows[i].key); i++) {
        struct kv_slice key = n->rows[i].key, value;
        add_judged(n, n->rows[i].summary, 1);
        if (n->view == NULL) continue;
        err = n->checkpoint->ops->get(n->view, STORE_DATA, key, kv_slice(NULL, 0), &value);
        if (err == KV_OK) add_judged(n, row_summary(key, value), -1);
        if (err == KV_NOT_FOUND) err = KV_OK;
    }
    j->err = err;
}

/* ---- on the loop again ---- */

static void count_discard(struct job *j)
{
    struct counting *n = container_of(j, struct counting, job);
    n->checkpoint->ops->view_close(n->view);
    kv_arena_free(&n->keys);
    free(n->rows);
    free(n);
}

static void count_done(struct job *j)
{
    struct counting *n = container_of(j, struct counting, job);
    struct store_count *user = n->user;
    enum kv_err err = j->err;
    if (err == KV_CORRUPT || err == KV_IO) store_poison(j->store, err);
    user->live = n->live;
    user->is_undecided = n->undecided != 0;
    user->next = n->to;
    if (kv_slice_eq(page(n).to, user->range.to)) user->next.size = 0;
    job_end(j);
    count_discard(j);
    user->done(user, err);
}

enum kv_err store_count(struct store *s, struct store_count *user)
{
    struct counting *n = malloc(sizeof *n);
    if (n == NULL) return KV_NO_MEMORY;
    *n = (struct counting){.job = {.run = count_run, .done = count_done, .discard = count_discard},
                           .user = user,
                           .checkpoint = s->o.checkpoint,
                           .clock_ms = user->clock_ms,
                           .wall_ms = user->wall_ms,
                           .floor_ms = s->expiry.floor_ms};
    kv_arena_init(&n->keys, 0);
    row_key_set(&n->from, user->range.from);
    row_key_set(&n->to, user->range.to);
    bool hides_frozen = page_is_wiped(n, s->active), hides_checkpoint = hides_frozen || page_is_wiped(n, s->frozen);
    enum kv_err err = tables_summarise(n, s->active, hides_frozen ? NULL : s->frozen);
    if (err == KV_OK && !hides_checkpoint) err = n->checkpoint->ops->view_open(n->checkpoint, &n->view);
    if (err != KV_OK) {
        count_discard(&n->job);
        return err;
    }
    job_begin(s, &n->job);
    job_work_in(&n->job, DISK_LANE_READ);
    return KV_OK;
}
