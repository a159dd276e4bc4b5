#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/replica/group/group_impl.h"
#include "server/request/request.h"

/* KVCOUNT: the live keys in one page of one partition. The reply holds the encoded key to go on from, and the number.
 * Pages and expiry follow the rules of scan.c. */
struct count {
    struct worker_job job;
    struct store_count io;
    struct worker *w;
    struct request *request; /* NULL: it has ended */
    uint32_t group, range_epoch, stale_ms;
    uint64_t life;
    bool is_cut; /* the partition ends before the asked range does */
    struct row_key from, to;
};

static void discard(struct worker_job *j)
{
    free(container_of(j, struct count, job));
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct count *)holder)->request = NULL;
}

static void reply_page(const struct count *n)
{
    struct kv_buf out = {0};
    resp_put_array(&out, 2);
    resp_put_bulk(&out, row_key_slice(n->io.next.size == 0 && n->is_cut ? &n->to : &n->io.next));
    resp_put_integer(&out, (int64_t)n->io.live.keys);
    struct kv_reply reply = {.applied = KV_APPLIED_YES,
                             .value = kv_buf_slice(&out),
                             .partition = n->group,
                             .range_epoch = n->range_epoch,
                             .node = n->w->node_id,
                             .phase = KV_PHASE_READ};
    read_account(n->request, n->stale_ms, &reply);
    if (out.failed) request_fail(n->request, KV_BUSY, "out of memory");
    else request_conclude(n->request, &reply);
    kv_buf_free(&out);
}

static void answer(const struct count *n, enum kv_err err)
{
    struct request *r = n->request;
    struct group *g = worker_group(n->w, n->group);
    request_resume(r, n);
    if (err == KV_OK && !n->io.is_undecided) reply_page(n);
    else if (err == KV_OK && g != NULL && g->life == n->life) read_after_clock(g, r);
    else if (err == KV_OK || err == KV_CORRUPT) request_absent(r); /* another replica answers */
    else if (err == KV_NO_MEMORY) request_fail(r, KV_BUSY, "out of memory");
    else request_fail(r, err, "count");
}

static void counted(struct store_count *io, enum kv_err err)
{
    struct count *n = container_of(io, struct count, io);
    worker_job_end(&n->job);
    if (n->request != NULL) answer(n, err);
    free(n);
}

void count_start(struct group *g, struct request *r, uint32_t stale_ms)
{
    if (!request_own(r)) return;
    struct count *n = malloc(sizeof *n);
    if (n == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    struct kv_slice from = r->body.args[0], to = r->body.args[1];
    struct kv_slice first = kv_key_slice(&g->descriptor.from), end = kv_key_slice(&g->descriptor.to);
    *n = (struct count){.job.discard = discard,
                        .w = g->w,
                        .request = r,
                        .group = g->id,
                        .range_epoch = g->descriptor.range_epoch,
                        .stale_ms = stale_ms,
                        .life = g->life,
                        .is_cut = to.size != 0 && end.size != 0 && kv_slice_cmp(end, to) < 0};
    row_key_set(&n->from, kv_slice_cmp(from, first) < 0 ? first : from);
    row_key_set(&n->to, to.size == 0 || n->is_cut ? end : to);
    uint64_t wall_ms = group_time_ms(g);
    if (r->scan_wall_ms == 0 || r->scan_wall_ms > wall_ms) r->scan_wall_ms = wall_ms;
    n->io =
        (struct store_count){.done = counted,
                             .range = {row_key_slice(&n->from), row_key_slice(&n->to)},
                             .clock_ms = r->body.level == KV_LEVEL_ANY && wall_ms > g->clock_ms ? wall_ms : g->clock_ms,
                             .wall_ms = r->scan_wall_ms};
    uint64_t latest_ms = n->io.clock_ms > n->io.wall_ms ? n->io.clock_ms : n->io.wall_ms;
    if (store_count_at_once(g->w->store, g->id, n->io.range, latest_ms, &n->io.live.keys)) {
        reply_page(n);
        free(n);
        return;
    }
    enum kv_err err = store_count(g->w->store, &n->io);
    if (err != KV_OK) {
        free(n);
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    worker_job_begin(g->w, &n->job);
    request_suspend(r, n, abandon);
}
