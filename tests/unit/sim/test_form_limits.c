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

enum { COLLECTIONS = 40, SHORT_WRITE_BYTES = 400 };

/* A script runs the command on each key, with `round` as its last but one argument. Returns the sum of the replies. */
static const char *script_on_each(const char *prefixes, const char *command, uint32_t round)
{
    char script[400];
    (void)snprintf(script, sizeof script,
                   "local n,round=0,%u for i=1,%d do local p=('%s'):sub(i%%2+1,i%%2+1) local key=p..i "
                   "n=n+(tonumber(redis.call(%s)) or 1) end return n",
                   round, COLLECTIONS, prefixes, command);
    return ask_args(1, KV_OP_EVAL, (struct kv_slice[]){kv_str(script), kv_str("1"), kv_slice(prefixes, 1)}, 3);
}

/* The collections grow in step, so all seal a block or spill in the same transaction. */
START_TEST(the_upkeep_of_packs_and_blocks_does_not_count_as_writes)
{
    enum { ROUNDS = 30 };
    static const char *const places[] = {"aa", "bz"}; /* one partition, and two */
    server_limits.txn_write_bytes = server_limits.txn_commit_bytes = COLLECTIONS * SHORT_WRITE_BYTES;
    server_limits.bulk_chunk_bytes = 4096;
    start_partitioned();
    for (size_t i = 0; i < sizeof places / sizeof *places; i++) {
        for (uint32_t round = 0; round < ROUNDS; round++) {
            ck_assert_str_eq(script_on_each(places[i], "'XADD',key..'x','*',round,('v'):rep(40)", round), ":40\r\n");
            ck_assert_str_eq(script_on_each(places[i], "'HSET',key,round,('v'):rep(30)", round), ":40\r\n");
        }
        ck_assert_str_eq(script_on_each(places[i], "'XLEN',key..'x'", 0), ":1200\r\n");
        ck_assert_str_eq(script_on_each(places[i], "'HSTRLEN',key,round", ROUNDS - 1), ":1200\r\n");
        const char *refusal = script_on_each(places[i], "'SET',key..'s',('v'):rep(400)", 0);
        ck_assert_ptr_nonnull(strstr(refusal, "transaction writes more than"));
    }
    server_limits.txn_row_bytes = server_limits.txn_write_bytes;
    ck_assert_ptr_nonnull(strstr(script_on_each("aa", "'XADD',key..'x','*',1,1", 0), "rewrites small collections"));
    ck_assert_str_eq(script_on_each("aa", "'XLEN',key..'x'", 0), ":1200\r\n");
    run_for(KV_MS(100));
    ck_assert_uint_eq(lock_rows(), 0);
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
                                              {"XTRIM x MAXLEN 99", ":101\r\n"},
                                              {"HKEYS h", "*200\r\n"}};
    struct kv_slice value = {bytes, sizeof bytes};
    start((struct cluster_options){.nodes = 1});
    for (uint32_t i = 0; i < ELEMENTS; i++) {
        ask_args(1, KV_OP_RPUSH, (struct kv_slice[]){kv_str("l"), value}, 2);
        ask_args(1, KV_OP_XADD, (struct kv_slice[]){kv_str("x"), kv_str("*"), kv_str("f"), value}, 4);
        ask_args(1, KV_OP_HSET, (struct kv_slice[]){kv_str("h"), kv_slice(&i, sizeof i), value}, 3);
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
        ck_assert_mem_eq(ask(1, searches[i][0]), searches[i][1], strlen(searches[i][1]));
        ck_assert_msg(heap_bytes_max - before < 20 * sizeof bytes, "%s: %zu", searches[i][0], heap_bytes_max - before);
    }
    finish();
}
END_TEST

static bool spill_fails(struct checkpoint *c, struct kv_slice *value)
{
    (void)c, (void)value;
    return false;
}

static void spill_ends(struct checkpoint *c)
{
    (void)c;
}

START_TEST(without_room_to_spill_a_command_keeps_no_more_than_its_working_memory)
{
    enum { ELEMENTS = 400, MEMORY_BYTES = 4 << 20, SLACK_BYTES = 6 << 20 };
    static uint8_t bytes[100000];
    static const char *const walks[][2] = {{"HKEYS h", "*400\r\n"}, /* it reads no value */
                                           {"HRANDFIELD h 400 WITHVALUES", "the disk has no room"},
                                           {"SINTERCARD 2 s s", "the disk has no room"},
                                           {"SORT_RO s ALPHA LIMIT 0 1", "the disk has no room"},
                                           {"SPOP s 100", "needs more than 4 MiB of memory (applied: no)"},
                                           {"HKEYS h;HSET h a 1", "transaction processes more than"},
                                           {"SINTERSTORE t s u", ":1\r\n"}};
    struct kv_slice value = {bytes, sizeof bytes};
    server_limits.command_scratch_bytes = server_limits.txn_work_bytes = MEMORY_BYTES;
    start((struct cluster_options){.nodes = 1});
    for (uint32_t i = 0; i < ELEMENTS; i++) {
        memcpy(bytes, &i, sizeof i);
        ask_args(1, KV_OP_HSET, (struct kv_slice[]){kv_str("h"), {bytes, sizeof i}, value}, 3);
        ask_args(1, KV_OP_SADD, (struct kv_slice[]){kv_str("s"), value}, 2);
    }
    ask_args(1, KV_OP_SADD, (struct kv_slice[]){kv_str("u"), value}, 2);
    struct worker *w = cluster_worker(cluster, 1);
    store_checkpoint(w->store, NULL);
    run_for(KV_SECONDS(1));
    static struct checkpoint_ops full;
    full = *w->o.checkpoint->ops;
    next_row = full.next;
    full.next = next_row_measured;
    full.spill = spill_fails;
    full.spill_release = spill_ends;
    w->o.checkpoint->ops = &full;
    for (size_t i = 0; i < sizeof walks / sizeof *walks; i++) {
        size_t before = heap_bytes_max = heap_bytes();
        const char *reply = strchr(walks[i][0], ';') != NULL ? ask_txn(1, walks[i][0]) : ask(1, walks[i][0]);
        ck_assert_msg(strstr(reply, walks[i][1]) != NULL, "%s: %.80s", walks[i][0], reply);
        size_t grown = heap_bytes_max - before;
        ck_assert_msg(grown < MEMORY_BYTES + SLACK_BYTES, "%s: %zu", walks[i][0], grown);
    }
    ck_assert_str_eq(ask(1, "SCARD s"), ":400\r\n");
    finish();
    server_limits = server_limits_default;
}
END_TEST

START_TEST(a_write_keeps_no_value_that_it_only_replaces_or_deletes)
{
    enum { ELEMENTS = 6 };
    static uint8_t bytes[100000];
    static const char *const writes[][2] = {{"HPEXPIRE h 90000 FIELDS 6 1 2 3 4 5 6", "*6\r\n:1\r\n"},
                                            {"HPERSIST h FIELDS 6 1 2 3 4 5 6", "*6\r\n:1\r\n"},
                                            {"HSET h 1 a 2 b 3 c 4 d 5 e 6 f", ":0\r\n"},
                                            {"HDEL g 1 2 3 4 5 6", ":6\r\n"},
                                            {"HSETEX i FIELDS 5 1 a 2 b 3 c 4 d 5 e", ":1\r\n"},
                                            {"XDEL x 1-0 2-0 3-0 4-0 5-0 6-0", ":6\r\n"}};
    struct kv_slice value = {bytes, sizeof bytes};
    server_limits.command_scratch_bytes = 3 * sizeof bytes;
    start((struct cluster_options){.nodes = 1});
    for (uint32_t i = 0; i < ELEMENTS; i++) {
        struct kv_slice name = kv_slice(&"123456"[i], 1);
        for (const char *key = "ghi"; *key != '\0'; key++)
            ask_args(1, KV_OP_HSET, (struct kv_slice[]){kv_slice(key, 1), name, value}, 3);
        ask_args(1, KV_OP_XADD, (struct kv_slice[]){kv_str("x"), name, name, value}, 4);
    }
    ask(1, "XADD x 7 a b");
    store_checkpoint(cluster_worker(cluster, 1)->store, NULL);
    run_for(KV_SECONDS(1));
    for (size_t i = 0; i < sizeof writes / sizeof *writes; i++) {
        const char *reply = ask(1, writes[i][0]);
        ck_assert_msg(strncmp(reply, writes[i][1], strlen(writes[i][1])) == 0, "%s: %s", writes[i][0], reply);
    }
    ck_assert_str_eq(ask(1, "HGET h 6"), "$1\r\nf\r\n");
    finish();
    server_limits = server_limits_default;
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

SHARED_START_MAIN("form limits", partitioned_options, packs_do_not_count_as_values_of_a_transaction,
                  a_search_keeps_no_decompressed_rows, the_upkeep_of_packs_and_blocks_does_not_count_as_writes,
                  a_write_keeps_no_value_that_it_only_replaces_or_deletes,
                  without_room_to_spill_a_command_keeps_no_more_than_its_working_memory,
                  a_listing_finds_each_flipped_bit_of_a_short_header)
