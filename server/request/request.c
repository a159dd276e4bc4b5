#include "server/request/request_impl.h"

#include <stdlib.h>

#include "server/cluster/bootstrap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/core/feature.h"
#include "server/request/pace.h"
#include "server/request/reach.h"

/* Lives of requests: each is open from request_make() until it ends, once, and meanwhile it may be parked, until a leader
 * appears or its deadline passes. Where it goes: request_impl.h. */
enum { UNWOKEN_MS = 500 };  /* one that waits for request_wake() looks for itself after this */
#define SHARED_BUSY_WHY "an earlier command of this connection waited in vain for the same key or partition"

struct request *request_make(struct worker *w)
{
    if (w->routing->open.count >= w->config->queue_max) {
        w->routing->refused++;
        return NULL;
    }
    struct request *r = kv_slab_take(&w->routing->requests);
    if (r == NULL) return NULL;
    *r = (struct request){.w = w};
    if (request_open_add(w, r)) return r;
    kv_slab_give(&w->routing->requests, r);
    return NULL;
}

size_t request_args_bytes(const struct request *r)
{
    size_t bytes = r->body.arg_count * sizeof(struct kv_slice);
    for (uint32_t i = 0; i < r->body.arg_count; i++) bytes += r->body.args[i].size;
    return bytes;
}

void request_args_move(struct request *r, void *memory)
{
    struct kv_slice *args = memory;
    uint8_t *to = (uint8_t *)(args + r->body.arg_count);
    for (uint32_t i = 0; i < r->body.arg_count; i++) {
        struct kv_slice from = r->body.args[i];
        if (from.size > 0) memcpy(to, from.data, from.size);
        args[i] = kv_slice(to, from.size);
        to += from.size;
    }
    r->body.args = args;
}

bool request_own(struct request *r)
{
    if (r->memory != NULL || r->body.arg_count == 0) return true;
    r->memory = malloc(request_args_bytes(r));
    if (r->memory == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return false;
    }
    request_args_move(r, r->memory);
    return true;
}

void request_suspend(struct request *r, void *holder, void (*abandon)(struct request *r, void *holder))
{
    assert(holder != NULL);
    request_enter(r, REQUEST_SUSPENDED);
    r->order.place = ORDER_NOWHERE;
    r->holder = holder;
    r->abandon = abandon;
}

void request_resume(struct request *r, const void *holder)
{
    assert(r->state == REQUEST_SUSPENDED && r->holder == holder);
    request_enter(r, REQUEST_ROUTING);
    r->holder = NULL;
}

void request_abandon(struct request *r, void *holder)
{
    assert(r->state == REQUEST_SUSPENDED && r->holder == holder);
    r->abandon(r, holder);
    request_enter(r, REQUEST_ROUTING);
    r->holder = NULL;
}

void request_observe(struct request *r, struct request_observer *o,
                     void (*ended)(struct request_observer *o, struct request *r, struct kv_reply *reply))
{
    *o = (struct request_observer){.next = r->observers, .ended = ended};
    r->observers = o;
    r->is_observed = true;
}

static void tell_observers(struct request *r, struct kv_reply *reply)
{
    for (struct request_observer *o; (o = r->observers) != NULL;) {
        r->observers = o->next;
        o->ended(o, r, reply);
    }
}

/* An AP keyspace has neither elections nor locks. */
bool request_is_patient_still(const struct request *r)
{
    if (keyspaces_is_ap(r->w, r->body.keyspace)) return patience_was_paused(r->w, r->patient_ns);
    bool is_at_partition = r->state != REQUEST_SUSPENDED && r->state != REQUEST_ROUTING && r->state != REQUEST_QUEUED;
    const struct partition *p = is_at_partition ? map_get(r->w, r->partition) : NULL;
    return patience_lasts(r->w, p != NULL && !p->has_ended ? p : NULL, r->patient_ns);
}

/* A patient request may time out where its deadline cannot be moved: on another node, or in a subrequest. If that left
 * no effect, it is routed again. That is not safe for a member of a batch, which may have committed its successors. */
static bool restarts(struct request *r, const struct kv_reply *reply)
{
    enum { RESTART_MS = 20 };
    struct worker *w = r->w;
    uint64_t now_ns = env_now_ns(w->env), half_ns = w->config->resp_deadline / 2;
    bool is_timeout = reply->err == KV_UNAVAILABLE || reply->err == KV_BUSY;
    if (!is_timeout || now_ns < r->patient_ns + half_ns || reply->applied != KV_APPLIED_NO) return false;
    if (kv_slice_eq(reply->detail, kv_str(REQUEST_EVICTED_WHY))) return false; /* A retry would be evicted too. */
    bool keeps_order = r->is_write || r->body.is_pipelined;
    if (keeps_order && (request_may_have_applied(r) || !r->outlasts_elections)) return false;
    if (keeps_order && r->order.batch_turn != 0 && !order_is_last(r)) return false;
    if (r->is_large || r->is_admitted || r->body.hops > 0 || (r->memory == NULL && r->body.arg_count > 0)) return false;
    if (kv_op_info(r->body.op)->kind == KV_OP_KIND_A || w->handlers[r->body.op].start != NULL) return false;
    bool has_failed_in_parts = r->state == REQUEST_ROUTING; /* which have had their own patience */
    if (has_failed_in_parts ? !patience_was_paused(w, r->patient_ns) : !request_is_patient_still(r)) return false;
    request_update_deadline(r, DEADLINE_RETRIED, now_ns);
    request_park(r, KV_MS(RESTART_MS));
    return true;
}

void request_finish(struct request *r, struct kv_reply *reply)
{
    struct worker *w = r->w;
    assert(r->state != REQUEST_SUSPENDED);
    if (reply->err == KV_TOO_BIG && w->routers->too_big(r, reply)) return;
    if ((r->order.only_reads || r->body.is_logged) && r->order.connection != NULL && order_repeats_read(r, reply))
        return;
    if (reply->err != KV_OK && r->patient_ns != 0 && restarts(r, reply)) return;
    if (reply->applied == KV_APPLIED_YES) request_advance(r, REQUEST_DECIDED);
    /* Its sender then asks another node. */
    if (reply->err == KV_POISONED && reply->applied == KV_APPLIED_NO && w->poisoned && r->body.hops > 0)
        reply->err = KV_NOT_LEADER;
    if (r->order.connection != NULL) order_leave(r, reply);
    if (r->is_admitted && peer_refuses(reply)) pace_excuse(r);
    if (r->is_admitted && pace_hold(r, reply)) return;
    if (w->routing->backpressure.is_on && backpressure_delay(r, reply)) return;
    request_enter(r, REQUEST_ENDED);
    request_open_remove(r);
    reply->id = r->owner_id;
    if (r->is_observed) tell_observers(r, reply);
    r->done(r, reply);
    free(r->memory);
    kv_slab_give(&w->routing->requests, r);
}

/* A command with a handler of its own may change something without being a write of a partition. */
static bool can_take_effect(const struct request *r)
{
    enum kv_cmd_route route = kv_op_route(r->body.op);
    return r->is_write || route == KV_CMD_ROUTE_NODE || route == KV_CMD_ROUTE_OWN;
}

void request_fail(struct request *r, enum kv_err err, const char *detail)
{
    if (r->is_admitted) pace_excuse(r);
    const struct partition *p = map_get(r->w, r->partition);
    bool maybe = request_may_have_applied(r) && can_take_effect(r) && !MUTANT(maybe_said_no);
    struct kv_reply reply = {.err = err,
                             .applied = maybe ? KV_APPLIED_MAYBE : KV_APPLIED_NO,
                             .phase = r->phase,
                             .node = r->w->node_id,
                             .partition = r->partition,
                             .leader = p != NULL && err != KV_NO_LEADER ? map_leader(p) : 0,
                             .retry_after_ms = err == KV_BUSY ? 20 : 0,
                             .detail = detail != NULL ? kv_str(detail) : kv_slice(NULL, 0)};
    request_finish(r, &reply);
}

bool request_is_of_system(const struct request *r)
{
    return kv_op_is_directory(r->body.op) || r->body.keyspace == KV_KEYSPACE_SYSTEM;
}

/* It would wait for its deadline here, where its client knows other nodes that may not be cut off; or none would ever talk to
 * this one again. Or for partition 0, of which nobody has told although there was time. */
static bool is_stranded(const struct request *r, uint64_t now_ns)
{
    bool is_shunned = peers_shun(r->w->peers);
    if (!r->body.roams && !is_shunned) return false;
    const struct partition *p = map_get(r->w, r->partition);
    if (p == NULL && r->partition == UINT32_MAX && (request_is_of_system(r) || is_shunned)) return now_ns - r->w->started_ns > KV_SECONDS(1);
    if (p == NULL || p->has_ended) return false; /* it is yet to be routed to the partition that has its keys */
    return map_is_out_of_touch(r->w, p, now_ns);
}

/* What it was for says what to do; NULL: the partition is like any other. */
static const char *leaderless(const struct request *r)
{
    if (!feature_is_known(r->w)) return bootstrap_advice(r->w);
    return request_is_of_system(r) ? "it is partition 0, of nodes, keyspaces and ids; next: start the nodes that hold it (role coordinator)" : NULL;
}

static void expire_parked(struct request *r)
{
    const struct worker *w = r->w;
    const struct partition *p = map_get(w, r->partition);
    uint32_t leader = p == NULL ? 0 : map_leader(p);
    const char *why = leaderless(r);
    if (leader == w->node_id && w->clock.trust == CLOCK_UNKNOWN && r->partition != KV_PARTITION_SYSTEM)
        why = "this node has not checked its clock against another's; next: start one, or remove those that are gone";
    else if (peer_connected_count(w->peers) == 0 && !nodes_are_one(w) && feature_is_known(w))
        why = "no contact with any other node";
    request_fail(r, leader != 0 ? KV_UNAVAILABLE : KV_NO_LEADER, why);
}

static void strand(struct request *r)
{
    r->phase = KV_PHASE_WAIT_LEADER;
    const char *why = peers_shun(r->w->peers) ? REACH_SHUNNED : leaderless(r);
    request_fail(r, KV_NO_LEADER, why != NULL ? why : "no contact with a leader, or with a majority, of the partition");
}

void request_park(struct request *r, uint64_t delay_ns)
{
    assert(r->state != REQUEST_SUSPENDED);
    if (r->body.hops > 0) { /* the node that forwarded it waits and asks again */
        r->phase = KV_PHASE_ROUTE;
        request_fail(r, KV_NOT_LEADER, NULL);
        return;
    }
    if (is_stranded(r, env_now_ns(r->w->env))) {
        strand(r);
        return;
    }
    if (!request_own(r)) return;
    request_enter(r, REQUEST_PARKED);
    r->w->routing->has_parked = true;
    r->phase = KV_PHASE_WAIT_LEADER;
    r->retry_ns = env_now_ns(r->w->env) + (delay_ns == 0 ? KV_MS(UNWOKEN_MS) : delay_ns);
}

bool request_prolong(struct request *r)
{
    if (r->body.hops > 0) return false;
    request_update_deadline(r, DEADLINE_LOCK_HELD, env_now_ns(r->w->env));
    return true;
}

void request_send_back_to_wait(struct request *r)
{
    struct kv_reply reply = {.err = KV_NOT_LEADER,
                             .applied = request_applied(r),
                             .phase = KV_PHASE_ROUTE,
                             .node = r->w->node_id,
                             .partition = r->partition,
                             .leader = r->w->node_id,
                             .retry_after_ms = 1};
    request_finish(r, &reply);
}

/* What only an administrator may ask of a node changes something. Nothing calls that work back once it has begun. */
static bool is_administration(enum kv_op op)
{
    enum kv_cmd_right right = kv_op_right(op);
    return kv_op_route(op) == KV_CMD_ROUTE_NODE &&
           (right == KV_CMD_RIGHT_ADMIN || right == KV_CMD_RIGHT_ADMIN_BY_KEY || right == KV_CMD_RIGHT_ADMIN_BY_ID);
}

/* Takes it out of whatever queue holds it. */
static void unqueue(struct request *r)
{
    struct replica *replica = map_replica(r->w, r->partition);
    bool has_begun = r->state == REQUEST_FORWARDED || r->state == REQUEST_SUSPENDED;
    if (has_begun && is_administration(r->body.op)) request_doubt(r);
    if (r->state == REQUEST_FORWARDED) peer_forget(r->w->peers, r);
    if (r->state == REQUEST_SUSPENDED) request_abandon(r, r->holder);
    if (r->state == REQUEST_COLLECTED) request_uncollect(r);
    if (replica != NULL) replica->ops->cancel(replica, r);
}

/* A forwarded request that has only waited for its predecessor goes back to its origin, where its time begins anew. */
static void expire(struct request *r)
{
    enum request_state state = r->state;
    enum kv_err shared_err = (enum kv_err)r->order.shared_err;
    unqueue(r);
    if (state == REQUEST_QUEUED && r->body.hops > 0) request_park(r, 0);
    else if (shared_err != KV_OK) request_fail(r, shared_err, shared_err == KV_BUSY ? SHARED_BUSY_WHY : NULL);
    else if (state == REQUEST_PARKED) expire_parked(r);
    else request_fail(r, KV_UNAVAILABLE, reach_state(r->w) == REACH_CUT_OFF ? reach_why_not(r->w) : NULL);
}

static bool waits_for_peers(const struct request *r)
{
    return r->state == REQUEST_PARKED || r->state == REQUEST_PROPOSED || r->state == REQUEST_READING;
}
void request_wake(struct worker *w)
{
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(w, &place)) != NULL;)
        if (r->state == REQUEST_PARKED) r->retry_ns = 0;
    w->routing->woken = true;
    worker_turn(w);
}

/* While data waits for a slow link, the clock stands still for the requests that may be behind it. Not for one whose
 * client has chosen the deadline, nor for one that could then outlive its dedup record. */
static void allow_for_slow_link(struct request *r, uint16_t passed_ms, uint64_t now_ns)
{
    enum { ALLOWANCE_MS_MAX = 45000, BRIEF_MS = 60000 };
    bool is_clients = r->trace.started_ns != 0;
    if (is_clients && (r->body.deadline_ms != 0 || now_ns > r->trace.started_ns + KV_MS(BRIEF_MS))) return;
    if (r->deadline_ns > now_ns + KV_MS(BRIEF_MS) || r->allowed_ms >= ALLOWANCE_MS_MAX) return;
    const struct replica *replica = r->state == REQUEST_PROPOSED ? map_replica(r->w, r->partition) : NULL;
    bool replicates = replica != NULL && replica->ops->leads(replica);
    if (!replicates && r->state != REQUEST_FORWARDED && r->state != REQUEST_SUSPENDED) return;
    r->allowed_ms += passed_ms;
    request_update_deadline(r, DEADLINE_EXTENDED, KV_MS(passed_ms));
}

static void allow_for_failure(struct request *r, uint64_t now_ns)
{
    if (deadline_after(r, DEADLINE_FAILOVER, now_ns) == r->deadline_ns) return;
    if (request_is_patient_still(r)) request_update_deadline(r, DEADLINE_FAILOVER, now_ns);
}

void request_tick(struct worker *w, uint64_t now_ns)
{
    patience_tick(w, now_ns);
    if (!w->routing->has_parked && now_ns < w->routing->deadlines_ns) return;
    uint64_t passed_ms =
        now_ns / KV_MS(1) + REQUEST_DEADLINES_MS - w->routing->deadlines_ns / KV_MS(1); /* since the last walk */
    bool is_link_slow = passed_ms <= INT16_MAX / 2 && peers_any_slow(w->peers);
    w->routing->has_parked = false;
    w->routing->deadlines_ns = now_ns + KV_MS(REQUEST_DEADLINES_MS);
    w->routing->open.is_walked = true;
    uint64_t place = 0, end = w->routing->open.tail; /* what is added meanwhile waits for the next tick */
    uint64_t floor = w->routing->sequence + 1;
    for (struct request *r; (r = request_open_next(w, &place)) != NULL && place <= end;) {
        floor = session_floor_with(r, floor);
        if (is_link_slow) allow_for_slow_link(r, (uint16_t)passed_ms, now_ns);
        if (r->patient_ns != 0 && r->order.before != NULL) request_update_deadline(r, DEADLINE_QUEUED, now_ns);
        if (r->patient_ns != 0) allow_for_failure(r, now_ns);
        if (r->deadline_ns <= now_ns && r->done != NULL && r->state != REQUEST_PACED) {
            expire(r);
        } else if (waits_for_peers(r) && is_stranded(r, now_ns)) {
            unqueue(r);
            strand(r);
        } else if (r->state == REQUEST_PARKED) {
            w->routing->has_parked = true;
            if (r->retry_ns <= now_ns) request_reroute(r); /* parks again where it must */
        }
    }
    w->routing->open.is_walked = false;
    session_raise_floor(w, floor);
}

void request_drop_all(struct worker *w)
{
    backpressure_release_all(w);
    uint64_t place; /* from the first each time: one that ends may begin others */
    for (struct request *r; place = 0, (r = request_open_next(w, &place)) != NULL;) {
        unqueue(r);
        request_fail(r, KV_CLOSED, "the node is stopping");
    }
}
