#include <stdlib.h>

#include "client/base/endian.h"
#include "storage/checkpoint/deadlines.h"
#include "storage/format/stored_row.h"

/* The input is tried as a stored row and as a run of deadlines, both raw and behind a valid checksum. As a plain row it
 * must survive encoding. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_BYTES_MAX = 1 << 16 };

static void try_stored(enum store_class class, struct kv_slice key, struct kv_slice stored)
{
    struct kv_arena memory = {0};
    struct kv_slice plain = stored, header = stored;
    struct value v;
    size_t prefix_bytes = stored.size < STORED_ROW_PREFIX_BYTES ? stored.size : STORED_ROW_PREFIX_BYTES;
    (void)stored_row_plain_bytes(class, kv_slice(stored.data, prefix_bytes), stored.size);
    if (!stored_row_decode(class, key, &plain, &memory) || !stored_row_decode_header(key, &header, &memory)) abort();
    if (row_is_intact(class, key, plain) != stored_row_is_intact(class, key, stored)) abort();
    (void)stored_row_peek(stored, &v);
    (void)value_read(key, header, &v);
    kv_arena_free(&memory);
}

static void try_plain(enum store_class class, struct kv_slice key, struct kv_slice plain)
{
    struct kv_buf encoded = {0};
    struct kv_arena memory = {0};
    struct kv_slice row = stored_row_encode(class, key, plain, &encoded);
    if (!stored_row_decode(class, key, &row, &memory) || !kv_slice_eq(row, plain)) abort();
    kv_arena_free(&memory);
    kv_buf_free(&encoded);
}

/* Gives a short row with a large payload the header checksum that it needs to reach LZ4. */
static void try_payload(struct kv_slice key, struct kv_slice block, uint8_t *row)
{
    static const uint8_t zeros[1000];
    uint8_t plain[VALUE_HEADER_BYTES + sizeof zeros] = {0};
    struct kv_buf encoded = {0};
    enum { HEADER_BYTES = 13 };
    value_header_write(key, &(struct value){.type = VALUE_STRING, .payload = {zeros, sizeof zeros}}, plain);
    memcpy(row, stored_row_encode(STORE_DATA, key, kv_slice(plain, sizeof plain), &encoded).data, HEADER_BYTES);
    memcpy(row + HEADER_BYTES, block.data, block.size);
    try_stored(STORE_DATA, key, kv_slice(row, HEADER_BYTES + block.size));
    kv_buf_free(&encoded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t row[VALUE_HEADER_BYTES + INPUT_BYTES_MAX];
    static const uint8_t key_bytes[DEADLINE_KEY_BYTES] = {'d'};
    struct kv_slice key = kv_slice(key_bytes, sizeof key_bytes), input = kv_slice(data, size);
    if (size == 0 || size > INPUT_BYTES_MAX) return 0;
    try_stored(STORE_DATA, key, input);
    try_stored(STORE_ELEMENTS, key, input);
    try_payload(key, input, row);

    struct value v = {.type = VALUE_STRING + data[0] % 6, .flags = data[size / 2], .payload = input};
    if (size >= 16) v.version_index = le64_get(data), v.expire_ms = le64_get(data + 8);
    memcpy(row + VALUE_HEADER_BYTES, data, size);
    value_header_write(key, &v, row);
    try_plain(STORE_DATA, key, kv_slice(row, VALUE_HEADER_BYTES + size));

    struct kv_slice sealed = kv_slice(row + 1, ROW_CHECKSUM_BYTES + size);
    struct deadline_run run;
    row[0] = 0xB6;
    memcpy(row + 1 + ROW_CHECKSUM_BYTES, data, size);
    row_seal(key, row + 1, sealed.size);
    (void)deadline_run_read(&(struct store_row){.key = key, .value = input}, &run);
    (void)deadline_run_read(&(struct store_row){.key = key, .value = {row, 1 + sealed.size}}, &run);
    try_plain(STORE_ELEMENTS, key, sealed);
    le32_put(row + 1, ~le32_get(row + 1));
    try_stored(STORE_ELEMENTS, key, sealed);
    return 0;
}
