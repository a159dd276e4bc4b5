#include "server/request/order_impl.h"

#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"

/* A queue is a doubly linked list of positions. Only its tail is known from outside. */

/* ---- choosing a queue ---- */

static uint64_t queue_of(struct worker *w, const struct kv_request *body)
{
    bool is_ap = body->keyspace != KV_KEYSPACE_DEFAULT && keyspaces_is_ap(w, body->keyspace);
    bool is_by_partition = body->order == KV_ORDER_PARTITION && body->keyspace == keyspaces_default(w)->id;
    if (!is_ap && !is_by_partition) return 0;
    if (kv_op_route(body->op) == KV_CMD_ROUTE_TXN || kv_op_has(body->op, KV_CMD_PATTERNS)) return 0;
    struct kv_keys keys = kv_op_key_args(kv_op_info(body->op), body->args, body->arg_count);
    if (keys.count == 0) return 0;
    if (is_ap) return keys.count == 1 ? kv_hash64(kv_keys_at(&keys, 0), body->keyspace) | UINT64_C(1) << 63 : 0;
    if (w->map->is_stale) map_settle(w);
    const struct partition *p = map_slot(w, kv_slot(kv_keys_at(&keys, 0)));
    return p == nullptr || (keys.count > 1 && request_spans_partitions(w, body, &keyspaces_default(w)->rule)) ? 0
                                                                                                              : p->id;
}

/* After a split or a merge, a key's earlier requests may be in the queue of its former partition. */
bool order_choose_queue(struct order_connection *c, struct worker *w, const struct kv_request *body, uint64_t *queue_id)
{
    *queue_id = queue_of(w, body);
    if (*queue_id == 0) return c->tails.count == 0;
    if (c->tails.count == 0) c->map_generation = w->map->generation;
    return c->tail == nullptr && c->map_generation == w->map->generation;
}

/* ---- the list ---- */

/* Only a queue that is new can fail for lack of memory. */
static bool set_tail(struct order_connection *c, uint64_t queue_id, struct order_position *tail)
{
    if (queue_id == 0) c->tail = tail;
    else if (tail == nullptr) (void)kv_map_remove(&c->tails, queue_id);
    else return kv_map_put(&c->tails, queue_id, tail);
    return true;
}

struct order_position *order_enqueue(struct request *r, struct order_position *before)
{
    struct order_position *p = position_of_command(r->command);
    assert(!r->command->is_queued && (before == nullptr || before->after == nullptr));
    *p = (struct order_position){.before = before};
    if (before != nullptr) before->after = p;
    r->command->is_queued = true;
    return p;
}

bool order_append(struct order_connection *c, struct request *r, uint64_t queue_id)
{
    assert(r->body.hops == 0);
    struct order_position *before = queue_id == 0 ? c->tail : kv_map_get(&c->tails, queue_id);
    if (!set_tail(c, queue_id, position_of_command(client_command_begin(r)))) return false;
    struct order_position *p = order_enqueue(r, before);
    p->connection = c;
    p->queue_id = queue_id;
    c->last_id = r->owner_id;
    if (r->body.batching == KV_BATCH_NEVER) r->reason = PLAN_UNBATCHED;
    return true;
}

/* ---- questions ---- */

static const struct order_position *view_of(const struct request *r)
{
    static const struct order_position none;
    const struct order_position *p = position_of(r);
    return p != nullptr ? p : &none;
}

bool order_is_queued(const struct request *r)
{
    return position_of(r) != nullptr;
}

bool order_has_predecessor(const struct request *r)
{
    return view_of(r)->before != nullptr;
}

bool order_has_successor(const struct request *r)
{
    return view_of(r)->after != nullptr;
}

bool order_is_paused(const struct request *r)
{
    const struct order_position *p = position_of(r);
    if (p == nullptr || r->body.hops > 0 || p->connection->pause == ORDER_PAUSES_NONE || !r->is_write) return false;
    return p->before != nullptr || p->connection->pause == ORDER_PAUSES_ALL;
}

bool order_follows_failure(const struct request *r)
{
    return view_of(r)->follows_failure;
}

bool order_may_be_overtaken(const struct request *r)
{
    assert(r->body.hops == 0);
    return view_of(r)->batch_turn != 0 && view_of(r)->connection->last_id != r->owner_id;
}

enum kv_err order_shared_error(const struct request *r)
{
    return (enum kv_err)view_of(r)->shared_err;
}

struct request *order_predecessor_in(const struct request *r, enum order_place place)
{
    const struct order_position *before = view_of(r)->before;
    struct request *call = before != nullptr && before->may_overlap ? call_at(before) : nullptr;
    return call != nullptr && call->state == REQUEST_SUSPENDED && call->held_in == place ? call : nullptr;
}

struct request *order_sent_predecessor(const struct request *r)
{
    const struct order_position *before = view_of(r)->before;
    bool is_sent = before != nullptr && before->may_overlap && call_at(before) != first_call_at(before);
    return is_sent ? first_call_at(before) : nullptr;
}

/* ---- waiting ---- */

static void make_ready(struct order_position *p)
{
    struct request *r = call_at(p);
    struct routing *routing = r->w->routing;
    assert(r->state == REQUEST_QUEUED);
    if (p->is_ready) return;
    p->is_ready = true;
    r->queue_next = nullptr;
    *routing->ready_end = r;
    routing->ready_end = &r->queue_next;
    worker_turn(r->w);
}

static void remove_from_ready(struct order_position *p)
{
    if (!p->is_ready) return;
    struct request *r = call_at(p), **link = &r->w->routing->ready;
    while (*link != r) link = &(*link)->queue_next;
    *link = r->queue_next;
    if (*link == nullptr) r->w->routing->ready_end = link;
    r->queue_next = nullptr;
    p->is_ready = false;
}

void order_wait(struct request *r)
{
    struct order_position *p = position_of(r);
    assert(p != nullptr);
    if (r->body.hops > 0 && p->follows_failure) {
        r->phase = KV_PHASE_ROUTE;
        request_fail(r, KV_NOT_LEADER, "an earlier request of its connection has not succeeded");
        return;
    }
    if (!request_own(r)) return;
    request_enter(r, REQUEST_QUEUED);
    p->has_begun = p->follows_failure = false;
    if (p->before == nullptr) make_ready(p);
    else p->before->is_awaited = true;
}

static void wake_successor(struct order_position *p)
{
    p->is_awaited = false;
    if (p->after != nullptr && call_at(p->after)->state == REQUEST_QUEUED) make_ready(p->after);
}

void order_note_progress(struct request *r)
{
    if (view_of(r)->is_awaited) wake_successor(position_of(r));
}

bool order_run(struct worker *w)
{
    bool has_run = w->routing->ready != nullptr;
    for (struct request *r; (r = w->routing->ready) != nullptr;) {
        struct order_position *p = position_of(r);
        assert(p != nullptr && p->is_ready);
        remove_from_ready(p);
        if (p->shared_err != KV_OK) continue; /* The next request_tick() fails it. */
        if (r->patient_ns != 0 && r->tries == 0) {
            /* Ticks move the deadline of a queued request, but none may have run since a pause of this process. */
            r->patient_ns = worker_event_now_ns(w);
            deadline_report(r, DEADLINE_QUEUED, r->patient_ns);
        }
        request_enter(r, REQUEST_ROUTING);
        if (w->handlers[r->body.op].start != nullptr) request_start(r);
        else request_dispatch(r);
    }
    return has_run;
}

/* ---- ending ---- */

static bool is_overdue(const struct order_position *p, uint64_t now_ns)
{
    return now_ns >= command_at(p)->started_ns + call_at(p)->w->config->resp_deadline / 2;
}

/* A write that was proposed here may have given its arguments back, and then has no keys. */
static struct kv_keys keys_at(const struct order_position *p)
{
    const struct request *r = first_call_at(p);
    if (r->memory == nullptr) return (struct kv_keys){};
    return kv_op_key_args(kv_op_info(r->body.op), r->body.args, r->body.arg_count);
}

static bool needs_key(const struct order_position *p, struct kv_slice key)
{
    struct kv_keys keys = keys_at(p);
    for (uint32_t i = 0; i < keys.count; i++)
        if (kv_slice_eq(kv_keys_at(&keys, i), key)) return true;
    return false;
}

/* UINT32_MAX stands for a partition that this node does not know. */
static bool needs_partition(const struct order_position *p, uint32_t id)
{
    const struct request *r = call_at(p);
    if (r->state == REQUEST_PROPOSED || r->state == REQUEST_FORWARDED) return r->partition == id;
    struct kv_keys keys = keys_at(p);
    for (uint32_t i = 0; i < keys.count; i++) {
        const struct partition *partition = order_partition_of(r, kv_keys_at(&keys, i));
        if ((partition != nullptr ? partition->id : UINT32_MAX) == id) return true;
    }
    return false;
}

/* A request's deadline does not run while it has a predecessor. So that a long pipeline does not wait for one deadline
 * after the other, the successors that need the same failed partition or the same locked key share a timeout. A whole
 * partition is busy only if its log takes no more entries. */
static void share_timeout(const struct order_position *p, const struct kv_reply *reply)
{
    const struct request *r = call_at(p);
    uint64_t now_ns = env_now_ns(r->w->env);
    enum kv_err err = reply->err;
    if (err != KV_UNAVAILABLE && err != KV_NO_LEADER && err != KV_BUSY && err != KV_TIMEOUT) return;
    if (p->shared_err != KV_OK || !is_overdue(p, now_ns)) return;
    bool blames_key = err == KV_BUSY && reply->phase != KV_PHASE_REPLICATE;
    struct kv_keys keys = keys_at(p);
    if (blames_key && keys.count != 1) return;
    for (struct order_position *at = p->after; at != nullptr && is_overdue(at, now_ns); at = at->after) {
        struct request *next = call_at(at);
        if (at->shared_err != KV_OK || next->body.keyspace != r->body.keyspace) continue;
        if (blames_key ? !needs_key(at, kv_keys_at(&keys, 0)) : !needs_partition(at, reply->partition)) continue;
        at->shared_err = (uint8_t)err;
        deadline_report(next, DEADLINE_SHARED, now_ns);
        enum request_state state = next->state;
        if (state != REQUEST_QUEUED && state != REQUEST_PARKED && state != REQUEST_SUSPENDED) continue;
        next->phase = reply->phase;
        if (state == REQUEST_QUEUED || next->held_in == ORDER_IN_BATCH) next->partition = reply->partition;
    }
}

static void leave_connection(struct order_position *p, const struct kv_reply *reply)
{
    enum { EMPTY_BYTES_MAX = 5 }; /* A null or an empty aggregate is shorter than any element. */
    if (kv_op_has(call_at(p)->body.op, KV_CMD_POPS)) p->connection->has_popped = reply->value.size > EMPTY_BYTES_MAX;
    if (p->after == nullptr) (void)set_tail(p->connection, p->queue_id, p->before);
    else if (reply->err != KV_OK) share_timeout(p, reply);
}

void order_forget_call(struct request *r)
{
    struct order_position *p = position_of(r);
    if (p == nullptr) return;
    remove_from_ready(p);
    p->follows_failure = false;
}

void order_leave(struct request *r, const struct kv_reply *reply)
{
    if (!request_is_first_call(r)) client_command_end_call(r);
    struct order_position *p = position_of(r);
    if (p == nullptr) return;
    assert(!order_has_read_too_early(p, reply));
    if (r->body.hops > 0) order_link_leave(p, reply);
    else leave_connection(p, reply);
    remove_from_ready(p);
    wake_successor(p);
    if (p->before != nullptr) p->before->after = p->after;
    if (p->after != nullptr) p->after->before = p->before;
    r->command->is_queued = false;
}
