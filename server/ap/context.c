#include "server/ap/context.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/text.h"

enum { CHECKSUM_BYTES = 4 };

static uint32_t checksum(struct kv_slice key, struct kv_slice bytes)
{
    return kv_hash32(bytes, kv_hash64(key, 0));
}

void ap_context_write(const struct ap_row *row, struct kv_slice key, struct kv_buf *out)
{
    struct kv_buf bytes = {0};
    struct ap_row vector = {.conflict = KV_CONFLICT_SIBLINGS};
    if (row->conflict == KV_CONFLICT_SIBLINGS) {
        vector.clock = row->clock;
        vector.clock_count = row->clock_count;
    }
    ap_row_encode(&vector, &bytes);
    uint8_t sum[CHECKSUM_BYTES];
    le32_put(sum, checksum(key, kv_buf_slice(&bytes)));
    kv_buf_append(&bytes, sum, sizeof sum);
    kv_hex_encode(out, kv_buf_slice(&bytes));
    out->failed |= bytes.failed;
    kv_buf_free(&bytes);
}

bool ap_context_read(struct kv_slice text, struct kv_slice key, struct kv_arena *arena, struct ap_row *out)
{
    size_t size = text.size / 2;
    uint8_t *bytes = size > CHECKSUM_BYTES ? kv_arena_alloc(arena, size) : NULL;
    if (bytes == NULL || !kv_hex_decode(text, bytes, size)) return false;
    struct kv_slice vector = kv_slice(bytes, size - CHECKSUM_BYTES);
    return le32_get(bytes + vector.size) == checksum(key, vector) && ap_row_decode(vector, arena, out) == KV_OK &&
           out->conflict == KV_CONFLICT_SIBLINGS && out->entry_count == 0;
}
