#include "storage/format/row_class.h"

#include <assert.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/key.h"
#include "storage/format/value.h"

static_assert((int)KV_KEY_BYTES_MAX <= (int)STORE_KEY_BYTES_MAX, "an encoded key is a row key");

const struct row_class row_classes[STORE_CLASSES] = {
    [STORE_DATA] = {"data", 2, KV_KEY_BYTES_MAX, ROW_CHECKSUM_VALUE, .is_scrubbed = true, .is_sized = true,
                    .is_compressed = true},
    [STORE_LOCKS] = {"locks", 2, KV_KEY_BYTES_MAX, ROW_CHECKSUM_NONE, .is_scrubbed = true},
    [STORE_DEDUP] = {"dedup", 2, KV_KEY_BYTES_MAX, ROW_CHECKSUM_NONE, .is_scrubbed = false},
    [STORE_ELEMENTS] = {"elements", 3, STORE_KEY_BYTES_MAX, ROW_CHECKSUM_SEAL, .is_scrubbed = true, .is_sized = true,
                        .is_compressed = true},
    [STORE_FEED] = {"feed", 3, STORE_KEY_BYTES_MAX, ROW_CHECKSUM_SEAL, .is_scrubbed = true, .is_compressed = true},
    [STORE_AP] = {"ap", 3, STORE_KEY_BYTES_MAX, ROW_CHECKSUM_NONE, .is_sized = true, .is_compressed = true},
};

enum store_class row_class_named(const char *name)
{
    int class = 0;
    while (class < STORE_CLASSES && strcmp(row_classes[class].name, name) != 0) class += 1;
    return (enum store_class) class;
}

uint32_t row_checksum(struct kv_slice key, struct kv_slice value)
{
    return kv_hash32(kv_slice(value.data + ROW_CHECKSUM_BYTES, value.size - ROW_CHECKSUM_BYTES), kv_hash64(key, 0));
}

void row_seal(struct kv_slice key, uint8_t *value, size_t size)
{
    assert(size >= ROW_CHECKSUM_BYTES);
    le32_put(value, row_checksum(key, kv_slice(value, size)));
}

enum kv_err row_unseal(struct kv_slice key, struct kv_slice value, struct kv_slice *payload)
{
    if (value.size < ROW_CHECKSUM_BYTES) return KV_CORRUPT;
    *payload = kv_slice(value.data + ROW_CHECKSUM_BYTES, value.size - ROW_CHECKSUM_BYTES);
    return le32_get(value.data) == row_checksum(key, value) ? KV_OK : KV_CORRUPT;
}

bool row_is_intact(enum store_class class, struct kv_slice key, struct kv_slice value)
{
    struct value v;
    switch (row_classes[class].checksum) {
    case ROW_CHECKSUM_VALUE: return value_read(key, value, &v) == KV_OK;
    case ROW_CHECKSUM_SEAL: return row_unseal(key, value, &v.payload) == KV_OK;
    case ROW_CHECKSUM_NONE: break;
    }
    return true;
}
