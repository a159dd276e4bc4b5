#include "server/request/request_impl.h"

#include <stdio.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/request/path.h"

/* Runs each time a request is routed: finds its keyspace, chooses its path (path.h), and hands it to that path. */

/* By which its keys are encoded. NULL: it has been answered, or waits for this node to hear of a keyspace that
 * somebody else knows already. */
static const struct kv_key_rule *rule_of(struct request *r)
{
    struct worker *w = r->w;
    char text[80];
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT) return &kv_key_rule_default;
    const struct kv_keyspace *k = keyspaces_find(w, r->body.keyspace);
    if (k != NULL && (k->based_on == 0 || r->internal)) return &k->rule;
    if (k != NULL) {
        request_fail(r, KV_NO_KEYSPACE, "a restore has replaced it");
        return NULL;
    }
    bool is_gone = keyspaces_is_gone(w, r->body.keyspace);
    if (!is_gone && !catalog_await(r)) return NULL;
    snprintf(text, sizeof text, "%u %s", r->body.keyspace, is_gone ? "was dropped" : "was never created");
    request_fail(r, KV_NO_KEYSPACE, text);
    return NULL;
}

/* AP rows have no place for the part of a key that its encoding leaves out (key.h). */
static bool refuse_long_keys(struct request *r, const struct kv_op_info *info)
{
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT || !keyspaces_is_ap(r->w, r->body.keyspace)) return false;
    struct kv_keys keys = kv_op_key_args(info, r->body.args, r->body.arg_count);
    uint32_t i = 0;
    while (i < keys.count && kv_keys_at(&keys, i).size <= KV_SHORT_KEY_BYTES_MAX) i++;
    if (i == keys.count) return false;
    request_fail(r, KV_TOO_BIG, "key over 480 bytes in an AP keyspace");
    return true;
}

bool request_has_one_partition(const struct worker *w, const struct kv_key_rule *rule)
{
    const struct partition *first = rule == &kv_key_rule_default ? map_slot(w, 0) : NULL;
    return first != NULL && first == map_slot(w, KV_SLOTS - 1); /* a partition is a range of slots */
}

bool request_spans_partitions(const struct worker *w, const struct kv_request *body, const struct kv_key_rule *rule)
{
    if (request_has_one_partition(w, rule)) return false;
    struct kv_keys keys = kv_op_key_args(kv_op_info(body->op), body->args, body->arg_count);
    struct partition *previous = NULL, *p = NULL;
    for (uint32_t i = 0; i < keys.count; i++, previous = p) {
        if (request_partition_of(w, rule, kv_keys_at(&keys, i), &p) != KV_OK) return false;
        if (previous != NULL && p != previous) return true;
    }
    return false;
}

static enum path path_of(const struct request *r, const struct kv_key_rule *rule, const struct kv_op_info *info)
{
    struct path_facts f = {.op = r->body.op,
                           .args = r->body.args,
                           .arg_count = r->body.arg_count,
                           .is_system = request_is_of_system(r),
                           .is_ap = r->body.keyspace != KV_KEYSPACE_DEFAULT && keyspaces_is_ap(r->w, r->body.keyspace),
                           .names_quorum = (r->body.read_quorum | r->body.write_quorum) != 0,
                           .is_anywhere = request_is_anywhere(r),
                           .is_pipelined = r->body.is_pipelined};
    f.spans_partitions =
        info->key_first != info->key_last && !f.is_system && !f.is_ap && request_spans_partitions(r->w, &r->body, rule);
    return path_choose(&f);
}

/* True: a higher folder has taken the request. */
static bool is_intercepted(struct request *r, const struct op_handler *handler)
{
    if ((kv_op_has(r->body.op, KV_CMD_POPS) || r->is_probed) && r->w->routers->pop(r)) return true;
    return handler->refuse != NULL && handler->refuse(r);
}

/* A partition forgets a write after a while, and would then apply its repeat. The deadline does not rule this out,
 * because the monotonic clock stands still in a suspended machine. */
static bool may_be_forgotten(const struct request *r)
{
    return r->attempted_wall_s != 0 && request_may_have_applied(r) &&
           worker_event_wall_ms(r->w) > (uint64_t)r->attempted_wall_s * 1000 + KV_REPEAT_MS_MAX;
}

void request_dispatch(struct request *r)
{
    struct worker *w = r->w;
    const struct kv_op_info *info = kv_op_info(r->body.op);
    assert(info != NULL);
    if (w->map->is_stale) map_settle(w);
    if (r->order.connection != NULL && !order_admit(r)) return;
    if (may_be_forgotten(r)) {
        request_fail(r, KV_TIMEOUT, "it was first sent too long ago to be repeated safely");
        return;
    }
    const struct op_handler *handler = &w->handlers[r->body.op];
    if (is_intercepted(r, handler)) return;
    if (info->kind == KV_OP_KIND_A) { /* was for another node, whose link broke */
        request_fail(r, KV_UNAVAILABLE, NULL);
        return;
    }
    assert(r->is_write == (info->kind == KV_OP_KIND_W));
    bool is_system = request_is_of_system(r);
    const struct kv_key_rule *rule = is_system ? &kv_key_rule_system : rule_of(r);
    if (rule == NULL || (!is_system && refuse_long_keys(r, info))) return;

    struct partition *p = NULL;
    enum route_choice choice = ROUTE_TAKEN;
    switch (path_of(r, rule, info)) {
    case PATH_PARTITION:
        choice = handler->route != NULL && !is_system ? handler->route(r, rule, &p) : request_locate(r, rule, &p);
        break;
    case PATH_QUORUM: w->routers->quorum(r, rule); break;
    case PATH_TRANSACTION: choice = w->routers->transaction(r, rule, &p); break;
    }
    if (choice == ROUTE_TAKEN || (r->order.before != NULL && !order_follow(r, p))) return;
    if (p == NULL) request_route_unknown(r);
    else if (!request_collect(r, p)) request_route(r, p);
}

/* By its keys again: their partition may be another one by now. */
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
        request_fail(r, KV_WRONG_SHARD, NULL);
        return;
    }
    request_reroute(r);
}
