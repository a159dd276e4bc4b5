#include "server/admin/gather.h"

#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/admin/to_worker.h"
#include "server/net/siblings.h"

/* Worker 0 asks its siblings as it would ask nodes.
 *
 * (1) Only worker 0 gets requests from outside the process, so a sibling always answers with its part.
 * (2) A gather lives until its last child has ended, even if its asker has given up.
 * (3) Worker 0 adds its own part last, and only while the asker waits. */
struct gather {
    struct worker_job job;
    const struct gather_question *question;
    struct request *asker; /* NULL: gave up waiting */
    uint32_t open;         /* children, and one more while they are being sent */
    bool is_short;         /* a worker has not answered */
    struct kv_buf parts;
};

static void discard(struct worker_job *j)
{
    struct gather *g = container_of(j, struct gather, job);
    kv_buf_free(&g->parts);
    free(g);
}

static void abandon(struct request *r, void *holder)
{
    struct gather *g = holder;
    assert(g->asker == r && g->open > 0);
    g->asker = NULL;
}

static void answer(struct request *r, const struct gather_question *q, struct kv_buf *parts)
{
    struct kv_buf merged = {0};
    q->part(r, parts);
    bool merges = siblings_is_face(r->w) && !r->body.wants_parts && !parts->failed;
    if (merges) q->merge(r, kv_buf_slice(parts), &merged);
    request_finish_bulk(r, merges ? &merged : parts);
    kv_buf_free(&merged);
}

static void release(struct gather *g)
{
    struct request *r = g->asker;
    assert(g->open > 0);
    if (--g->open > 0) return;
    if (r != NULL) {
        request_resume(r, g);
        if (g->is_short && g->question->needs_all)
            request_fail(r, KV_UNAVAILABLE, "a worker of the node does not answer");
        else answer(r, g->question, &g->parts);
    }
    worker_job_end(&g->job);
    discard(&g->job);
}

static void answered(struct request *child, const struct kv_reply *reply)
{
    struct gather *g = child->owner;
    struct kv_slice value = reply->value;
    struct resp_value v;
    if (reply->err == KV_OK && resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_BULK)
        kv_buf_append_slice(&g->parts, v.text);
    else g->is_short = true;
    release(g);
}

static void ask_sibling(struct gather *g, uint32_t index)
{
    const struct request *r = g->asker;
    struct request *child = request_make(r->w);
    if (child == NULL) {
        g->is_short = true;
        return;
    }
    child->done = answered;
    child->owner = g;
    child->body = (struct kv_request){
        .op = r->body.op, .args = r->body.args, .arg_count = r->body.arg_count, .keyspace = r->body.keyspace};
    child->deadline_ns = r->deadline_ns;
    child->partition = UINT32_MAX;
    g->open++;
    if (siblings_forward(r->w, sibling_way(index), child) != KV_OK) request_fail(child, KV_BUSY, NULL);
}

void gather_start(struct request *r, const struct gather_question *q)
{
    struct worker *w = r->w;
    if (w->siblings == NULL || !siblings_is_face(w)) {
        struct kv_buf part = {0};
        answer(r, q, &part);
        kv_buf_free(&part);
        return;
    }
    if (!request_own(r)) return;
    struct gather *g = calloc(1, sizeof *g);
    if (g == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    *g = (struct gather){.job.discard = discard, .question = q, .asker = r, .open = 1};
    worker_job_begin(w, &g->job);
    request_suspend(r, g, abandon);
    for (uint32_t k = 1; k < siblings_count(w); k++) ask_sibling(g, k);
    release(g);
}
