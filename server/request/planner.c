#include "server/request/planner.h"

#include "server/commands/exec.h"
#include "server/commands/txn/txn_plan.h"

static bool is_large(const struct plan_facts *f)
{
    if (f->is_forwarded) return false; /* The node that has received a large command coordinates it. */
    return f->reason == PLAN_LONG_VALUE || (f->reason == PLAN_OUTGROWN && kv_op_has(f->op, KV_CMD_LARGE));
}

/* A very large write is divided even within one partition, because a split may come between two of its attempts. */
static bool runs_key_by_key(const struct plan_facts *f)
{
    if (!kv_op_has(f->op, KV_CMD_PER_KEY)) return false;
    bool is_bulk = f->arg_count > PLAN_ATOMIC_KEYS_MAX;
    if (!f->spans_partitions) return is_bulk && kv_op_writes(f->op) && !f->is_forwarded;
    return is_bulk || f->is_anywhere || (f->reason == PLAN_OUTGROWN && !kv_op_has(f->op, KV_CMD_BLIND));
}

/* Every replica executes a log entry, and must stop if it lacks the memory. So a transaction with a large read joins a
 * batch, where a lack of memory fails only the transaction. */
static bool needs_batch(const struct plan_facts *f)
{
    const struct txn_plan *t = f->transaction;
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
    if (route == KV_CMD_ROUTE_FAN_OUT || (route == KV_CMD_ROUTE_AWAIT && !f->is_pinned)) return PLAN_FAN_OUT;
    if (!is_data) return direct;
    if (is_large(f)) return PLAN_LARGE;
    if (plan_is_pipelined(f->reason)) return PLAN_BATCH;
    if (runs_key_by_key(f)) return PLAN_FAN_OUT;
    return needs_batch(f) ? PLAN_BATCH : direct;
}
