#include "server/protocol/resp/gate_resp_subcommand.h"

#include "server/commands/exec.h"

bool resp_subcommand_answer(enum kv_op op, struct kv_slice subcommand, struct kv_buf *out)
{
    if (help_answer(op, &subcommand, 1, out)) return true;
    if (!resp_subcommand_is_checked_early(op)) return false;
    (void)exec_check(op, &subcommand, 1, UINT32_MAX, out);
    return true;
}

bool resp_subcommand_is_checked_early(enum kv_op op)
{
    static const bool is_early[KV_OP_CODE_MAX + 1] = {[KV_OP_OBJECT] = true};
    return is_early[op];
}
