/* Reading a very long string in pages gives what lookups give, and looks up no row, which would fill the cache. */
#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/types/pieces.h"
#include "tests/unit/unit.h"

enum { PIECES = 3000, BYTES_EACH = 16 };

static struct stored_piece {
    struct element_key key;
    uint8_t value[ROW_CHECKSUM_BYTES + BYTES_EACH];
    size_t size; /* The piece is missing if this is 0. */
} stored[PIECES];
static uint32_t lookups;

static uint32_t index_of(struct kv_slice key)
{
    return be32_get(key.data + key.size - sizeof(uint32_t));
}

static enum kv_err get_row(struct exec_state *, struct store_row *row)
{
    const struct stored_piece *p = &stored[index_of(row->key)];
    lookups++;
    row->value = kv_slice(p->value, p->size);
    return p->size > 0 ? KV_OK : KV_NOT_FOUND;
}

/* Every seventh piece cuts its page short. */
static enum kv_err get_page(struct exec_state *, struct exec_page *page)
{
    for (uint32_t i = index_of(page->range.from); i < index_of(page->range.to); i++) {
        if (stored[i].size == 0) continue;
        page->rows[page->row_count++] =
            (struct store_row){.key = element_key_slice(&stored[i].key), .value = {stored[i].value, stored[i].size}};
        page->is_cut = i % 7 == 0;
        if (page->is_cut || page->row_count == page->rows_max) break;
    }
    return KV_OK;
}

static struct exec_state state = {.get_row = get_row, .get_passing = get_row, .get_page = get_page};

static void string_make(struct pieces *p, uint32_t one_in, uint64_t *random)
{
    pieces_init(p, KV_KEY_HASH, kv_str("123456key"), (uint64_t)PIECES * BYTES_EACH, 0);
    p->piece_bytes = BYTES_EACH;
    for (uint32_t i = 0; i < PIECES; i++) {
        struct stored_piece *s = &stored[i];
        element_key_set(&s->key, piece_key(p, i));
        s->size = kv_random_next(random) % one_in != 0 ? 0 : ROW_CHECKSUM_BYTES + 1 + i % BYTES_EACH;
        le64_put(s->value + ROW_CHECKSUM_BYTES, kv_random_next(random));
        if (s->size > 0) row_seal(element_key_slice(&s->key), s->value, s->size);
    }
}

START_TEST(pages_give_the_same_pieces)
{
    uint64_t random = 1;
    for (uint32_t one_in = 1; one_in < 10 * PIECES; one_in *= 3) {
        struct piece_cursor cursor;
        uint32_t first = one_in % 100, end = PIECES - one_in % 9;
        string_make(&cursor.layout, one_in, &random);
        piece_cursor_open(&cursor, &state, first * BYTES_EACH + 3, (end - first) * BYTES_EACH - 5, true);
        lookups = 0;
        for (uint32_t i = first; i < end; i++) {
            struct kv_slice found, expected;
            if (piece_cursor_get(&cursor, i, &found) != KV_OK ||
                piece_get(&cursor.layout, &state, i, &expected) != KV_OK || !kv_slice_eq(found, expected))
                ck_abort_msg("piece %u differs where one in %u is stored", i, one_in);
        }
        ck_assert_uint_eq(lookups, end - first);
    }
}
END_TEST

START_TEST(a_damaged_piece_is_reported)
{
    struct piece_cursor cursor;
    struct kv_slice found;
    string_make(&cursor.layout, 1, &(uint64_t){1});
    stored[1].value[ROW_CHECKSUM_BYTES] ^= 1;
    piece_cursor_open(&cursor, &state, 0, cursor.layout.size, true);
    ck_assert_int_eq(piece_cursor_get(&cursor, 0, &found), KV_OK);
    ck_assert_int_eq(piece_cursor_get(&cursor, 1, &found), KV_CORRUPT);
}
END_TEST

UNIT_MAIN("piece_cursor", pages_give_the_same_pieces, a_damaged_piece_is_reported)
