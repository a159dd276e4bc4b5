#include "server/request/order.h"

#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/request/path.h"
#include "server/request/request.h"

/* A queue is a doubly linked list through the requests. Only its tail is known from outside. */

/* ---- choosing a queue ---- */

static uint64_t queue_of(struct worker *w, const struct kv_request *body)
{
    bool is_ap = body->keyspace != KV_KEYSPACE_DEFAULT && keyspaces_is_ap(w, body->keyspace);
    bool is_by_partition = body->order == KV_ORDER_PARTITION && body->keyspace == KV_KEYSPACE_DEFAULT;
    if (!is_ap && !is_by_partition) return 0;
    if (kv_op_route(body->op) == KV_CMD_ROUTE_TXN || kv_op_has(body->op, KV_CMD_PATTERNS)) return 0;
    struct kv_keys keys = kv_op_key_args(kv_op_info(body->op), body->args, body->arg_count);
    if (keys.count == 0) return 0;
    if (is_ap) return keys.count == 1 ? kv_hash64(kv_keys_at(&keys, 0), body->keyspace) | UINT64_C(1) << 63 : 0;
    if (w->map->is_stale) map_settle(w);
    const struct partition *p = map_slot(w, kv_slot(kv_keys_at(&keys, 0)));
    return p == nullptr || (keys.count > 1 && request_spans_partitions(w, body, &kv_key_rule_default)) ? 0 : p->id;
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
static bool set_tail(struct order_connection *c, uint64_t queue_id, struct request *tail)
{
    if (queue_id == 0) c->tail = tail;
    else if (tail == nullptr) (void)kv_map_remove(&c->tails, queue_id);
    else return kv_map_put(&c->tails, queue_id, tail);
    return true;
}

bool order_append(struct order_connection *c, struct request *r, uint64_t queue_id)
{
    assert(r->body.hops == 0 && r->order.connection == nullptr);
    struct request *before = queue_id == 0 ? c->tail : kv_map_get(&c->tails, queue_id);
    if (!set_tail(c, queue_id, r)) return false;
    r->order = (struct order_position){.before = before, .connection = c, .queue_id = queue_id};
    if (before != nullptr) before->order.after = r;
    c->last_id = r->owner_id;
    return true;
}

bool order_is_last(const struct request *r)
{
    return r->order.connection == nullptr || (r->body.hops == 0 && r->order.connection->last_id == r->owner_id);
}

/* ---- waiting ---- */

static void make_ready(struct request *r)
{
    struct routing *routing = r->w->routing;
    assert(r->state == REQUEST_QUEUED);
    if (r->order.is_ready) return;
    r->order.is_ready = true;
    r->queue_next = nullptr;
    *routing->ready_end = r;
    routing->ready_end = &r->queue_next;
    worker_turn(r->w);
}

static void remove_from_ready(struct request *r)
{
    struct routing *routing = r->w->routing;
    if (!r->order.is_ready) return;
    struct request **link = &routing->ready;
    while (*link != r) link = &(*link)->queue_next;
    *link = r->queue_next;
    if (*link == nullptr) routing->ready_end = link;
    r->queue_next = nullptr;
    r->order.is_ready = false;
}

void order_wait(struct request *r)
{
    assert(r->order.connection != nullptr);
    if (r->body.hops > 0 && r->order.follows_failure) {
        r->phase = KV_PHASE_ROUTE;
        request_fail(r, KV_NOT_LEADER, "an earlier request of its connection has not succeeded");
        return;
    }
    if (!request_own(r)) return;
    request_enter(r, REQUEST_QUEUED);
    r->order.has_begun = r->order.follows_failure = false;
    if (r->order.before == nullptr) make_ready(r);
    else r->order.before->order.is_awaited = true;
}

void order_wake_successor(struct request *r)
{
    r->order.is_awaited = false;
    if (r->order.after != nullptr && r->order.after->state == REQUEST_QUEUED) make_ready(r->order.after);
}

bool order_run(struct worker *w)
{
    bool has_run = w->routing->ready != nullptr;
    for (struct request *r; (r = w->routing->ready) != nullptr;) {
        remove_from_ready(r);
        if (r->order.shared_err != KV_OK) continue; /* The next request_tick() fails it. */
        if (r->patient_ns != 0 && r->tries == 0) r->patient_ns = worker_event_now_ns(w);
        if (!r->order.awaits_start) {
            /* Ticks move the deadline of a queued request, but none may have run since a pause of this process. */
            if (r->patient_ns != 0 && r->tries == 0) request_update_deadline(r, DEADLINE_QUEUED, r->patient_ns);
            request_reroute(r);
            continue;
        }
        r->order.awaits_start = false;
        request_enter(r, REQUEST_ROUTING);
        request_start(r);
    }
    return has_run;
}

/* ---- delegation ---- */

static void move_position(struct request *from, struct request *to)
{
    assert(from->body.hops == 0 && to->order.before == nullptr && to->order.after == nullptr);
    remove_from_ready(from);
    to->order = from->order;
    to->order.follows_failure = false;
    from->order = (struct order_position){.place = from->order.place, .may_overlap = from->order.may_overlap};
    if (to->order.before != nullptr) to->order.before->order.after = to;
    if (to->order.after != nullptr) to->order.after->order.before = to;
    else (void)set_tail(to->order.connection, to->order.queue_id, to);
}

void order_delegate(struct request *r, struct request *subrequest)
{
    assert(r->state == REQUEST_SUSPENDED && r->order.delegator == nullptr);
    if (r->order.connection == nullptr) return;
    move_position(r, subrequest);
    subrequest->order.delegator = r;
    subrequest->order.place = ORDER_NOWHERE;
}

void order_undelegate(struct request *subrequest)
{
    struct request *r = subrequest->order.delegator;
    if (r == nullptr) return;
    struct order_position own = r->order;
    move_position(subrequest, r);
    r->order.delegator = nullptr;
    r->order.place = own.place;
    r->order.may_overlap = own.may_overlap;
}

/* ---- ending ---- */

static const struct request *client_request(const struct request *r)
{
    return r->order.delegator != nullptr ? r->order.delegator : r;
}

static bool is_overdue(const struct request *r, uint64_t now_ns)
{
    return now_ns >= client_request(r)->trace.started_ns + r->w->config->resp_deadline / 2;
}

/* A write that was proposed here may have given its arguments back, and then has no keys. */
static struct kv_keys keys_of(const struct request *r)
{
    r = client_request(r);
    if (r->memory == nullptr) return (struct kv_keys){};
    return kv_op_key_args(kv_op_info(r->body.op), r->body.args, r->body.arg_count);
}

static bool needs_key(const struct request *r, struct kv_slice key)
{
    struct kv_keys keys = keys_of(r);
    for (uint32_t i = 0; i < keys.count; i++)
        if (kv_slice_eq(kv_keys_at(&keys, i), key)) return true;
    return false;
}

/* UINT32_MAX stands for a partition that this node does not know. */
static bool needs_partition(const struct request *r, uint32_t id)
{
    if (r->state == REQUEST_PROPOSED || r->state == REQUEST_FORWARDED) return r->partition == id;
    struct kv_keys keys = keys_of(r);
    for (uint32_t i = 0; i < keys.count; i++) {
        const struct partition *p = order_partition_of(r, kv_keys_at(&keys, i));
        if ((p != nullptr ? p->id : UINT32_MAX) == id) return true;
    }
    return false;
}

/* A request's deadline does not run while it has a predecessor. So that a long pipeline does not wait for one deadline
 * after the other, the successors that need the same failed partition or the same locked key share a timeout. */
static void share_timeout(const struct request *r, const struct kv_reply *reply)
{
    enum { IN_FLIGHT_MS = 100 }; /* A forwarded successor gets so long for its refusal to arrive. */
    uint64_t now_ns = env_now_ns(r->w->env);
    enum kv_err err = reply->err;
    if (err != KV_UNAVAILABLE && err != KV_NO_LEADER && err != KV_BUSY && err != KV_TIMEOUT) return;
    if (r->order.shared_err != KV_OK || !is_overdue(r, now_ns)) return;
    bool blames_key = err == KV_BUSY && reply->detail.size > 0; /* A partition that is busy gives no detail. */
    struct kv_keys keys = keys_of(r);
    if (blames_key && keys.count != 1) return;
    for (struct request *next = r->order.after; next != nullptr && is_overdue(next, now_ns); next = next->order.after) {
        if (next->order.shared_err != KV_OK || next->body.keyspace != r->body.keyspace) continue;
        if (blames_key ? !needs_key(next, kv_keys_at(&keys, 0)) : !needs_partition(next, reply->partition)) continue;
        next->order.shared_err = (uint8_t)err;
        next->patient_ns = 0;
        bool is_in_flight = next->state == REQUEST_FORWARDED || next->state == REQUEST_PROPOSED;
        request_update_deadline(next, DEADLINE_AT, now_ns + (is_in_flight ? KV_MS(IN_FLIGHT_MS) : 0));
        if (is_in_flight || next->state == REQUEST_COLLECTED || next->state == REQUEST_READING) continue;
        next->phase = reply->phase;
        if (next->state == REQUEST_QUEUED || next->order.place == ORDER_IN_BATCH) next->partition = reply->partition;
    }
}

static void leave_connection(struct request *r, const struct kv_reply *reply)
{
    enum { EMPTY_BYTES_MAX = 5 }; /* A null or an empty aggregate is shorter than any element. */
    struct order_connection *c = r->order.connection;
    if (kv_op_has(r->body.op, KV_CMD_POPS)) c->has_popped = reply->value.size > EMPTY_BYTES_MAX;
    if (r->order.after == nullptr) (void)set_tail(c, r->order.queue_id, r->order.before);
    else if (reply->err != KV_OK) share_timeout(r, reply);
}

void order_leave(struct request *r, const struct kv_reply *reply)
{
    if (r->order.delegator != nullptr) {
        order_undelegate(r);
        return;
    }
    if (r->body.hops > 0) order_link_leave(r, reply);
    else leave_connection(r, reply);
    remove_from_ready(r);
    order_wake_successor(r);
    if (r->order.before != nullptr) r->order.before->order.after = r->order.after;
    if (r->order.after != nullptr) r->order.after->order.before = r->order.before;
    r->order = (struct order_position){};
}
