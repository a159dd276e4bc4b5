#include "server/request/order.h"
#include "server/request/request.h"

/* A forwarded request names its predecessor on the same link, which has always arrived before it. If that one is still
 * open, the request is appended behind it. If it has ended, the link knows only the highest id that has failed. So a
 * request may be refused needlessly, which costs a resend. */

static void note_failure(struct order_link *l, uint64_t id)
{
    if (id > l->failed_id && !MUTANT(write_overtakes_failure)) l->failed_id = id;
}

bool order_link_append(struct order_link *l, struct request *r)
{
    const struct kv_request *body = &r->body;
    assert(body->hops > 0 && r->order.link == nullptr);
    uint64_t predecessor = body->predecessor_gap != 0 ? body->id - body->predecessor_gap : 0;
    if (!kv_map_put(&l->open, body->id, r)) {
        note_failure(l, body->id);
        return false;
    }
    r->order.link = l;
    if (predecessor == 0) return true;
    struct request *before = kv_map_get(&l->open, predecessor);
    if (before == nullptr) {
        r->order.follows_failure = predecessor <= l->failed_id;
    } else if (before->order.follows_failure || before->order.after != nullptr) {
        r->order.follows_failure = true;
    } else {
        r->order.before = before;
        before->order.after = r;
    }
    return true;
}

void order_link_reject(struct order_link *l, const struct kv_request *body)
{
    note_failure(l, body->id);
}

bool order_has_succeeded(const struct request *r, const struct kv_reply *reply)
{
    return r->is_write ? reply->applied == KV_APPLIED_YES && !r->order.is_unrecorded : reply->err == KV_OK;
}

void order_link_leave(struct request *r, const struct kv_reply *reply)
{
    (void)kv_map_remove(&r->order.link->open, r->owner_id);
    if (order_has_succeeded(r, reply) || MUTANT(write_overtakes_failure)) return;
    note_failure(r->order.link, r->owner_id);
    for (struct request *next = r->order.after; next != nullptr; next = next->order.after) {
        if (next->order.follows_failure) break;
        next->order.follows_failure = true;
    }
}

void order_recall_successors(const struct request *r)
{
    for (struct request *next = r->order.after; next != nullptr; next = next->order.after) {
        if (next->state != REQUEST_FORWARDED || next->order.follows_failure) break;
        next->order.follows_failure = true;
    }
}

void order_link_free(struct order_link *l)
{
    kv_map_free(&l->open);
}
