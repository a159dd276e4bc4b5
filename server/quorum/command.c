#include "server/quorum/command.h"

#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/quorum/context.h"
#include "server/quorum/table.h"

enum kv_err ap_command_refuse(struct ap_command *c, enum kv_err err, const char *format, ...)
{
    char text[256];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    resp_put_error(c->reply, "%s %s", err == KV_WRONG_TYPE ? "WRONGTYPE" : "ERR", text);
    return err;
}

static const char *name_of(const struct ap_command *c)
{
    switch (c->request->op) {
    case KV_OP_KVGET: return "get";
    case KV_OP_KVINCR: return "incr";
    case KV_OP_KVRESOLVE:
    case KV_OP_KVRETRACT: return "a context";
    default: return kv_op_info(c->request->op)->name;
    }
}

static enum kv_err needs_consensus(struct ap_command *c, const char *what)
{
    return ap_command_refuse(c, KV_BAD_ARGUMENT,
                             "%s needs consensus: in an AP keyspace both sides of a split could succeed; "
                             "next: use a CP keyspace",
                             what);
}

static enum kv_err needs_conflict(struct ap_command *c, enum kv_conflict wanted)
{
    if (c->conflict == wanted) return KV_OK;
    return ap_command_refuse(c, wanted == KV_CONFLICT_SIBLINGS ? KV_BAD_ARGUMENT : KV_WRONG_TYPE,
                             "%s needs an AP keyspace with --conflict %s, and this one has %s; next: create one%s",
                             name_of(c), kv_conflict_text(wanted), kv_conflict_text(c->conflict),
                             wanted == KV_CONFLICT_SIBLINGS ? "" : ", or use a CP keyspace");
}

static enum kv_err needs_strings(struct ap_command *c)
{
    if (c->conflict != KV_CONFLICT_SET) return KV_OK;
    return ap_command_refuse(c, KV_WRONG_TYPE,
                             "%s is for strings, and this keyspace holds sets; next: SADD, SMEMBERS, kv_get_siblings()",
                             name_of(c));
}

static bool is_word(struct kv_slice text, const char *word)
{
    return text.size == strlen(word) && strncasecmp((const char *)text.data, word, text.size) == 0;
}

static enum kv_err integer(struct ap_command *c, struct kv_slice text, int64_t *out)
{
    if (kv_parse_i64(text, out)) return KV_OK;
    return ap_command_refuse(c, KV_BAD_ARGUMENT, "value is not an integer or out of range");
}

enum time_unit { MILLISECONDS = 1, SECONDS = 1000 };

static enum kv_err deadline(struct ap_command *c, struct kv_slice text, enum time_unit unit, uint64_t since_ms)
{
    int64_t ms;
    if (!kv_parse_i64(text, &ms) || __builtin_mul_overflow(ms, (int64_t)unit, &ms) ||
        __builtin_add_overflow(ms, (int64_t)since_ms, &ms))
        return ap_command_refuse(c, KV_BAD_ARGUMENT, "invalid expire time");
    c->expire_ms = ms > 0 ? (uint64_t)ms : 1;
    return KV_OK;
}

static enum kv_err native_deadline(struct ap_command *c, struct kv_slice text)
{
    if (kv_parse_u64(text, &c->expire_ms) && c->expire_ms <= INT64_MAX) return KV_OK;
    return ap_command_refuse(c, KV_BAD_ARGUMENT, "deadline is not a time in milliseconds");
}

static enum kv_err values(struct ap_command *c, enum ap_action action, const struct kv_slice *first, uint32_t count)
{
    c->action = action;
    c->values = first;
    c->value_count = count;
    for (uint32_t i = 0; i < count; i++)
        if (first[i].size > c->value_bytes_max)
            return ap_command_refuse(c, KV_TOO_BIG, "value over this keyspace's limit of %u bytes", c->value_bytes_max);
    return c->conflict == KV_CONFLICT_COUNTER ? integer(c, first[0], &c->number) : KV_OK;
}

static enum kv_err assign(struct ap_command *c, const struct kv_slice *value)
{
    enum kv_err err = needs_strings(c);
    return err == KV_OK ? values(c, AP_ASSIGN, value, 1) : err;
}

static enum kv_err parse_set(struct ap_command *c, const struct kv_slice *a, uint32_t n)
{
    for (uint32_t i = 2; i < n; i++) {
        enum kv_err err = KV_OK;
        bool has_argument = i + 1 < n;
        if (is_word(a[i], "KEEPTTL")) c->keeps_expiry = true;
        else if (has_argument && is_word(a[i], "EX")) err = deadline(c, a[++i], SECONDS, c->now_ms);
        else if (has_argument && is_word(a[i], "PX")) err = deadline(c, a[++i], MILLISECONDS, c->now_ms);
        else if (has_argument && is_word(a[i], "EXAT")) err = deadline(c, a[++i], SECONDS, 0);
        else if (has_argument && is_word(a[i], "PXAT")) err = deadline(c, a[++i], MILLISECONDS, 0);
        else err = needs_consensus(c, "SET with NX, XX or GET");
        if (err != KV_OK) return err;
    }
    return assign(c, &a[1]);
}

static enum kv_err parse_setex(struct ap_command *c, const struct kv_slice *a, enum time_unit unit)
{
    enum kv_err err = deadline(c, a[1], unit, c->now_ms);
    return err == KV_OK ? assign(c, &a[2]) : err;
}

static enum kv_err parse_put(struct ap_command *c, const struct kv_slice *a, uint32_t n)
{
    if (n > 3) return needs_consensus(c, "put if absent");
    bool adds = c->conflict == KV_CONFLICT_SIBLINGS || c->conflict == KV_CONFLICT_SET;
    enum kv_err err = native_deadline(c, a[2]);
    return err == KV_OK ? values(c, adds ? AP_ADD : AP_ASSIGN, &a[1], 1) : err;
}

static enum kv_err parse_resolve(struct ap_command *c, const struct kv_slice *a, uint32_t n)
{
    enum kv_err err = needs_conflict(c, KV_CONFLICT_SIBLINGS);
    bool has_value = c->request->op == KV_OP_KVRESOLVE;
    if (err == KV_OK && has_value) err = native_deadline(c, a[2]);
    if (err != KV_OK) return err;
    if (ap_context_read(a[n - 1], c->key, c->arena, &c->given)) return values(c, AP_RESOLVE, &a[1], has_value);
    return ap_command_refuse(c, KV_BAD_ARGUMENT,
                             "the context is malformed, or is that of another key; next: get the key again and pass "
                             "its context unchanged");
}

static enum kv_err parse_increment(struct ap_command *c, const struct kv_slice *a, uint32_t n, int64_t sign)
{
    c->action = AP_INCREMENT;
    c->number = 1;
    enum kv_err err = needs_conflict(c, KV_CONFLICT_COUNTER);
    if (err == KV_OK && n > 1) err = integer(c, a[1], &c->number);
    if (err == KV_OK && __builtin_mul_overflow(c->number, sign, &c->number))
        return ap_command_refuse(c, KV_BAD_ARGUMENT, "decrement would overflow");
    return err;
}

static enum kv_err parse_expire(struct ap_command *c, const struct kv_slice *a, uint32_t n)
{
    enum kv_op op = c->request->op;
    c->action = AP_EXPIRE;
    if (n > 2) return needs_consensus(c, "EXPIRE with NX, XX, GT or LT");
    if (c->conflict == KV_CONFLICT_SIBLINGS)
        return ap_command_refuse(c, KV_BAD_ARGUMENT,
                                 "each sibling has its own lifetime; next: SET with EX, or put --ttl --context");
    if (op == KV_OP_PERSIST) return KV_OK;
    return deadline(c, a[1], op == KV_OP_EXPIRE || op == KV_OP_EXPIREAT ? SECONDS : MILLISECONDS,
                    op == KV_OP_EXPIRE || op == KV_OP_PEXPIRE ? c->now_ms : 0);
}

static enum kv_err parse_members(struct ap_command *c, enum ap_action action, const struct kv_slice *a, uint32_t n)
{
    enum kv_err err = needs_conflict(c, KV_CONFLICT_SET);
    return err == KV_OK ? values(c, action, a + 1, n - 1) : err;
}

static enum kv_err parse_merge(struct ap_command *c, struct kv_slice stored)
{
    c->action = AP_MERGE;
    if (stored.size > AP_STORED_HEADER_BYTES) {
        struct kv_slice row = kv_slice(stored.data + AP_STORED_HEADER_BYTES, stored.size - AP_STORED_HEADER_BYTES);
        if (ap_row_decode(row, c->arena, &c->given) == KV_OK && c->given.conflict == c->conflict) {
            if (c->may_extend || !ap_row_is_extended(&c->given)) return KV_OK;
            return ap_command_refuse(c, KV_VERSION, "this row needs feature level 3; next: kvctl upgrade finalize");
        }
    }
    return ap_command_refuse(c, KV_BAD_ARGUMENT, "not a row of a keyspace with --conflict %s",
                             kv_conflict_text(c->conflict));
}

static enum kv_err refuse_others(struct ap_command *c)
{
    switch (c->request->op) {
    case KV_OP_KVCAS: return needs_consensus(c, "compare-and-set");
    case KV_OP_TXN:
    case KV_OP_TXMARK:
    case KV_OP_TXREAD: return needs_consensus(c, "a transaction");
    case KV_OP_EVAL: return needs_consensus(c, "a script");
    case KV_OP_SETNX:
    case KV_OP_MSETNX:
    case KV_OP_GETSET:
    case KV_OP_GETDEL:
    case KV_OP_RENAME:
    case KV_OP_RENAMENX: return needs_consensus(c, name_of(c));
    case KV_OP_KVAWAIT:
        return ap_command_refuse(c, KV_BAD_ARGUMENT, "an AP write already waits for W nodes; next: KV.QUORUM r w");
    case KV_OP_FLUSHALL:
    case KV_OP_FLUSHDB:
    case KV_OP_KVFLUSH:
    case KV_OP_KVCLEAR:
        return ap_command_refuse(c, KV_BAD_ARGUMENT,
                                 "an AP keyspace cannot be flushed; next: kvctl keyspace drop, and create it again");
    default:
        return ap_command_refuse(c, KV_BAD_ARGUMENT,
                                 "%s is not among the commands of an AP keyspace; next: use a CP keyspace", name_of(c));
    }
}

enum kv_err ap_command_parse(struct ap_command *c)
{
    const struct kv_slice *a = c->request->args;
    uint32_t n = c->request->arg_count;
    c->action = AP_READ;
    switch ((int)c->request->op) {
    case KV_OP_GET:
    case KV_OP_KVGET:
    case KV_OP_STRLEN: return needs_strings(c);
    case KV_OP_MGET:
    case KV_OP_KVSIBLINGS:
    case KV_OP_EXISTS:
    case KV_OP_TOUCH:
    case KV_OP_TYPE:
    case KV_OP_TTL:
    case KV_OP_PTTL:
    case KV_OP_EXPIRETIME:
    case KV_OP_PEXPIRETIME: return KV_OK;
    case KV_OP_SMEMBERS:
    case KV_OP_SISMEMBER:
    case KV_OP_SCARD: return needs_conflict(c, KV_CONFLICT_SET);
    case KV_OP_SET: return parse_set(c, a, n);
    case KV_OP_MSET: return assign(c, &a[1]);
    case KV_OP_SETEX: return parse_setex(c, a, SECONDS);
    case KV_OP_PSETEX: return parse_setex(c, a, MILLISECONDS);
    case KV_OP_KVPUT: return parse_put(c, a, n);
    case KV_OP_KVRESOLVE:
    case KV_OP_KVRETRACT: return parse_resolve(c, a, n);
    case KV_OP_KVDEL:
    case KV_OP_DEL:
    case KV_OP_UNLINK:
        c->action = AP_DELETE;
        return c->request->op == KV_OP_KVDEL && n > 1 ? needs_consensus(c, "delete by version") : KV_OK;
    case KV_OP_INCR:
    case KV_OP_INCRBY:
    case KV_OP_KVINCR: return parse_increment(c, a, n, 1);
    case KV_OP_DECR:
    case KV_OP_DECRBY: return parse_increment(c, a, n, -1);
    case KV_OP_EXPIRE:
    case KV_OP_PEXPIRE:
    case KV_OP_EXPIREAT:
    case KV_OP_PEXPIREAT:
    case KV_OP_PERSIST: return parse_expire(c, a, n);
    case KV_OP_SADD: return parse_members(c, AP_ADD, a, n);
    case KV_OP_SREM: return parse_members(c, AP_REMOVE, a, n);
    case KV_OP_KVMERGEROW: return parse_merge(c, a[1]);
    default: return refuse_others(c);
    }
}
