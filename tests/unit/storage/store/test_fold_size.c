#include "client/base/hash.h"
#include "storage/store/store_fold.h"
#include "storage/store/store_impl.h"
#include "tests/unit/storage/stingy.h"
#include "tests/unit/unit.h"

/* Checkpoints of very many rows: how large their transactions get, and that they are seen to advance. */
enum { TRANSACTION_BYTES = 4 << 20 };

static struct node n;
static struct stingy stingy;
static uint64_t applied[NODE_GROUPS], progress, advances, put_bytes, put_bytes_max;

static enum kv_err watched_delete_range(struct checkpoint *c, enum store_class class, struct kv_range range)
{
    advances += store_checkpoint_progress(n.store) != progress;
    progress = store_checkpoint_progress(n.store);
    return stingy_delete_range(c, class, range);
}

static enum kv_err watched_put(struct checkpoint *c, const struct store_row *row)
{
    put_bytes += row->value.size;
    return stingy_put(c, row);
}

static enum kv_err watched_commit(struct checkpoint *c)
{
    if (put_bytes > put_bytes_max) put_bytes_max = put_bytes;
    put_bytes = 0;
    return stingy_commit(c);
}

static void begin_with(uint64_t transaction_bytes)
{
    memset(applied, 0, sizeof applied);
    node_init(&n, 1);
    stingy_wrap(&stingy, &n);
    stingy.ops.delete_range = watched_delete_range;
    stingy.ops.put = watched_put;
    stingy.ops.commit = watched_commit;
    n.options.memtable_bytes_max = 256 << 20;
    n.options.transaction_bytes_max = transaction_bytes;
    ck_assert_int_eq(node_open(&n), KV_OK);
    for (uint32_t group = 0; group < 2; group++) ck_assert_int_eq(node_create_group(&n, group, 1), KV_OK);
    node_settle(&n);
    put_bytes_max = 0;
}

static void begin(void)
{
    begin_with(TRANSACTION_BYTES);
}

static struct kv_slice key_of(uint32_t group, uint32_t row, uint8_t bytes[8])
{
    be32_put(bytes, group + 1);
    be32_put(bytes + 4, row);
    return kv_slice(bytes, 8);
}

static void put(uint32_t group, uint32_t row, size_t value_bytes)
{
    static uint8_t value[8000]; /* random, so that it keeps its size in the checkpoint */
    uint8_t key[8];
    for (uint64_t i = 0, random = 1; row == 0 && i < sizeof value; i++) value[i] = (uint8_t)kv_random_next(&random);
    struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_ELEMENTS, .value = kv_slice(value, value_bytes)}};
    op.row.key = key_of(group, row, key);
    store_apply(n.store, group, ++applied[group], 1, 0, &op, 1);
}

static void checkpoint(void)
{
    store_checkpoint(n.store, NULL);
    node_settle(&n);
}

static uint64_t rows_stored(void)
{
    struct checkpoint_view *view;
    ck_assert_int_eq(n.checkpoint->ops->view_open(n.checkpoint, &view), KV_OK);
    uint64_t rows = n.checkpoint->ops->rows(view, STORE_ELEMENTS);
    n.checkpoint->ops->view_close(view);
    return rows;
}

static void attempt(void)
{
    advances = 0;
    n.now_ns += 2000000000;
    for (int turn = 0; turn < 3; turn++)
        for (store_flush(n.store, false); node_step(&n);) continue;
}

START_TEST(a_long_range_deletion_advances_within_one_transaction)
{
    enum { ROWS = 30000, KEPT = 10 };
    uint8_t from[8], to[8];
    begin();
    for (uint32_t row = 0; row < ROWS; row++) put(0, row, 8);
    checkpoint();
    struct store_op op = {.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS};
    op.range = (struct kv_range){key_of(0, KEPT, from), key_of(0, ROWS - KEPT, to)};
    store_apply(n.store, 0, ++applied[0], 1, 0, &op, 1);
    put(0, ROWS / 2, 8);

    stingy.commits = 0;
    stingy.commits_good = 0;
    stingy.commit_err = KV_NO_MEMORY;
    progress = store_checkpoint_progress(n.store);
    store_checkpoint(n.store, NULL);
    attempt();
    ck_assert_uint_ge(advances, 5);
    ck_assert_int_eq(stingy.commits, 1);
    ck_assert_uint_eq(rows_stored(), ROWS);

    attempt(); /* the same work again is no progress */
    ck_assert_int_eq(stingy.commits, 2);
    ck_assert_uint_eq(advances, 0);

    stingy.commit_err = KV_OK;
    attempt();
    ck_assert_uint_ne(store_checkpoint_progress(n.store), progress);
    ck_assert_uint_eq(rows_stored(), 2 * KEPT + 1);
    node_free(&n);
}
END_TEST

START_TEST(new_rows_count_towards_the_size_of_a_transaction)
{
    begin();
    for (uint32_t row = 0; row < 2000; row++) {
        put(0, row, 8000);
        node_settle(&n);
    }
    checkpoint();
    ck_assert_uint_eq(rows_stored(), 2000);
    ck_assert_uint_le(put_bytes_max, TRANSACTION_BYTES);
    ck_assert_uint_gt(put_bytes_max, TRANSACTION_BYTES / 4);
    node_free(&n);
}
END_TEST

START_TEST(two_heavy_groups_share_no_transaction)
{
    begin();
    for (uint32_t row = 0; row < 600; row++) put(row % 2, row, 8000);
    checkpoint();
    ck_assert_uint_eq(rows_stored(), 600);
    ck_assert_uint_le(put_bytes_max, TRANSACTION_BYTES);
    node_free(&n);
}
END_TEST

START_TEST(writers_wait_once_a_single_turn_has_filled_the_next_transaction)
{
    begin();
    put(0, 0, 8);
    store_checkpoint(n.store, NULL);
    store_flush(n.store, false);
    store_flush(n.store, false);
    ck_assert(!store_is_behind(n.store));
    for (uint32_t row = 0; row < 600; row++) put(0, row, 8000);
    store_flush(n.store, false);
    ck_assert(store_is_behind(n.store));
    node_settle(&n);
    ck_assert(!store_is_behind(n.store));
    node_free(&n);
}
END_TEST

/* Each row may dirty a page of its own. LMDB writes them out early from 512 MiB on, so only a lower budget binds. */
START_TEST(rows_of_a_large_group_are_limited_only_below_the_bound_of_lmdb)
{
    enum { PAGES = 1 << 17 };
    for (uint64_t pages = PAGES - 1; pages <= PAGES; pages++) {
        begin_with(pages * CHECKPOINT_PAGE_BYTES);
        for (uint32_t row = 0; row <= PAGES; row++) put(0, row, 8);
        n.store->budget.state_bytes = UINT64_C(4) << 30;
        ck_assert_int_eq(store_fills_transaction(n.store, 0), pages < PAGES);
        ck_assert_int_eq(budget_wants_checkpoint(n.store), pages < PAGES);
        node_free(&n);
    }
}
END_TEST

UNIT_MAIN("fold_size", a_long_range_deletion_advances_within_one_transaction,
          new_rows_count_towards_the_size_of_a_transaction, two_heavy_groups_share_no_transaction,
          writers_wait_once_a_single_turn_has_filled_the_next_transaction,
          rows_of_a_large_group_are_limited_only_below_the_bound_of_lmdb)
