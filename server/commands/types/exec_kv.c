#include "server/commands/types/string_access.h"

/* kvd's own operations. They differ from Redis' in that they know versions and give an
 * error code beside the reply, so that a caller need not read error texts. */

static struct kv_version version_of(const struct exec_entry *e)
{
    if (!e->live) return (struct kv_version){0};
    return (struct kv_version){e->value.version_epoch, e->value.version_index};
}

void exec_kvput(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_entry e = {.live = false};
    struct args_set put;
    struct args_error error;
    if (!args_parse_put(a, n, entry_has(x, ENTRY_LIFETIMES) ? exec_lifetime_start(x) : ARGS_NO_LIFETIME, &put,
                        &error)) {
        exec_refuse_args(x, &error);
    } else if (put.value.size > exec_whole_bytes_max(x)) {
        exec_refuse_size(x);
    } else if (put.if_absent ? exec_load(x, a[0], &e) : exec_key(x, a[0], &e.key)) {
        if (e.live) {
            resp_put_null(x->reply);
            exec_outcome(x, KV_CONDITION);
        } else if (exec_put(x, &e.key, put.value, 0, put.expire_ms)) {
            exec_reply_ok(x);
        }
    }
    if (x->refused != KV_OK) exec_outcome(x, x->refused);
}

/* The deadline stays: a compare-and-set replaces what a key holds, not how long it lives. */
void exec_kvcas(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct args_expected expected;
    struct args_error error;
    struct exec_entry e;
    if (!args_parse_cas(a, &expected, &error)) exec_refuse_args(x, &error);
    if (a[1].size > exec_whole_bytes_max(x)) exec_refuse_size(x);
    if (string_open_short(x, a[0], &e)) {
        bool holds = expected.has_version
                         ? kv_version_cmp(version_of(&e), expected.version) == 0
                         : e.live && !value_is_string_head(&e.value) && kv_slice_eq(e.value.payload, expected.value);
        if (!holds) {
            resp_put_null(x->reply);
            exec_outcome(x, e.live ? KV_CONDITION : KV_NOT_FOUND);
        } else if (exec_put(x, &e.key, a[1], 0, exec_expire_of(&e))) {
            exec_reply_ok(x);
        }
    }
    if (x->refused != KV_OK) exec_outcome(x, x->refused);
}

void exec_kvdel(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct args_expected expected;
    struct args_error error;
    struct exec_entry e;
    if (!args_parse_delete(a, n, &expected, &error)) exec_refuse_args(x, &error);
    if (exec_load(x, a[0], &e)) {
        bool holds = !expected.has_version || kv_version_cmp(version_of(&e), expected.version) == 0;
        if (!holds)
            exec_outcome(x, KV_CONDITION);
        else if (e.stored)
            exec_delete(x, &e.key);
        resp_put_integer(x->reply, holds && e.live);
    }
    if (x->refused != KV_OK) exec_outcome(x, x->refused);
}

void exec_kvincr(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_incrby(x, a, n);
    if (x->refused != KV_OK) exec_outcome(x, x->refused);
}
