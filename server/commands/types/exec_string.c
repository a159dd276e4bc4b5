#include "server/commands/types/comparison.h"
#include "server/commands/types/long_value.h"
#include "server/commands/types/string_access.h"
#include "server/commands/types/string_builder.h"

/* Commands on whole strings and ranges of them. */

uint32_t long_value_index(enum kv_op op)
{
    if (op == KV_OP_SETEX || op == KV_OP_PSETEX) return 2;
    return op == KV_OP_SET || op == KV_OP_SETNX || op == KV_OP_GETSET;
}

size_t long_value_size(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    uint32_t at = long_value_index(op);
    return at != 0 && at < arg_count && args[at].size > VALUE_WHOLE_BYTES_MAX ? args[at].size : 0;
}

static bool value_fits(struct exec *x, struct kv_slice value)
{
    if (x->chunks != NULL) return string_fits(x, value.size);
    return value.size <= exec_whole_bytes_max(x) || exec_refuse_size(x);
}

/* Replaces the key, which `user_key` names. False: the run has ended, or has staged only a part of a long value. */
static bool value_put(struct exec *x, struct kv_slice user_key, const struct kv_key *key, struct kv_slice value,
                      uint64_t expire_ms)
{
    struct string_builder b;
    if (x->chunks == NULL) return exec_put(x, key, value, 0, expire_ms);
    if (!string_builder_open(&b, x, user_key, value.size, NULL, 0)) return false;
    while (string_builder_next(&b)) string_builder_put(&b, kv_slice(value.data + b.offset, b.size));
    return string_builder_close(&b, 0, expire_ms);
}

void exec_get(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (string_open(x, a[0], &e)) exec_reply_value(x, &e);
}

void exec_kvget(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_get(x, a, n);
    if (x->refused == KV_WRONG_TYPE) exec_outcome(x, x->refused);
}

/* SET without options needs no old value: most writes take this path. */
static void set_plain(struct exec *x, struct kv_slice key, struct kv_slice value,
                      uint64_t expire_ms)
{
    struct kv_key encoded;
    if (exec_key(x, key, &encoded) && value_put(x, key, &encoded, value, expire_ms)) exec_reply_ok(x);
}

static bool is_plain(const struct args_set *set)
{
    return !set->if_absent && !set->if_present && set->compared == NULL && !set->returns_old && !set->keeps_deadline;
}

bool exec_overwrites(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    struct args_set set;
    struct args_error error;
    if (op == KV_OP_SET) return args_parse_set(args, arg_count, 0, &set, &error) && is_plain(&set);
    if (op == KV_OP_KVPUT) return args_parse_put(args, arg_count, 0, &set, &error) && !set.if_absent;
    return op == KV_OP_SETEX || op == KV_OP_PSETEX || op == KV_OP_MSET;
}

void exec_set(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct args_set set;
    struct args_error error;
    bool is_parsed = args_parse_set(a, n, exec_lifetime_start(x), &set, &error), compares = set.compared != NULL;
    enum entry_rule needed = set.comparison == ARGS_IFEQ ? ENTRY_LATER_OPTIONS : ENTRY_REDIS_8_OPTIONS;
    if (compares && !entry_has(x, needed)) exec_refuse_syntax(x);
    else if (!is_parsed) exec_refuse_args(x, &error);
    if (x->refused != KV_OK || !value_fits(x, set.value)) return;
    if (is_plain(&set)) {
        set_plain(x, a[0], set.value, set.expire_ms);
        return;
    }
    struct exec_entry e;
    if (!(set.returns_old || compares ? string_open : exec_load_header)(x, a[0], &e)) return;
    bool is_refused = e.live ? set.if_absent : set.if_present;
    if (compares) is_refused = !comparison_holds(x, &e, set.comparison, *set.compared);
    if (set.returns_old) exec_reply_value(x, &e);
    else if (is_refused) resp_put_null(x->reply);
    else exec_reply_ok(x);
    if (!is_refused) value_put(x, a[0], &e.key, set.value, set.keeps_deadline ? exec_expire_of(&e) : set.expire_ms);
}

void exec_setnx(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (!value_fits(x, a[1])) return;
    if (!exec_load_header(x, a[0], &e)) return;
    if (!e.live && !value_put(x, a[0], &e.key, a[1], 0)) return;
    resp_put_integer(x->reply, !e.live);
}

static void setex(struct exec *x, const struct kv_slice *a, enum args_time form)
{
    struct args_set set;
    struct args_error error;
    if (args_parse_setex(a, form, exec_lifetime_start(x), &set, &error)) set_plain(x, a[0], set.value, set.expire_ms);
    else exec_refuse_args(x, &error);
}

void exec_setex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    setex(x, a, ARGS_EX);
}

void exec_psetex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    setex(x, a, ARGS_PX);
}

void exec_getset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (!value_fits(x, a[1])) return;
    if (!string_open(x, a[0], &e)) return;
    exec_reply_value(x, &e);
    value_put(x, a[0], &e.key, a[1], 0);
}

void exec_getdel(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (!string_open(x, a[0], &e)) return;
    exec_reply_value(x, &e);
    if (e.stored) exec_delete(x, &e.key);
}

void exec_delifeq(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (!string_open(x, a[0], &e)) return;
    bool is_equal = comparison_holds(x, &e, ARGS_IFEQ, a[1]);
    if (!is_equal || exec_delete(x, &e.key)) resp_put_integer(x->reply, is_equal);
}

/* As in Redis, the condition is checked only if the key exists. */
void exec_delex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_entry e;
    enum args_comparison comparison = ARGS_IFEQ;
    if (n == 1) exec_del(x, a, n);
    else if (n != 3) exec_refuse_arity(x, "delex");
    if (n != 3 || !exec_load(x, a[0], &e)) return;
    if (e.live && e.value.type != VALUE_STRING)
        exec_refuse(x, KV_WRONG_TYPE, "ERR Key should be of string type if conditions are specified");
    else if (e.live && !args_find_comparison(a[1], &comparison))
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    bool deletes = e.live && exec_is_running(x) && comparison_holds(x, &e, comparison, a[2]);
    if (!deletes || exec_delete(x, &e.key)) resp_put_integer(x->reply, deletes);
}

void exec_digest(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    char digest[COMPARISON_DIGEST_BYTES + 1];
    if (!string_open(x, a[0], &e)) return;
    if (!e.live) resp_put_null(x->reply);
    else if (comparison_digest(x, &e, digest)) resp_put_bulk(x->reply, kv_str(digest));
}

void exec_getex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct args_getex getex;
    struct args_error error;
    struct exec_entry e;
    uint64_t expire_ms = 0;
    if (!args_parse_getex(a, n, &getex, &error) ||
        (entry_has(x, ENTRY_VALKEY_REPLIES) && !args_getex_deadline(&getex, 0, &expire_ms, &error))) {
        exec_refuse_args(x, &error);
        return;
    }
    if (!string_open(x, a[0], &e)) return;
    if (e.live && !args_getex_deadline(&getex, exec_lifetime_start(x), &expire_ms, &error)) {
        exec_refuse_args(x, &error);
        return;
    }
    exec_reply_value(x, &e);
    if (!e.live) return;
    if (getex.time != NULL && !args_time_is_relative(getex.form) && expire_ms <= x->clock_ms) exec_delete(x, &e.key);
    else if (getex.time != NULL || (getex.persists && e.value.expire_ms != 0)) string_put_deadline(x, &e, expire_ms);
}

void exec_mget(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    resp_put_array(x->reply, n);
    for (uint32_t i = 0; i < n && !x->reply->failed; i++) {
        struct exec_entry e;
        if (!exec_load(x, a[i], &e)) return;
        e.live = e.live && e.value.type == VALUE_STRING;
        exec_reply_value(x, &e);
    }
}

static bool mset_check(struct exec *x, const char *name, const struct kv_slice *a, uint32_t n)
{
    if (n % 2 != 0) return exec_refuse_arity(x, name);
    for (uint32_t i = 0; i < n; i += 2) {
        struct kv_key key;
        if (!exec_key(x, a[i], &key)) return false;
        if (!value_fits(x, a[i + 1])) return false;
    }
    return true;
}

static bool mset_put(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    for (uint32_t i = 0; i < n; i += 2) {
        struct kv_key key;
        if (!exec_key(x, a[i], &key) || !exec_put(x, &key, a[i + 1], 0, 0)) return false;
    }
    return true;
}

void exec_mset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (!mset_check(x, "mset", a, n) || x->probing) return;
    if (mset_put(x, a, n)) exec_reply_ok(x);
}

void exec_msetnx(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (!mset_check(x, "msetnx", a, n) || x->probing) return;
    for (uint32_t i = 0; i < n; i += 2) {
        struct exec_entry e;
        if (!exec_load_header(x, a[i], &e)) return;
        if (e.live) {
            resp_put_integer(x->reply, 0);
            return;
        }
    }
    if (mset_put(x, a, n)) resp_put_integer(x->reply, 1);
}

void exec_msetex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct args_set set;
    struct args_error error;
    struct exec_entry e;
    uint32_t count = 0;
    if (!args_parse_msetex(a, n, exec_lifetime_start(x), &count, &set, &error)) {
        exec_refuse_args(x, &error);
        return;
    }
    const struct kv_slice *pairs = a + 1, *end = pairs + 2 * (size_t)count;
    if (!mset_check(x, "msetex", pairs, 2 * count) || x->probing) return;
    for (const struct kv_slice *p = pairs; p < end && (set.if_absent || set.if_present); p += 2) {
        if (!exec_load_header(x, p[0], &e)) return;
        if (e.live == set.if_present) continue;
        resp_put_integer(x->reply, 0);
        return;
    }
    for (const struct kv_slice *p = pairs; p < end; p += 2) {
        if (!(set.keeps_deadline ? exec_load_header(x, p[0], &e) : exec_key(x, p[0], &e.key))) return;
        if (!exec_put(x, &e.key, p[1], 0, set.keeps_deadline ? exec_expire_of(&e) : set.expire_ms)) return;
    }
    resp_put_integer(x->reply, 1);
}

void exec_append(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (!value_fits(x, a[1]) || !string_open_part(x, a[0], &e)) return;
    size_t old = string_size(&e);
    if (string_write(x, &e, old, a[1], e.live ? VALUE_FLAG_RAW : 0))
        resp_put_integer(x->reply, (int64_t)(old + a[1].size));
}

void exec_strlen(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (string_open_part(x, a[0], &e)) resp_put_integer(x->reply, (int64_t)string_size(&e));
}

void exec_getrange(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    int64_t start, end;
    struct exec_entry e;
    if (!exec_integer(x, a[1], &start) || !exec_integer(x, a[2], &end)) return;
    if (!string_open_part(x, a[0], &e)) return;
    int64_t size = (int64_t)string_size(&e);
    bool is_empty = size == 0 || (start < 0 && end < 0 && start > end);
    if (start < 0) start = start < -size ? 0 : size + start;
    if (end < 0) end = end < -size ? 0 : size + end;
    if (end >= size) end = size - 1;
    if (is_empty || start > end)
        resp_put_bulk(x->reply, kv_slice(NULL, 0));
    else string_reply(x, &e, (size_t)start, (size_t)(end - start) + 1);
}

void exec_setrange(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    int64_t offset;
    struct exec_entry e;
    if (!exec_integer(x, a[1], &offset)) return;
    if (offset < 0) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR offset is out of range");
        return;
    }
    if (!string_open_part(x, a[0], &e)) return;
    size_t size = string_size(&e);
    if (a[2].size > 0) {
        if (!value_fits(x, a[2]) || !string_fits(x, (uint64_t)offset)) return;
        if ((size_t)offset + a[2].size > size) size = (size_t)offset + a[2].size;
        if (!string_write(x, &e, (size_t)offset, a[2], VALUE_FLAG_RAW)) return;
    }
    resp_put_integer(x->reply, (int64_t)size);
}
