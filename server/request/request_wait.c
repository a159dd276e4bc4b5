#include "server/request/request_impl.h"

#include "server/cluster/bootstrap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/core/feature.h"

/* A request that cannot go on is parked until a leader appears. Wherever it waits, it fails at its deadline. */
enum { UNWOKEN_MS = 500 }; /* A request that waits for request_wake() is routed again after this time in any case. */
#define SHARED_BUSY_WHY "an earlier command of this connection waited in vain for the same key or partition"

/* An AP keyspace has neither elections nor locks. */
bool request_is_patient_still(const struct request *r)
{
    if (keyspaces_is_ap(r->w, r->body.keyspace)) return patience_was_paused(r->w, r->patient_ns);
    bool is_at_partition = r->state != REQUEST_SUSPENDED && r->state != REQUEST_ROUTING && r->state != REQUEST_QUEUED;
    const struct partition *p = is_at_partition ? map_get(r->w, r->partition) : nullptr;
    return patience_lasts(r->w, p != nullptr && !p->has_ended ? p : nullptr, r->patient_ns);
}

/* Returns whether the request should fail before its deadline. That is so for a patient request whose partition is
 * lost, so that a pipeline does not wait once for each command. It is also so if this node is out of touch with the
 * partition, and either the client knows other nodes or the other nodes refuse this one. */
static bool is_stranded(const struct request *r, uint64_t now_ns)
{
    bool is_shunned = peers_shun(r->w->peers);
    const struct partition *p = map_get(r->w, r->partition);
    if (!r->body.roams && !is_shunned) return r->patient_ns != 0 && reach_is_lost(r->w, p);
    if (p == nullptr && r->partition == UINT32_MAX && (request_is_of_system(r) || is_shunned))
        return now_ns - r->w->started_ns > KV_SECONDS(1); /* Another node would have announced the partition by now. */
    if (p == nullptr || p->has_ended) return false;       /* It is yet to be routed to the partition of its keys. */
    return map_is_out_of_touch(r->w, p, now_ns);
}

/* Returns advice for a request that has found no leader, or nullptr if there is none. */
static const char *leaderless(const struct request *r)
{
    if (!feature_is_known(r->w)) return bootstrap_advice(r->w);
    if (!request_is_of_system(r)) return nullptr;
    return "it is partition 0, of nodes, keyspaces and ids; next: start the nodes that hold it (role coordinator)";
}

static void expire_parked(struct request *r)
{
    const struct worker *w = r->w;
    const struct partition *p = map_get(w, r->partition);
    uint32_t leader = p == nullptr ? 0 : map_leader(p);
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
    request_fail(r, KV_NO_LEADER, why != nullptr ? why : REACH_NO_MAJORITY);
}

void request_park(struct request *r, uint64_t delay_ns)
{
    assert(r->state != REQUEST_SUSPENDED);
    if (r->body.hops > 0) { /* Its origin waits, and asks again. */
        r->phase = KV_PHASE_ROUTE;
        request_fail(r, KV_NOT_LEADER, nullptr);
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
    request_update_deadline(r, DEADLINE_LOCK_HELD);
    return true;
}

void request_send_back_to_wait(struct request *r)
{
    assert(r->body.hops > 0);
    struct kv_reply reply = {.err = KV_NOT_LEADER,
                             .applied = request_applied(r),
                             .phase = KV_PHASE_ROUTE,
                             .node = r->w->node_id,
                             .partition = r->partition,
                             .leader = r->w->node_id,
                             .retry_after_ms = 1};
    request_conclude(r, &reply);
}

/* An administrator's command to a node changes something, and cannot be called back once it has begun. */
static bool is_administration(enum kv_op op)
{
    enum kv_cmd_right right = kv_op_right(op);
    return kv_op_route(op) == KV_CMD_ROUTE_NODE &&
           (right == KV_CMD_RIGHT_ADMIN || right == KV_CMD_RIGHT_ADMIN_BY_KEY || right == KV_CMD_RIGHT_ADMIN_BY_ID);
}

/* Takes the request out of the list in which it waits. */
static void unqueue(struct request *r)
{
    struct replica *replica = map_replica(r->w, r->partition);
    bool has_begun = r->state == REQUEST_FORWARDED || r->state == REQUEST_SUSPENDED;
    if (has_begun && is_administration(r->body.op)) request_doubt(r);
    if (r->state == REQUEST_FORWARDED) peer_forget(r->w->peers, r);
    if (r->state == REQUEST_SUSPENDED) request_abandon(r, r->holder);
    if (r->state == REQUEST_COLLECTED) request_uncollect(r);
    if (replica != nullptr) replica->ops->cancel(replica, r);
}

/* A forwarded request that has only waited for its predecessor goes back to its origin, where its time begins anew. */
static void expire(struct request *r)
{
    enum request_state state = r->state;
    enum kv_err shared_err = order_shared_error(r);
    unqueue(r);
    if (state == REQUEST_QUEUED && r->body.hops > 0) request_park(r, 0);
    else if (shared_err != KV_OK) request_fail(r, shared_err, shared_err == KV_BUSY ? SHARED_BUSY_WHY : nullptr);
    else if (state == REQUEST_PARKED) expire_parked(r);
    else request_fail(r, KV_UNAVAILABLE, reach_state(r->w) == REACH_CUT_OFF ? reach_why_not(r->w) : nullptr);
}

static bool waits_for_peers(const struct request *r)
{
    return r->state == REQUEST_PARKED || r->state == REQUEST_PROPOSED || r->state == REQUEST_READING;
}

void request_wake(struct worker *w)
{
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(w, &place)) != nullptr;)
        if (r->state == REQUEST_PARKED) r->retry_ns = 0;
    w->routing->woken = true;
    worker_turn(w);
}

static void allow_for_failure(struct request *r, uint64_t now_ns)
{
    if (deadline_after(r, DEADLINE_FAILOVER, now_ns) == r->deadline_ns) return;
    if (request_is_patient_still(r)) deadline_report(r, DEADLINE_FAILOVER, now_ns);
}

void request_tick(struct worker *w, uint64_t now_ns)
{
    patience_tick(w, now_ns);
    if (!w->routing->has_parked && now_ns < w->routing->deadlines_ns) return;
    uint64_t passed_ms = now_ns / KV_MS(1) + REQUEST_DEADLINES_MS - w->routing->deadlines_ns / KV_MS(1);
    bool is_link_slow = passed_ms <= INT16_MAX / 2 && peers_any_slow(w->peers);
    w->routing->has_parked = false;
    w->routing->deadlines_ns = now_ns + KV_MS(REQUEST_DEADLINES_MS);
    w->routing->open.is_walked = true;
    uint64_t place = 0, end = w->routing->open.tail; /* Requests that begin meanwhile wait for the next tick. */
    uint64_t floor = w->routing->sequence + 1;
    for (struct request *r; (r = request_open_next(w, &place)) != nullptr && place <= end;) {
        floor = session_floor_with(r, floor);
        if (is_link_slow) deadline_allow_for_slow_link(r, (uint16_t)passed_ms, now_ns);
        if (r->patient_ns != 0 && order_has_predecessor(r)) deadline_report(r, DEADLINE_QUEUED, now_ns);
        if (r->patient_ns != 0) allow_for_failure(r, now_ns);
        if (r->deadline_ns <= now_ns && r->done != nullptr && r->state != REQUEST_PACED) {
            expire(r);
        } else if (waits_for_peers(r) && is_stranded(r, now_ns)) {
            unqueue(r);
            strand(r);
        } else if (r->state == REQUEST_PARKED) {
            w->routing->has_parked = true;
            if (r->retry_ns <= now_ns) request_reroute(r);
        }
    }
    w->routing->open.is_walked = false;
    session_raise_floor(w, floor);
}

void request_drop_all(struct worker *w)
{
    backpressure_release_all(w);
    uint64_t place; /* Each search begins at the oldest, because a request that ends may begin others. */
    for (struct request *r; place = 0, (r = request_open_next(w, &place)) != nullptr;) {
        unqueue(r);
        request_fail(r, KV_CLOSED, "the node is stopping");
    }
}
