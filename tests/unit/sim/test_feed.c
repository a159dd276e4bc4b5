/* Change feeds in a cluster without random faults: which events there are, and what becomes of a cursor. */
#include "server/keys/feed/watch.h"
#include "storage/store/store_iterator.h"
#include "tests/unit/sim/transactions.h"

enum { HOUR_MS = 3600000 };
static struct kv_buf cursor, seen;
static bool has_version_fallen; /* from one event to the next, in the last read */

static void set_feed(uint64_t feed_ms)
{
    struct kv_keyspace k = *keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    k.name = kv_str("t");
    k.alters_feed = true;
    k.feed_ms = feed_ms;
    define_keyspace(KV_OP_KSALTER, &k);
    run_for(KV_MS(300));
}

static void ignore(void *context)
{
    (void)context;
}

/* Reads up to `limit` events from `cursor` on, and moves it. Returns them as text, or the name of the error. */
static const char *read_some(uint32_t node, uint32_t limit)
{
    struct feed_watch_options o = {.keyspace = defaults.keyspace, .cursor = kv_buf_slice(&cursor), .ready = ignore};
    struct feed_watch *watch = NULL;
    struct kv_event e;
    const char *why;
    enum kv_err err = feed_watch_open(cluster_worker(cluster, node), &o, &watch, &why);
    struct kv_version version = {0};
    kv_buf_clear(&seen);
    has_version_fallen = false;
    for (int idle_ms = 0; (err == KV_OK || err == KV_BUSY) && limit > 0 && idle_ms < 200;) {
        err = feed_watch_next(watch, &e);
        idle_ms = err == KV_OK ? 0 : idle_ms + 1;
        if (err != KV_OK) {
            run_for(KV_MS(1));
            continue;
        }
        has_version_fallen |= kv_version_cmp(e.version, version) < 0;
        version = e.version;
        kv_buf_printf(&seen, "%s ", kv_event_type_text(e.type));
        kv_buf_append_slice(&seen, e.key);
        if (e.has_value) kv_buf_printf(&seen, "=%.*s", (int)e.value.size, (const char *)e.value.data);
        kv_buf_append_u8(&seen, ';');
        limit--;
    }
    bool is_good = err == KV_OK || err == KV_BUSY;
    if (is_good) kv_buf_clear(&cursor);
    if (is_good) ck_assert(feed_watch_cursor(watch, &cursor));
    feed_watch_close(watch);
    kv_buf_append_u8(&seen, 0);
    return is_good ? (const char *)seen.data : kv_err_name(err);
}

static const char *read_all(uint32_t node)
{
    return read_some(node, UINT32_MAX);
}

static void start_from_now(void)
{
    kv_buf_clear(&cursor);
    ck_assert_str_eq(read_all(1), "");
}

static void start_feed(uint64_t feed_ms)
{
    start_partitioned();
    kv_buf_clear(&cursor);
    ck_assert_str_eq(read_all(1), "NO_FEED");
    set_feed(feed_ms);
    start_from_now();
}

static void finish_feed(void)
{
    finish();
    kv_buf_free(&cursor);
    kv_buf_free(&seen);
}

static void reshape(enum kv_op op, const char *key)
{
    send_reshape(1, op, key, &last);
    const char *reply = wait_for(&last);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    run_for(KV_MS(500));
}

static uint32_t spans(void)
{
    struct kv_cursor c;
    ck_assert_int_eq(kv_cursor_decode(kv_buf_slice(&cursor), &c), KV_OK);
    uint32_t count = c.count;
    kv_cursor_free(&c);
    return count;
}

static uint32_t feed_rows(uint32_t node)
{
    struct store_iterator it;
    struct store_row row;
    uint32_t count = 0;
    store_iterator_open(&it, cluster_worker(cluster, node)->store, STORE_FEED, (struct kv_range){0}, STORE_ASCENDING);
    while (store_iterator_next(&it, &row) == KV_OK) count++;
    store_iterator_close(&it);
    return count;
}

START_TEST(building_a_rank_tree_is_no_event)
{
    start_feed(HOUR_MS);
    ck_assert_str_eq(ask(1, "ZADD k 1 a 2 b 3 c"), ":3\r\n");
    ck_assert_str_eq(read_all(1), "put k;");
    server_limits.rank_leaf_members = 2; /* so the set lacks a tree */
    ck_assert_str_eq(ask(1, "KVRANKSTEP k"), "+OK\r\n");
    ck_assert_str_eq(read_all(1), "");
    finish_feed();
    server_limits = server_limits_default;
}
END_TEST

START_TEST(only_changes_are_events)
{
    start_feed(HOUR_MS);
    defaults.sequence = 7;
    ask(1, "INCR a");
    ask(2, "INCR a"); /* a repeat */
    defaults.sequence = 0;
    ask(1, "SETNX a 5");
    ask(1, "DEL b");
    ask(1, "TXWATCH c");
    options.flags = KV_TXN_ROLLBACK;
    ask_txn(1, "SET z x;INCR z;SET a lost");
    ask_txn(1, "SET d unseen;DEL d");
    ask_txn(1, "SET d unseen;DEL d;GET z");
    ask(1, "RPUSH b x y");
    ask(1, "DEL b");
    ask(1, "SET c brief PX 50");
    run_for(KV_SECONDS(5));
    ck_assert_str_eq(read_all(2), "put a=1;put b;delete b;put c=brief;expire c;");

    ask_txn(1, "SET a 2;SET z 3");
    ck_assert_str_eq(read_all(3), "put a=2;put z=3;");
    char name[601] = "", want[1300];
    memset(name, 'n', sizeof name - 1);
    ask_args(1, KV_OP_INCR, (struct kv_slice[]){kv_str(name)}, 1);
    ask_args(1, KV_OP_DEL, (struct kv_slice[]){kv_str(name), kv_str(name)}, 2);
    (void)snprintf(want, sizeof want, "put %s=1;delete %s;", name, name);
    ck_assert_str_eq(read_all(2), want);
    ask(1, "FLUSHDB");
    ck_assert_str_eq(read_all(1), "flush ;flush ;flush ;");
    finish_feed();
}
END_TEST

START_TEST(a_cursor_follows_splits_and_merges_and_shrinks_again)
{
    start_feed(HOUR_MS);
    ask(1, "MSET a 1 e 1");
    ck_assert_str_eq(read_some(2, 1), "put a=1;"); /* inside an entry */
    reshape(KV_OP_KVSPLIT, "d");
    ask(1, "SET e 2");
    reshape(KV_OP_KVMERGE, "h");
    ask(1, "SET e 3");
    reshape(KV_OP_KVMERGE, "d");
    ask(1, "SET e 4");
    ck_assert_str_eq(read_all(3), "put e=1;put e=2;put e=3;put e=4;");
    ck_assert_uint_eq(spans(), 2);
    finish_feed();
}
END_TEST

START_TEST(a_thousand_reconnects_lose_and_repeat_nothing)
{
    start_feed(HOUR_MS);
    for (uint32_t i = 1; i <= 1000; i++) {
        ask(1 + i % 3, "INCR k");
        if (i % 200 == 0) reshape(i % 400 == 0 ? KV_OP_KVMERGE : KV_OP_KVSPLIT, "j");
    }
    for (uint32_t i = 1; i <= 1000; i++) {
        char want[32];
        (void)snprintf(want, sizeof want, "put k=%u;", i);
        ck_assert_str_eq(read_some(1 + i % 3, 1), want);
    }
    ck_assert_str_eq(read_all(1), "");
    finish_feed();
}
END_TEST

START_TEST(only_a_cursor_that_would_miss_something_expires)
{
    start_feed(2000);
    ask(1, "SET a 1");
    ck_assert_str_eq(read_all(1), "put a=1;");
    run_for(KV_SECONDS(5));
    ask(1, "SET a 2");
    ck_assert_str_eq(read_all(1), "put a=2;");
    ask(1, "SET a 3");
    run_for(KV_SECONDS(5));
    ck_assert_str_eq(read_all(1), "CURSOR_EXPIRED");
    ck_assert_uint_eq(feed_rows(2), 1); /* the header */

    start_from_now();
    reshape(KV_OP_KVSPLIT, "d");
    run_for(KV_SECONDS(5));
    ck_assert_str_eq(read_all(2), "CURSOR_EXPIRED");
    ck_assert_uint_eq(feed_rows(2), 0);
    finish_feed();
}
END_TEST

START_TEST(turning_a_feed_off_ends_its_cursors_for_good)
{
    start_feed(HOUR_MS);
    set_feed(0);
    ck_assert_str_eq(read_all(1), "NO_FEED");
    ask(1, "SET a unreported");
    set_feed(HOUR_MS);
    ask(1, "SET a 1");
    ck_assert_str_eq(read_all(1), "CURSOR_EXPIRED");
    start_from_now();
    ask(1, "SET a 2");
    set_feed(2 * (uint64_t)HOUR_MS);
    ck_assert_str_eq(read_all(2), "put a=2;");
    finish_feed();
}
END_TEST

START_TEST(a_forged_cursor_is_refused)
{
    start_feed(HOUR_MS);
    ask(1, "MSET a 1 b 2");
    struct kv_cursor c;
    ck_assert_int_eq(kv_cursor_decode(kv_buf_slice(&cursor), &c), KV_OK);
    static const struct {
        uint32_t epoch, cluster;
        uint64_t offset;
    } changes[] = {{.offset = 1}, {.offset = 1000}, {.epoch = 1}, {.cluster = 1}};
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        struct kv_span first = c.spans[0];
        struct kv_cursor forged = c;
        forged.cluster ^= changes[i].cluster;
        c.spans[0].epoch += changes[i].epoch;
        c.spans[0].offset += changes[i].offset;
        kv_buf_clear(&cursor);
        kv_cursor_encode(&forged, &cursor);
        c.spans[0] = first;
        ck_assert_str_eq(read_all(2), "BAD_ARGUMENT");
    }
    kv_cursor_free(&c);
    ask(1, "FEEDSYNC anything 9 0");
    ck_assert_int_eq(last.err, KV_DENIED);
    finish_feed();
}
END_TEST

START_TEST(a_batch_across_partitions_reports_each_write)
{
    static const char *const transactions[] = {"SET z 1;GET a", "DEL z;GET a", "SET z 2;GET a", "SET z 3;GET a"};
    struct answer answers[4] = {0};
    start_feed(HOUR_MS);
    for (int i = 0; i < 4; i++) send_txn(1, transactions[i], &answers[i]);
    ck_assert_str_eq(read_all(2), "put z=1;delete z;put z=2;put z=3;");
    ck_assert(!has_version_fallen);
    for (int i = 0; i < 4; i++) kv_buf_free(&answers[i].text);
    finish_feed();
}
END_TEST

SHARED_START_MAIN("feed", partitioned_options, only_changes_are_events, building_a_rank_tree_is_no_event,
                  a_batch_across_partitions_reports_each_write, a_cursor_follows_splits_and_merges_and_shrinks_again,
                  a_thousand_reconnects_lose_and_repeat_nothing, only_a_cursor_that_would_miss_something_expires,
                  turning_a_feed_off_ends_its_cursors_for_good, a_forged_cursor_is_refused)
