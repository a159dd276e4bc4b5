/* One call, from its start through its attempts to its end.
 * (1) A call has at most one request in the pool, and only while it is ASKED.
 * (2) Its timer fires only while it is RESTING or MAPPING.
 * (3) done() runs at most once, never inside kv_client_call(), and on a call that client and pool have let go of.
 * (4) attempt.maybe is never cleared: once an outcome is unknown, only a verdict of apply, which has looked at the
 *     dedup record, may say "no" or "yes" again. */
#include <assert.h>
#include <stdio.h>

#include "client/base/text.h"
#include "client/kv_answer.h"
#include "client/kv_client_impl.h"

/* ---- how soon replicas answer ---- */

static bool is_anywhere(const struct kv_call *call)
{
    const struct kv_op_info *info = kv_op_info((uint32_t)call->op);
    bool reads = info != NULL && (info->kind == KV_OP_KIND_R || call->op == KV_OP_KVPING);
    if (call->op == KV_OP_KVWATCH) return false; /* its duration says nothing of the node */
    return reads && call->level != KV_LEVEL_LINEARIZABLE && !kv_answer_mutates(call->op);
}

static void read_sent(struct kv_call *call, uint64_t now_ns)
{
    if (!is_anywhere(call)) return;
    call->sent_ns = now_ns;
    router_read_asked(call->client->router, &call->sent_to, now_ns);
}

/* It ended, answered or not. A refusal is soon given and no reason to ask there again; a page of rows takes as long as
 * it is large. */
static void read_ended(struct kv_call *call, bool is_answered, bool is_refused)
{
    const struct pool_call *w = &call->wire;
    if (call->sent_ns == 0) return;
    uint64_t now_ns = env_now_ns(call->client->env), took_ns = now_ns - (w->sent ? w->sent_ns : call->sent_ns);
    if (!is_answered || call->op == KV_OP_KVSCAN) took_ns = 0;
    else if (is_refused && took_ns < KV_CHOICE_REFUSAL_NS) took_ns = KV_CHOICE_REFUSAL_NS;
    else if (took_ns == 0) took_ns = 1;
    router_read_answered(call->client->router, &call->sent_to, took_ns, now_ns);
    call->sent_ns = 0;
}

/* ---- ending a call ---- */

static void call_done(struct kv_call *call)
{
    read_ended(call, false, false);
    call->client->env->ops->timer_stop(call->client->env, &call->timer);
    pool_cancel(&call->wire);
    call_leave(call);
    assert(call->wire.pool == NULL && call->sent_ns == 0);
    call->client = NULL;
    call->done(call);
}

void call_give_up(struct kv_call *call, enum kv_err err)
{
    if (is_unreached(err) && call->is_leaderless && !call->client->is_closing) err = KV_NO_LEADER;
    kv_answer_none(call, err, call->client->is_closing);
    call_done(call);
}

void call_unrouted(struct kv_call *call, const struct route *route)
{
    assert(route->action == ROUTE_GIVE_UP);
    if (route->is_open_circuit) {
        call->result.retry_after_ms = (uint32_t)(route->delay_ns / KV_MS(1)) + 1;
        call->is_leaderless = false;
        (void)snprintf(call->result.text, sizeof call->result.text,
                       "the circuit breaker of %s:%u is open; next: retry in %u ms", route->to.host,
                       (unsigned)route->to.port, call->result.retry_after_ms);
    }
    call_give_up(call, route->err);
}

/* Only faults of the node itself count against it. An answer about a key, a quota or a partition shows that it
 * works. */
void call_record_outcome(struct kv_client *c, const struct env_addr *node, enum kv_err err,
                         const struct kv_reply *reply)
{
    enum kv_err said = err == KV_OK ? reply->err : KV_OK;
    bool failed = is_unreached(err) || err == KV_TIMEOUT || said == KV_LOADING || said == KV_POISONED ||
                  said == KV_CORRUPT || said == KV_IO || said == KV_NO_MEMORY || said == KV_NO_FILES;
    if (failed || err == KV_OK) router_breaker_record(c->router, node, failed, env_now_ns(c->env));
}

static void call_settle(struct kv_call *call, const struct kv_reply *reply)
{
    kv_answer_read(call, reply, call->client->is_closing);
    call_done(call);
}

/* ---- one step of a call ---- */

static void call_failed(struct kv_call *call, enum kv_err err, const char *why)
{
    call->attempt.last_err = err;
    call->attempt.rested = false;
    call->is_leaderless = err == KV_NO_LEADER;
    snprintf(call->result.text, sizeof call->result.text, "%s", why);
}

/* The last try got no answer, so the outcome is unknown. Why the one before failed is still the best hint. */
static void call_timed_out(struct kv_call *call, const char *why)
{
    char text[KV_TEXT_BYTES];
    const char *before = call->attempt.last_err == KV_OK ? "" : call->result.text, *next = strstr(before, "; next: ");
    int size = (int)(next != NULL ? (size_t)(next - before) : strlen(before));
    (void)snprintf(text, sizeof text, "%s%s%.*s", why, size > 0 ? "; the try before: " : "", size, before);
    call_failed(call, KV_TIMEOUT, text);
}

/* No node heard it. What one said of the partition before tells more than that another was not reached since. */
void call_unheard(struct kv_call *call, enum kv_err err, const char *why)
{
    if ((!call->is_leaderless && call->attempt.refused == 0) || !is_unreached(err)) {
        call_failed(call, err, why);
        return;
    }
    call->attempt.last_err = err;
    call->attempt.rested = false;
}

/* That node cannot help anybody now: others are asked first for a while. */
static bool is_unfit(enum kv_err err)
{
    return err == KV_LOADING || err == KV_POISONED || err == KV_CORRUPT || err == KV_IO || err == KV_NO_LEADER;
}

static bool is_refusal(enum kv_err err)
{
    return err == KV_AUTH || err == KV_WRONG_CLUSTER || err == KV_VERSION;
}

/* A node that has lost its directory refuses clients that the others accept. */
enum kv_err call_connection_error(struct kv_client *c, const struct env_addr *node, bool needs_node, enum kv_err err,
                                  const char *why)
{
    if (!is_refusal(err)) return err;
    const struct kv_map_info *map = router_map(c->router);
    if (strstr(why, POOL_OTHER_KEY) != NULL && map != NULL && map->node_count > 1) {
        router_learn_stale(c->router);
        return KV_UNAVAILABLE;
    }
    return router_learn_refusal(c->router, node, env_now_ns(c->env)) && !needs_node ? KV_UNAVAILABLE : err;
}

static bool is_for_one_partition(const struct kv_call *call)
{
    return call->wire.request.pinned && !call->attempt.is_ap && kv_op_route(call->op) == KV_CMD_ROUTE_KEYS &&
           kv_op_key_args(kv_op_info((uint32_t)call->op), call->args, call->arg_count).count == 1;
}

static void wire_done(struct pool_call *w, enum kv_err err, const struct kv_reply *reply, const char *why)
{
    struct kv_call *call = container_of(w, struct kv_call, wire);
    assert(call->state == KV_CALL_ASKED);
    struct kv_client *c = call->client;
    uint64_t now_ns = env_now_ns(c->env);
    bool is_refused = is_refusal(err);
    err = call_connection_error(c, &call->sent_to, call->node != 0, err, why);
    /* Without an answer it took at least until now. */
    read_ended(call, err == KV_OK || w->sent, err != KV_OK || router_retryable(reply->err));
    call_record_outcome(c, &call->sent_to, err, reply);
    call->attempt.retry_after_ns = 0;
    if (err == KV_TIMEOUT && !w->sent && call->attempt.last_err != KV_OK) {
        call_give_up(call, call->attempt.last_err); /* the last try was not even sent: the one before tells why */
        return;
    }
    if (err != KV_OK) {
        if (w->sent && !is_refused && kv_answer_takes_effect(call)) call->attempt.maybe = true;
        if (is_unreached(err)) router_learn_failure(c->router, &call->sent_to, now_ns);
        if (call->attempt.refused != 0) router_exclude(c->router, &call->attempt, &call->sent_to);
        if (w->sent && err == KV_TIMEOUT) call_timed_out(call, why);
        else if (w->sent) call_failed(call, err, why);
        else call_unheard(call, err, why);
        if (c->is_closing || err == KV_TIMEOUT) call_give_up(call, err); /* the pool's deadline is the call's */
        else call_step(call);
        return;
    }
    if (is_unfit(reply->err)) router_learn_failure(c->router, &call->sent_to, now_ns);
    else router_learn_success(c->router, &call->sent_to);
    kv_answer_facts(&call->result, reply);
    if (call->attempt.is_ap) {
        router_learn_coordinator(c->router, call->attempt.key, reply, now_ns);
        if (reply->err == KV_UNAVAILABLE) router_exclude(c->router, &call->attempt, &call->sent_to);
    } else if (reply->err == KV_OK && w->request.pinned && reply->partition == w->request.partition) {
        const struct kv_partition_info *p = router_partition(c->router, kv_key_slice(&call->key));
        if (p != NULL && p->id == reply->partition && reply->node != 0 && p->leader != reply->node &&
            call->level == KV_LEVEL_LINEARIZABLE)
            router_learn_leader(c->router, p->id, reply->node);
    }
    /* After a restore, a node passes the request on to the partition that has the keyspace's name by now. */
    if (reply->err == KV_OK && reply->partition != 0 && reply->partition != w->request.partition &&
        is_for_one_partition(call))
        router_learn_stale(c->router);
    if (reply->err == KV_NO_KEYSPACE && !call->renewed && !kv_op_is_directory(call->op)) {
        call->renewed = call->unresolved = call->outdated = true; /* the name may be another's by now */
        call->attempt.rested = false;
        call->attempt.last_err = KV_OK;
        call->attempt.key.size = 0;
        call_step(call);
        return;
    }
    if (!router_retryable(reply->err)) {
        call_settle(call, reply);
        return;
    }
    if (reply->err == KV_NOT_LEADER || reply->err == KV_NO_LEADER)
        router_learn_leader(c->router, reply->partition, reply->leader);
    else if (reply->err == KV_WRONG_SHARD) router_learn_stale(c->router);
    if (reply->applied != KV_APPLIED_NO && kv_answer_mutates(call->op)) call->attempt.maybe = true;
    if (reply->applied == KV_APPLIED_MAYBE && kv_answer_takes_effect(call)) call->attempt.maybe = true;
    call->attempt.retry_after_ns = KV_MS(reply->retry_after_ms);
    char text[240];
    snprintf(text, sizeof text, "%.*s", (int)(reply->detail.size < 230 ? reply->detail.size : 230),
             reply->detail.size > 0 ? (const char *)reply->detail.data : "");
    call_failed(call, reply->err, text);
    call_step(call);
}

static void call_rested(struct env_timer *t)
{
    struct kv_call *call = container_of(t, struct kv_call, timer);
    assert(call->state == KV_CALL_RESTING || call->state == KV_CALL_MAPPING);
    if (call->state == KV_CALL_MAPPING) { /* its deadline, not a pause */
        if (call->attempt.last_err == KV_OK)
            call_failed(call, KV_TIMEOUT,
                        call->listings > 0 ? "no node told in time whether the keyspace exists"
                                           : "no node told the partitions in time");
        call_give_up(call, call->attempt.last_err);
        return;
    }
    call->attempt.rested = true;
    call_step(call);
}

static void call_send(struct kv_call *call, const struct route *to)
{
    struct kv_client *c = call->client;
    struct kv_request *q = &call->wire.request;
    assert(to->action == ROUTE_SEND && !c->is_closing);
    assert(!call->unresolved && call->wire.pool == NULL);
    if (call->op == KV_OP_KVSCAN) { /* one partition a page: cut `to` to its end */
        const struct kv_partition_info *p = router_partition(c->router, kv_key_slice(&call->key));
        call->next = call->scan_to;
        if (p != NULL && p->to.size > 0 && kv_slice_cmp(p->to, kv_key_slice(&call->scan_to)) < 0) {
            memcpy(call->next.bytes, p->to.data, p->to.size);
            call->next.size = (uint16_t)p->to.size;
        }
        call->scan_args[1] = kv_key_slice(&call->next);
    }
    /* Several keys may lie in other partitions, which the node finds. */
    q->pinned = to->pinned && kv_op_key_args(kv_op_info((uint32_t)call->op), call->args, call->arg_count).count <= 1;
    q->partition = to->partition;
    q->range_epoch = to->range_epoch;
    /* All clocks may stand still in a suspended machine, so the node judges whether a repeat comes too late. */
    if (!call->attempt.maybe) call->attempt.first_sent_s = (uint32_t)(kv_client_wall_ms(c) / 1000);
    else if (kv_answer_mutates(call->op)) q->first_sent_s = call->attempt.first_sent_s;
    call->sent_to = to->to;
    call->attempt.tries++;
    call->attempt.rested = false;
    call->wire.done = wire_done;
    call->wire.deadline_ns = call->attempt.deadline_ns;
    call_enter(call, KV_CALL_ASKED);
    uint64_t now_ns = env_now_ns(c->env);
    read_sent(call, now_ns);
    router_breaker_sent(c->router, &to->to, now_ns);
    pool_call(c->pool, &to->to, to->key, &call->wire);
}

void call_step(struct kv_call *call)
{
    assert(call->client != NULL && call->wire.pool == NULL);
    struct kv_client *c = call->client;
    uint64_t now_ns = env_now_ns(c->env);
    if (c->is_closing) {
        call_give_up(call, KV_CLOSED);
        return;
    }
    if (call->op == KV_OP_KVMAP && call->attempt.rested && call->attempt.last_err == KV_OK) {
        call->result.node = c->map_node;
        call_settle(call, &(struct kv_reply){.err = KV_OK});
        return;
    }
    if (call->unresolved && !call_resolve(call)) return;
    struct route to = router_next(c->router, &call->attempt, now_ns);
    if (call->op == KV_OP_KVMAP && to.action == ROUTE_SEND) {
        to.action = ROUTE_REFRESH;
        call->attempt.last_err = KV_OK;
    }
    switch (to.action) {
    case ROUTE_SEND: call_send(call, &to); break;
    case ROUTE_WAIT:
        call_enter(call, KV_CALL_RESTING);
        c->env->ops->timer_start(c->env, &call->timer, to.delay_ns);
        break;
    case ROUTE_REFRESH: call_want_map(call, &to); break;
    case ROUTE_GIVE_UP: call_unrouted(call, &to); break;
    }
}

/* ---- starting and cancelling ---- */

void kv_client_call(struct kv_client *c, struct kv_call *call)
{
    assert(call->client == NULL && call->done != NULL);
    uint32_t timeout_ms = call->timeout_ms != 0 ? call->timeout_ms : c->options.timeout_ms;
    call->client = c;
    call->state = KV_CALL_IDLE;
    call->prev = call->following = NULL;
    call->timer.fire = call_rested;
    memset(&call->result, 0, offsetof(struct kv_result, text));
    call->result.text[0] = 0;
    call->wire.request = (struct kv_request){
        .op = call->op, .keyspace = KV_KEYSPACE_DEFAULT, .level = call->level, .bounded_ms = call->bounded_ms};
    call->sent_ns = 0;
    call->renewed = call->outdated = call->is_leaderless = false;
    call->listings = 0;
    if (call->op != KV_OP_KVSCAN || call->args != call->scan_args) call->scan_from_start = call->scan_to_end = false;
    enum kv_err err = call_key(c, call);
    call->wire.request.args = call->args;
    call->wire.request.arg_count = call->arg_count;
    call->attempt = (struct route_attempt){.key = kv_key_slice(&call->key),
                                           .node = call->node,
                                           .deadline_ns = env_now_ns(c->env) + KV_MS(timeout_ms),
                                           .is_anywhere = is_anywhere(call),
                                           .idempotent = true, /* reads are; mutations by their key */
                                           .last_err = err};
    if (kv_answer_mutates(call->op)) {
        /* It may be sent again until its deadline, and no node remembers it for ever. */
        if (timeout_ms > KV_REPEAT_MS_MAX) call->attempt.deadline_ns = env_now_ns(c->env) + KV_MS(KV_REPEAT_MS_MAX);
        const uint8_t *id = call->idempotency_client != NULL ? call->idempotency_client : c->id;
        memcpy(call->wire.request.client, id, KV_CLIENT_BYTES);
        call->wire.request.sequence = call->idempotency_client != NULL ? call->idempotency_sequence : ++c->sequence;
    }
    if (err == KV_OK && !call->unresolved && !call_set_mode(call)) call->attempt.last_err = KV_BAD_ARGUMENT;
    if (err != KV_OK || c->is_closing) { /* told from the loop, never inside this call */
        if (err != KV_OK) call_key_explain(call, err);
        if (err == KV_NOT_FOUND) call->attempt.last_err = KV_BAD_ARGUMENT;
        call_enter(call, KV_CALL_READY);
        client_post(c);
        return;
    }
    if (router_map(c->router) == NULL || call->op == KV_OP_KVMAP || call->unresolved) {
        call_enter(call, KV_CALL_READY);
        client_post(c);
        return;
    }
    struct route to = router_next(c->router, &call->attempt, env_now_ns(c->env));
    if (to.action == ROUTE_SEND) {
        call_send(call, &to);
        return;
    }
    call_enter(call, KV_CALL_READY);
    client_post(c);
}

void kv_client_scan(struct kv_client *c, struct kv_call *call, struct kv_slice from, struct kv_slice to,
                    uint32_t rows_max, uint32_t bytes_max)
{
    assert(from.size <= sizeof call->key.bytes && to.size <= sizeof call->key.bytes);
    call->scan_from_start = from.size == 0; /* found when the keyspace is */
    call->scan_to_end = to.size == 0;
    if (to.size > 0) memcpy(call->scan_to.bytes, to.data, to.size);
    call->scan_to.size = (uint16_t)to.size;
    if (from.size > 0) memmove(call->key.bytes, from.data, from.size); /* may be call->next */
    call->key.size = (uint16_t)from.size;
    call->op = KV_OP_KVSCAN;
    call->scan_args[0] = kv_key_slice(&call->key);
    call->scan_args[1] = kv_key_slice(&call->scan_to);
    call->scan_args[2] = kv_slice(call->scan_numbers[0], kv_format_i64(rows_max, call->scan_numbers[0]));
    call->scan_args[3] = kv_slice(call->scan_numbers[1], kv_format_i64(bytes_max, call->scan_numbers[1]));
    call->args = call->scan_args;
    call->arg_count = 4;
    kv_client_call(c, call);
}

void kv_client_cancel(struct kv_client *c, struct kv_call *call)
{
    if (call->client == NULL) return;
    assert(call->client == c);
    read_ended(call, false, false);
    c->env->ops->timer_stop(c->env, &call->timer);
    pool_cancel(&call->wire);
    call_leave(call);
    call->client = NULL;
}
