#include "server/commands/lifetime.h"

#include "server/commands/exec_impl.h"
#include "server/commands/txn/txn_plan.h"

/* The options follow the arguments that the command requires. */
static bool has_option(enum kv_op op, const struct kv_slice *args, uint32_t arg_count, const char *option)
{
    for (uint32_t i = (uint32_t)kv_op_info(op)->arity_min; i < arg_count; i++)
        if (exec_word(args[i], option)) return true;
    return false;
}

static bool may_set_lifetime(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    if (kv_op_has(op, KV_CMD_EX)) return has_option(op, args, arg_count, "EX") || has_option(op, args, arg_count, "PX");
    if (kv_op_has(op, KV_CMD_TTL))
        return arg_count >= 2 && !exec_word(args[1], "0") && !has_option(op, args, arg_count, "ABSTTL");
    return kv_op_is_script(op) && kv_op_writes(op);
}

bool command_may_set_lifetime(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    return txn_any_command(&(struct kv_txn_command){op, args, arg_count}, may_set_lifetime);
}
