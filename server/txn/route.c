#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/commands/copy_db.h"
#include "server/txn/schedule/scheduler.h"
#include "server/txn/txn.h"

/* PLAN_BATCH and PLAN_WHOLE (request/planner.h) begin here. For a batch, the transaction is decoded, and the planner is
 * asked again. */

/* Returns true if the transaction is one log entry of the partition `*out`, like any other write. */
static bool is_one_entry(struct request *r, struct txn_plan *plan, struct partition **out)
{
    bool spans = plan->finds_keys || plan->has_watch_token;
    *out = spans ? nullptr : request_partition(r->w, plan->keys[0].key);
    for (uint32_t i = 1; i < plan->key_count && !spans; i++) spans = request_partition(r->w, plan->keys[i].key) != *out;
    plan->runs_at_leader = !spans && !plan->is_read_only && (plan->has_unloggable_read || r->reason == PLAN_OVER_ENTRY);
    return request_plan(r, (struct plan_facts){.spans_partitions = spans, .transaction = plan}) != PLAN_BATCH;
}

static enum kv_err make_plan(const struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan)
{
    const struct kv_txn_command request = {r->body.op, r->body.args, r->body.arg_count};
    if (r->plan == PLAN_WHOLE) return txn_plan_make_whole(plan, rule, &request);
    return (r->body.sequence != 0 ? txn_plan_make : txn_plan_make_unsequenced)(plan, rule, &request);
}

/* Replaces the request's arguments and its plan if a COPY has a DB option. Returns an error of txn_plan_make(), or
 * KV_CLOSED if it has failed the request. */
static enum kv_err resolve_databases(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan)
{
    struct kv_buf body = {0};
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT) return KV_OK;
    if (!copy_db_resolve_all(keyspaces_database(r->w, r->body.keyspace), &plan->body, &body)) {
        (void)snprintf(plan->error, sizeof plan->error, COPY_DB_REFUSAL);
        return KV_BAD_ARGUMENT;
    }
    if (body.size == 0 && !body.failed) return KV_OK;
    if (body.failed) {
        kv_buf_free(&body);
        return KV_NO_MEMORY;
    }
    struct kv_slice args[] = {r->body.args[0], kv_buf_slice(&body)};
    void *before = r->memory;
    r->memory = NULL;
    r->body.args = args;
    bool is_kept = request_own(r);
    free(before);
    kv_buf_free(&body);
    if (!is_kept) return KV_CLOSED;
    txn_plan_free(plan);
    return make_plan(r, rule, plan);
}

enum route_choice txn_route(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    assert(!keyspaces_is_ap(r->w, r->body.keyspace)); /* The planner gives those PLAN_QUORUM. */
    if (r->body.op != KV_OP_TXN) {
        if (!request_own(r)) return ROUTE_TAKEN;
    } else if (r->body.args[1].size > server_limits.txn_request_bytes) {
        txn_refuse(r, KV_TOO_BIG, "transaction exceeds 15 MiB");
        return ROUTE_TAKEN;
    }
    struct txn_plan plan;
    enum kv_err err = make_plan(r, rule, &plan);
    if (err == KV_OK && r->body.op == KV_OP_TXN && r->body.hops == 0) err = resolve_databases(r, rule, &plan);
    enum route_choice route = ROUTE_TAKEN;
    if (err == KV_CLOSED) {
        route = ROUTE_TAKEN;
    } else if (err == KV_NO_MEMORY) {
        request_fail(r, KV_BUSY, "out of memory");
    } else if (err != KV_OK) {
        txn_refuse(r, err, plan.error);
    } else if (request_needs_feature(r, plan.feature)) {
        route = ROUTE_TAKEN; /* An older replica could not decode the transaction. */
    } else if (plan.key_count == 0 && r->body.sequence != 0 && !plan.is_read_only) {
        txn_refuse(r, KV_BAD_ARGUMENT, "a script that may be retried must declare a key, which holds its dedup record");
    } else if (r->plan != PLAN_WHOLE && is_one_entry(r, &plan, out)) {
        route = ROUTE_TO;
    } else if (r->body.hops > 0) { /* The sender coordinates it, once it has heard of the split. */
        request_fail(r, KV_WRONG_SHARD, NULL);
    } else {
        home_take(r, rule, &plan);
        return ROUTE_TAKEN;
    }
    txn_plan_free(&plan);
    return route;
}

static enum route_choice route_by_key(struct request *r, struct kv_slice key, struct partition **out)
{
    if (key.size < sizeof(uint32_t) || key.size > KV_KEY_BYTES_MAX || kv_key_keyspace(key) != r->body.keyspace) {
        request_fail(r, KV_BAD_ARGUMENT, "not an encoded key of this keyspace");
        return ROUTE_TAKEN;
    }
    *out = request_partition(r->w, key);
    return ROUTE_TO;
}

static bool awaits_restore(const struct worker *w, uint32_t keyspace)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(w, i)) != nullptr; i++)
        if (p->keyspace == keyspace && map_obstacle(p) == OBSTACLE_RESTORING) return !keyspaces_is_ap(w, keyspace);
    return false;
}

/* An administrator who gives up a partition ends its transactions. Those steps bring no effects of their own. */
static bool is_of_give_up(const struct request *r)
{
    struct txn_step step;
    struct kv_slice key = r->body.args[0];
    if (!txn_step_unlocks(r->body.op) || key.size < sizeof(uint32_t) || !txn_step_parse(r->body.args[1], &step))
        return false;
    for (struct txn_item item; txn_item_next(&step.items, &item);)
        if (item.data.size > 0) return false;
    return step.items.size == 0 && awaits_restore(r->w, kv_key_keyspace(key));
}

enum route_choice txn_route_step(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    (void)rule;
    if (r->internal || r->body.hops > 0) return route_by_key(r, r->body.args[0], out);
    if (!is_of_give_up(r)) {
        request_fail(r, KV_DENIED, "only a node sends the steps of a transaction");
        return ROUTE_TAKEN;
    }
    r->body.keyspace = kv_key_keyspace(r->body.args[0]);
    return route_by_key(r, r->body.args[0], out);
}

enum route_choice txn_route_run(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    forward_note_routing(r);
    if (txn_route_step(r, rule, out) == ROUTE_TAKEN || guest_take_across(r, rule, *out)) return ROUTE_TAKEN;
    return ROUTE_TO;
}

void txn_function_start(struct request *r)
{
    function_command_start(r->w->txn->scripts, r);
}

void txn_script_start(struct request *r)
{
    script_command_start(r->w->txn->scripts, r);
}

enum route_choice txn_route_list(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    struct kv_key start;
    kv_key_start(rule->kind, rule->keyspace, &start);
    return route_by_key(r, r->body.args[0].size == 0 ? kv_key_slice(&start) : r->body.args[0], out);
}
