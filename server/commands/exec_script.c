#include "server/commands/exec_command.h"

/* Checks the arguments of EVAL and its relatives, and replies nothing if they are good. txn/script/ runs them. */
void exec_eval(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t key_count;
    if (!exec_integer(x, a[1], &key_count)) return;
    if (key_count < 0) exec_refuse(x, KV_BAD_ARGUMENT, "ERR Number of keys can't be negative");
    else if (key_count > n - 2)
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR Number of keys can't be greater than number of args");
}

void exec_fcall(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (kv_parse_i64(a[1], &(int64_t){0})) exec_eval(x, a, n);
    else exec_refuse(x, KV_BAD_ARGUMENT, "ERR Bad number of keys provided");
}
