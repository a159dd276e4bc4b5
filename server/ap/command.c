#include "server/ap/command.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/ap/context.h"
#include "server/ap/table.h"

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

static enum kv_err refuse_args(struct ap_command *c, const struct args_error *error)
{
    return ap_command_refuse(c, KV_BAD_ARGUMENT, "%s", error->text);
}

static enum args_time time_of(const struct ap_command *c)
{
    return ap_handler_of(c->request->op)->time;
}

/* ---- reads ---- */

static enum kv_err parse_read(struct ap_command *c)
{
    c->action = AP_READ;
    return KV_OK;
}

static enum kv_err parse_siblings(struct ap_command *c)
{
    uint64_t index;
    c->action = AP_READ;
    if (c->request->arg_count == 1 || kv_parse_u64(c->request->args[1], &index)) return KV_OK;
    return ap_command_refuse(c, KV_BAD_ARGUMENT, ARGS_INTEGER_TEXT);
}

static enum kv_err parse_string_read(struct ap_command *c)
{
    c->action = AP_READ;
    return needs_strings(c);
}

static enum kv_err parse_set_read(struct ap_command *c)
{
    c->action = AP_READ;
    return needs_conflict(c, KV_CONFLICT_SET);
}

/* ---- writes ---- */

static enum kv_err values(struct ap_command *c, enum ap_action action, const struct kv_slice *first, uint32_t count)
{
    c->action = action;
    c->values = first;
    c->value_count = count;
    for (uint32_t i = 0; i < count; i++)
        if (first[i].size > c->value_bytes_max)
            return ap_command_refuse(c, KV_TOO_BIG, ARGS_SIZE_FORMAT " (applied: no)", c->value_bytes_max);
    if (c->conflict != KV_CONFLICT_COUNTER) return KV_OK;
    assert(count == 1);
    return kv_parse_i64(first[0], &c->number) ? KV_OK : ap_command_refuse(c, KV_BAD_ARGUMENT, ARGS_INTEGER_TEXT);
}

static enum kv_err take_value(struct ap_command *c, enum ap_action action, const struct args_set *set)
{
    assert(!set->if_absent && !set->if_present && !set->returns_old);
    c->value = set->value;
    c->expire_ms = set->expire_ms;
    c->keeps_expiry = set->keeps_deadline;
    return values(c, action, &c->value, 1);
}

static uint64_t lifetime_start(const struct ap_command *c)
{
    return c->latest_ms > c->now_ms ? c->latest_ms : c->now_ms;
}

static enum kv_err assign(struct ap_command *c, const struct args_set *set)
{
    enum kv_err err = needs_strings(c);
    return err == KV_OK ? take_value(c, AP_ASSIGN, set) : err;
}

static enum kv_err parse_set(struct ap_command *c)
{
    struct args_set set;
    struct args_error error;
    if (!args_parse_set(c->request->args, c->request->arg_count, lifetime_start(c), &set, &error))
        return refuse_args(c, &error);
    if (set.if_absent || set.if_present || set.returns_old) return needs_consensus(c, "SET with NX, XX or GET");
    if (set.compared != NULL) return needs_consensus(c, "SET with IFEQ, IFNE, IFDEQ or IFDNE");
    return assign(c, &set);
}

static enum kv_err parse_mset(struct ap_command *c)
{
    return assign(c, &(struct args_set){.value = c->request->args[1]});
}

static enum kv_err parse_setex(struct ap_command *c)
{
    struct args_set set;
    struct args_error error;
    if (!args_parse_setex(c->request->args, time_of(c), lifetime_start(c), &set, &error)) return refuse_args(c, &error);
    return assign(c, &set);
}

static enum kv_err parse_put(struct ap_command *c)
{
    struct args_set put;
    struct args_error error;
    if (!args_parse_put(c->request->args, c->request->arg_count, lifetime_start(c), &put, &error))
        return refuse_args(c, &error);
    if (put.if_absent) return needs_consensus(c, "put if absent");
    bool adds = c->conflict == KV_CONFLICT_SIBLINGS || c->conflict == KV_CONFLICT_SET;
    return take_value(c, adds ? AP_ADD : AP_ASSIGN, &put);
}

/* The context is the last argument. */
static enum kv_err take_context(struct ap_command *c)
{
    if (ap_context_read(c->request->args[c->request->arg_count - 1], c->key, c->arena, &c->given)) return KV_OK;
    return ap_command_refuse(c, KV_BAD_ARGUMENT,
                             "the context is malformed, or is that of another key; next: get the key again and pass "
                             "its context unchanged");
}

static enum kv_err parse_resolve(struct ap_command *c)
{
    struct args_set put;
    struct args_error error;
    enum kv_err err = needs_conflict(c, KV_CONFLICT_SIBLINGS);
    if (err != KV_OK) return err;
    if (!args_parse_put(c->request->args, c->request->arg_count - 1, lifetime_start(c), &put, &error))
        return refuse_args(c, &error);
    err = take_context(c);
    return err == KV_OK ? take_value(c, AP_RESOLVE, &put) : err;
}

static enum kv_err parse_retract(struct ap_command *c)
{
    c->action = AP_RESOLVE;
    enum kv_err err = needs_conflict(c, KV_CONFLICT_SIBLINGS);
    return err == KV_OK ? take_context(c) : err;
}

static enum kv_err parse_delete(struct ap_command *c)
{
    c->action = AP_DELETE;
    return KV_OK;
}

static enum kv_err parse_native_delete(struct ap_command *c)
{
    struct args_expected expected;
    struct args_error error;
    if (!args_parse_delete(c->request->args, c->request->arg_count, &expected, &error)) return refuse_args(c, &error);
    return expected.has_version ? needs_consensus(c, "delete by version") : parse_delete(c);
}

static enum kv_err parse_increment(struct ap_command *c)
{
    struct args_error error;
    c->action = AP_INCREMENT;
    if (!args_parse_increment(c->request->args, c->request->arg_count, &c->number, &error))
        return refuse_args(c, &error);
    return needs_conflict(c, KV_CONFLICT_COUNTER);
}

static enum kv_err parse_decrement(struct ap_command *c)
{
    struct args_error error;
    c->action = AP_INCREMENT;
    if (!args_parse_decrement(c->request->args, c->request->arg_count, &c->number, &error))
        return refuse_args(c, &error);
    return needs_conflict(c, KV_CONFLICT_COUNTER);
}

static enum kv_err change_deadline(struct ap_command *c, uint64_t expire_ms)
{
    c->action = AP_EXPIRE;
    c->expire_ms = expire_ms;
    if (c->conflict != KV_CONFLICT_SIBLINGS) return KV_OK;
    return ap_command_refuse(c, KV_BAD_ARGUMENT,
                             "each sibling has its own lifetime; next: SET with EX, or put --ttl --context");
}

static enum kv_err parse_expire(struct ap_command *c)
{
    struct args_expire expire;
    struct args_error error;
    if (!args_parse_expire(c->request->args, c->request->arg_count, time_of(c), c->now_ms, lifetime_start(c), &expire,
                           &error))
        return refuse_args(c, &error);
    if (expire.conditions != 0) return needs_consensus(c, "EXPIRE with NX, XX, GT or LT");
    return change_deadline(c, expire.deadline_ms > 0 ? (uint64_t)expire.deadline_ms : 1); /* 0 would be PERSIST */
}

static enum kv_err parse_persist(struct ap_command *c)
{
    return change_deadline(c, 0);
}

static enum kv_err members(struct ap_command *c, enum ap_action action)
{
    enum kv_err err = needs_conflict(c, KV_CONFLICT_SET);
    return err == KV_OK ? values(c, action, c->request->args + 1, c->request->arg_count - 1) : err;
}

static enum kv_err parse_add(struct ap_command *c)
{
    return members(c, AP_ADD);
}

static enum kv_err parse_remove(struct ap_command *c)
{
    return members(c, AP_REMOVE);
}

static enum kv_err parse_merge(struct ap_command *c)
{
    struct kv_slice stored = c->request->args[1];
    c->action = AP_MERGE;
    if (stored.size > AP_STORED_HEADER_BYTES) {
        struct kv_slice row = kv_slice(stored.data + AP_STORED_HEADER_BYTES, stored.size - AP_STORED_HEADER_BYTES);
        if (ap_row_decode(row, c->arena, &c->given) == KV_OK && c->given.conflict == c->conflict) return KV_OK;
    }
    return ap_command_refuse(c, KV_BAD_ARGUMENT, "not a row of a keyspace with --conflict %s",
                             kv_conflict_text(c->conflict));
}

/* ---- dispatch ---- */

static const struct ap_handler handlers[KV_OP_CODE_MAX + 1] = {
    [KV_OP_GET] = {.parse = parse_string_read, .reply = AP_REPLY_VALUE},
    [KV_OP_KVGET] = {.parse = parse_string_read, .reply = AP_REPLY_VALUE},
    [KV_OP_STRLEN] = {.parse = parse_string_read, .reply = AP_REPLY_LENGTH},
    [KV_OP_MGET] = {.parse = parse_read, .reply = AP_REPLY_VALUE_ARRAY},
    [KV_OP_KVSIBLINGS] = {.parse = parse_siblings, .reply = AP_REPLY_SIBLINGS},
    [KV_OP_EXISTS] = {.parse = parse_read, .reply = AP_REPLY_EXISTS},
    [KV_OP_TOUCH] = {.parse = parse_read, .reply = AP_REPLY_EXISTS},
    [KV_OP_TYPE] = {.parse = parse_read, .reply = AP_REPLY_TYPE},
    [KV_OP_TTL] = {.parse = parse_read, .reply = AP_REPLY_TIME, .time = ARGS_EX},
    [KV_OP_PTTL] = {.parse = parse_read, .reply = AP_REPLY_TIME, .time = ARGS_PX},
    [KV_OP_EXPIRETIME] = {.parse = parse_read, .reply = AP_REPLY_TIME, .time = ARGS_EXAT},
    [KV_OP_PEXPIRETIME] = {.parse = parse_read, .reply = AP_REPLY_TIME, .time = ARGS_PXAT},
    [KV_OP_SMEMBERS] = {.parse = parse_set_read, .reply = AP_REPLY_MEMBERS},
    [KV_OP_SISMEMBER] = {.parse = parse_set_read, .reply = AP_REPLY_IS_MEMBER},
    [KV_OP_SCARD] = {.parse = parse_set_read, .reply = AP_REPLY_MEMBER_COUNT},
    [KV_OP_SET] = {.parse = parse_set, .reply = AP_REPLY_OK},
    [KV_OP_MSET] = {.parse = parse_mset, .reply = AP_REPLY_OK},
    [KV_OP_SETEX] = {.parse = parse_setex, .reply = AP_REPLY_OK, .time = ARGS_EX},
    [KV_OP_PSETEX] = {.parse = parse_setex, .reply = AP_REPLY_OK, .time = ARGS_PX},
    [KV_OP_KVPUT] = {.parse = parse_put, .reply = AP_REPLY_OK},
    [KV_OP_KVRESOLVE] = {.parse = parse_resolve, .reply = AP_REPLY_OK},
    [KV_OP_KVRETRACT] = {.parse = parse_retract, .reply = AP_REPLY_EXISTS},
    [KV_OP_KVDEL] = {.parse = parse_native_delete, .reply = AP_REPLY_EXISTS},
    [KV_OP_DEL] = {.parse = parse_delete, .reply = AP_REPLY_EXISTS},
    [KV_OP_UNLINK] = {.parse = parse_delete, .reply = AP_REPLY_EXISTS},
    [KV_OP_INCR] = {.parse = parse_increment, .reply = AP_REPLY_OUTCOME},
    [KV_OP_INCRBY] = {.parse = parse_increment, .reply = AP_REPLY_OUTCOME},
    [KV_OP_KVINCR] = {.parse = parse_increment, .reply = AP_REPLY_OUTCOME},
    [KV_OP_DECR] = {.parse = parse_decrement, .reply = AP_REPLY_OUTCOME},
    [KV_OP_DECRBY] = {.parse = parse_decrement, .reply = AP_REPLY_OUTCOME},
    [KV_OP_EXPIRE] = {.parse = parse_expire, .reply = AP_REPLY_OUTCOME, .time = ARGS_EX},
    [KV_OP_PEXPIRE] = {.parse = parse_expire, .reply = AP_REPLY_OUTCOME, .time = ARGS_PX},
    [KV_OP_EXPIREAT] = {.parse = parse_expire, .reply = AP_REPLY_OUTCOME, .time = ARGS_EXAT},
    [KV_OP_PEXPIREAT] = {.parse = parse_expire, .reply = AP_REPLY_OUTCOME, .time = ARGS_PXAT},
    [KV_OP_PERSIST] = {.parse = parse_persist, .reply = AP_REPLY_OUTCOME},
    [KV_OP_SADD] = {.parse = parse_add, .reply = AP_REPLY_OUTCOME},
    [KV_OP_SREM] = {.parse = parse_remove, .reply = AP_REPLY_OUTCOME},
    [KV_OP_KVMERGEROW] = {.parse = parse_merge, .reply = AP_REPLY_OK},
};

const struct ap_handler *ap_handler_of(enum kv_op op)
{
    assert((unsigned)op <= KV_OP_CODE_MAX);
    return handlers[op].parse != NULL ? &handlers[op] : NULL;
}

static enum kv_err refuse_others(struct ap_command *c)
{
    if (kv_op_has(c->request->op, KV_CMD_FLUSH))
        return ap_command_refuse(c, KV_BAD_ARGUMENT,
                                 "an AP keyspace cannot be flushed; next: kvctl keyspace drop, and create it again");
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
    default:
        return ap_command_refuse(c, KV_BAD_ARGUMENT,
                                 "%s is not among the commands of an AP keyspace; next: use a CP keyspace", name_of(c));
    }
}

enum kv_err ap_command_parse(struct ap_command *c)
{
    const struct ap_handler *handler = ap_handler_of(c->request->op);
    if (!kv_op_has(c->request->op, KV_CMD_AP) || handler == NULL) return refuse_others(c);
    const struct kv_op_info *info = kv_op_info(c->request->op);
    assert(c->request->arg_count >= (uint32_t)info->arity_min);
    enum kv_err err = handler->parse(c);
    assert(err != KV_OK || (c->action == AP_READ) == (info->kind == KV_OP_KIND_R));
    return err;
}
