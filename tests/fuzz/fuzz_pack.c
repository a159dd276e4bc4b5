#include <stdlib.h>

#include "server/commands/collection/backup_form.h"
#include "server/commands/collection/stream.h"
#include "server/commands/txn/txn_plan.h"
#include "tests/sim/commands/model.h"

/* The input is a pack or a block of a stream, with a valid checksum. Its first byte chooses which, and its last eight
 * seed the commands that then run on it. They may refuse, but neither crash nor report a fault. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SEED_BYTES = 8, COMMANDS = 4, PAYLOAD_BYTES_MAX = 2048 };

static const struct {
    enum value_type type;
    enum grammar_family family;
} kinds[] = {{VALUE_LIST, GRAMMAR_LIST},     {VALUE_SET, GRAMMAR_SET},      {VALUE_ZSET, GRAMMAR_ZSET},
             {VALUE_ZSET, GRAMMAR_GEO},      {VALUE_HASH, GRAMMAR_HASH},    {VALUE_ZSET, GRAMMAR_LEX},
             {VALUE_STREAM, GRAMMAR_STREAM}, {VALUE_STREAM, GRAMMAR_STREAM}};

static bool runs_in_model(enum kv_op op)
{
    return txn_allows(op) && exec_runs(op) && !kv_op_is_script(op);
}

static void plant(struct model *m, struct kv_slice user_key, const struct value *head)
{
    static uint8_t row[VALUE_HEADER_BYTES + sizeof(union collection_head) + PAYLOAD_BYTES_MAX];
    struct kv_key key;
    if (kv_key_encode(&m->rule, user_key, &key) != KV_OK) abort();
    memcpy(row + VALUE_HEADER_BYTES, head->payload.data, head->payload.size);
    value_header_write(kv_key_slice(&key), head, row);
    struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_DATA, .key = kv_key_slice(&key)}};
    op.row.value = kv_slice(row, VALUE_HEADER_BYTES + head->payload.size);
    if (overlay_apply(&m->rows, &op) == NULL) abort();
}

/* The payload of *head is the block, and becomes that of a stream which has it open or sealed. */
static void make_stream(struct model *m, struct kv_slice user_key, bool is_sealed, struct value *head)
{
    static uint8_t bytes[sizeof(union collection_head) + PAYLOAD_BYTES_MAX],
        row[ROW_CHECKSUM_BYTES + PAYLOAD_BYTES_MAX];
    struct kv_slice block = head->payload;
    union collection_head words = {0};
    words.count = stream_block_count(block, &words.last_id) + (block.size % 4 == 0);
    size_t size = head_words_put(VALUE_STREAM, &words, bytes);
    memcpy(bytes + size, block.data, block.size);
    head->payload = kv_slice(bytes, size + (is_sealed ? 0 : block.size));
    if (!is_sealed) return;

    struct kv_key key;
    struct element_key element;
    if (kv_key_encode(&m->rule, user_key, &key) != KV_OK) abort();
    element_prefix(m->rule.kind, kv_key_slice(&key), &element);
    element_key_add_u8(&element, TAG_ENTRY);
    stream_block_key(words.last_id, &element);
    memcpy(row + ROW_CHECKSUM_BYTES, block.data, block.size);
    row_seal(element_key_slice(&element), row, ROW_CHECKSUM_BYTES + block.size);
    struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_ELEMENTS, .key = element_key_slice(&element)}};
    op.row.value = kv_slice(row, ROW_CHECKSUM_BYTES + block.size);
    if (overlay_apply(&m->rows, &op) == NULL) abort();
}

/* Appends a trailer with the earliest deadline that the pack claims, which a fuzzer would seldom guess. */
static void add_deadlines(struct value *head)
{
    static uint8_t bytes[PAYLOAD_BYTES_MAX + VALUE_TRAILER_BYTES];
    struct kv_wire_cursor from = kv_wire_cursor(head->payload);
    struct value_trailer trailer = {.first_ms = UINT64_MAX};
    (void)kv_varint_get(&from);
    for (uint64_t left = kv_varint_get(&from); left > 0 && !from.failed; left--) {
        (void)kv_varint_get(&from);
        uint64_t ms = kv_varint_get(&from);
        if (ms < trailer.first_ms) trailer.first_ms = ms;
    }
    memcpy(bytes, head->payload.data, head->payload.size);
    value_trailer_write(trailer, bytes + head->payload.size);
    head->flags |= VALUE_FLAG_FIELD_DEADLINES;
    head->payload = kv_slice(bytes, head->payload.size + VALUE_TRAILER_BYTES);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 1 + SEED_BYTES || size > PAYLOAD_BYTES_MAX) return 0;
    const struct kv_slice keys[] = {kv_str("a"), kv_str("b")};
    size_t kind = data[0] % (sizeof kinds / sizeof kinds[0]);
    struct value head = {.type = kinds[kind].type, .flags = COLLECTION_FLAG_PACKED};
    head.payload = kv_slice(data + 1, size - 1 - SEED_BYTES);
    if (head.type == VALUE_HASH && data[0] >= 128) add_deadlines(&head);
    struct grammar g = {.random = le64_get(data + size - SEED_BYTES), .keys = keys, .accepts = runs_in_model};
    g.key_count = 1 + grammar_below(&g, 2);
    g.family = kinds[kind].family;

    static struct grammar_command c;
    struct kv_buf out = {0};
    struct model m;
    model_init(&m, KV_KEY_HASH);
    if (head.type == VALUE_STREAM) make_stream(&m, keys[0], kind % 2 == 0, &head);
    (void)backup_form_put_value(&out, keys[0], head);
    plant(&m, keys[0], &head);
    for (int i = 0; i < COMMANDS; i++) {
        grammar_next(&g, &c);
        if (!model_run(&m, c.op, c.args, c.arg_count, &out)) abort();
    }
    model_clear(&m);
    kv_buf_free(&out);
    return 0;
}
