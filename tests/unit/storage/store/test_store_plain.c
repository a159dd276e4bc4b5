#include <malloc.h>

#include "storage/format/stored_row.h"
#include "tests/unit/storage/checkpoint/checkpoint_fixture.h"
#include "tests/unit/storage/store/node.h"

/* Readers get plain rows from a compressed checkpoint, and many of them take little of the heap. */
enum { ROWS = 1000, ROW_BYTES = 100000 };

static struct node n;

static struct store_row row_of(uint32_t i)
{
    static uint8_t key[8], value[ROW_BYTES];
    be32_put(key, 1);
    be32_put(key + 4, i);
    memset(value, (int)i, sizeof value);
    row_seal(kv_slice(key, sizeof key), value, sizeof value);
    return (struct store_row){.class = STORE_ELEMENTS, .key = {key, sizeof key}, .value = {value, sizeof value}};
}

static size_t heap_bytes(void)
{
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

START_TEST(rows_stay_valid_without_filling_the_heap)
{
    static struct kv_slice values[ROWS];
    struct fixture f = {0};
    node_init(&n, 1);
    fixture_open(&f, LMDB, 1 << 30);
    n.options.checkpoint = f.c;
    n.options.memtable_bytes_max = 16 << 20;
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    store_format_raise(n.store, STORED_ROW_FORMAT, NULL);
    node_settle(&n);
    for (uint32_t i = 0; i < ROWS; i++) {
        store_apply(n.store, 0, i + 1, 1, 1, &(struct store_op){.kind = STORE_PUT, .row = row_of(i)}, 1);
        if (i % 50 != 49) continue;
        store_checkpoint(n.store, NULL);
        node_settle(&n);
    }
    ck_assert_uint_lt(f.c->ops->bytes(f.c), ROWS * ROW_BYTES / 20);
    struct checkpoint_size size = {.side_bytes_min = 1};
    ck_assert_int_eq(f.c->ops->sizes(f.c, &size, 1), KV_OK);
    ck_assert_uint_gt(size.other_bytes, ROWS * ROW_BYTES / 10 * 8); /* partitions split by their plain size */

    size_t before = heap_bytes();
    for (uint32_t i = 0; i < ROWS; i++)
        ck_assert_int_eq(store_get(n.store, STORE_ELEMENTS, row_of(i).key, kv_slice(NULL, 0), &values[i]), KV_OK);
    ck_assert_uint_lt(heap_bytes(), before + ROWS * ROW_BYTES / 10);
    for (uint32_t i = 0; i < ROWS; i++) ck_assert(kv_slice_eq(values[i], row_of(i).value));
    node_free(&n);
    fixture_free(&f);
}
END_TEST

UNIT_MAIN("plain rows", rows_stay_valid_without_filling_the_heap)
