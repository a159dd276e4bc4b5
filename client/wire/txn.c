#include "client/wire/txn.h"

#include "client/base/proto.h"
#include "client/base/proto_wire.h"
#include "kv.pb-c.h"

struct kv_slice kv_txn_first_key(const struct kv_txn_body *t)
{
    for (uint32_t i = 0; i < t->command_count; i++) {
        const struct kv_txn_command *c = &t->commands[i];
        const struct kv_op_info *info = kv_op_info(c->op);
        struct kv_keys keys = info == NULL ? (struct kv_keys){0} : kv_op_key_args(info, c->args, c->arg_count);
        if (keys.count > 0) return kv_keys_at(&keys, 0);
    }
    return t->condition_count > 0 ? t->conditions[0].key : kv_str("");
}

static Kv__Wire__TxnCondition *condition_pack(const struct kv_txn_condition *c, struct kv_arena *arena)
{
    Kv__Wire__TxnCondition *m = kv_arena_alloc(arena, sizeof *m);
    if (m == NULL) return NULL;
    kv__wire__txn_condition__init(m);
    m->kind = c->test;
    m->key = kv_proto_bytes(c->key);
    m->has_version_epoch = c->version.epoch != 0;
    m->version_epoch = c->version.epoch;
    m->has_version_index = c->version.index != 0;
    m->version_index = c->version.index;
    m->has_value = c->value.size > 0;
    m->value = kv_proto_bytes(c->value);
    m->has_number = c->number != 0;
    m->number = c->number;
    return m;
}

static Kv__Wire__TxnCommand *command_pack(const struct kv_txn_command *c, struct kv_arena *arena)
{
    Kv__Wire__TxnCommand *m = kv_arena_alloc(arena, sizeof *m);
    ProtobufCBinaryData *args = kv_arena_alloc(arena, c->arg_count * sizeof *args);
    if (m == NULL || args == NULL) return NULL;
    kv__wire__txn_command__init(m);
    m->op = c->op;
    m->args = args;
    m->n_args = c->arg_count;
    for (uint32_t i = 0; i < c->arg_count; i++) args[i] = kv_proto_bytes(c->args[i]);
    return m;
}

static bool body_pack(const struct kv_txn_body *t, struct kv_arena *arena, Kv__Wire__Txn *m)
{
    m->has_flags = t->flags != 0;
    m->flags = t->flags;
    m->has_idempotency_key = t->idempotency_key.size > 0;
    m->idempotency_key = kv_proto_bytes(t->idempotency_key);
    m->has_fingerprint = t->fingerprint.size > 0;
    m->fingerprint = kv_proto_bytes(t->fingerprint);
    m->has_retention_ms = t->retention_ms != 0;
    m->retention_ms = t->retention_ms;
    m->has_owner = t->owner.size > 0;
    m->owner = kv_proto_bytes(t->owner);
    m->n_conditions = t->condition_count;
    m->conditions = kv_arena_alloc(arena, t->condition_count * sizeof(void *));
    m->n_commands = t->command_count;
    m->commands = kv_arena_alloc(arena, t->command_count * sizeof(void *));
    if (m->conditions == NULL || m->commands == NULL) return false;
    for (uint32_t i = 0; i < t->condition_count; i++) {
        m->conditions[i] = condition_pack(&t->conditions[i], arena);
        if (m->conditions[i] == NULL) return false;
    }
    for (uint32_t i = 0; i < t->command_count; i++) {
        m->commands[i] = command_pack(&t->commands[i], arena);
        if (m->commands[i] == NULL) return false;
    }
    return true;
}

void kv_txn_encode(const struct kv_txn_body *t, struct kv_buf *out)
{
    struct kv_arena arena = {0};
    Kv__Wire__Txn m = KV__WIRE__TXN__INIT;
    uint8_t *room = body_pack(t, &arena, &m) ? kv_buf_reserve(out, kv__wire__txn__get_packed_size(&m) + 1) : NULL;
    if (room != NULL) kv_buf_commit(out, kv__wire__txn__pack(&m, room));
    else out->failed = true;
    kv_arena_free(&arena);
}

/* protobuf-c gives empty bytes no address, and commands expect one. */
static struct kv_slice slice_of(ProtobufCBinaryData bytes)
{
    return bytes.len == 0 ? kv_str("") : kv_proto_slice(bytes);
}

static enum kv_err command_unpack(const Kv__Wire__TxnCommand *m, struct kv_arena *arena, struct kv_txn_command *out)
{
    if (kv_op_info(m->op) == NULL) return KV_BAD_ARGUMENT;
    struct kv_slice *args = kv_arena_alloc(arena, m->n_args * sizeof *args);
    if (args == NULL) return KV_TOO_BIG;
    for (size_t i = 0; i < m->n_args; i++) args[i] = slice_of(m->args[i]);
    *out = (struct kv_txn_command){.op = (enum kv_op)m->op, .args = args, .arg_count = (uint32_t)m->n_args};
    return KV_OK;
}

enum kv_err kv_txn_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_txn_body *out)
{
    enum kv_err err = KV_OK;
    const Kv__Wire__Txn *m = (const Kv__Wire__Txn *)kv_proto_unpack(&kv__wire__txn__descriptor, bytes, arena, &err);
    if (m == NULL) return err;
    if (m->flags > KV_TXN_FLAGS_ALL || m->retention_ms > KV_TXN_RETENTION_MS_MAX) return KV_BAD_ARGUMENT;
    struct kv_txn_condition *conditions = kv_arena_alloc(arena, m->n_conditions * sizeof *conditions);
    struct kv_txn_command *commands = kv_arena_alloc(arena, m->n_commands * sizeof *commands);
    if (conditions == NULL || commands == NULL) return KV_TOO_BIG;
    for (size_t i = 0; i < m->n_conditions; i++) {
        const Kv__Wire__TxnCondition *c = m->conditions[i];
        if (c->kind > KV_TXN_AT_MOST) return KV_BAD_ARGUMENT;
        conditions[i] = (struct kv_txn_condition){.test = (enum kv_txn_test)c->kind,
                                                  .key = slice_of(c->key),
                                                  .value = slice_of(c->value),
                                                  .version = {c->version_epoch, c->version_index},
                                                  .number = c->number};
    }
    for (size_t i = 0; i < m->n_commands; i++) {
        err = command_unpack(m->commands[i], arena, &commands[i]);
        if (err != KV_OK) return err;
    }
    *out = (struct kv_txn_body){.conditions = conditions,
                                .commands = commands,
                                .condition_count = (uint32_t)m->n_conditions,
                                .command_count = (uint32_t)m->n_commands,
                                .flags = m->flags,
                                .idempotency_key = slice_of(m->idempotency_key),
                                .fingerprint = slice_of(m->fingerprint),
                                .retention_ms = m->retention_ms,
                                .owner = slice_of(m->owner)};
    return KV_OK;
}

struct kv_txn_ownership kv_txn_ownership(struct kv_slice bytes)
{
    enum { FIELD_IDEMPOTENCY_KEY = 4, FIELD_OWNER = 117 }; /* of the message Txn */
    struct kv_txn_ownership found = {0};
    struct kv_wire_cursor cursor = kv_wire_cursor(bytes);
    for (struct kv_wire_item item; kv_wire_next(&cursor, &item);) {
        found.has_key |= item.field == FIELD_IDEMPOTENCY_KEY;
        found.has_owner |= item.field == FIELD_OWNER;
    }
    found.is_malformed = cursor.failed;
    return found;
}
