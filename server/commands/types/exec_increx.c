#include <math.h>
#include <stdckdint.h>

#include "server/commands/collection/collection_args.h"
#include "server/commands/events.h"
#include "server/commands/types/float80.h"
#include "server/commands/types/string_access.h"

/* INCREX: a counter with bounds and a deadline. It replies with the new value and with what it has added. A sum outside
 * the bounds changes nothing, or with SATURATE stops at the bound. */

static constexpr long double FLOAT80_MAX = 0x1.fffffffffffffffep16383L;

struct counter {
    struct args_increx args;
    bool is_parsed; /* As in Redis, a wrong increment is reported before a wrong option behind it. */
    struct exec_entry entry;
    uint64_t expire_ms; /* 0: the command names none */
};

/* Checks what remains of the arguments once the numbers are parsed, and reads the key. */
static bool counter_open(struct exec *x, struct kv_slice key, bool has_crossed_bounds, struct counter *c)
{
    struct args_error error;
    if (has_crossed_bounds) return args_refuse(x, "LBOUND can't be greater than UBOUND");
    if (!args_increx_deadline(&c->args, exec_lifetime_start(x), &c->expire_ms, &error))
        return exec_refuse_args(x, &error);
    return string_open_short(x, key, &c->entry);
}

static void counter_save(struct exec *x, const struct counter *c, struct kv_slice text)
{
    const struct exec_entry *e = &c->entry;
    uint64_t old_ms = exec_expire_of(e);
    bool is_timed = c->expire_ms != 0 && (old_ms == 0 || !c->args.spares_deadline);
    if (is_timed && c->expire_ms <= x->clock_ms) {
        if (e->stored) exec_delete(x, &e->key);
        return;
    }
    if (is_timed) events_mark(x, &e->key, EVENT_MARK_TIMED);
    if (c->args.persists && old_ms != 0) events_mark(x, &e->key, EVENT_MARK_PERSISTED);
    uint64_t kept_ms = c->args.persists ? 0 : old_ms;
    exec_put(x, &e->key, text, c->args.is_float ? EXEC_FLAG_TEXT : 0, is_timed ? c->expire_ms : kept_ms);
}

static bool parse_integer(struct exec *x, const struct kv_slice *text, const char *name, int64_t *out)
{
    return text == NULL || kv_parse_i64(*text, out) || args_refuse(x, "%s is not an integer or out of range", name);
}

static void add_integer(struct exec *x, struct kv_slice key, struct counter *c)
{
    int64_t increment = 1, lower = INT64_MIN, upper = INT64_MAX, old = 0, sum;
    if (!parse_integer(x, c->args.increment, "Increment", &increment) || (!c->is_parsed && !exec_refuse_syntax(x)) ||
        !parse_integer(x, c->args.lower_bound, "LBOUND", &lower) ||
        !parse_integer(x, c->args.upper_bound, "UBOUND", &upper) || !counter_open(x, key, lower > upper, c))
        return;
    if (c->entry.live && !exec_integer(x, c->entry.value.payload, &old)) return;
    bool overflows = ckd_add(&sum, old, increment);
    bool is_above = overflows ? increment > 0 : sum > upper, is_below = overflows ? increment < 0 : sum < lower;
    bool is_skipped = (is_above || is_below) && !c->args.saturates;
    if (is_skipped) sum = old;
    else if (is_above || is_below) sum = is_above ? upper : lower;
    if (ckd_sub(&increment, sum, old)) {
        args_refuse(x, "applied increment would overflow");
        return;
    }
    char text[21];
    resp_put_array(x->reply, 2);
    resp_put_integer(x->reply, sum);
    resp_put_integer(x->reply, increment);
    if (!is_skipped) counter_save(x, c, kv_slice(text, kv_format_i64(sum, text)));
}

static bool parse_float(struct exec *x, const struct kv_slice *text, const char *name, long double *out)
{
    return text == NULL || float80_parse(*text, out) || args_refuse(x, "%s is not a valid float", name);
}

static bool parse_finite(struct exec *x, const struct kv_slice *text, const char *name, const char *name_if_infinite,
                         long double *out)
{
    return parse_float(x, text, name, out) &&
           (isfinite(*out) || args_refuse(x, "%s cannot be Infinity", name_if_infinite));
}

static void add_float(struct exec *x, struct kv_slice key, struct counter *c)
{
    long double increment = 0, lower = -FLOAT80_MAX, upper = FLOAT80_MAX, old = 0;
    if (!parse_finite(x, c->args.increment, "Increment", "BYFLOAT increment", &increment) ||
        (!c->is_parsed && !exec_refuse_syntax(x)) || !parse_float(x, c->args.lower_bound, "LBOUND", &lower) ||
        !parse_float(x, c->args.upper_bound, "UBOUND", &upper) || !counter_open(x, key, lower > upper, c))
        return;
    if (c->entry.live && !parse_finite(x, &c->entry.value.payload, "value", "value", &old)) return;
    long double sum = float80_add(old, increment);
    bool is_above = isinf(sum) ? sum > 0 : sum > upper, is_below = isinf(sum) ? sum < 0 : sum < lower;
    bool is_skipped = (is_above || is_below) && !c->args.saturates;
    if (is_skipped) sum = old;
    else if (is_above || is_below) sum = is_above ? upper : lower;
    increment = float80_add(sum, -old);
    if (!isfinite(increment)) {
        args_refuse(x, "applied increment would be Infinity");
        return;
    }
    char text[FLOAT80_TEXT_BYTES], added[FLOAT80_TEXT_BYTES];
    int size = (int)float80_format(sum, text), added_size = (int)float80_format(increment, added);
    resp_put_array(x->reply, 2);
    kv_buf_printf(x->reply, ",%.*s\r\n,%.*s\r\n", size, text, added_size, added); /* more digits than a double has */
    if (!is_skipped) counter_save(x, c, kv_slice(text, (size_t)size));
}

void exec_increx(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct counter c = {0};
    c.is_parsed = args_parse_increx(a, n, &c.args, &(struct args_error){0});
    if (c.args.is_float) add_float(x, a[0], &c);
    else add_integer(x, a[0], &c);
}
