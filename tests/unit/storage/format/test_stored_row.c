#include "client/base/endian.h"
#include "client/base/hash.h"
#include "storage/format/stored_row.h"
#include "tests/unit/unit.h"

enum { PAYLOAD_BYTES_MAX = 9000, LONG_KEY_BYTES = 600 };
static const size_t sizes[] = {0, 10, 255, 256, 2048, PAYLOAD_BYTES_MAX};

struct sample {
    enum store_class class;
    struct kv_slice key, plain, stored;
    struct kv_buf encoded;
    uint8_t bytes[VALUE_HEADER_BYTES + LONG_KEY_BYTES + PAYLOAD_BYTES_MAX];
};

/* The bits of `shape` choose: random bytes, an element, a deadline and flags, a long key. */
enum { IS_RANDOM = 1, IS_ELEMENT = 2, HAS_DEADLINE = 4, HAS_LONG_KEY = 8, SHAPES = 16 };

static void sample_make(struct sample *s, int shape, size_t size)
{
    uint64_t seed = size;
    size_t long_key = (shape & HAS_LONG_KEY) != 0 ? LONG_KEY_BYTES : 0;
    s->class = (shape & IS_ELEMENT) != 0 ? STORE_ELEMENTS : STORE_DATA;
    s->key = kv_str("key");
    s->plain = kv_slice(s->bytes, VALUE_HEADER_BYTES + long_key + size);
    for (size_t i = 0; i < s->plain.size; i++)
        s->bytes[i] = (uint8_t)((shape & IS_RANDOM) != 0 ? kv_random_next(&seed) : 'a' + i % 7);
    struct value v = {.type = VALUE_HASH,
                      .flags = (shape & HAS_DEADLINE) != 0 ? 0x84 : 0,
                      .version_epoch = 3,
                      .version_index = 1000000,
                      .expire_ms = (shape & HAS_DEADLINE) != 0 ? UINT64_C(1800000000000) : 0,
                      .long_key = kv_slice(s->bytes + VALUE_HEADER_BYTES, long_key),
                      .payload = kv_slice(s->bytes + VALUE_HEADER_BYTES + long_key, size)};
    if (s->class == STORE_DATA) value_header_write(s->key, &v, s->bytes);
    else row_seal(s->key, s->bytes, s->plain.size);
    s->stored = stored_row_encode(s->class, s->key, s->plain, &s->encoded);
}

START_TEST(rows_come_back_as_they_were)
{
    static struct sample s;
    struct kv_arena memory = {0};
    for (int shape = 0; shape < SHAPES; shape++)
        for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
            sample_make(&s, shape, sizes[i]);
            struct kv_slice row = s.stored, old = s.plain, prefix = s.stored;
            if (prefix.size > STORED_ROW_PREFIX_BYTES) prefix.size = STORED_ROW_PREFIX_BYTES;
            ck_assert(stored_row_decode(s.class, s.key, &row, &memory) && kv_slice_eq(row, s.plain));
            ck_assert(stored_row_decode(s.class, s.key, &old, &memory) && old.data == s.plain.data);
            ck_assert_uint_eq(stored_row_plain_bytes(s.class, prefix, s.stored.size), s.plain.size);
            ck_assert_uint_le(s.stored.size, s.plain.size);
            if ((shape & IS_RANDOM) == 0 && sizes[i] >= 2048) ck_assert_uint_lt(s.stored.size, s.plain.size / 3);
        }
    sample_make(&s, 0, 100);
    ck_assert_uint_eq(s.stored.size, 9 + 100);
    sample_make(&s, IS_RANDOM | IS_ELEMENT, 2048);
    ck_assert_ptr_eq(s.stored.data, s.plain.data);
    kv_arena_free(&memory);
    kv_buf_free(&s.encoded);
}
END_TEST

/* LZ4 has several ways to say the same, so a changed row may still give the right bytes. */
START_TEST(no_flipped_bit_gives_another_row)
{
    static struct sample s;
    for (int shape = 0; shape < SHAPES; shape++)
        for (size_t size = 10; size < 500; size += 300) {
            sample_make(&s, shape, size);
            uint8_t *stored = (uint8_t *)(uintptr_t)s.stored.data;
            for (size_t bit = 0; bit < 8 * s.stored.size && stored != s.bytes; bit++) {
                struct kv_arena memory = {0};
                struct kv_slice row = s.stored, header = s.stored;
                struct value v, right;
                stored[bit / 8] ^= (uint8_t)(1 << bit % 8);
                if (!stored_row_decode(s.class, s.key, &row, &memory) ||
                    (row_is_intact(s.class, s.key, row) && !kv_slice_eq(row, s.plain)))
                    ck_abort_msg("shape %d: bit %zu", shape, bit);
                value_peek(s.plain, &right);
                if (s.class == STORE_DATA && stored_row_decode_header(s.key, &header, &memory) &&
                    value_read(s.key, header, &v) == KV_OK &&
                    (v.type != right.type || v.flags != right.flags || v.expire_ms != right.expire_ms ||
                     v.version_index != right.version_index || !kv_slice_eq(v.long_key, right.long_key)))
                    ck_abort_msg("shape %d: bit %zu of the header", shape, bit);
                stored[bit / 8] ^= (uint8_t)(1 << bit % 8);
                kv_arena_free(&memory);
            }
        }
    kv_buf_free(&s.encoded);
}
END_TEST

START_TEST(a_header_is_read_without_its_payload)
{
    static struct sample s;
    struct kv_arena memory = {0};
    struct value v;
    sample_make(&s, IS_RANDOM | HAS_DEADLINE, 2048);
    memset(s.encoded.data + STORED_ROW_PREFIX_BYTES, 0, 1000);
    ck_assert(!stored_row_is_intact(STORE_DATA, s.key, s.stored));
    ck_assert(stored_row_decode_header(s.key, &s.stored, &memory));
    ck_assert_int_eq(value_read(s.key, s.stored, &v), KV_OK);
    ck_assert(v.type == VALUE_HASH && v.expire_ms == UINT64_C(1800000000000) && v.payload.size == 0);
    kv_arena_free(&memory);
    kv_buf_free(&s.encoded);
}
END_TEST

START_TEST(an_element_that_holds_a_compressed_row_is_plain)
{
    static struct sample s;
    struct kv_arena memory = {0};
    sample_make(&s, IS_ELEMENT, 2048);
    row_seal(s.key, s.encoded.data, s.stored.size);
    struct kv_slice row = s.stored;
    ck_assert(stored_row_decode(STORE_ELEMENTS, s.key, &row, &memory) && row.data == s.stored.data);
    kv_buf_free(&s.encoded);
}
END_TEST

UNIT_MAIN("stored row", rows_come_back_as_they_were, no_flipped_bit_gives_another_row,
          a_header_is_read_without_its_payload, an_element_that_holds_a_compressed_row_is_plain)
