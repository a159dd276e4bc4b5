#include "server/commands/collection/collection.h"
#include "server/commands/types/string_access.h"

/* Deadlines. A relative time counts from the entry's stamp, never from when a client
 * sent it or a replica applies it (R14). */

static bool put_deadline(struct exec *x, struct exec_entry *e, uint64_t expire_ms)
{
    if (e->value.type == VALUE_STRING) return string_put_deadline(x, e, expire_ms);
    if (value_has_field_deadlines(&e->value)) { /* it may end sooner, with its fields */
        struct collection c;
        if (!collection_open_row(x, kv_key_slice(&e->key), &e->value, &c)) return false;
        c.is_changed = true;
        collection_save_until(&c, expire_ms);
        return exec_is_running(x);
    }
    e->value.expire_ms = expire_ms;
    return exec_put_row(x, &e->key, &e->value);
}

static void expire(struct exec *x, const struct kv_slice *a, uint32_t n, enum args_time form)
{
    struct args_expire args;
    struct args_error error;
    struct exec_entry e;
    if (!args_parse_expire(a, n, form, x->clock_ms, exec_lifetime_start(x), &args, &error)) {
        exec_refuse_args(x, &error);
        return;
    }
    if (!exec_load(x, a[0], &e)) return;
    int64_t ms = args.deadline_ms;
    bool is_set = e.live && args_conditions_hold(args.conditions, exec_expire_of(&e), ms);
    if (is_set && ms <= (int64_t)x->clock_ms)
        is_set = exec_delete(x, &e.key);
    else if (is_set)
        is_set = put_deadline(x, &e, (uint64_t)ms);
    resp_put_integer(x->reply, is_set);
}

void exec_expire(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, ARGS_EX);
}

void exec_pexpire(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, ARGS_PX);
}

void exec_expireat(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, ARGS_EXAT);
}

void exec_pexpireat(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    expire(x, a, n, ARGS_PXAT);
}

void exec_persist(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (!exec_load(x, a[0], &e)) return;
    bool had = exec_expire_of(&e) != 0;
    if (had && !put_deadline(x, &e, 0)) return;
    resp_put_integer(x->reply, had);
}

static void time_left(struct exec *x, struct kv_slice key, enum args_time form)
{
    struct exec_entry e;
    if (!exec_load_header(x, key, &e)) return;
    resp_put_integer(x->reply, e.live ? args_time_reply(form, exec_expire_of(&e), exec_now(x)) : -2);
}

void exec_ttl(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    time_left(x, a[0], ARGS_EX);
}

void exec_pttl(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    time_left(x, a[0], ARGS_PX);
}

void exec_expiretime(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    time_left(x, a[0], ARGS_EXAT);
}

void exec_pexpiretime(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    time_left(x, a[0], ARGS_PXAT);
}
