#include "server/request/request_impl.h"

#include <stdio.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer_clock.h"
#include "server/core/feature.h"

/* Every attempt of a request begins here. This file finds its keyspace, asks the planner, and starts the plan. */

/* Returns the key encoding of the request's keyspace. Returns nullptr if the request has failed, or waits until this
 * node has heard of the keyspace. */
static const struct kv_key_rule *rule_of(struct request *r)
{
    struct worker *w = r->w;
    char text[80];
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT) return &kv_key_rule_default; /* Internal requests name it for any. */
    const struct kv_keyspace *k = keyspaces_find(w, r->body.keyspace);
    if (k != nullptr && (k->based_on == 0 || r->internal || k->mode == KV_MODE_CP)) return &k->rule;
    if (k != nullptr) {
        request_fail(r, KV_NO_KEYSPACE, "a restore has replaced it");
        return nullptr;
    }
    bool is_gone = keyspaces_is_gone(w, r->body.keyspace);
    if (!is_gone && !catalog_await(r)) return nullptr;
    snprintf(text, sizeof text, "%u %s", r->body.keyspace, is_gone ? "was dropped" : "was never created");
    request_fail(r, KV_NO_KEYSPACE, text);
    return nullptr;
}

/* An AP row has no place for a long value, or for the part of a key that its encoding leaves out (key.h). Returns true
 * if it has failed the request. */
static bool refuse_unfit_for_ap(struct request *r, const struct kv_op_info *info)
{
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT || !keyspaces_is_ap(r->w, r->body.keyspace)) return false;
    const char *why = r->reason == PLAN_LONG_VALUE ? "a value over 8 MiB needs a CP keyspace" : nullptr;
    struct kv_keys keys = kv_op_key_args(info, r->body.args, r->body.arg_count);
    for (uint32_t i = 0; i < keys.count && why == nullptr; i++)
        if (kv_keys_at(&keys, i).size > KV_SHORT_KEY_BYTES_MAX) why = "key over 480 bytes in an AP keyspace";
    if (why != nullptr) request_fail(r, KV_TOO_BIG, why);
    return why != nullptr;
}

bool request_has_one_partition(const struct worker *w, const struct kv_key_rule *rule)
{
    const struct partition *first = rule->keyspace == w->map->slots_keyspace ? map_slot(w, 0) : nullptr;
    return first != nullptr && first == map_slot(w, KV_SLOTS - 1); /* A partition is a range of slots. */
}

bool request_spans_partitions(const struct worker *w, const struct kv_request *body, const struct kv_key_rule *rule)
{
    if (request_has_one_partition(w, rule)) return false;
    struct kv_keys keys = kv_op_key_args(kv_op_info(body->op), body->args, body->arg_count);
    struct partition *previous = nullptr, *p = nullptr;
    for (uint32_t i = 0; i < keys.count; i++, previous = p) {
        if (request_partition_of(w, rule, kv_keys_at(&keys, i), &p) != KV_OK) return false;
        if (previous != nullptr && p != previous) return true;
    }
    return false;
}

enum request_plan request_plan(struct request *r, struct plan_facts f)
{
    f.op = r->body.op;
    f.args = r->body.args;
    f.arg_count = r->body.arg_count;
    f.reason = r->reason;
    f.is_system = request_is_of_system(r);
    f.is_ap = r->body.keyspace != KV_KEYSPACE_DEFAULT && keyspaces_is_ap(r->w, r->body.keyspace);
    f.names_quorum = (r->body.read_quorum | r->body.write_quorum) != 0;
    f.is_anywhere = request_is_anywhere(r);
    f.is_forwarded = r->body.hops > 0;
    f.is_pinned = r->body.pinned;
    f.flushes_apart = r->body.led_only || feature_level(r->w) < FEATURE_LEVEL_TOP;
    return r->plan = plan_choose(&f);
}

/* Returns true if a higher folder has taken the request. */
static bool is_intercepted(struct request *r, const struct op_handler *handler)
{
    if ((kv_op_has(r->body.op, KV_CMD_POPS) || request_client(r)->is_probed) && r->w->routers->pop(r)) return true;
    return handler->refuse != nullptr && handler->refuse(r);
}

static enum route_choice start_plan(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    struct worker *w = r->w;
    const struct kv_op_info *info = kv_op_info(r->body.op);
    const struct op_handler *handler = &w->handlers[r->body.op];
    bool is_system = rule == &kv_key_rule_system;
    bool spans = info->key_first != info->key_last && !is_system && request_spans_partitions(w, &r->body, rule);
    switch (request_plan(r, (struct plan_facts){.spans_partitions = spans})) {
    case PLAN_READ:
    case PLAN_ENTRY: break;
    case PLAN_BATCH:
    case PLAN_WHOLE: return w->routers->transaction(r, rule, out);
    case PLAN_QUORUM: w->routers->quorum(r, rule); return ROUTE_TAKEN;
    case PLAN_FAN_OUT:
        if (w->routers->fan_out(r, rule)) return ROUTE_TAKEN;
        break;
    case PLAN_LARGE:
        if (w->stopping) request_fail(r, KV_UNAVAILABLE, "this node is shutting down; ask another");
        else if (request_locate(r, rule, out) == ROUTE_TO && !w->routers->large(r, &(struct kv_reply){}))
            request_fail(r, KV_BUSY, "out of memory");
        return ROUTE_TAKEN;
    }
    return handler->route != nullptr && !is_system ? handler->route(r, rule, out) : request_locate(r, rule, out);
}

uint32_t request_time_s(struct worker *w)
{
    return (uint32_t)(peer_clock_now_ms(w) / 1000);
}

/* A partition forgets a write after a while, and would then apply its repeat. The deadline does not rule this out,
 * because all clocks may stand still in a suspended machine. So each node that gets the repeat checks its age. */
bool request_may_be_forgotten(struct request *r)
{
    uint64_t first_sent_s = request_first_sent_s(r);
    if (first_sent_s == 0 || request_time_s(r->w) <= first_sent_s + KV_REPEAT_MS_MAX / 1000) return false;
    request_doubt(r);
    return true;
}

void request_dispatch(struct request *r)
{
    struct worker *w = r->w;
    const struct kv_op_info *info = kv_op_info(r->body.op);
    assert(info != nullptr && r->state == REQUEST_ROUTING && r->outcome != REQUEST_DECIDED);
    if (w->map->is_stale) map_settle(w);
    if (!order_admit(r)) return;
    if (request_may_be_forgotten(r)) {
        request_fail(r, KV_TIMEOUT, REQUEST_FORGOTTEN_WHY);
        return;
    }
    if (is_intercepted(r, &w->handlers[r->body.op])) return;
    if (info->kind == KV_OP_KIND_A) { /* It was meant for another node, which has not taken it. */
        request_fail(r, KV_UNAVAILABLE, nullptr);
        return;
    }
    assert(r->is_write == (info->kind == KV_OP_KIND_W));
    bool is_system = request_is_of_system(r);
    const struct kv_key_rule *rule = is_system ? &kv_key_rule_system : rule_of(r);
    if (rule == nullptr || (!is_system && refuse_unfit_for_ap(r, info))) return;
    struct partition *p = nullptr;
    if (start_plan(r, rule, &p) == ROUTE_TAKEN || !order_follow(r, p)) return;
    if (p == nullptr || !request_collect(r, p)) request_route(r, p);
}

void request_reroute(struct request *r)
{
    assert(r->state != REQUEST_SUSPENDED);
    request_enter(r, REQUEST_ROUTING);
    request_dispatch(r);
}

void request_redirect(struct request *r)
{
    if (r->body.pinned || r->body.hops > 0) {
        r->phase = KV_PHASE_ROUTE;
        request_fail(r, KV_WRONG_SHARD, nullptr);
        return;
    }
    request_reroute(r);
}
