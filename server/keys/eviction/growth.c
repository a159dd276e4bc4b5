#include "server/keys/eviction/growth.h"

#include "client/base/hash.h"
#include "client/base/text.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/entry.h"
#include "server/commands/exec_command.h"
#include "server/commands/full_disk.h"
#include "server/commands/types/hll.h"
#include "server/commands/types/pieces.h"

constexpr uint64_t ARGUMENT_BYTES = 24;    /* about what its row adds to an argument */
constexpr uint64_t UNPACKING_FACTOR = 32;  /* from a serialized value to its rows */
constexpr uint64_t CONVERSION_FACTOR = 2;  /* a sorted set that is made from a set has two rows for each member */
constexpr uint64_t UNREAD_END_BYTES = 256; /* padding up to here is charged without a look at the key */

uint64_t growth_key_bytes(struct group *g, struct kv_slice user_key)
{
    struct kv_buf reply = {0}, rows = {0};
    struct exec x = {.reply = &reply, .rows = &rows}; /* the node's own may be in use */
    struct entry_partition p = {.descriptor = &g->descriptor, .rule = &g->rule, .state = &g->w->replicas->exec_state};
    struct resp_value size = {0};
    entry_exec_init(&x, &p, KV_OP_KVUSAGE, g->clock_ms);
    if (exec_run(&x, KV_OP_KVUSAGE, &user_key, 1) == KV_OK)
        (void)resp_next(&(struct kv_slice){reply.data, reply.size}, SIZE_MAX, &size);
    exec_free(&x);
    kv_buf_free(&reply);
    kv_buf_free(&rows);
    return size.type == RESP_INTEGER ? (uint64_t)size.number : 0;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t argument_bytes(const struct group *g, const struct kv_txn_command *c)
{
    bool makes_elements = kv_op_has(c->op, KV_CMD_ELEMENTS);
    uint64_t bytes = 0, extra = ARGUMENT_BYTES + (makes_elements ? element_prefix_size(g->rule.kind) : 0);
    for (const struct kv_slice *arg = c->args; arg < c->args + c->arg_count; arg++)
        bytes += arg->size + extra + (makes_elements ? smaller(arg->size, ELEMENT_NAME_BYTES) : 0); /* a second row */
    return bytes;
}

/* Returns the bytes before an offset in bits. One that begins with # counts fields of `type`, such as u8. */
static uint64_t bytes_before_bit(struct kv_slice offset, struct kv_slice type)
{
    uint64_t number = 0, bits = 0;
    if (type.size > 0) (void)kv_parse_u64(kv_slice(type.data + 1, type.size - 1), &bits);
    bool counts_fields = offset.size > 0 && offset.data[0] == '#';
    if (!kv_parse_u64(counts_fields ? kv_slice(offset.data + 1, offset.size - 1) : offset, &number)) return 0;
    return counts_fields ? smaller(number, UINT32_MAX) * smaller(bits, 64) / 8 : number / 8;
}

/* Returns how much a string grows by the zeros before a write at `offset`. Only those of one piece are stored. */
static uint64_t padding_at(struct group *g, struct kv_slice user_key, uint64_t offset)
{
    struct exec_state *state = &g->w->replicas->exec_state;
    struct kv_key key;
    struct kv_slice row, piece;
    struct value v = {0};
    struct pieces p;
    if (offset <= UNREAD_END_BYTES) return offset;
    if (offset > g->descriptor.value_bytes_max || kv_key_encode(&g->rule, user_key, &key) != KV_OK)
        return 0; /* it will be refused */
    if (state->get(state, kv_key_slice(&key), &row) == KV_OK) value_peek(row, &v);
    bool is_head = value_is_string_head(&v) && pieces_open(&p, g->rule.kind, kv_key_slice(&key), &v);
    bool omits_zeros = descriptor_feature(&g->descriptor) >= ENTRY_LONG_STRINGS && pieces_are_due(offset) &&
                       (offset > VALUE_WHOLE_BYTES_MAX || pieces_suit_key(g->rule.kind, kv_key_slice(&key)));
    if (!omits_zeros && !is_head) return offset - smaller(offset, v.payload.size);
    if (!omits_zeros && offset >= p.size) return offset - p.size;
    uint64_t inside = offset % server_limits.string_piece_bytes;
    if (!is_head || offset >= p.size || piece_get(&p, state, (uint32_t)(offset / p.piece_bytes), &piece) != KV_OK)
        return inside;
    return inside - smaller(inside, piece.size);
}

static uint64_t padded_by_setbit(struct group *g, const struct kv_txn_command *c)
{
    return padding_at(g, c->args[0], bytes_before_bit(c->args[1], kv_str("")));
}

static uint64_t padded_by_setrange(struct group *g, const struct kv_txn_command *c)
{
    uint64_t offset;
    return kv_parse_u64(c->args[1], &offset) ? padding_at(g, c->args[0], offset) : 0;
}

static uint64_t padded_by_bitfield(struct group *g, const struct kv_txn_command *c)
{
    uint64_t bytes = 0, end = 0;
    for (uint32_t i = 1; i + 2 < c->arg_count; i++) {
        if (!exec_word(c->args[i], "SET") && !exec_word(c->args[i], "INCRBY")) continue;
        uint64_t offset = bytes_before_bit(c->args[i + 2], c->args[i + 1]);
        bytes += padding_at(g, c->args[0], offset);
        if (offset > end) end = offset;
    }
    return smaller(bytes, end);
}

/* Returns how many bytes the command may add to its string besides those of its arguments. */
static uint64_t padded_bytes(struct group *g, const struct kv_txn_command *c, const struct kv_keys *keys)
{
    static uint64_t (*const paddings[KV_OP_CODE_MAX + 1])(struct group *, const struct kv_txn_command *) = {
        [KV_OP_SETBIT] = padded_by_setbit,
        [KV_OP_SETRANGE] = padded_by_setrange,
        [KV_OP_BITFIELD] = padded_by_bitfield};
    if (kv_op_group(c->op) == KV_CMD_GROUP_HYPERLOGLOG && keys->count > 0)
        return HLL_DENSE_BYTES - smaller(HLL_DENSE_BYTES, growth_key_bytes(g, kv_keys_at(keys, 0)));
    return paddings[c->op] != NULL && c->arg_count > 1 ? paddings[c->op](g, c) : 0;
}

static uint32_t bucket_of(struct kv_slice user_key)
{
    return kv_hash32(user_key, 0) % GROWTH_KEY_BUCKETS;
}

/* A command that makes one key from others makes it about as large as all of them together, at most. */
static uint64_t copied_bytes(const struct growth *growth, struct group *g, enum kv_op op, const struct kv_keys *keys)
{
    uint64_t bytes = 0;
    if (keys->count < 2 || kv_op_group(op) == KV_CMD_GROUP_STRING) return 0;
    for (uint32_t i = 0; i < keys->count && bytes < server_limits.command_write_bytes; i++) {
        struct kv_slice key = kv_keys_at(keys, i);
        bytes +=
            growth_key_bytes(g, key) + growth->earlier.by_key[bucket_of(key)] + growth->later.by_key[bucket_of(key)];
    }
    return bytes * (kv_op_has(op, KV_CMD_ELEMENTS) ? CONVERSION_FACTOR : 1);
}

static uint64_t admit_command(struct growth *growth, struct group *g, const struct kv_txn_command *c)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    uint64_t bytes = argument_bytes(g, c), made_bytes = padded_bytes(g, c, &keys);
    if (kv_op_has(c->op, KV_CMD_PAYLOAD)) made_bytes += bytes * UNPACKING_FACTOR;
    if (kv_op_is_redis(c->op)) made_bytes += copied_bytes(growth, g, c->op, &keys);
    bytes += smaller(made_bytes, server_limits.command_write_bytes); /* a larger command is admitted chunk by chunk */

    growth->later.bytes += bytes;
    for (uint32_t i = 0; i < keys.count; i++) {
        uint32_t *sum = &growth->later.by_key[bucket_of(kv_keys_at(&keys, i))];
        *sum = (uint32_t)smaller(*sum + bytes, UINT32_MAX);
    }
    return bytes;
}

uint64_t growth_admit(struct growth *growth, struct group *g, const struct kv_txn_command *write)
{
    struct kv_arena memory = {0};
    struct kv_txn_body body;
    uint64_t bytes = 0;
    bool is_transaction = kv_op_route(write->op) == KV_CMD_ROUTE_TXN && !kv_op_is_redis(write->op);
    if (!is_transaction || kv_txn_decode(write->args[1], &memory, &body) != KV_OK)
        body = (struct kv_txn_body){.commands = write, .command_count = 1};
    for (const struct kv_txn_command *c = body.commands; c < body.commands + body.command_count; c++)
        if (c == write || command_needs_budget(c->op, c->args, c->arg_count)) bytes += admit_command(growth, g, c);
    kv_arena_free(&memory);
    return bytes;
}

uint64_t growth_unapplied_bytes(struct growth *growth, const struct group *g)
{
    if (growth->earlier.bytes + growth->later.bytes == 0) return 0;
    if (g->waiting_head == NULL) {
        *growth = (struct growth){0};
    } else if (growth->earlier.bytes == 0 || g->applied >= growth->earlier_to) {
        growth->earlier = growth->later;
        growth->earlier_to = g->waiting_last;
        growth->later = (struct growth_batch){0};
    }
    return growth->earlier.bytes + growth->later.bytes;
}
