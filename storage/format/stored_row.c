#include "storage/format/stored_row.h"

#include <assert.h>
#include <lz4.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/proto_wire.h"

/* A row of STORE_DATA in short form:
 *
 *   u32     the plain row's checksum
 *   u8      FORM_SHORT, other FORM bits and the type; a plain row has its type here, without FORM_SHORT
 *   u8      flags, if FORM_FLAGS
 *   varint  version epoch, version index; deadline, if FORM_DEADLINE; size of the long key, if FORM_LONG_KEY
 *   varint  if FORM_LARGE: size of the plain payload; then a u32 checksum of the key, the bytes so far and the long key
 *           long key, payload; the payload is an LZ4 block if it is shorter than the plain one
 *
 * A compressed row of another class:
 *
 *   u32 the complement of what row_seal() would write, u32 COMPRESSED_TAG, u32 size of the plain row, LZ4 block
 *
 * An intact plain row has the checksum itself there, so no content can make it look compressed. */
enum {
    FORM_TYPE = 0x07,
    FORM_FLAGS = 0x08,
    FORM_DEADLINE = 0x10,
    FORM_LONG_KEY = 0x20,
    FORM_LARGE = 0x40,
    FORM_SHORT = 0x80,

    COMPRESSED_TAG = 0x347A4CF7,
    COMPRESSED_HEADER_BYTES = 12,

    LARGE_BYTES_MAX = 64 << 20, /* more stays plain */
    LZ4_RATIO_MAX = 255,
    /* LMDB keeps a value in its leaf up to about half a page, and gives a larger one whole pages. */
    INLINE_BYTES_MAX = 1980,
    PAGE_BYTES = 4096,
    PAGE_HEADER_BYTES = 16,
};
static_assert((int)VALUE_STREAM <= (int)FORM_TYPE, "a type has three bits");
static_assert(4 + 1 + 1 + 5 + 10 + 10 + 3 + 4 + 4 <= STORED_ROW_PREFIX_BYTES, "the longest short header");

/* ---- compression ---- */

static size_t disk_bytes(size_t size)
{
    return size <= INLINE_BYTES_MAX ? size : (size + PAGE_HEADER_BYTES + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
}

/* Writes at most plain.size bytes. Returns their number, or 0 unless the row takes an eighth less on disk. */
static size_t compress(struct kv_slice plain, size_t header_bytes, uint8_t *to)
{
    int size = LZ4_compress_default((const char *)plain.data, (char *)to, (int)plain.size, (int)plain.size - 1);
    bool saves = disk_bytes(header_bytes + (size_t)size) <= disk_bytes(header_bytes + plain.size) / 8 * 7;
    return size > 0 && saves ? (size_t)size : 0;
}

static bool may_expand_to(size_t compressed_bytes, uint64_t plain_bytes)
{
    return compressed_bytes < plain_bytes && plain_bytes <= LARGE_BYTES_MAX &&
           plain_bytes <= (uint64_t)compressed_bytes * LZ4_RATIO_MAX;
}

static bool expand(struct kv_slice block, uint8_t *to, size_t size)
{
    return LZ4_decompress_safe((const char *)block.data, (char *)to, (int)block.size, (int)size) == (int)size;
}

/* ---- rows of STORE_DATA ---- */

struct short_row {
    struct value value; /* with the payload as stored */
    size_t payload_bytes;
    struct kv_slice header; /* up to its own checksum; empty: it has none */
};

static uint32_t header_checksum(struct kv_slice key, struct kv_slice header, struct kv_slice long_key)
{
    return kv_hash32(long_key, kv_hash64(header, kv_hash64(key, 0)));
}

static struct kv_slice value_encode(struct kv_slice key, struct kv_slice plain, struct kv_buf *memory)
{
    struct value v;
    value_peek(plain, &v);
    if (v.payload.size > STORED_ROW_STRING_BYTES_MAX) return plain;
    if (value_type_name(v.type) == NULL || v.long_key.size != le16_get(plain.data + 6)) return plain;
    uint8_t *row = kv_buf_reserve(memory, STORED_ROW_PREFIX_BYTES + v.long_key.size + v.payload.size);
    if (row == NULL) return plain;
    /* The key index and readers of headers need a trailer as it is. */
    bool is_large = v.payload.size >= STORED_ROW_LARGE_BYTES && !value_has_field_deadlines(&v);
    memcpy(row, plain.data, ROW_CHECKSUM_BYTES);
    uint8_t *at = row + ROW_CHECKSUM_BYTES;
    *at++ = (uint8_t)(FORM_SHORT | v.type | (v.flags != 0 ? FORM_FLAGS : 0) | (v.expire_ms != 0 ? FORM_DEADLINE : 0) |
                      (v.long_key.size > 0 ? FORM_LONG_KEY : 0) | (is_large ? FORM_LARGE : 0));
    if (v.flags != 0) *at++ = v.flags;
    at = kv_varint_put(kv_varint_put(at, v.version_epoch), v.version_index);
    if (v.expire_ms != 0) at = kv_varint_put(at, v.expire_ms);
    if (v.long_key.size > 0) at = kv_varint_put(at, v.long_key.size);
    if (is_large) {
        at = kv_varint_put(at, v.payload.size);
        le32_put(at, header_checksum(key, kv_slice(row, (size_t)(at - row)), v.long_key));
        at += ROW_CHECKSUM_BYTES;
    }
    memcpy(at, v.long_key.data, v.long_key.size);
    at += v.long_key.size;
    size_t size = is_large ? compress(v.payload, (size_t)(at - row), at) : 0;
    if (size == 0) memcpy(at, v.payload.data, size = v.payload.size);
    return kv_slice(row, (size_t)(at - row) + size);
}

/* `prefix` is the start of a row of `size` bytes. False: it is plain, or damaged. */
static bool short_row_parse(struct kv_slice prefix, size_t size, struct short_row *out)
{
    if (prefix.size <= ROW_CHECKSUM_BYTES || (prefix.data[ROW_CHECKSUM_BYTES] & FORM_SHORT) == 0) return false;
    uint8_t form = prefix.data[ROW_CHECKSUM_BYTES];
    struct kv_wire_cursor c = {prefix.data + ROW_CHECKSUM_BYTES + 1, prefix.data + prefix.size, false};
    *out = (struct short_row){.value.type = (enum value_type)(form & FORM_TYPE)};
    struct value *v = &out->value;
    if ((form & FORM_FLAGS) != 0 && c.at < c.end) v->flags = *c.at++;
    uint64_t epoch = kv_varint_get(&c);
    v->version_epoch = (uint32_t)epoch;
    v->version_index = kv_varint_get(&c);
    if ((form & FORM_DEADLINE) != 0) v->expire_ms = kv_varint_get(&c);
    uint64_t key_bytes = (form & FORM_LONG_KEY) != 0 ? kv_varint_get(&c) : 0, plain_bytes = 0;
    if ((form & FORM_LARGE) != 0) {
        plain_bytes = kv_varint_get(&c);
        out->header = kv_slice(prefix.data, (size_t)(c.at - prefix.data));
        (void)kv_wire_bytes_get(&c, ROW_CHECKSUM_BYTES);
    }
    size_t rest = size - (size_t)(c.at - prefix.data);
    if (c.failed || epoch > UINT32_MAX || key_bytes > UINT16_MAX || key_bytes > rest) return false;
    rest -= key_bytes;
    v->long_key = kv_slice(c.at, key_bytes);
    v->payload = kv_slice(prefix.size == size ? c.at + key_bytes : NULL, rest);
    out->payload_bytes = (form & FORM_LARGE) != 0 ? plain_bytes : rest;
    return out->payload_bytes == rest || may_expand_to(rest, plain_bytes);
}

static size_t plain_bytes_of(const struct short_row *r)
{
    return VALUE_HEADER_BYTES + r->value.long_key.size + r->payload_bytes;
}

static bool header_is_intact(struct kv_slice key, const struct short_row *r)
{
    return r->header.size == 0 ||
           le32_get(r->header.data + r->header.size) == header_checksum(key, r->header, r->value.long_key);
}

/* A row with a damaged header stays as it is: FORM_SHORT is no type, so value_read() refuses it. A damaged payload
 * fails the row's checksum. */
static bool value_decode(struct kv_slice key, struct kv_slice *value, bool needs_payload, struct kv_arena *memory)
{
    struct short_row r;
    if (!short_row_parse(*value, value->size, &r) || !header_is_intact(key, &r)) return true;
    bool is_cut = !needs_payload && r.header.size > 0;
    if (is_cut) r.value.payload.size = r.payload_bytes = 0;
    uint8_t *row = kv_arena_alloc(memory, plain_bytes_of(&r));
    if (row == NULL) return false;
    uint8_t *payload = row + VALUE_HEADER_BYTES + r.value.long_key.size;
    if (r.value.long_key.size > 0) memcpy(row + VALUE_HEADER_BYTES, r.value.long_key.data, r.value.long_key.size);
    assert(r.value.payload.data != NULL); /* the whole row was parsed */
    if (r.payload_bytes == r.value.payload.size) memcpy(payload, r.value.payload.data, r.payload_bytes);
    else if (!expand(r.value.payload, payload, r.payload_bytes)) memset(payload, 0, r.payload_bytes);
    if (is_cut) value_header_write(key, &r.value, row);
    else value_header_restore(le32_get(value->data), &r.value, row);
    *value = kv_slice(row, plain_bytes_of(&r));
    return true;
}

/* ---- rows of other classes ---- */

static struct kv_slice sealed_encode(struct kv_slice key, struct kv_slice plain, struct kv_buf *memory)
{
    uint8_t *row =
        plain.size < STORED_ROW_LARGE_BYTES ? NULL : kv_buf_reserve(memory, COMPRESSED_HEADER_BYTES + plain.size);
    size_t size = row == NULL ? 0 : compress(plain, COMPRESSED_HEADER_BYTES, row + COMPRESSED_HEADER_BYTES);
    if (size == 0) return plain;
    le32_put(row + 4, COMPRESSED_TAG);
    le32_put(row + 8, (uint32_t)plain.size);
    row_seal(key, row, COMPRESSED_HEADER_BYTES + size);
    le32_put(row, ~le32_get(row));
    return kv_slice(row, COMPRESSED_HEADER_BYTES + size);
}

/* Returns the size of the plain row, or 0. */
static size_t looks_compressed(struct kv_slice prefix, size_t size)
{
    if (prefix.size <= COMPRESSED_HEADER_BYTES || le32_get(prefix.data + 4) != COMPRESSED_TAG) return 0;
    return may_expand_to(size - COMPRESSED_HEADER_BYTES, le32_get(prefix.data + 8)) ? le32_get(prefix.data + 8) : 0;
}

static bool sealed_decode(struct kv_slice key, struct kv_slice *value, struct kv_arena *memory)
{
    size_t size = looks_compressed(*value, value->size);
    if (size == 0 || ~le32_get(value->data) != row_checksum(key, *value)) return true;
    uint8_t *row = kv_arena_alloc(memory, size);
    if (row == NULL) return false;
    if (expand(kv_slice(value->data + COMPRESSED_HEADER_BYTES, value->size - COMPRESSED_HEADER_BYTES), row, size))
        *value = kv_slice(row, size);
    return true;
}

/* ---- all rows ---- */

static bool is_compressed(enum store_class class)
{
    return class < STORE_CLASSES && row_classes[class].is_compressed;
}

struct kv_slice stored_row_encode(enum store_class class, struct kv_slice key, struct kv_slice plain,
                                  struct kv_buf *memory)
{
    kv_buf_clear(memory);
    if (!is_compressed(class) || plain.size < VALUE_HEADER_BYTES || plain.size > LARGE_BYTES_MAX) return plain;
    return class == STORE_DATA ? value_encode(key, plain, memory) : sealed_encode(key, plain, memory);
}

bool stored_row_decode(enum store_class class, struct kv_slice key, struct kv_slice *value, struct kv_arena *memory)
{
    if (class == STORE_DATA) return value_decode(key, value, true, memory);
    return !is_compressed(class) || sealed_decode(key, value, memory);
}

bool stored_row_decode_header(struct kv_slice key, struct kv_slice *value, struct kv_arena *memory)
{
    return value_decode(key, value, false, memory);
}

bool stored_row_is_intact(enum store_class class, struct kv_slice key, struct kv_slice value)
{
    struct kv_arena memory = {0};
    bool is_intact = !stored_row_decode(class, key, &value, &memory) || row_is_intact(class, key, value);
    kv_arena_free(&memory);
    return is_intact;
}

size_t stored_row_peek(struct kv_slice value, struct value *out)
{
    struct short_row r;
    bool is_short = short_row_parse(value, value.size, &r);
    if (is_short) *out = r.value;
    else value_peek(value, out);
    out->payload.size = out->long_key.size = 0;
    return is_short ? plain_bytes_of(&r) : value.size;
}

size_t stored_row_plain_bytes(enum store_class class, struct kv_slice prefix, size_t size)
{
    struct short_row r;
    if (class == STORE_DATA) return short_row_parse(prefix, size, &r) ? plain_bytes_of(&r) : size;
    size_t plain_bytes = is_compressed(class) ? looks_compressed(prefix, size) : 0;
    return plain_bytes > 0 ? plain_bytes : size;
}
