#include "server/request/order_impl.h"

/* A forwarded request names its predecessor on the same link, which has always arrived before it. If that one is still
 * open, the request is appended behind it. If it has ended, the link knows only the highest id that has failed. So a
 * request may be refused needlessly, which costs a resend. */

/* Returns whether a successor may rely on the request. If its reply is lost, a repeat must not take effect again. */
static bool has_succeeded(const struct order_position *p, const struct kv_reply *reply)
{
    return call_at(p)->is_write ? reply->applied == KV_APPLIED_YES && !p->is_unrecorded : reply->err == KV_OK;
}

/* ---- at the origin ---- */

enum kv_order order_note_sending(struct request *r, uint64_t id)
{
    struct order_position *p = position_of(r);
    r->body.predecessor_gap = 0;
    if (p != nullptr) p->follows_failure = false;
    if (p == nullptr || !p->may_overlap) return KV_ORDER_NONE;
    if (p->before == nullptr) return KV_ORDER_CONNECTION;
    assert(call_at(p->before)->state == REQUEST_FORWARDED); /* order_may_send() has allowed it. */
    r->body.predecessor_gap = (uint32_t)(id - call_at(p->before)->context);
    return KV_ORDER_CONNECTION;
}

/* If the request has not succeeded, its leader will refuse the successors too. */
void order_note_reply(const struct request *r, const struct kv_reply *reply)
{
    const struct order_position *p = position_of(r);
    if (p == nullptr || has_succeeded(p, reply)) return;
    for (struct order_position *next = p->after; next != nullptr && !next->follows_failure; next = next->after) {
        if (call_at(next)->state != REQUEST_FORWARDED) break;
        next->follows_failure = true;
    }
}

/* ---- at the leader ---- */

static void note_failure(struct order_link *l, uint64_t id)
{
    if (id > l->failed_id && !MUTANT(write_overtakes_failure)) l->failed_id = id;
}

bool order_link_append(struct order_link *l, struct request *r)
{
    const struct kv_request *body = &r->body;
    assert(body->hops > 0);
    uint64_t predecessor = body->predecessor_gap != 0 ? body->id - body->predecessor_gap : 0;
    struct order_position *before = predecessor != 0 ? kv_map_get(&l->open, predecessor) : nullptr;
    if (!kv_map_put(&l->open, body->id, position_of_command(client_command_begin(r)))) {
        note_failure(l, body->id);
        return false;
    }
    bool follows_failure = before != nullptr ? before->follows_failure || before->after != nullptr
                                             : predecessor != 0 && predecessor <= l->failed_id;
    struct order_position *p = order_enqueue(r, follows_failure ? nullptr : before);
    p->link = l;
    p->follows_failure = follows_failure;
    return true;
}

void order_link_reject(struct order_link *l, const struct kv_request *body)
{
    note_failure(l, body->id);
}

void order_note_unrecorded(struct request *r)
{
    if (order_is_queued(r)) position_of(r)->is_unrecorded = true;
}

void order_link_leave(struct order_position *p, const struct kv_reply *reply)
{
    uint64_t id = call_at(p)->owner_id;
    (void)kv_map_remove(&p->link->open, id);
    if (has_succeeded(p, reply) || MUTANT(write_overtakes_failure)) return;
    note_failure(p->link, id);
    for (struct order_position *next = p->after; next != nullptr && !next->follows_failure; next = next->after)
        next->follows_failure = true;
}

void order_link_free(struct order_link *l)
{
    kv_map_free(&l->open);
}
