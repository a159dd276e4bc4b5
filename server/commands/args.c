#include "server/commands/args.h"

#include <assert.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>

#include "server/commands/exec_command.h"

enum { QUOTED_BYTES_MAX = 128 };
static_assert(sizeof "Unsupported option " + QUOTED_BYTES_MAX <= sizeof(struct args_error), "no text is cut");

__attribute__((format(printf, 2, 3))) static bool refuse(struct args_error *error, const char *format, ...)
{
    va_list list;
    va_start(list, format);
    (void)vsnprintf(error->text, sizeof error->text, format, list);
    va_end(list);
    return false;
}

static bool parse_integer(struct kv_slice text, int64_t *out, struct args_error *error)
{
    return kv_parse_i64(text, out) || refuse(error, ARGS_INTEGER_TEXT);
}

/* ---- times ---- */

static const struct {
    const char *option, *expire_command;
    int64_t unit_ms;
} times[] = {[ARGS_EX] = {"EX", "expire", 1000},
             [ARGS_PX] = {"PX", "pexpire", 1},
             [ARGS_EXAT] = {"EXAT", "expireat", 1000},
             [ARGS_PXAT] = {"PXAT", "pexpireat", 1}};

static bool refuse_time(struct args_error *error, const char *command)
{
    return refuse(error, "invalid expire time in '%s' command", command);
}

/* False: overflow. */
static bool to_deadline(int64_t time, enum args_time form, uint64_t now_ms, int64_t *out)
{
    if (ckd_mul(out, time, times[form].unit_ms)) return false;
    return !args_time_is_relative(form) || !ckd_add(out, *out, (int64_t)now_ms);
}

/* Commands that set or get a value take only times above zero. */
static bool parse_positive_time(const char *command, struct kv_slice text, enum args_time form, uint64_t now_ms,
                                uint64_t *out, struct args_error *error)
{
    int64_t time, deadline_ms;
    if (!parse_integer(text, &time, error)) return false;
    if (time <= 0 || !to_deadline(time, form, now_ms, &deadline_ms)) return refuse_time(error, command);
    *out = (uint64_t)deadline_ms;
    return true;
}

int64_t args_time_reply(enum args_time form, uint64_t expire_ms, uint64_t now_ms)
{
    if (expire_ms == 0) return -1;
    int64_t ms = (int64_t)(expire_ms - (args_time_is_relative(form) ? now_ms : 0));
    if (ms < 0) ms = 0; /* past by the wall clock, not yet by the group's */
    uint64_t unit_ms = (uint64_t)times[form].unit_ms;
    return (int64_t)(((uint64_t)ms + unit_ms / 2) / unit_ms);
}

/* ---- SET and GETEX ---- */

/* Takes a[*i] and the argument behind it if they are EX, PX, EXAT or PXAT and a time. As in Redis the same option may
 * be repeated, and only its last time is read. */
static bool take_time(const struct kv_slice *a, uint32_t n, uint32_t *i, const struct kv_slice **time,
                      enum args_time *form)
{
    assert(*i < n);
    for (enum args_time found = ARGS_EX; found <= ARGS_PXAT; found++) {
        if (!exec_word(a[*i], times[found].option)) continue;
        if (*i + 1 == n || (*time != NULL && *form != found)) return false;
        *time = &a[++*i];
        *form = found;
        return true;
    }
    return false;
}

bool args_find_comparison(struct kv_slice option, enum args_comparison *out)
{
    static const char *const names[] = {
        [ARGS_IFEQ] = "IFEQ", [ARGS_IFNE] = "IFNE", [ARGS_IFDEQ] = "IFDEQ", [ARGS_IFDNE] = "IFDNE"};
    for (enum args_comparison comparison = ARGS_IFEQ; comparison <= ARGS_IFDNE; comparison++) {
        if (!exec_word(option, names[comparison])) continue;
        *out = comparison;
        return true;
    }
    return false;
}

static bool parse_set_options(const char *command, const struct kv_slice *a, uint32_t n, uint64_t now_ms,
                              struct args_set *out, struct args_error *error)
{
    const struct kv_slice *time = NULL;
    enum args_time form = ARGS_EX;
    bool is_set = strcmp(command, "set") == 0;
    for (uint32_t i = 0; i < n; i++) {
        bool has_condition = out->if_absent || out->if_present || out->compared != NULL;
        if (exec_word(a[i], "NX") && (out->if_absent || !has_condition)) out->if_absent = true;
        else if (exec_word(a[i], "XX") && (out->if_present || !has_condition)) out->if_present = true;
        else if (is_set && !has_condition && i + 1 < n && args_find_comparison(a[i], &out->comparison))
            out->compared = &a[++i];
        else if (is_set && exec_word(a[i], "GET")) out->returns_old = true;
        else if (exec_word(a[i], "KEEPTTL") && time == NULL) out->keeps_deadline = true;
        else if (out->keeps_deadline || !take_time(a, n, &i, &time, &form)) return refuse(error, ARGS_SYNTAX_TEXT);
    }
    assert(!out->if_absent || !out->if_present);
    assert(!out->keeps_deadline || time == NULL);
    return time == NULL || parse_positive_time(command, *time, form, now_ms, &out->expire_ms, error);
}

bool args_parse_set(const struct kv_slice *a, uint32_t n, uint64_t now_ms, struct args_set *out,
                    struct args_error *error)
{
    assert(n >= 2);
    *out = (struct args_set){.value = a[1]};
    return n == 2 || parse_set_options("set", a + 2, n - 2, now_ms, out, error);
}

bool args_parse_msetex(const struct kv_slice *a, uint32_t n, uint64_t now_ms, uint32_t *pair_count,
                       struct args_set *out, struct args_error *error)
{
    int64_t count;
    *out = (struct args_set){0};
    if (!kv_parse_i64(a[0], &count) || count < 1 || count > INT32_MAX)
        return refuse(error, "invalid numkeys value or out of range");
    if (count > (n - 1) / 2) return refuse(error, ARGS_SYNTAX_TEXT);
    *pair_count = (uint32_t)count;
    uint32_t end = 1 + 2 * *pair_count;
    return parse_set_options("msetex", a + end, n - end, now_ms, out, error);
}

bool args_parse_setex(const struct kv_slice *a, enum args_time form, uint64_t now_ms, struct args_set *out,
                      struct args_error *error)
{
    assert(args_time_is_relative(form));
    *out = (struct args_set){.value = a[2]};
    return parse_positive_time(form == ARGS_EX ? "setex" : "psetex", a[1], form, now_ms, &out->expire_ms, error);
}

bool args_parse_getex(const struct kv_slice *a, uint32_t n, struct args_getex *out, struct args_error *error)
{
    *out = (struct args_getex){0};
    for (uint32_t i = 1; i < n; i++) {
        if (exec_word(a[i], "PERSIST") && out->time == NULL) out->persists = true;
        else if (out->persists || !take_time(a, n, &i, &out->time, &out->form)) return refuse(error, ARGS_SYNTAX_TEXT);
    }
    assert(!out->persists || out->time == NULL);
    return true;
}

bool args_getex_deadline(const struct args_getex *getex, uint64_t now_ms, uint64_t *out, struct args_error *error)
{
    *out = 0;
    return getex->time == NULL || parse_positive_time("getex", *getex->time, getex->form, now_ms, out, error);
}

/* ---- EXPIRE ---- */

bool args_parse_conditions(const struct kv_slice *a, uint32_t n, unsigned *out, struct args_error *error)
{
    unsigned flags = 0;
    for (uint32_t i = 0; i < n; i++) {
        int quoted = a[i].size < QUOTED_BYTES_MAX ? (int)a[i].size : QUOTED_BYTES_MAX;
        if (exec_word(a[i], "NX")) flags |= ARGS_IF_NONE;
        else if (exec_word(a[i], "XX")) flags |= ARGS_IF_SOME;
        else if (exec_word(a[i], "GT")) flags |= ARGS_IF_LATER;
        else if (exec_word(a[i], "LT")) flags |= ARGS_IF_EARLIER;
        else return refuse(error, "Unsupported option %.*s", quoted, quoted == 0 ? "" : (const char *)a[i].data);
    }
    if ((flags & ARGS_IF_NONE) != 0 && flags != ARGS_IF_NONE)
        return refuse(error, "NX and XX, GT or LT options at the same time are not compatible");
    if ((flags & ARGS_IF_LATER) != 0 && (flags & ARGS_IF_EARLIER) != 0)
        return refuse(error, "GT and LT options at the same time are not compatible");
    *out = flags;
    return true;
}

bool args_parse_expire(const struct kv_slice *a, uint32_t n, enum args_time form, uint64_t now_ms, uint64_t start_ms,
                       struct args_expire *out, struct args_error *error)
{
    assert(n >= 2);
    int64_t time;
    *out = (struct args_expire){0};
    if (!args_parse_conditions(a + 2, n - 2, &out->conditions, error) || !parse_integer(a[1], &time, error))
        return false;
    return to_deadline(time, form, time > 0 ? start_ms : now_ms, &out->deadline_ms) ||
           refuse_time(error, times[form].expire_command);
}

/* What has no deadline lives forever: nothing is later, everything earlier. */
bool args_conditions_hold(unsigned conditions, uint64_t old_ms, int64_t new_ms)
{
    bool has_old = old_ms != 0;
    if ((conditions & ARGS_IF_NONE) != 0 && has_old) return false;
    if ((conditions & ARGS_IF_SOME) != 0 && !has_old) return false;
    if ((conditions & ARGS_IF_LATER) != 0 && (!has_old || new_ms <= (int64_t)old_ms)) return false;
    if ((conditions & ARGS_IF_EARLIER) != 0 && has_old && new_ms >= (int64_t)old_ms) return false;
    return true;
}

/* ---- hash fields ---- */

bool args_field_deadline(const char *command, struct kv_slice text, enum args_time form, uint64_t now_ms,
                         uint64_t start_ms, uint64_t *out, struct args_error *error)
{
    int64_t time, deadline_ms;
    if (!parse_integer(text, &time, error)) return false;
    if (time < 0 || !to_deadline(time, form, time > 0 ? start_ms : now_ms, &deadline_ms))
        return refuse_time(error, command);
    *out = (uint64_t)deadline_ms;
    return true;
}

bool args_parse_hsetex(const struct kv_slice *a, uint32_t n, struct args_hsetex *out, struct args_error *error)
{
    *out = (struct args_hsetex){0};
    for (uint32_t i = 1; i < n; i++) {
        if (exec_word(a[i], "NX") && !out->if_present) out->if_absent = true;
        else if (exec_word(a[i], "XX") && !out->if_absent) out->if_present = true;
        else if (exec_word(a[i], "FNX") && !out->if_fields_present) out->if_fields_absent = true;
        else if (exec_word(a[i], "FXX") && !out->if_fields_absent) out->if_fields_present = true;
        else if (exec_word(a[i], "KEEPTTL") && out->time == NULL) out->keeps_deadlines = true;
        else if (out->keeps_deadlines || !take_time(a, n, &i, &out->time, &out->form))
            return refuse(error, ARGS_SYNTAX_TEXT);
    }
    return true;
}

/* ---- counters ---- */

bool args_parse_increment(const struct kv_slice *a, uint32_t n, int64_t *out, struct args_error *error)
{
    *out = 1;
    return n < 2 || parse_integer(a[1], out, error);
}

bool args_parse_decrement(const struct kv_slice *a, uint32_t n, int64_t *out, struct args_error *error)
{
    if (!args_parse_increment(a, n, out, error)) return false;
    if (*out == INT64_MIN) return refuse(error, "decrement would overflow");
    *out = -*out;
    return true;
}

/* Takes a[*i] and the argument behind it if they are that option and its value, and the option is not repeated. */
static bool take_once(const struct kv_slice *a, uint32_t n, uint32_t *i, const char *option,
                      const struct kv_slice **value)
{
    if (*value != NULL || *i + 1 == n || !exec_word(a[*i], option)) return false;
    *value = &a[++*i];
    return true;
}

bool args_parse_increx(const struct kv_slice *a, uint32_t n, struct args_increx *out, struct args_error *error)
{
    *out = (struct args_increx){0};
    for (uint32_t i = 1; i < n; i++) {
        bool has_expiry = out->time != NULL || out->persists;
        if (take_once(a, n, &i, "BYINT", &out->increment) || take_once(a, n, &i, "LBOUND", &out->lower_bound) ||
            take_once(a, n, &i, "UBOUND", &out->upper_bound))
            continue;
        if (take_once(a, n, &i, "BYFLOAT", &out->increment)) out->is_float = true;
        else if (exec_word(a[i], "SATURATE") && !out->saturates) out->saturates = true;
        else if (exec_word(a[i], "ENX") && !out->spares_deadline && !out->persists) out->spares_deadline = true;
        else if (exec_word(a[i], "PERSIST") && !has_expiry && !out->spares_deadline) out->persists = true;
        else if (has_expiry || !take_time(a, n, &i, &out->time, &out->form)) return refuse(error, ARGS_SYNTAX_TEXT);
    }
    return true;
}

bool args_increx_deadline(const struct args_increx *increx, uint64_t now_ms, uint64_t *out, struct args_error *error)
{
    *out = 0;
    if (increx->time == NULL) return !increx->spares_deadline || refuse(error, "ENX flag requires an expiration");
    return parse_positive_time("increx", *increx->time, increx->form, now_ms, out, error);
}

/* ---- native operations ---- */

bool args_parse_put(const struct kv_slice *a, uint32_t n, uint64_t now_ms, struct args_set *out,
                    struct args_error *error)
{
    assert(n >= 3);
    *out = (struct args_set){.value = a[1], .if_absent = n == 4};
    bool is_lifetime = now_ms != ARGS_NO_LIFETIME && a[2].size > 0 && a[2].data[0] == '+';
    struct kv_slice digits = is_lifetime ? kv_slice(a[2].data + 1, a[2].size - 1) : a[2];
    if (!kv_parse_u64(digits, &out->expire_ms) || out->expire_ms > INT64_MAX || (is_lifetime && out->expire_ms == 0))
        return refuse(error, "deadline is not a time in milliseconds");
    if (is_lifetime) out->expire_ms = now_ms > INT64_MAX - out->expire_ms ? INT64_MAX : now_ms + out->expire_ms;
    return !out->if_absent || exec_word(a[3], "NX") || refuse(error, ARGS_SYNTAX_TEXT);
}

static bool parse_version(struct kv_slice text, struct kv_version *out, struct args_error *error)
{
    const uint8_t *colon = text.size == 0 ? NULL : memchr(text.data, ':', text.size);
    uint64_t epoch, index;
    if (colon != NULL && kv_parse_u64(kv_slice(text.data, (size_t)(colon - text.data)), &epoch) &&
        kv_parse_u64(kv_slice(colon + 1, text.size - (size_t)(colon + 1 - text.data)), &index) && epoch <= UINT32_MAX) {
        *out = (struct kv_version){(uint32_t)epoch, index};
        return true;
    }
    return refuse(error, "version is not of the form epoch:index");
}

bool args_parse_delete(const struct kv_slice *a, uint32_t n, struct args_expected *out, struct args_error *error)
{
    *out = (struct args_expected){.has_version = n > 1};
    return !out->has_version || parse_version(a[1], &out->version, error);
}

bool args_parse_cas(const struct kv_slice *a, struct args_expected *out, struct args_error *error)
{
    *out = (struct args_expected){.has_version = exec_word(a[2], "VERSION"), .value = a[3]};
    if (out->has_version) return parse_version(a[3], &out->version, error);
    return exec_word(a[2], "OLD") || refuse(error, ARGS_SYNTAX_TEXT);
}
