/* What works on plain rows also works on packs and compressed rows, within the same limits. */
#include <malloc.h>

#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/sim/transactions.h"

START_TEST(packs_do_not_count_as_values_of_a_transaction)
{
    enum { KEYS = 200 };
    char command[600];
    server_limits.txn_read_bytes = KEYS * 150;
    server_limits.txn_step_keys = KEYS / 10;
    start_partitioned();
    for (uint32_t i = 0; i < KEYS; i++) {
        (void)snprintf(command, sizeof command, "HSET a%u n 1 text %0500u", i, i);
        ck_assert_str_eq(ask(1, command), ":2\r\n");
    }
    const char *read = "EVAL local\tn=0;for\ti=0,199\tdo\tn=n+redis.call('HGET','a'..i,'n')\tend;return(n) 1 z";
    ck_assert_str_eq(ask(2, read), ":200\r\n");
    ck_assert_str_eq(ask_txn(2, "GET z;FLUSHDB"), "*2\r\n_\r\n+OK\r\n");
    ck_assert_str_eq(ask(2, "EXISTS a1"), ":0\r\n");
    finish();
    server_limits = server_limits_default;
}
END_TEST

static size_t heap_bytes_max;
static enum kv_err (*next_row)(struct checkpoint_cursor *i, struct store_row *row);

static size_t heap_bytes(void)
{
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

static enum kv_err next_row_measured(struct checkpoint_cursor *i, struct store_row *row)
{
    size_t bytes = heap_bytes();
    if (bytes > heap_bytes_max) heap_bytes_max = bytes;
    return next_row(i, row);
}

START_TEST(a_search_keeps_no_decompressed_rows)
{
    enum { ELEMENTS = 200 };
    static uint8_t bytes[100000];
    static const char *const searches[][2] = {{"LPOS l last", ":200\r\n"},
                                              {"LPOS l none RANK -1", "_\r\n"},
                                              {"LREM l 0 none", ":0\r\n"},
                                              {"LINSERT l AFTER last new", ":202\r\n"},
                                              {"XTRIM x MAXLEN 99", ":101\r\n"}};
    struct kv_slice value = {bytes, sizeof bytes};
    start((struct cluster_options){.nodes = 1});
    for (uint32_t i = 0; i < ELEMENTS; i++) {
        ask_args(1, KV_OP_RPUSH, (struct kv_slice[]){kv_str("l"), value}, 2);
        ask_args(1, KV_OP_XADD, (struct kv_slice[]){kv_str("x"), kv_str("*"), kv_str("f"), value}, 4);
    }
    ask(1, "RPUSH l last");
    struct worker *w = cluster_worker(cluster, 1);
    store_checkpoint(w->store, NULL);
    run_for(KV_SECONDS(1));
    static struct checkpoint_ops measuring;
    measuring = *w->o.checkpoint->ops;
    next_row = measuring.next;
    measuring.next = next_row_measured;
    w->o.checkpoint->ops = &measuring;
    checkpoint_mem_chill(w->o.checkpoint, 1); /* so that the searches are also rehearsed */
    for (uint32_t i = 0; i < 200; i++) ask_args(1, KV_OP_GET, &(struct kv_slice){(uint8_t *)&i, sizeof i}, 1);
    ck_assert(store_is_cold(w->store));
    for (size_t i = 0; i < sizeof searches / sizeof *searches; i++) {
        size_t before = heap_bytes_max = heap_bytes();
        ck_assert_str_eq(ask(1, searches[i][0]), searches[i][1]);
        ck_assert_msg(heap_bytes_max - before < 20 * sizeof bytes, "%s: %zu", searches[i][0], heap_bytes_max - before);
    }
    finish();
}
END_TEST

static bool is_scanned;

static void scanned(struct store_scan *scan, enum kv_err err)
{
    (void)scan;
    ck_assert_int_eq(err, KV_OK);
    is_scanned = true;
}

static size_t listed_header_bytes(struct store *store, struct kv_slice key)
{
    struct store_scan scan = {
        .done = scanned, .class = STORE_DATA, .range.from = key, .rows_max = 1, .bytes_max = 1000, .keys_only = true};
    is_scanned = false;
    store_scan(store, &scan);
    RUN_UNTIL(is_scanned)
    ck_assert(scan.row_count == 1 && kv_slice_eq(scan.rows[0].key, key));
    size_t bytes = scan.rows[0].value.size;
    store_scan_free(&scan);
    return bytes;
}

static void header_damage(const char *write)
{
    enum { HEADER_BYTES = 8 };
    struct kv_key key;
    struct kv_slice stored;
    struct checkpoint_view *view;
    start_partitioned();
    ask(1, write);
    struct worker *w = cluster_worker(cluster, 1);
    struct checkpoint *c = w->o.checkpoint;
    run_for(KV_MS(100));
    store_checkpoint(w->store, NULL);
    run_for(KV_SECONDS(1));
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("a"), &key), KV_OK);
    ck_assert_int_eq(c->ops->view_open(c, &view), KV_OK);
    ck_assert_int_eq(c->ops->get(view, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &stored), KV_OK);
    uint8_t *bytes = (uint8_t *)(uintptr_t)stored.data;
    for (uint32_t bit = 0; bit < 8 * HEADER_BYTES; bit++) {
        bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
        ck_assert_msg(listed_header_bytes(w->store, kv_key_slice(&key)) == 0, "bit %u", bit);
        bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    ck_assert_uint_eq(listed_header_bytes(w->store, kv_key_slice(&key)), VALUE_HEADER_BYTES);
    c->ops->view_close(view);
    finish();
}

START_TEST(a_listing_finds_each_flipped_bit_of_a_short_header)
{
    header_damage("SETBIT a 7 1");
    header_damage("SETBIT a 800 1");
    header_damage("SETBIT a 80000 1");
}
END_TEST

UNIT_MAIN("form limits", packs_do_not_count_as_values_of_a_transaction, a_search_keeps_no_decompressed_rows,
          a_listing_finds_each_flipped_bit_of_a_short_header)
