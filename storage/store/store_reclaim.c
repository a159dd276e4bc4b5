#include <stdlib.h>

#include "storage/store/store_impl.h"

/* While disk space is tight, the pages that each checkpoint frees go back to the file system. After an eighth of the
 * rows has gone, or once the disk is full, a pass over the state also repacks the pages that deletions have left
 * sparse. Steps take turns with checkpoints in their lane, and use at most half of its time. */
enum { REPACK_BYTES_MIN = 256 << 10, REPACK_BYTES_MAX = 8 << 20 };
#define RETRY_NS UINT64_C(1000000000)

struct reclaim_step {
    struct job job;
    struct checkpoint *checkpoint;
    struct checkpoint_reclaim io;
    uint64_t started_ns;
};

static void step_run(struct job *j)
{
    struct reclaim_step *x = container_of(j, struct reclaim_step, job);
    j->err = x->checkpoint->ops->reclaim(x->checkpoint, &x->io);
}

static void step_discard(struct job *j)
{
    free(container_of(j, struct reclaim_step, job));
}

static void step_done(struct job *j)
{
    struct reclaim_step *x = container_of(j, struct reclaim_step, job);
    struct store *s = j->store;
    struct reclaim *r = &s->reclaim;
    uint64_t now_ns = store_now(s);
    bool may_retry = disk_error_is_shortage(j->err) || j->err == KV_BUSY;
    r->is_stepping = false;
    r->not_before_ns = now_ns + (may_retry ? RETRY_NS : now_ns - x->started_ns);
    if (may_retry || x->io.repack_bytes_max > 0) r->has_free_pages = true;
    if (j->err == KV_OK && x->io.repack_bytes_max > 0) {
        r->at = x->io;
        r->is_repacking = x->io.table < STORE_TABLES;
    }
    enum kv_err err = may_retry ? KV_OK : j->err;
    if (err == KV_OK && !s->poisoned) err = s->o.checkpoint->ops->view_renew(s->view);
    if (err != KV_OK) store_poison(s, err);
    else if (!s->poisoned) budget_measure(s);
    space_look_soon(s);
    job_end(j);
    step_discard(j);
}

static void pass_begin_if_due(struct store *s)
{
    struct reclaim *r = &s->reclaim;
    uint64_t rows = 0;
    for (int k = 0; k < STORE_CLASSES; k++)
        if (k != STORE_DEDUP) rows += s->o.checkpoint->ops->rows(s->view, (enum store_class)k);
    if (rows > r->rows_peak) r->rows_peak = rows;
    if (!store_is_full(s) && rows >= r->rows_peak - r->rows_peak / 8) return;
    r->at = (struct checkpoint_reclaim){0};
    r->rows_peak = rows;
    r->is_repacking = true;
    r->has_changed_rows = false;
}

void reclaim_step(struct store *s)
{
    struct reclaim *r = &s->reclaim;
    if (s->o.checkpoint->ops->reclaim == NULL || r->is_stepping || store_now(s) < r->not_before_ns) return;
    if (!r->is_repacking && r->has_changed_rows && space_is_tight(s)) pass_begin_if_due(s);
    if (!r->is_repacking && !(r->has_free_pages && space_is_tight(s))) return;
    struct reclaim_step *x = malloc(sizeof *x);
    if (x == NULL) return;
    *x = (struct reclaim_step){.job = {.run = step_run, .done = step_done, .discard = step_discard},
                               .checkpoint = s->o.checkpoint,
                               .io = r->at,
                               .started_ns = store_now(s)};
    uint64_t bytes = s->space.free_bytes / 8;
    if (bytes < REPACK_BYTES_MIN) bytes = REPACK_BYTES_MIN;
    if (bytes > REPACK_BYTES_MAX) bytes = REPACK_BYTES_MAX;
    x->io.repack_bytes_max = r->is_repacking ? bytes : 0;
    r->has_free_pages = false;
    r->is_stepping = true;
    job_begin(s, &x->job);
    job_work(&x->job);
}
