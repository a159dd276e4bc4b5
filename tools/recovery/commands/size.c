#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/map.h"
#include "tools/recovery/commands/archive.h"

/* Estimates how large each keyspace is at a moment. The changes up to it are applied to a sample of the rows, which is
 * chosen by the hashes of their keys, and is halved whenever it is full. */
enum { ROWS_MAX = 4096 };

struct sampled_row {
    uint64_t bytes;
    enum store_class class;
    uint16_t key_size;
    uint8_t key[];
};

static bool is_sampled(const struct size_sample *s, uint64_t hash)
{
    return (hash & ((UINT64_C(1) << s->halvings) - 1)) == 0;
}

/* Removes the rows that are in the deleted range, if one is given, or no longer in the sample. */
static void thin(struct size_sample *s, const struct store_op *deletion)
{
    uint64_t gone[ROWS_MAX], hash;
    uint32_t count = 0;
    void *value;
    for (uint32_t cursor = 0; count < ROWS_MAX && kv_map_next(&s->rows, &cursor, &hash, &value);) {
        const struct sampled_row *row = value;
        bool is_deleted = deletion != nullptr && deletion->row.class == row->class &&
                          kv_range_has(deletion->range, kv_slice(row->key, row->key_size));
        if (is_deleted || !is_sampled(s, hash)) gone[count++] = hash;
    }
    for (uint32_t i = 0; i < count; i++) free(kv_map_remove(&s->rows, gone[i]));
}

/* Without memory a row is left out, which only lowers the estimate. */
void size_sample_take(struct size_sample *s, const struct store_op *op)
{
    if (op->row.class != STORE_DATA && op->row.class != STORE_ELEMENTS) return;
    if (op->kind == STORE_DELETE_RANGE) {
        thin(s, op);
        return;
    }
    struct kv_slice key = op->row.key;
    uint64_t hash = kv_hash64(key, op->row.class);
    if (!is_sampled(s, hash) || key.size < sizeof(uint32_t) || key.size > STORE_KEY_BYTES_MAX) return;
    free(kv_map_remove(&s->rows, hash));
    struct sampled_row *row = op->kind == STORE_PUT ? malloc(sizeof *row + key.size) : nullptr;
    if (row == nullptr) return;
    *row = (struct sampled_row){key.size + op->row.value.size, op->row.class, (uint16_t)key.size};
    memcpy(row->key, key.data, key.size);
    if (!kv_map_put(&s->rows, hash, row)) free(row);
    for (; s->rows.count >= ROWS_MAX && s->halvings < 63; thin(s, nullptr)) s->halvings++;
}

uint64_t size_sample_bytes(const struct size_sample *s, uint32_t keyspace)
{
    uint64_t bytes = 0, hash;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&s->rows, &cursor, &hash, &value);) {
        const struct sampled_row *row = value;
        if (kv_key_keyspace(kv_slice(row->key, row->key_size)) == keyspace) bytes += row->bytes;
    }
    return bytes << s->halvings;
}

void size_sample_free(struct size_sample *s)
{
    uint64_t hash;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&s->rows, &cursor, &hash, &value);) free(value);
    kv_map_free(&s->rows);
    *s = (struct size_sample){0};
}
