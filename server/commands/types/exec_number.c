#include "server/commands/types/float80.h"
#include "server/commands/types/string_access.h"
#include <math.h>
#include <stdckdint.h>

/* Counters. The text of a sum is part of the state, so every replica must make the same
 * one: integers are 64-bit, floats the x87 80-bit format everywhere (R7). */

static void add(struct exec *x, struct kv_slice key, int64_t delta)
{
    struct exec_entry e;
    int64_t value = 0;
    if (!string_open_short(x, key, &e)) return;
    if (e.live && !exec_integer(x, e.value.payload, &value)) return;
    if (ckd_add(&value, value, delta)) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR " ARGS_OVERFLOW_TEXT);
        return;
    }
    char text[21];
    if (exec_put(x, &e.key, kv_slice(text, kv_format_i64(value, text)), 0, exec_expire_of(&e)))
        resp_put_integer(x->reply, value);
}

void exec_incrby(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t delta;
    struct args_error error;
    if (args_parse_increment(a, n, &delta, &error)) add(x, a[0], delta);
    else exec_refuse_args(x, &error);
}

void exec_decrby(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t delta;
    struct args_error error;
    if (args_parse_decrement(a, n, &delta, &error)) add(x, a[0], delta);
    else exec_refuse_args(x, &error);
}

void exec_incr(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_incrby(x, a, n);
}

void exec_decr(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_decrby(x, a, n);
}

void exec_incrbyfloat(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    long double delta, value = 0;
    struct exec_entry e;
    bool is_number = float80_parse(a[1], &delta);
    if (is_number && !string_open_short(x, a[0], &e)) return;
    if (!is_number || (e.live && !float80_parse(e.value.payload, &value))) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR value is not a valid float");
        return;
    }
    value = float80_add(value, delta);
    if (!isfinite(value)) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR increment would produce NaN or Infinity");
        return;
    }
    char text[FLOAT80_TEXT_BYTES];
    struct kv_slice sum = kv_slice(text, float80_format(value, text));
    if (exec_put(x, &e.key, sum, EXEC_FLAG_TEXT, exec_expire_of(&e))) resp_put_bulk(x->reply, sum);
}
