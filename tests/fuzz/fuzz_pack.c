#include <stdlib.h>

#include "server/commands/collection/backup_form.h"
#include "server/commands/collection/pack.h"
#include "server/commands/txn/txn_plan.h"
#include "tests/sim/commands/model.h"

/* The input is the payload of a packed head with a valid checksum. Its first byte chooses the type, and its last eight
 * seed the commands that then run on it. They may refuse, but neither crash nor report a fault. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SEED_BYTES = 8, COMMANDS = 4, PAYLOAD_BYTES_MAX = 2048 };

static const struct {
    enum value_type type;
    enum grammar_family family;
} kinds[] = {{VALUE_LIST, GRAMMAR_LIST}, {VALUE_SET, GRAMMAR_SET},   {VALUE_ZSET, GRAMMAR_ZSET},
             {VALUE_ZSET, GRAMMAR_GEO},  {VALUE_HASH, GRAMMAR_HASH}, {VALUE_ZSET, GRAMMAR_LEX}};

static bool runs_in_model(enum kv_op op)
{
    return txn_allows(op) && exec_runs(op) && !kv_op_is_script(op);
}

static void plant(struct model *m, struct kv_slice user_key, const struct value *head)
{
    static uint8_t row[VALUE_HEADER_BYTES + PAYLOAD_BYTES_MAX];
    struct kv_key key;
    if (kv_key_encode(&m->rule, user_key, &key) != KV_OK) abort();
    memcpy(row + VALUE_HEADER_BYTES, head->payload.data, head->payload.size);
    value_header_write(kv_key_slice(&key), head, row);
    struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_DATA, .key = kv_key_slice(&key)}};
    op.row.value = kv_slice(row, VALUE_HEADER_BYTES + head->payload.size);
    if (overlay_apply(&m->rows, &op) == NULL) abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 1 + SEED_BYTES || size > PAYLOAD_BYTES_MAX) return 0;
    const struct kv_slice keys[] = {kv_str("a"), kv_str("b")};
    size_t kind = data[0] % (sizeof kinds / sizeof kinds[0]);
    struct value head = {.type = kinds[kind].type, .flags = COLLECTION_FLAG_PACKED};
    head.payload = kv_slice(data + 1, size - 1 - SEED_BYTES);
    struct grammar g = {.random = le64_get(data + size - SEED_BYTES), .keys = keys, .accepts = runs_in_model};
    g.key_count = 1 + grammar_below(&g, 2);
    g.family = kinds[kind].family;

    static struct grammar_command c;
    struct kv_buf out = {0};
    struct model m;
    (void)backup_form_put_value(&out, keys[0], head);
    model_init(&m, KV_KEY_HASH);
    plant(&m, keys[0], &head);
    for (int i = 0; i < COMMANDS; i++) {
        grammar_next(&g, &c);
        if (!model_run(&m, c.op, c.args, c.arg_count, &out)) abort();
    }
    model_clear(&m);
    kv_buf_free(&out);
    return 0;
}
