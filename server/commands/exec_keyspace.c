#include "server/commands/exec_command.h"
#include <ctype.h>
#include <stdckdint.h>

/* Commands over the whole keyspace are carried out elsewhere, partition by partition. What
 * they refuse is said here, so that all of a command's syntax is in one place. */

/* A cursor as Redis reads it: what strtoul takes, without white space in front. */
static bool cursor_is_valid(struct kv_slice text)
{
    uint64_t value = 0;
    bool is_signed = text.size > 1 && (text.data[0] == '+' || text.data[0] == '-');
    if (is_signed) text = kv_slice(text.data + 1, text.size - 1);
    for (size_t i = 0; i < text.size; i++) {
        if (!isdigit(text.data[i])) return false;
        if (ckd_mul(&value, value, 10) ||
            ckd_add(&value, value, (uint64_t)(text.data[i] - '0')))
            return false;
    }
    return true;
}

void exec_check_scan(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t count;
    if (!cursor_is_valid(a[0])) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR invalid cursor");
        return;
    }
    for (uint32_t i = 1; i < n; i += 2) {
        bool has_value = i + 1 < n;
        if (has_value && exec_word(a[i], "COUNT")) {
            if (!exec_integer(x, a[i + 1], &count)) return;
            if (count < 1) exec_refuse_syntax(x);
        } else if (!has_value || (!exec_word(a[i], "MATCH") && !exec_word(a[i], "TYPE"))) {
            exec_refuse_syntax(x);
        }
        if (x->refused != KV_OK) return;
    }
}

void exec_check_flush(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (n == 1 && !exec_word(a[0], "SYNC") && !exec_word(a[0], "ASYNC")) exec_refuse_syntax(x);
}
