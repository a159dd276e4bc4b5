#include "server/request/planner.h"

#include "server/commands/exec.h"
#include "server/commands/txn/txn_plan.h"

static bool is_large(const struct plan_facts *f)
{
    if (f->is_forwarded) return false; /* The node that has received a large command coordinates it. */
    return f->reason == PLAN_LONG_VALUE || (f->reason == PLAN_OUTGROWN && kv_op_has(f->op, KV_CMD_LARGE));
}

static bool is_divisible_read(const struct plan_facts *f)
{
    return f->spans_partitions && kv_op_has(f->op, KV_CMD_PER_KEY) && !kv_op_writes(f->op);
}

/* Every replica executes a log entry, and must stop if it lacks the memory. So a write that needs much, or a
 * transaction with a large read, joins a batch. There a lack of memory fails only that request. */
static bool needs_batch(const struct plan_facts *f)
{
    const struct txn_plan *t = f->transaction;
    if (f->reason == PLAN_OVER_ENTRY) return true;
    if (t != nullptr) return f->spans_partitions || t->finds_keys || t->is_read_only || t->has_unloggable_read;
    if (f->spans_partitions && txn_allows(f->op)) return true;
    if (kv_op_has(f->op, KV_CMD_PATTERNS)) return exec_finds_keys(f->op, f->args, f->arg_count);
    return kv_op_route(f->op) == KV_CMD_ROUTE_TXN;
}

enum request_plan plan_choose(const struct plan_facts *f)
{
    assert(kv_op_info(f->op) != nullptr);
    enum kv_cmd_route route = kv_op_route(f->op);
    enum request_plan direct = kv_op_writes(f->op) ? PLAN_ENTRY : PLAN_READ;
    bool is_data = !kv_op_is_maintenance(f->op); /* AP partitions have a Raft group for their maintenance. */
    if (f->is_system) return direct;
    if (is_data && (f->is_ap || f->names_quorum || route == KV_CMD_ROUTE_QUORUM)) return PLAN_QUORUM;
    if (route == KV_CMD_ROUTE_FAN_OUT && kv_op_has(f->op, KV_CMD_FLUSH) && !f->flushes_apart) return PLAN_WHOLE;
    if (route == KV_CMD_ROUTE_FAN_OUT || (route == KV_CMD_ROUTE_AWAIT && !f->is_pinned)) return PLAN_FAN_OUT;
    if (!is_data) return direct;
    if (is_large(f)) return PLAN_LARGE;
    if (plan_is_pipelined(f->reason)) return PLAN_BATCH;
    if (is_divisible_read(f) && (f->is_anywhere || f->reason == PLAN_LOCKED)) return PLAN_FAN_OUT;
    if (is_divisible_read(f) && (f->arg_count > server_limits.txn_keys || f->reason == PLAN_OUTGROWN))
        return PLAN_WHOLE;
    return needs_batch(f) ? PLAN_BATCH : direct;
}
