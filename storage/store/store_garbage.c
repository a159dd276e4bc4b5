#include <stdlib.h>

#include "client/base/arena.h"
#include "storage/store/store_impl.h"

/* Deleting elements is blind, so apply does not know how much of the checkpoint it frees. While the store is idle, a
 * pass looks up what the active memtable's deleted ranges and rows hide. If that is much, the budget starts a
 * checkpoint. Each page of deletions is copied on the loop and looked up off it. Passes take at most 1 / REST_FACTOR
 * of the time. */
enum { PAGE_ROWS = 2048, REST_FACTOR = 20 };
#define REST_NS_MIN UINT64_C(2000000000)

struct pass {
    struct job job;
    struct checkpoint *checkpoint;
    uint64_t started_ns, checkpoints, bytes;
    enum { PASS_RANGES, PASS_ROWS, PASS_OVER } phase; /* of the next page */
    struct row_key from;
    struct kv_arena keys;
    uint32_t count;
    struct deletion {
        struct kv_range range;
        bool is_row; /* of the key range.from alone */
    } page[PAGE_ROWS];
};

/* ---- off the loop ---- */

static enum kv_err deletion_measure(struct pass *p, struct checkpoint_view *view, const struct deletion *d)
{
    const struct checkpoint_ops *ops = p->checkpoint->ops;
    struct checkpoint_cursor *cursor;
    struct store_row row;
    enum kv_err err = ops->seek(view, STORE_ELEMENTS, d->range.from, &cursor);
    if (err != KV_OK) return err;
    while (p->bytes < BUDGET_IDLE_BYTES && (err = ops->next(cursor, &row)) == KV_OK &&
           (d->is_row ? kv_slice_eq(row.key, d->range.from) : kv_range_has(d->range, row.key)))
        p->bytes += row.key.size + row.value.size;
    ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

static void page_run(struct job *j)
{
    struct pass *p = container_of(j, struct pass, job);
    struct checkpoint_view *view;
    j->err = p->checkpoint->ops->view_open(p->checkpoint, &view);
    if (j->err != KV_OK) return;
    for (uint32_t i = 0; i < p->count && j->err == KV_OK && p->bytes < BUDGET_IDLE_BYTES; i++)
        j->err = deletion_measure(p, view, &p->page[i]);
    p->checkpoint->ops->view_close(view);
}

/* ---- on the loop ---- */

static bool page_add(struct pass *p, struct kv_range range, bool is_row)
{
    struct kv_range own = {kv_arena_copy(&p->keys, range.from), kv_arena_copy(&p->keys, range.to)};
    p->page[p->count++] = (struct deletion){own, is_row};
    return own.from.data != NULL && own.to.data != NULL;
}

static bool ranges_copy(struct pass *p, const struct memtable *t)
{
    struct memtable_cursor at = memtable_ranges_seek(t, STORE_ELEMENTS, row_key_slice(&p->from));
    for (struct kv_range range; memtable_ranges_next(&at, &range);) {
        row_key_set(&p->from, range.from);
        if (p->count == PAGE_ROWS) return true;
        if (!page_add(p, range, false)) return false;
    }
    p->phase = PASS_ROWS;
    p->from.size = 0;
    return true;
}

static bool rows_copy(struct pass *p, struct memtable *t)
{
    struct memtable_cursor at;
    struct store_row row;
    bool deleted;
    if (!memtable_seek(t, STORE_ELEMENTS, row_key_slice(&p->from), &at)) return false;
    for (uint32_t seen = 0; memtable_next(&at, &row, &deleted); seen++) {
        if (seen == PAGE_ROWS) {
            row_key_set(&p->from, row.key);
            return true;
        }
        if (!deleted || memtable_range_has(t, STORE_ELEMENTS, row.key)) continue;
        if (!page_add(p, (struct kv_range){row.key, kv_str("")}, true)) return false;
    }
    p->phase = PASS_OVER;
    return true;
}

static void pass_discard(struct job *j)
{
    struct pass *p = container_of(j, struct pass, job);
    kv_arena_free(&p->keys);
    free(p);
}

/* Errors are left to the reads and checkpoints that meet them again. */
static void page_done(struct job *j)
{
    struct pass *p = container_of(j, struct pass, job);
    struct store *s = j->store;
    struct garbage *g = &s->budget.garbage;
    bool is_current = s->fold == NULL && s->stats.checkpoints == p->checkpoints && !s->poisoned;
    if (is_current && p->bytes > g->bytes) g->bytes = p->bytes;
    bool is_over = !is_current || p->phase == PASS_OVER || p->bytes >= BUDGET_IDLE_BYTES;
    if (!is_over && j->err == KV_OK && s->budget.is_idle) {
        kv_arena_free(&p->keys);
        kv_arena_init(&p->keys, 0);
        p->count = 0;
        if (p->phase == PASS_RANGES ? ranges_copy(p, s->active) : rows_copy(p, s->active)) {
            job_work_in(j, DISK_LANE_READ);
            return;
        }
    }
    g->is_measuring = false;
    g->has_grown |= !is_over || j->err != KV_OK;
    g->rest_until_ns = store_now(s) + REST_NS_MIN + (store_now(s) - p->started_ns) * REST_FACTOR;
    job_end(j);
    pass_discard(j);
}

void garbage_step(struct store *s)
{
    struct garbage *g = &s->budget.garbage;
    if (!g->has_grown || g->is_measuring || !s->budget.is_idle || s->fold != NULL) return;
    if (s->budget.state_bytes < BUDGET_IDLE_BYTES || store_now(s) < g->rest_until_ns) return;
    struct pass *p = calloc(1, sizeof *p);
    if (p == NULL) return;
    p->job = (struct job){.run = page_run, .done = page_done, .discard = pass_discard};
    p->checkpoint = s->o.checkpoint;
    p->started_ns = store_now(s);
    p->checkpoints = s->stats.checkpoints;
    kv_arena_init(&p->keys, 0);
    g->has_grown = false;
    g->is_measuring = true;
    job_begin(s, &p->job);
    page_done(&p->job); /* of an empty page */
}
