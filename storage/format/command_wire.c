#include <assert.h>

#include "client/base/proto_wire.h"
#include "storage/format/command.h"

/* Message Command of command.proto, packed and unpacked by hand: it is done for every write on every
 * replica, and the generated code took a tenth of a pipelined SET. The bytes are those of the
 * generated code (Protocol Buffers, "Encoding"), which the unit test holds it to.
 *
 * Unpacking copies nothing: arguments stay where they are. Fields may come in any order, the last of
 * several counts, and unknown ones are skipped; all else that we would never write is malformed. */
enum field {
    FIELD_OP = 1,
    FIELD_ARGS = 2,
    FIELD_KEYSPACE = 3,
    FIELD_RANGE_EPOCH = 4,
    FIELD_STAMP_MS = 5,
    FIELD_SEED = 6,
    FIELD_FEATURE = 7,
    FIELD_CLIENT = 8,
    FIELD_SEQUENCE = 9,
    FIELD_LATEST_MS = 10,
    FIELD_ARCHIVE_CLOCK = 11
};

/* ---- packing ---- */

void command_sub(const struct command *c, uint8_t sub[COMMAND_SUB_BYTES])
{
    memcpy(sub, c->client, COMMAND_CLIENT_BYTES);
    be32_put(sub + COMMAND_CLIENT_BYTES, (uint32_t)(c->sequence >> 32));
    be32_put(sub + COMMAND_CLIENT_BYTES + 4, (uint32_t)c->sequence);
}

void command_encode(const struct command *c, struct kv_buf *out)
{
    bool has_key = c->sequence != 0; /* only together are they an idempotency key */
    size_t size = 1 + kv_varint_size((uint64_t)c->op) + kv_wire_number_size(c->keyspace) +
                  kv_wire_number_size(c->range_epoch) + kv_wire_fixed_size(c->stamp_ms) + kv_wire_fixed_size(c->seed) +
                  kv_wire_number_size(c->feature) + kv_wire_number_size(c->sequence) +
                  kv_wire_fixed_size(c->latest_ms) + kv_wire_fixed_size(c->archive_clock) +
                  (has_key ? kv_wire_bytes_size(sizeof c->client) : 0);
    for (uint32_t i = 0; i < c->arg_count; i++) size += kv_wire_bytes_size(c->args[i].size);
    uint8_t *into = kv_buf_reserve(out, size);
    if (into == NULL) return;

    uint8_t *p = kv_varint_put(kv_wire_tag_put(into, FIELD_OP, KV_WIRE_VARINT), (uint64_t)c->op);
    for (uint32_t i = 0; i < c->arg_count; i++) p = kv_wire_bytes_put(p, FIELD_ARGS, c->args[i]);
    p = kv_wire_number_put(p, FIELD_KEYSPACE, c->keyspace);
    p = kv_wire_number_put(p, FIELD_RANGE_EPOCH, c->range_epoch);
    p = kv_wire_fixed_put(p, FIELD_STAMP_MS, c->stamp_ms);
    p = kv_wire_fixed_put(p, FIELD_SEED, c->seed);
    p = kv_wire_number_put(p, FIELD_FEATURE, c->feature);
    if (has_key) p = kv_wire_bytes_put(p, FIELD_CLIENT, kv_slice(c->client, sizeof c->client));
    p = kv_wire_number_put(p, FIELD_SEQUENCE, c->sequence);
    p = kv_wire_fixed_put(p, FIELD_LATEST_MS, c->latest_ms);
    p = kv_wire_fixed_put(p, FIELD_ARCHIVE_CLOCK, c->archive_clock);
    assert(p == into + size);
    kv_buf_commit(out, size);
}

/* ---- unpacking ---- */

struct kv_slice command_field_bytes(struct kv_slice message, uint32_t field)
{
    struct kv_wire_cursor c = {message.data, message.data + message.size, false};
    struct kv_slice found = {0};
    if (message.size == 0) return found;
    for (struct kv_wire_item i; kv_wire_next(&c, &i);)
        if (i.field == field && i.wire == KV_WIRE_BYTES) found = i.bytes;
    return found;
}

struct args {
    struct kv_slice *at; /* in the arena */
    uint32_t count, room;
};
enum { ARGS_FEW = 4 }; /* most commands have no more, and need no second walk to count them */

static uint32_t args_left(struct kv_wire_cursor rest)
{
    uint32_t count = 0;
    for (struct kv_wire_item i; kv_wire_next(&rest, &i);) count += i.field == FIELD_ARGS;
    return count;
}

static bool args_add(struct args *a, struct kv_slice arg, const struct kv_wire_cursor *rest, struct kv_arena *arena)
{
    if (a->count == a->room) {
        uint32_t room = a->room == 0 ? ARGS_FEW : a->count + 1 + args_left(*rest);
        struct kv_slice *at = kv_arena_alloc(arena, room * sizeof *at);
        if (at == NULL) return false;
        if (a->count > 0) memcpy(at, a->at, a->count * sizeof *at);
        a->at = at;
        a->room = room;
    }
    a->at[a->count++] = arg;
    return true;
}

enum kv_err command_decode(struct kv_slice bytes, struct kv_arena *arena, struct command *out)
{
    *out = (struct command){.arg_count = 0};
    if (bytes.size == 0) return KV_MALFORMED;
    struct args args = {0};
    struct kv_wire_cursor c = {bytes.data, bytes.data + bytes.size, false};
    struct kv_slice client = {0};
    uint64_t op = 0;
    bool has_op = false, fits = true;
    for (struct kv_wire_item i; kv_wire_next(&c, &i);) {
        switch (i.field) {
        case FIELD_OP:
            fits &= kv_wire_number_is(&i, KV_WIRE_VARINT, UINT32_MAX);
            has_op = true;
            op = i.number;
            break;
        case FIELD_ARGS:
            fits &= i.wire == KV_WIRE_BYTES;
            if (!args_add(&args, i.bytes, &c, arena)) return KV_TOO_BIG;
            break;
        case FIELD_KEYSPACE:
            fits &= kv_wire_number_is(&i, KV_WIRE_VARINT, UINT32_MAX);
            out->keyspace = (uint32_t)i.number;
            break;
        case FIELD_RANGE_EPOCH:
            fits &= kv_wire_number_is(&i, KV_WIRE_VARINT, UINT32_MAX);
            out->range_epoch = (uint32_t)i.number;
            break;
        case FIELD_STAMP_MS:
            fits &= kv_wire_number_is(&i, KV_WIRE_FIXED64, UINT64_MAX);
            out->stamp_ms = i.number;
            break;
        case FIELD_SEED:
            fits &= kv_wire_number_is(&i, KV_WIRE_FIXED64, UINT64_MAX);
            out->seed = i.number;
            break;
        case FIELD_FEATURE:
            fits &= kv_wire_number_is(&i, KV_WIRE_VARINT, UINT32_MAX);
            out->feature = (uint32_t)i.number;
            break;
        case FIELD_CLIENT:
            fits &= i.wire == KV_WIRE_BYTES;
            client = i.bytes;
            break;
        case FIELD_SEQUENCE:
            fits &= kv_wire_number_is(&i, KV_WIRE_VARINT, UINT64_MAX);
            out->sequence = i.number;
            break;
        case FIELD_LATEST_MS:
            fits &= kv_wire_number_is(&i, KV_WIRE_FIXED64, UINT64_MAX);
            out->latest_ms = i.number;
            break;
        case FIELD_ARCHIVE_CLOCK:
            fits &= kv_wire_number_is(&i, KV_WIRE_FIXED64, UINT64_MAX);
            out->archive_clock = i.number;
            break;
        default: break; /* of a later version */
        }
    }
    if (c.failed || !fits || !has_op) return KV_MALFORMED;
    /* The level is judged first: behind a later one even an unknown op is legal. */
    if (out->feature > COMMAND_FEATURE) return KV_VERSION;
    if (kv_op_info((uint32_t)op) == NULL) return KV_MALFORMED;
    if (client.size != (out->sequence != 0 ? sizeof out->client : 0)) return KV_MALFORMED;
    out->op = (enum kv_op)op;
    out->args = args.at;
    out->arg_count = args.count;
    if (client.size > 0) memcpy(out->client, client.data, client.size);
    return KV_OK;
}
