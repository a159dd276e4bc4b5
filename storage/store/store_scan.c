#include <assert.h>
#include <stdlib.h>

#include "client/base/arena.h"
#include "client/base/mutant.h"
#include "storage/format/stored_row.h"
#include "storage/store/store_impl.h"

/* A scan of one instant (R6). On the loop, the part of it that stands in the memtables is
 * copied: rows in order, the active table's over the frozen one's, as many values as the
 * budget can use, but every deletion up to there. The view opened in the same turn is the
 * rest of that instant; it may already hold what the frozen table holds, which then
 * shadows itself. Off the loop the two are merged.
 *
 * A long run of deleted keys becomes a shadowed range of the active table (store_iterator.c), unless other rows have
 * come to lie beneath that table meanwhile. Later scans copy such a range as one gap, and seek past it. */
enum { SHORT_KEY_BYTES_MAX = KV_KEY_PREFIX_BYTES_MAX + KV_SHORT_KEY_BYTES_MAX };
enum { LOOP_ROWS_MAX = 512 }; /* Handing so few rows to a thread costs more than reading them. */

struct scan_row {
    struct store_row row;
    bool deleted;
    bool is_gap; /* no row is visible from its key up to `gap_end`; empty: up to the end */
    struct kv_slice gap_end;
};

struct scan {
    struct job job;
    struct store_scan *user;
    struct checkpoint *checkpoint;
    struct checkpoint_view *view;
    enum store_class class;
    struct kv_range range;
    uint32_t rows_max;
    size_t bytes_max;
    bool keys_only, only_measures;
    struct kv_arena copies; /* of the memtables; dies with the scan */
    struct scan_row *rows;
    size_t row_count, row_room;
    bool cut_off;               /* the tables hold more behind rows[row_count - 1] */
    struct kv_range *ranges[2]; /* deleted ones, of active and frozen table */
    uint32_t range_counts[2];
    uint32_t deletions_max;
    bool is_narrowed; /* the deletions have moved range.to */
    uint64_t layering, visits;
    struct kv_range *runs; /* without a visible row; runs[run_count] is the open one */
    uint32_t run_count, run_steps, run_steps_min;
    struct scan_out *out;
    enum kv_err refused; /* known before the work began, told after it */
};
struct scan_out { /* what store_scan.memory points to */
    struct kv_arena arena;
    struct store_row *rows;
    uint32_t count, room;
    size_t bytes;
    bool more;
    struct kv_slice next;
};

static size_t row_bytes(const struct store_row *r)
{
    return r->key.size + r->sub.size + r->value.size;
}

static bool slice_copy(struct kv_arena *a, struct kv_slice *s)
{
    *s = kv_arena_copy(a, *s);
    return s->data != NULL;
}

static bool row_copy(struct kv_arena *a, struct store_row *r)
{
    return slice_copy(a, &r->key) && slice_copy(a, &r->sub) && slice_copy(a, &r->value);
}

/* Cuts off the payload, or all of a damaged row. A long payload may be on disk, so its row's checksum is not verified.
 * A stored row that is long and has a checksum of its header comes here without its payload. A hash with field
 * deadlines stays whole, for its trailer. */
static struct kv_slice header_checked(struct kv_slice key, struct kv_slice row)
{
    enum { VERIFIED_BYTES_MAX = 512 };
    struct value v;
    value_peek(row, &v);
    bool is_intact =
        v.payload.size <= VERIFIED_BYTES_MAX ? value_read(key, row, &v) == KV_OK : value_type_name(v.type) != NULL;
    return kv_slice(row.data, !is_intact ? 0 : value_has_field_deadlines(&v) ? row.size : value_payload_offset(row));
}

/* On the loop */

struct table_part { /* a table, read in order */
    struct memtable_cursor cursor;
    struct store_row row;
    bool deleted, valid;
};

static void part_next(struct table_part *p, struct scan *s)
{
    s->visits++;
    p->valid =
        memtable_next(&p->cursor, &p->row, &p->deleted) && kv_range_has(s->range, p->row.key);
}

static bool part_seek(struct table_part *p, struct scan *s, struct memtable *t, struct kv_slice from)
{
    *p = (struct table_part){0};
    if (t == NULL) return true;
    if (!memtable_seek(t, s->class, from, &p->cursor)) return false;
    part_next(p, s);
    return true;
}

static bool ranges_copy(struct scan *s, const struct memtable *t, int which)
{
    if (t == NULL) return true;
    struct memtable_cursor at = memtable_ranges_seek(t, s->class, s->range.from), first = at;
    struct kv_range range;
    uint32_t count = 0;
    while (memtable_ranges_next(&at, &range) && kv_range_meets(range, s->range)) count++;
    if (count == 0) return true;
    s->ranges[which] = kv_arena_alloc(&s->copies, count * sizeof range);
    if (s->ranges[which] == NULL) return false;
    for (uint32_t i = 0; i < count; i++) {
        struct kv_range *r = &s->ranges[which][s->range_counts[which]];
        (void)memtable_ranges_next(&first, r);
        if (!slice_copy(&s->copies, &r->from) || !slice_copy(&s->copies, &r->to)) return false;
        s->range_counts[which]++;
    }
    return true;
}

static bool scan_add(struct scan *s, const struct table_part *p)
{
    if (s->row_count == s->row_room) {
        size_t room = s->row_room == 0 ? 64 : s->row_room * 2;
        struct scan_row *rows = realloc(s->rows, room * sizeof *rows);
        if (rows == NULL) return false;
        s->rows = rows;
        s->row_room = room;
    }
    struct scan_row *r = &s->rows[s->row_count];
    *r = (struct scan_row){.row = p->row, .deleted = p->deleted};
    if (s->keys_only && !r->deleted) r->row.value = header_checked(r->row.key, r->row.value);
    if (s->only_measures) r->row.value.data = NULL;
    if (s->only_measures ? !slice_copy(&s->copies, &r->row.key) : !row_copy(&s->copies, &r->row)) return false;
    s->row_count++;
    return true;
}

static int row_order(const struct store_row *a, const struct store_row *b)
{
    int order = kv_slice_cmp(a->key, b->key);
    return order != 0 ? order : kv_slice_cmp(a->sub, b->sub);
}

/* Where a gap ends that begins in a hidden range: with the range, or at the active table's next value. */
static struct kv_slice gap_end(struct scan *s, const struct table_part *active, struct kv_range hidden)
{
    struct memtable_cursor at = active->cursor;
    struct store_row row = active->row;
    at.visits = 0;
    bool has_value = active->valid && (!active->deleted || memtable_step_live(&at, false, &row));
    s->visits += at.visits;
    return has_value && kv_range_has(hidden, row.key) && !MUTANT(scan_gap_hides_put) ? row.key : hidden.to;
}

static bool gap_add(struct scan *s, struct kv_slice from, struct kv_slice to)
{
    if (!scan_add(s, &(struct table_part){.row = {.class = s->class, .key = from}, .deleted = true})) return false;
    struct scan_row *gap = &s->rows[s->row_count - 1];
    gap->is_gap = true;
    gap->gap_end = to;
    return slice_copy(&s->copies, &gap->gap_end);
}

/* One value more than the budget is copied, so that the merge sees that there is more. */
static bool tables_copy(struct scan *s, const struct store *store)
{
    struct table_part active, frozen;
    if (!part_seek(&active, s, store->active, s->range.from) || !part_seek(&frozen, s, store->frozen, s->range.from))
        return false;
    size_t values = 0, bytes = 0;
    while (active.valid || frozen.valid) {
        if (values > s->rows_max || bytes > s->bytes_max) {
            s->cut_off = true;
            return true;
        }
        int order = !active.valid ? 1 : !frozen.valid ? -1 : row_order(&active.row, &frozen.row);
        struct table_part *p = order <= 0 ? &active : &frozen;
        bool is_spent = s->deletions_max != 0 && s->row_count - values >= s->deletions_max;
        if (is_spent && p->deleted && p->row.key.size <= SHORT_KEY_BYTES_MAX) {
            s->is_narrowed = true;
            s->range.to = p->row.key;
            return slice_copy(&s->copies, &s->range.to);
        }
        struct kv_range hidden;
        bool is_hidden = (p->deleted || p == &frozen) && memtable_hides(store->active, s->class, p->row.key, &hidden);
        if (is_hidden && s->class == STORE_DATA) {
            struct kv_slice end = gap_end(s, &active, hidden);
            if (!gap_add(s, p->row.key, end)) return false;
            if (end.size == 0) return true;
            if (!part_seek(&active, s, store->active, end) || !part_seek(&frozen, s, store->frozen, end)) return false;
            continue;
        }
        if (!is_hidden || !memtable_range_has(store->active, s->class, p->row.key)) {
            if (!scan_add(s, p)) return false;
            if (!p->deleted) {
                values++;
                bytes += row_bytes(&s->rows[s->row_count - 1].row);
            }
        }
        if (order == 0) part_next(&frozen, s);
        part_next(p, s);
    }
    return true;
}

/* Off the loop */

/* The deleted range that holds the key. Keys are asked for in order. */
static const struct kv_range *range_over(const struct scan *s, int which, uint32_t *at, struct kv_slice key)
{
    for (; *at < s->range_counts[which]; ++*at) {
        const struct kv_range *r = &s->ranges[which][*at];
        if (kv_range_has(*r, key)) return r;
        if (kv_slice_cmp(key, r->from) < 0) break;
    }
    return NULL;
}

struct below { /* the checkpoint, read in order */
    struct checkpoint_cursor *cursor;
    struct deadline_cursor deadlines; /* instead, for STORE_INDEX */
    struct store_row row;
    struct kv_arena plain;
    enum kv_err err;
};

static void below_close(struct below *b, const struct scan *s)
{
    if (b->deadlines.rows != NULL) deadline_cursor_close(&b->deadlines);
    s->checkpoint->ops->close(b->cursor);
    b->cursor = NULL;
}

static bool below_decode(struct below *b, const struct scan *s)
{
    if (s->only_measures) {
        b->row.value = kv_slice(NULL, stored_row_plain_bytes(s->class, b->row.value, b->row.value.size));
        return true;
    }
    kv_arena_reset(&b->plain);
    if (!s->keys_only) return stored_row_decode(s->class, b->row.key, &b->row.value, &b->plain);
    if (!stored_row_decode_header(b->row.key, &b->row.value, &b->plain)) return false;
    b->row.value = header_checked(b->row.key, b->row.value);
    return true;
}

static void below_next(struct below *b, struct scan *s)
{
    s->visits++;
    if (s->class == STORE_INDEX) b->err = deadline_cursor_next(&b->deadlines, &b->row);
    else b->err = s->checkpoint->ops->next(b->cursor, &b->row);
}

static void below_seek(struct below *b, struct scan *s, struct kv_slice from)
{
    below_close(b, s);
    if (s->class == STORE_INDEX) b->err = deadline_cursor_open(&b->deadlines, s->checkpoint->ops, s->view, from);
    else b->err = s->checkpoint->ops->seek(s->view, s->class, from, &b->cursor);
    if (b->err == KV_OK) below_next(b, s);
}

/* An empty end is unbounded. */
static void below_skip(struct below *b, struct scan *s, struct kv_slice end)
{
    if (b->err != KV_OK) return;
    if (end.size == 0) b->err = KV_NOT_FOUND;
    else if (kv_slice_cmp(b->row.key, end) < 0) below_seek(b, s, end);
}

static void run_extend(struct scan *s, struct kv_slice deleted)
{
    if (s->runs != NULL && s->run_steps++ == 0) s->runs[s->run_count].from = deleted;
}

static void run_end(struct scan *s, struct kv_slice to)
{
    if (s->run_steps >= s->run_steps_min && to.size > 0) s->runs[s->run_count++].to = to;
    s->run_steps = 0;
}

/* False: the budget is used up. A first row is always taken. */
static bool out_take(struct scan_out *out, const struct scan *s, struct store_row row,
                     enum kv_err *err)
{
    size_t bytes = row_bytes(&row);
    if (s->only_measures) {
        out->bytes += bytes;
        return true;
    }
    if (out->count > 0 && (out->count >= s->rows_max || out->bytes + bytes > s->bytes_max)) {
        out->more = true;
        return false;
    }
    if (out->count == out->room) {
        uint32_t room = out->room == 0 ? 64 : out->room * 2;
        struct store_row *rows = realloc(out->rows, room * sizeof *rows);
        if (rows == NULL) {
            *err = KV_NO_MEMORY;
            return false;
        }
        out->rows = rows;
        out->room = room;
    }
    if (!row_copy(&out->arena, &row)) {
        *err = KV_NO_MEMORY;
        return false;
    }
    out->rows[out->count++] = row;
    out->bytes += bytes;
    return true;
}

/* Both layers are at the end of the range. */
static enum kv_err merge_end(struct scan *s)
{
    run_end(s, s->range.to);
    if (!s->is_narrowed) return KV_OK;
    s->out->more = true;
    s->out->next = s->range.to;
    return slice_copy(&s->out->arena, &s->out->next) ? KV_OK : KV_NO_MEMORY;
}

static enum kv_err scan_merge(struct scan *s, struct below *b)
{
    enum kv_err failed = KV_OK;
    uint32_t range_at[2] = {0};
    for (size_t at = 0; b->err == KV_OK || b->err == KV_NOT_FOUND;) {
        bool has_below = b->err == KV_OK && kv_range_has(s->range, b->row.key), has_above = at < s->row_count;
        const struct kv_range *deleted = NULL;
        for (int which = 0; which < 2 && has_below && deleted == NULL; which++)
            deleted = range_over(s, which, &range_at[which], b->row.key);
        if (deleted != NULL) {
            below_skip(b, s, deleted->to);
            continue;
        }
        if (!has_above && s->cut_off) { /* what follows in the tables was not copied */
            s->out->more = true;
            return KV_OK;
        }
        if (!has_above && !has_below) return merge_end(s);
        int order = !has_above ? 1 : !has_below ? -1 : row_order(&s->rows[at].row, &b->row);
        if (order > 0 && !below_decode(b, s)) return KV_NO_MEMORY;
        const struct scan_row *r = order <= 0 ? &s->rows[at++] : &(struct scan_row){.row = b->row};
        if (r->deleted) run_extend(s, r->row.key);
        else run_end(s, r->row.key);
        if (!r->deleted && !out_take(s->out, s, r->row, &failed)) return failed;
        if (r->is_gap) below_skip(b, s, r->gap_end);
        else if (order >= 0) below_next(b, s);
    }
    return b->err;
}

static void scan_run(struct job *j)
{
    struct scan *s = container_of(j, struct scan, job);
    struct below b = {0};
    j->err = s->refused;
    if (j->err != KV_OK) return;
    below_seek(&b, s, s->range.from);
    j->err = scan_merge(s, &b);
    below_close(&b, s);
    kv_arena_free(&b.plain);
}

/* On the loop again */

static void out_free(struct scan_out *out)
{
    if (out == NULL) return;
    kv_arena_free(&out->arena);
    free(out->rows);
    free(out);
}

static void scan_discard(struct job *j)
{
    struct scan *s = container_of(j, struct scan, job);
    if (s->view != NULL) s->checkpoint->ops->view_close(s->view);
    kv_arena_free(&s->copies);
    free(s->rows);
    out_free(s->out);
    free(s);
}

static void scan_done(struct job *j)
{
    struct scan *s = container_of(j, struct scan, job);
    struct store_scan *user = s->user;
    enum kv_err err = j->err;
    if (err == KV_CORRUPT || err == KV_IO) store_poison(j->store, err);
    if (err == KV_OK) {
        user->memory = s->out;
        user->rows = s->out->rows;
        user->row_count = s->out->count;
        user->bytes = s->out->bytes;
        user->more = s->out->more;
        user->next = s->out->next;
        user->visits = s->visits;
        s->out = NULL;
        bool is_current = j->store->layering == s->layering || MUTANT(scan_shadows_newer_table);
        for (uint32_t i = 0; i < s->run_count && is_current; i++)
            memtable_shadow(j->store->active, s->class, s->runs[i]);
    }
    job_end(j);
    scan_discard(j);
    user->done(user, err);
}

static enum kv_err scan_prepare(struct scan *s, const struct store *store)
{
    s->out = calloc(1, sizeof *s->out);
    if (s->out == NULL) return KV_NO_MEMORY;
    kv_arena_init(&s->out->arena, 0);
    if (!tables_copy(s, store) || !ranges_copy(s, store->active, 0) || !ranges_copy(s, store->frozen, 1))
        return KV_NO_MEMORY;
    s->layering = store->layering;
    s->run_steps_min = shadow_steps(store);
    if (s->class == STORE_DATA && s->row_count >= s->run_steps_min) /* a hint, so it may fail */
        s->runs = kv_arena_alloc(&s->copies, (s->row_count / s->run_steps_min + 1) * sizeof *s->runs);
    return s->checkpoint->ops->view_open(s->checkpoint, &s->view);
}

/* Without memory even for a job, the caller's own request brings the error back. */
static void scan_refused(struct disk_request *q, enum kv_err err)
{
    struct store_scan *user = container_of(q, struct store_scan, io);
    user->done(user, err == KV_OK ? KV_NO_MEMORY : err);
}

void store_scan(struct store *store, struct store_scan *user)
{
    user->rows = NULL;
    user->row_count = 0;
    user->more = false;
    user->next = kv_slice(NULL, 0);
    user->memory = NULL;
    if (user->class == STORE_DEDUP) (void)sessions_spill(store);
    struct scan *s = calloc(1, sizeof *s);
    if (s == NULL) {
        store_refuse(store, &user->io, scan_refused);
        return;
    }
    s->job = (struct job){.run = scan_run, .done = scan_done, .discard = scan_discard};
    s->user = user;
    s->checkpoint = store->o.checkpoint;
    s->class = user->class;
    s->range = user->range;
    s->rows_max = user->rows_max == 0 ? 1 : user->rows_max;
    s->bytes_max = user->bytes_max;
    s->keys_only = user->keys_only;
    s->only_measures = user->only_measures;
    s->deletions_max = user->deletions_max;
    assert((s->deletions_max == 0 && !s->keys_only) || s->class == STORE_DATA);
    kv_arena_init(&s->copies, 0);
    job_begin(store, &s->job);
    s->refused = scan_prepare(s, store);
    if (!user->may_end_at_once || !s->keys_only || s->rows_max > LOOP_ROWS_MAX || store_is_cold(store)) {
        job_work_in(&s->job, DISK_LANE_READ);
        return;
    }
    scan_run(&s->job);
    cold_note_read(store, 0, COLD_SEARCH_STEPS + s->rows_max);
    scan_done(&s->job);
}

void store_scan_free(struct store_scan *user)
{
    out_free(user->memory);
    user->memory = NULL;
    user->rows = NULL;
    user->row_count = 0;
}
