/* Requests and replies on the wire.
 * (1) What comes in is checked in full: behind a decoder every enum is in range and every count within its limit.
 * (2) Only a request with a known operation and at most KV_ARGS_MAX arguments is encoded.
 * (3) A decoded receipt has no more hints than nodes, and its nodes fit their array. */
#include <assert.h>

#include "client/base/proto_wire.h"
#include "client/wire/message_clock.h"
#include "client/wire/message_impl.h"

static_assert(sizeof(uint32_t) == sizeof(((Kv__Wire__Request *)0)->op), "op travels as uint32");

enum { ARGS_ON_STACK = 16 };

static bool message_err_known(uint32_t code)
{
    switch (code) {
#define X(name, value, text) case value:
        KV_ERRORS(X)
#undef X
        return true;
    default: return false; /* a number from outside, not an enum value */
    }
}

void kv_request_encode(const struct kv_request *r, struct kv_buf *out)
{
    assert(kv_op_info(r->op) != NULL && r->arg_count <= KV_ARGS_MAX);
    static const uint8_t nobody[KV_CLIENT_BYTES];
    ProtobufCBinaryData few[ARGS_ON_STACK];
    struct kv_arena many = {0};
    ProtobufCBinaryData *args = few;
    if (r->arg_count > ARGS_ON_STACK) args = kv_arena_alloc(&many, r->arg_count * sizeof *args);
    if (args == NULL) {
        out->failed = true;
        return;
    }
    for (uint32_t i = 0; i < r->arg_count; i++) args[i] = kv_proto_bytes(r->args[i]);

    Kv__Wire__Request m = KV__WIRE__REQUEST__INIT;
    m.id = r->id;
    m.op = (uint32_t)r->op;
    m.n_args = r->arg_count;
    m.args = args;
    m.has_keyspace = r->keyspace != 0;
    m.keyspace = r->keyspace;
    m.has_partition = m.has_range_epoch = r->pinned;
    m.partition = r->partition;
    m.range_epoch = r->range_epoch;
    m.has_client = r->sequence != 0 || memcmp(r->client, nobody, sizeof nobody) != 0;
    m.client = kv_proto_bytes(kv_slice(r->client, sizeof r->client));
    m.has_sequence = r->sequence != 0;
    m.sequence = r->sequence;
    m.has_level = r->level != KV_LEVEL_LINEARIZABLE;
    m.level = (uint32_t)r->level;
    m.has_deadline_ms = r->deadline_ms != 0;
    m.deadline_ms = r->deadline_ms;
    m.has_hops = r->hops != 0;
    m.hops = r->hops;
    m.has_bounded_ms = r->bounded_ms != 0;
    m.bounded_ms = r->bounded_ms;
    m.has_predecessor_gap = r->order != KV_ORDER_NONE;
    m.predecessor_gap = r->predecessor_gap;
    m.has_read_quorum = r->read_quorum != 0;
    m.read_quorum = r->read_quorum;
    m.has_write_quorum = r->write_quorum != 0;
    m.write_quorum = r->write_quorum;
    m.has_wants_receipt = m.wants_receipt = r->wants_receipt;
    m.has_is_poll = m.is_poll = r->is_poll;
    m.has_first_sent_s = r->sequence != 0 && r->first_sent_s != 0;
    m.first_sent_s = r->first_sent_s;
    message_pack(&m.base, KV_FRAME_REQUEST, out);
    kv_arena_free(&many);
}

enum kv_err kv_request_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_request *out)
{
    return kv_request_decode_clock(bytes, arena, out, &(uint64_t){0});
}

enum kv_err kv_request_decode_clock(struct kv_slice bytes, struct kv_arena *arena, struct kv_request *out,
                                    uint64_t *clock)
{
    enum { OTHER_FIELDS_MAX = 64 }; /* room for fields that a later version may add */
    enum kv_err err;
    const Kv__Wire__Request *m = (const Kv__Wire__Request *)message_unpack(&kv__wire__request__descriptor, bytes,
                                                                           KV_ARGS_MAX + OTHER_FIELDS_MAX, arena, &err);
    if (m == NULL) return err;
    *clock = m->archive_clock;
    if (m->n_args > KV_ARGS_MAX) return KV_TOO_BIG;
    if (kv_op_info(m->op) == NULL || m->level > KV_LEVEL_ANY) return KV_BAD_ARGUMENT;
    if (m->has_client ? m->client.len != KV_CLIENT_BYTES : m->sequence != 0) return KV_MALFORMED;
    if (m->has_partition != m->has_range_epoch) return KV_MALFORMED;
    if (m->read_quorum > UINT8_MAX || m->write_quorum > UINT8_MAX) return KV_MALFORMED;
    struct kv_slice *args = kv_arena_alloc(arena, m->n_args * sizeof *args);
    if (args == NULL) return KV_TOO_BIG;
    for (size_t i = 0; i < m->n_args; i++) args[i] = kv_proto_slice(m->args[i]);

    *out = (struct kv_request){
        .id = m->id,
        .op = (enum kv_op)m->op,
        .args = args,
        .arg_count = (uint32_t)m->n_args,
        .keyspace = m->keyspace,
        .pinned = m->has_partition,
        .partition = m->partition,
        .range_epoch = m->range_epoch,
        .sequence = m->sequence,
        .level = (enum kv_level)m->level,
        .bounded_ms = m->bounded_ms,
        .deadline_ms = m->deadline_ms,
        .hops = m->hops,
        .predecessor_gap = m->predecessor_gap,
        .order = m->has_predecessor_gap ? KV_ORDER_CONNECTION : KV_ORDER_NONE,
        .read_quorum = (uint8_t)m->read_quorum,
        .write_quorum = (uint8_t)m->write_quorum,
        .wants_receipt = m->wants_receipt,
        .is_poll = m->is_poll,
        .first_sent_s = kv_op_writes((enum kv_op)m->op) ? m->first_sent_s : 0,
    };
    if (m->has_client) memcpy(out->client, m->client.data, KV_CLIENT_BYTES);
    return KV_OK;
}

static Kv__Wire__Receipt *receipt_message(const struct kv_quorum_receipt *r, Kv__Wire__Receipt *m)
{
    kv__wire__receipt__init(m);
    m->replicas = r->replicas;
    m->asked = r->asked;
    m->n_nodes = r->answered;
    m->nodes = (uint32_t *)r->nodes; /* only read */
    m->has_hints = r->hints != 0;
    m->hints = r->hints;
    m->has_siblings = r->siblings != 0;
    m->siblings = r->siblings;
    return m;
}

static enum kv_err receipt_read(const Kv__Wire__Receipt *m, struct kv_quorum_receipt *out)
{
    if (m->replicas > UINT8_MAX || m->asked > UINT8_MAX || m->n_nodes > KV_RECEIPT_NODES_MAX || m->hints > m->n_nodes)
        return KV_MALFORMED;
    out->replicas = (uint8_t)m->replicas;
    out->asked = (uint8_t)m->asked;
    out->answered = (uint8_t)m->n_nodes;
    out->hints = (uint8_t)m->hints;
    out->siblings = m->siblings;
    static_assert(sizeof out->nodes / sizeof out->nodes[0] == KV_RECEIPT_NODES_MAX, "(3)");
    for (size_t i = 0; i < m->n_nodes; i++) out->nodes[i] = m->nodes[i];
    return KV_OK;
}

void kv_reply_encode(const struct kv_reply *r, struct kv_buf *out)
{
    Kv__Wire__Reply m = KV__WIRE__REPLY__INIT;
    m.id = r->id;
    m.has_err = r->err != KV_OK;
    m.err = (uint32_t)r->err;
    m.has_applied = r->applied != KV_APPLIED_NO;
    m.applied = (uint32_t)r->applied;
    m.has_value = r->value.size > 0;
    m.value = kv_proto_bytes(r->value);
    m.has_version_epoch = r->version.epoch != 0;
    m.version_epoch = r->version.epoch;
    m.has_version_index = r->version.index != 0;
    m.version_index = r->version.index;
    m.has_expire_ms = r->expire_ms != 0;
    m.expire_ms = r->expire_ms;
    m.has_partition = r->partition != 0;
    m.partition = r->partition;
    m.has_range_epoch = r->range_epoch != 0;
    m.range_epoch = r->range_epoch;
    m.has_node = r->node != 0;
    m.node = r->node;
    m.has_leader = r->leader != 0;
    m.leader = r->leader;
    m.has_phase = r->phase != KV_PHASE_NONE;
    m.phase = (uint32_t)r->phase;
    m.has_level = r->level != KV_LEVEL_LINEARIZABLE;
    m.level = (uint32_t)r->level;
    m.has_retry_after_ms = r->retry_after_ms != 0;
    m.retry_after_ms = r->retry_after_ms;
    m.has_index = r->index != 0;
    m.index = r->index;
    m.stale_ms = kv_reply_stale_ms(r);
    m.has_stale_ms = m.stale_ms != 0;
    m.has_detail = r->detail.size > 0;
    m.detail = kv_proto_bytes(r->detail);
    Kv__Wire__Receipt receipt;
    if (r->quorum.replicas != 0) m.receipt = receipt_message(&r->quorum, &receipt);
    if (m.receipt != NULL) receipt.has_unsure = receipt.unsure = kv_reply_is_unsure(r);
    message_pack(&m.base, KV_FRAME_REPLY, out);
}

enum kv_err kv_reply_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_reply *out)
{
    return kv_reply_decode_clock(bytes, arena, out, &(uint64_t){0});
}

enum kv_err kv_reply_decode_clock(struct kv_slice bytes, struct kv_arena *arena, struct kv_reply *out, uint64_t *clock)
{
    enum { FIELDS_MAX = 128 };
    enum kv_err err;
    const Kv__Wire__Reply *m =
        (const Kv__Wire__Reply *)message_unpack(&kv__wire__reply__descriptor, bytes, FIELDS_MAX, arena, &err);
    if (m == NULL) return err;
    *clock = m->archive_clock;
    if (!message_err_known(m->err) || m->applied > KV_APPLIED_YES) return KV_BAD_ARGUMENT;
    if (m->phase > KV_PHASE_FORWARD || m->level > KV_LEVEL_ANY) return KV_BAD_ARGUMENT;
    *out = (struct kv_reply){
        .id = m->id,
        .err = (enum kv_err)m->err,
        .applied = (enum kv_applied)m->applied,
        .value = kv_proto_slice(m->value),
        .version = {.epoch = m->version_epoch, .index = m->version_index},
        .expire_ms = m->expire_ms,
        .partition = m->partition,
        .range_epoch = m->range_epoch,
        .node = m->node,
        .leader = m->leader,
        .phase = (enum kv_phase)m->phase,
        .level = (enum kv_level)m->level,
        .retry_after_ms = m->retry_after_ms,
        .index = m->index,
        .stale_ms = m->stale_ms,
        .detail = kv_proto_slice(m->detail),
    };
    if (m->receipt != NULL && m->receipt->unsure && out->level == KV_LEVEL_ANY) out->stale_ms = KV_STALE_UNSURE;
    return m->receipt == NULL ? KV_OK : receipt_read(m->receipt, &out->quorum);
}

/* A protobuf message may be extended by appending a field. */
void kv_frame_add_clock(struct kv_buf *frame, uint64_t clock)
{
    enum { REQUEST_FIELD = 15, REPLY_FIELD = 18, BYTES_MAX = 10 };
    uint8_t *at = kv_buf_reserve(frame, BYTES_MAX);
    struct kv_slice bytes = kv_buf_slice(frame);
    if (at == NULL || bytes.data == NULL) return;
    bool is_request = bytes.data[0] == KV_FRAME_REQUEST;
    uint8_t *end = kv_varint_put(at, (uint64_t)(is_request ? REQUEST_FIELD : REPLY_FIELD) << 3 | KV_WIRE_FIXED64);
    le64_put(end, clock);
    kv_buf_commit(frame, (size_t)(end - at) + sizeof clock);
}
