#include "server/request/path.h"

#include "server/commands/exec.h"
#include "server/commands/txn/txn_plan.h"

static bool runs_key_by_key(const struct path_facts *f)
{
    return kv_op_has(f->op, KV_CMD_PER_KEY) && (f->arg_count > PATH_ATOMIC_KEYS_MAX || f->is_anywhere);
}

/* It may touch more keys than its row says. With patterns, that depends on the arguments. */
static bool needs_plan(const struct path_facts *f)
{
    if (kv_op_has(f->op, KV_CMD_PATTERNS)) return exec_finds_keys(f->op, f->args, f->arg_count);
    return kv_op_route(f->op) == KV_CMD_ROUTE_TXN;
}

enum path path_choose(const struct path_facts *f)
{
    assert(kv_op_info(f->op) != NULL);
    if (f->is_system || kv_op_is_maintenance(f->op)) return PATH_PARTITION; /* AP partitions have a group for these */
    if (f->is_ap || f->names_quorum || kv_op_route(f->op) == KV_CMD_ROUTE_QUORUM) return PATH_QUORUM;
    if (needs_plan(f) || f->is_pipelined) return PATH_TRANSACTION;
    if (!f->spans_partitions) return PATH_PARTITION;
    return txn_allows(f->op) && !runs_key_by_key(f) ? PATH_TRANSACTION : PATH_PARTITION;
}
