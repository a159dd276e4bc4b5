#include "tests/unit/storage/store/node.h"
#include "tests/unit/unit.h"

/* An idle store checkpoints after deletions of elements if, and only if, that frees much. */
enum { ROWS = 5000, VALUE_BYTES = 8000 };

static struct node n;
static uint64_t applied;

/* Rows have even numbers, so that the ranges of neighbours do not touch. */
static void change(enum store_op_kind kind, uint32_t row, uint32_t rows)
{
    static uint8_t value[VALUE_BYTES];
    uint8_t low[8] = {0, 0, 0, 1}, high[8] = {0, 0, 0, 1};
    be32_put(low + 4, 2 * row);
    be32_put(high + 4, 2 * (row + rows) - 1);
    struct store_op op = {.kind = kind, .row.class = STORE_ELEMENTS};
    if (kind == STORE_DELETE_RANGE) op.range = (struct kv_range){kv_slice(low, 8), kv_slice(high, 8)};
    else op.row.key = kv_slice(low, 8);
    if (kind == STORE_PUT) op.row.value = kv_slice(value, sizeof value);
    store_apply(n.store, 0, ++applied, 1, 0, &op, 1);
}

static uint64_t checkpoints_after_a_pause(void)
{
    struct store_stats before, after;
    store_stats(n.store, &before);
    for (int second = 0; second < 10; second++) {
        n.now_ns += 1000000000;
        store_upkeep(n.store);
        node_settle(&n);
    }
    store_stats(n.store, &after);
    return after.checkpoints - before.checkpoints;
}

static void begin(void)
{
    applied = 0;
    node_init(&n, 1);
    n.options.memtable_bytes_max = 256 << 20;
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    node_settle(&n);
    for (uint32_t row = 0; row < ROWS; row++) change(STORE_PUT, row, 1);
    ck_assert_uint_eq(checkpoints_after_a_pause(), 1);
}

START_TEST(deleting_most_elements_starts_a_checkpoint)
{
    for (int way = 0; way < 3; way++) {
        begin();
        if (way == 0) change(STORE_DELETE_RANGE, 0, ROWS);
        for (uint32_t row = 0; way > 0 && row < ROWS; row++)
            change(way == 1 ? STORE_DELETE_RANGE : STORE_DELETE, row, 1);
        ck_assert_uint_eq(checkpoints_after_a_pause(), 1);
        node_free(&n);
    }
}
END_TEST

START_TEST(deletions_that_free_little_start_none)
{
    begin();
    for (uint32_t row = ROWS / 2; row < 5 * ROWS; row++) {
        change(STORE_DELETE, row, 1);
        change(STORE_DELETE_RANGE, row, 1);
    }
    ck_assert_uint_eq(checkpoints_after_a_pause(), 0);
    change(STORE_DELETE_RANGE, 0, ROWS / 2);
    ck_assert_uint_eq(checkpoints_after_a_pause(), 1);
    node_free(&n);
}
END_TEST

UNIT_MAIN("garbage", deleting_most_elements_starts_a_checkpoint, deletions_that_free_little_start_none)
