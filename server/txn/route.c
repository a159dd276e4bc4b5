#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/core/feature.h"
#include "server/script/script.h"
#include "server/txn/coordinator.h"
#include "server/txn/driver.h"
#include "server/txn/txn.h"

/* Decides how a request with several keys runs: as one entry of one partition, coordinated from this node, or key by
 * key. It is decided anew whenever the request is routed, since partitions split and merge. */
enum { ATOMIC_BATCH_KEYS_MAX = 1024 }; /* a larger MGET, EXISTS or DEL is a bulk operation, and runs key by key */

static bool runs_key_by_key(const struct request *r)
{
    enum kv_op op = r->body.op;
    if (op != KV_OP_MGET && op != KV_OP_EXISTS && op != KV_OP_TOUCH && op != KV_OP_DEL && op != KV_OP_UNLINK)
        return false;
    return r->body.arg_count > ATOMIC_BATCH_KEYS_MAX || request_is_anywhere(r);
}

/* False also if a key is invalid or has no known partition: the router deals with that. */
static bool spans_partitions(const struct request *r, const struct kv_key_rule *rule)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(r->body.op), r->body.args, r->body.arg_count);
    struct partition *previous = NULL, *p = NULL;
    for (uint32_t i = 0; i < keys.count; i++, previous = p) {
        if (request_partition_of(r->w, rule, kv_keys_at(&keys, i), &p) != KV_OK) return false;
        if (previous != NULL && p != previous) return true;
    }
    return false;
}

static bool is_one_entry(const struct worker *w, const struct txn_plan *plan, struct partition **out)
{
    if (plan->finds_keys) return false;
    *out = request_partition(w, plan->keys[0].key);
    for (uint32_t i = 1; i < plan->key_count; i++)
        if (request_partition(w, plan->keys[i].key) != *out) return false;
    return !plan->is_read_only;
}

static bool refuse_request(struct request *r)
{
    const struct kv_keyspace *k = keyspaces_find(r->w, r->body.keyspace);
    if (k != NULL && k->mode == KV_MODE_AP)
        txn_refuse(r, KV_BAD_ARGUMENT, "an AP keyspace has no transactions, scripts or idempotency keys");
    else if (r->body.op == KV_OP_TXN && r->body.args[1].size > server_limits.txn_request_bytes)
        txn_refuse(r, KV_TOO_BIG, "transaction exceeds 15 MiB");
    else return false;
    return true;
}

enum route_choice txn_route(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    if (exec_finds_keys(r->body.op, r->body.args, r->body.arg_count)) {
        if (refuse_request(r) || !request_own(r)) return ROUTE_TAKEN;
    } else if (r->body.op != KV_OP_TXN) {
        if (feature_level(r->w) < 2 || !txn_allows(r->body.op) || runs_key_by_key(r) || !spans_partitions(r, rule))
            return ROUTE_DEFAULT;
        if (!request_own(r)) return ROUTE_TAKEN;
    } else if (refuse_request(r)) {
        return ROUTE_TAKEN;
    }
    struct txn_plan plan;
    const struct kv_txn_command request = {r->body.op, r->body.args, r->body.arg_count};
    enum kv_err err = (r->body.sequence != 0 ? txn_plan_make : txn_plan_make_unsequenced)(&plan, rule, &request);
    enum route_choice route = ROUTE_TAKEN;
    if (err == KV_IO) {
        request_fail(r, KV_BUSY, "out of memory");
    } else if (err != KV_OK) {
        txn_refuse(r, err, plan.error);
    } else if (plan.key_count == 0 && r->body.sequence != 0 && !plan.is_read_only) {
        txn_refuse(r, KV_BAD_ARGUMENT, "a script that may be retried must declare a key, which holds its dedup record");
    } else if (is_one_entry(r->w, &plan, out)) {
        route = ROUTE_TO;
    } else if (r->body.hops > 0) { /* the sender coordinates, once it has heard of the split */
        request_fail(r, KV_WRONG_SHARD, NULL);
    } else {
        txn_coordinate(r, rule, &plan);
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

enum route_choice txn_route_step(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    (void)rule;
    if (r->internal || r->body.hops > 0) return route_by_key(r, r->body.args[0], out);
    request_fail(r, KV_DENIED, "only a node sends the steps of a transaction");
    return ROUTE_TAKEN;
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
