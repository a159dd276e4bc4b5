#include "storage/format/value.h"

#include <assert.h>

#include "client/base/endian.h"
#include "client/base/hash.h"

static_assert(VALUE_HEADER_BYTES == 4 + 1 + 1 + 2 + 4 + 8 + 8, "on-disk layout");

static_assert(KV_USER_KEY_BYTES_MAX <= UINT16_MAX, "the size of a long key fits the header");

enum { CHECKED_FROM = 4, CHECKED_BYTES = VALUE_HEADER_BYTES - CHECKED_FROM };

/* The key is part of the sum, so that a row found under a wrong key is noticed too. */
static uint32_t value_checksum(struct kv_slice key, const uint8_t *header, const struct value *v)
{
    uint64_t sum = kv_hash64(key, 0);
    if (v->long_key.size > 0) sum = kv_hash64(v->long_key, sum);
    sum = kv_hash64(kv_slice(header + CHECKED_FROM, CHECKED_BYTES), sum);
    return kv_hash32(v->payload, sum);
}

void value_header_restore(uint32_t checksum, const struct value *v, uint8_t header[VALUE_HEADER_BYTES])
{
    le32_put(header, checksum);
    header[4] = (uint8_t)v->type;
    header[5] = v->flags;
    le16_put(header + 6, (uint16_t)v->long_key.size);
    le32_put(header + 8, v->version_epoch);
    le64_put(header + 12, v->version_index);
    le64_put(header + 20, v->expire_ms);
}

void value_header_write(struct kv_slice key, const struct value *v, uint8_t header[VALUE_HEADER_BYTES])
{
    value_header_restore(0, v, header);
    le32_put(header, value_checksum(key, header, v));
}

enum kv_err value_read(struct kv_slice key, struct kv_slice row, struct value *out)
{
    if (row.size < VALUE_HEADER_BYTES) return KV_CORRUPT;
    struct value v;
    value_peek(row, &v);
    if (le32_get(row.data) != value_checksum(key, row.data, &v)) return KV_CORRUPT;
    if (v.type < VALUE_STRING || v.type > VALUE_STREAM) return KV_CORRUPT;
    *out = v;
    return KV_OK;
}

size_t value_payload_offset(struct kv_slice row)
{
    size_t offset = row.size < VALUE_HEADER_BYTES ? row.size : (size_t)VALUE_HEADER_BYTES + le16_get(row.data + 6);
    return offset < row.size ? offset : row.size;
}

void value_peek(struct kv_slice row, struct value *out)
{
    if (row.size < VALUE_HEADER_BYTES) {
        *out = (struct value){0};
        return;
    }
    const uint8_t *header = row.data;
    size_t offset = value_payload_offset(row);
    *out = (struct value){
        .type = (enum value_type)header[4],
        .flags = header[5],
        .version_epoch = le32_get(header + 8),
        .version_index = le64_get(header + 12),
        .expire_ms = le64_get(header + 20),
        .payload = kv_slice(header + offset, row.size - offset),
        .long_key = kv_slice(header + VALUE_HEADER_BYTES, offset - VALUE_HEADER_BYTES),
    };
}

struct value_trailer value_trailer_read(struct kv_slice tail)
{
    if (tail.size < VALUE_TRAILER_BYTES) return (struct value_trailer){0};
    const uint8_t *at = tail.data + tail.size - VALUE_TRAILER_BYTES;
    return (struct value_trailer){le64_get(at), le64_get(at + 8), le64_get(at + 16)};
}

void value_trailer_write(struct value_trailer trailer, uint8_t to[VALUE_TRAILER_BYTES])
{
    le64_put(to, trailer.first_ms);
    le64_put(to + 8, trailer.hidden_ms);
    le64_put(to + 16, trailer.own_ms);
}

const char *value_type_name(enum value_type type)
{
    switch (type) {
    case VALUE_STRING: return "string";
    case VALUE_LIST: return "list";
    case VALUE_SET: return "set";
    case VALUE_ZSET: return "zset";
    case VALUE_HASH: return "hash";
    case VALUE_STREAM: return "stream";
    }
    return NULL;
}
