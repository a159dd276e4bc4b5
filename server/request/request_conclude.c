#include "server/request/request_impl.h"

#include "server/cluster/map.h"

/* An attempt has ended with a reply. The request gets another attempt in three cases, and otherwise it finishes:
 *
 * (1) It has proved too large for one entry or transaction, and the planner makes it a large command. Or its entry
 *     was refused for the memory that it needs, and the planner puts it into a batch.
 * (2) It is a read whose result the order of its connection does not allow to be used (order_read.c).
 * (3) It has timed out during a failover or a pause, is patient (patience.h), and may be repeated. */
enum { RESTART_MS = 20 };

/* (1). The large command starts directly, since the refusal may have reserved its keys. A member of a pipeline's batch
 * does not start again, because the batch may have committed its successors. */
static bool continues_as_large(struct request *r, const struct kv_reply *refusal)
{
    if (!kv_op_has(r->body.op, KV_CMD_LARGE) || r->plan == PLAN_LARGE || plan_is_pipelined(r->reason)) return false;
    if (r->body.hops > 0 || request_is_cancelled(r) || r->w->stopping) return false;
    r->reason = PLAN_OUTGROWN;
    if (request_plan(r, (struct plan_facts){}) != PLAN_LARGE) return false;
    if (refusal->applied == KV_APPLIED_MAYBE) request_doubt(r);
    else request_attempt_refused(r);
    return r->w->routers->large(r, refusal);
}

/* (1). The version is that of the entry's reservation, which has stopped the writes behind it (bulk/staging.h). */
static bool continues_in_batch(struct request *r, const struct kv_reply *refusal)
{
    if (r->plan != PLAN_ENTRY || refusal->version.index == 0 || r->body.hops > 0) return false;
    request_attempt_refused(r);
    r->reason = PLAN_OVER_ENTRY;
    request_update_deadline(r, DEADLINE_PROGRESSED);
    request_park(r, KV_MS(1));
    return true;
}

/* Returns whether another attempt can neither repeat the request's effect nor break the order of its connection. */
static bool may_repeat(const struct request *r, const struct kv_reply *reply)
{
    if (r->state == REQUEST_FORWARDED && peer_may_resend(r)) return true;
    if (reply->applied != KV_APPLIED_NO || (r->memory == nullptr && r->body.arg_count > 0)) return false;
    if (!r->is_write && !plan_is_pipelined(r->reason)) return true;
    bool is_later_call = r->command != nullptr && !request_is_first_call(r); /* Its transaction decides. */
    return !request_may_have_applied(r) && !is_later_call && !order_may_be_overtaken(r);
}

/* (3). Such a request may time out where its deadline cannot be moved: on another node, or in a subrequest. */
static bool restarts(struct request *r, const struct kv_reply *reply)
{
    struct worker *w = r->w;
    uint64_t now_ns = env_now_ns(w->env);
    bool is_timeout = reply->err == KV_UNAVAILABLE || reply->err == KV_BUSY;
    if (!is_timeout || now_ns < r->patient_ns + w->config->resp_deadline / 2) return false;
    if (r->plan == PLAN_LARGE || r->is_admitted || r->body.hops > 0 || !may_repeat(r, reply)) return false;
    if (kv_op_info(r->body.op)->kind == KV_OP_KIND_A || w->handlers[r->body.op].start != nullptr) return false;
    bool has_failed_in_parts = r->state == REQUEST_ROUTING; /* The parts have had their own patience. */
    if (has_failed_in_parts ? !patience_was_paused(w, r->patient_ns) : !request_is_patient_still(r)) return false;
    if (r->is_in_flight) request_doubt(r);
    deadline_report(r, DEADLINE_RETRIED, now_ns);
    request_park(r, KV_MS(RESTART_MS));
    return true;
}

static bool is_retried(struct request *r, struct kv_reply *reply)
{
    bool has_failed = reply->err != KV_OK && reply->applied != KV_APPLIED_YES;
    if (reply->err == KV_TOO_BIG && continues_as_large(r, reply)) return true;
    if (reply->err == KV_NO_MEMORY && continues_in_batch(r, reply)) return true;
    if (order_repeats_read(r, reply)) return true;
    return has_failed && r->patient_ns != 0 && restarts(r, reply);
}

/* A delayed reply does not hold up the next commands of its connection. */
static bool is_delayed(struct request *r, const struct kv_reply *reply)
{
    bool is_paced = r->is_admitted && !peer_refuses(reply);
    if (!is_paced && !r->w->routing->backpressure.is_on) return false;
    order_leave(r, reply);
    return (is_paced && pace_hold(r, reply)) || backpressure_delay(r, reply);
}

void request_conclude(struct request *r, struct kv_reply *reply)
{
    assert(r->state != REQUEST_SUSPENDED && r->state != REQUEST_PACED);
    if (is_retried(r, reply)) return;
    bool has_no_effect = reply->applied == KV_APPLIED_NO || reply->phase == KV_PHASE_READ;
    if (reply->err == KV_NO_MEMORY && has_no_effect && r->body.hops == 0)
        reply->err = KV_BUSY; /* Its client may try again. Until here it must not look like a timeout. */
    if (reply->applied == KV_APPLIED_YES) request_advance(r, REQUEST_DECIDED);
    if (reply->err == KV_POISONED && reply->applied == KV_APPLIED_NO && r->w->poisoned && r->body.hops > 0)
        reply->err = KV_NOT_LEADER; /* Its origin then asks another node. */
    if (!is_delayed(r, reply)) request_finish(r, reply);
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
                             .leader = p != nullptr && err != KV_NO_LEADER ? map_leader(p) : 0,
                             .retry_after_ms = err == KV_BUSY ? 20 : 0,
                             .detail = detail != nullptr ? kv_str(detail) : kv_slice(nullptr, 0)};
    request_conclude(r, &reply);
}

void request_refuse(struct request *r, enum kv_err err, const char *detail)
{
    assert(err == KV_DENIED || err == KV_LOADING);
    r->phase = KV_PHASE_NONE;
    request_fail(r, err, detail);
}

void request_retry(struct request *r, enum plan_reason reason)
{
    assert(r->state == REQUEST_ROUTING && r->body.hops == 0);
    assert(!r->is_write ||
           (r->body.sequence == 0 && !request_may_have_applied(r))); /* Only a batch finds its record. */
    r->body.sequence = 0;
    r->reason = reason;
    if (r->body.deadline_ms == 0) request_update_deadline(r, DEADLINE_STARTED);
    request_reroute(r);
}
