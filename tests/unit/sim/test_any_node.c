/* A command gives the same result through every node, at every read level. */
#include "tests/unit/sim/transactions.h"

enum { MEGABYTE = 1000000 };
static uint8_t megabyte[MEGABYTE];

/* `count` arguments that alternate between two; valid until the next call. */
static const struct kv_slice *alternate(struct kv_slice even, struct kv_slice odd, uint32_t count)
{
    static struct kv_slice args[KV_ARGS_MAX];
    for (uint32_t i = 0; i < count; i++) args[i] = i % 2 == 0 ? even : odd;
    return args;
}

START_TEST(reads_agree_at_every_level)
{
    static const char *const reads[] = {"GET a",          "GET gone",   "MGET a b gone c", "EXISTS a b gone a",
                                        "TOUCH a c",      "STRLEN b",   "GETRANGE a 0 1",  "TTL a",
                                        "TYPE c",         "BITCOUNT a", "LCS a {a}b",      "OBJECT ENCODING a",
                                        "KVGET a",        "KEYS *",     "DBSIZE",          "SCAN 0 COUNT 100",
                                        "SCAN 0 COUNT 1", "KSLIST",     "GETRANGE a x y"};
    start((struct cluster_options){.nodes = 5, .replicas = 3});
    ask(1, "MSET a one {a}b bone");
    ask(1, "SET b two");
    ask(1, "SET c three");
    for (size_t i = 0; i < sizeof reads / sizeof reads[0]; i++) {
        ask(1, "SET gone 1 PX 1");
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(300));
        struct kv_buf first = {0};
        for (uint32_t n = 0; n < 5 * 4; n++) {
            defaults.level = (enum kv_level)(KV_LEVEL_ANY - n / 5);
            const char *reply = ask(1 + n % 5, reads[i]);
            if (n == 0) kv_buf_append_slice(&first, kv_buf_slice(&last.text));
            ck_assert_msg(last.err == KV_OK && kv_slice_eq(kv_buf_slice(&first), kv_buf_slice(&last.text)),
                          "%s at node %u, %s: %s", reads[i], 1 + n % 5, kv_level_text(defaults.level), reply);
        }
        kv_buf_free(&first);
    }
    finish();
}
END_TEST

static void output_20_mib(void *context, struct config *c)
{
    (void)context;
    c->output_max = 20 << 20;
}

START_TEST(a_reply_may_exceed_a_frame)
{
    start((struct cluster_options){.nodes = 2, .tune = output_20_mib});
    struct kv_slice a = kv_str("a"), b = kv_str("b"), value = kv_slice(megabyte, MEGABYTE);
    for (size_t i = 0; i < MEGABYTE; i++) megabyte[i] = (uint8_t)(i % 251);
    ask_args(1, KV_OP_SET, alternate(a, value, 2), 2);
    ask_args(1, KV_OP_SET, alternate(b, value, 2), 2);
    struct kv_buf expected = {0};
    resp_put_array(&expected, 17);
    for (int i = 0; i < 17; i++) resp_put_bulk(&expected, value);
    kv_buf_append_u8(&expected, 0);
    for (uint32_t node = 1; node <= 2; node++) {
        ask_args(node, KV_OP_MGET, alternate(a, a, 17), 17);
        ck_assert(kv_slice_eq(kv_buf_slice(&last.text), kv_buf_slice(&expected)));
    }
    for (uint32_t n = 0; n < 3; n++) { /* in one partition through both nodes, then in two partitions */
        const char *why = ask_args(1 + n % 2, KV_OP_MGET, alternate(a, n < 2 ? a : b, 22), 22);
        ck_assert_int_eq(last.err, KV_TOO_BIG);
        ck_assert_ptr_nonnull(strstr(why, "limit.output"));
    }
    ck_assert_uint_eq(links_dropped, 0);
    kv_buf_free(&expected);
    finish();
}
END_TEST

START_TEST(the_most_arguments_are_forwarded)
{
    start((struct cluster_options){.nodes = 2});
    struct kv_slice key = kv_str("a");
    const struct kv_slice *args = alternate(key, key, KV_ARGS_MAX);
    ck_assert_str_eq(ask_args(3 - leader_of("a"), KV_OP_EXISTS, args, KV_ARGS_MAX), ":0\r\n");
    ck_assert_uint_eq(links_dropped, 0);
    finish();
}
END_TEST

START_TEST(large_entries_do_not_overflow_a_frame)
{
    start((struct cluster_options){.nodes = 2});
    const struct kv_slice *args = alternate(kv_str("a"), kv_slice(megabyte, MEGABYTE), 30);
    struct answer first = {0};
    send_args(leader_of("a"), KV_OP_MSET, args, 4, &first);
    ck_assert_str_eq(ask_args(leader_of("a"), KV_OP_MSET, args, 30), "+OK\r\n");
    ck_assert_str_eq(wait_for(&first), "+OK\r\n");
    ck_assert_uint_eq(links_dropped, 0);
    kv_buf_free(&first.text);
    finish();
}
END_TEST

enum {
    SPREAD = 300,  /* keys in slots of their own, mostly */
    TAGGED = 3000, /* keys in one slot */
    ALL = SPREAD + TAGGED
};

/* Counts the keys of one page, deletes the first of them, and returns the cursor. */
static uint64_t scan_page(uint32_t node, uint64_t cursor, uint32_t seen[ALL])
{
    char command[64];
    snprintf(command, sizeof command, "SCAN %llu COUNT 20", (unsigned long long)cursor);
    const char *reply = ask(node, command);
    ck_assert_msg(reply[0] == '*', "%s", reply);
    struct kv_slice in = kv_str(reply);
    struct resp_value v[3], key;
    for (int i = 0; i < 3; i++) ck_assert_int_eq(resp_next(&in, SIZE_MAX, &v[i]), KV_OK);
    cursor = strtoull((const char *)v[1].text.data, NULL, 10);
    ck_assert_int_lt(v[2].number, TAGGED / 2);
    ck_assert_uint_lt(cursor, UINT64_C(1) << 53); /* JavaScript clients keep it in a double */
    for (int i = 0; i < v[2].number; i++) {
        ck_assert_int_eq(resp_next(&in, SIZE_MAX, &key), KV_OK);
        seen[strtoul((const char *)key.text.data, NULL, 10)]++;
        if (i == 0) snprintf(command, sizeof command, "DEL %.*s", (int)key.text.size, (const char *)key.text.data);
    }
    if (v[2].number > 0) ck_assert_str_eq(ask(node, command), ":1\r\n");
    return cursor;
}

START_TEST(a_cursor_is_valid_on_every_node_and_after_a_restart)
{
    start((struct cluster_options){.nodes = 3});
    for (int i = 0; i < ALL; i++) {
        char command[32];
        snprintf(command, sizeof command, "SET %d%s v", i, i < SPREAD ? "" : "{tag}");
        ask(1, command);
    }
    uint32_t seen[ALL] = {0}, pages = 0;
    for (uint64_t cursor = 0; (cursor = scan_page(1 + pages % 3, cursor, seen)) != 0;) {
        ck_assert_uint_lt(++pages, 100);
        if (pages != 5) continue;
        for (uint32_t node = 1; node <= 3; node++) {
            cluster_crash(cluster, node, SIM_KILL);
            ck_assert(cluster_start(cluster, node));
        }
        sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    }
    ck_assert_uint_gt(pages, 10);
    for (int i = 0; i < ALL; i++) ck_assert_uint_eq(seen[i], 1);
    ck_assert_ptr_nonnull(strstr(ask(1, "SCAN 12345"), "invalid cursor"));
    finish();
}
END_TEST

START_TEST(copy_stays_in_its_keyspace)
{
    start((struct cluster_options){.nodes = 3});
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("db2"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 3});
    ask(1, "SET a 1");
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert_ptr_nonnull(strstr(ask(node, "COPY a b DB 0"), "another keyspace"));
        ck_assert_ptr_nonnull(strstr(ask(node, "COPY a b DB 2 replace db 0"), "another keyspace"));
        ck_assert_str_eq(ask(node, "COPY a b DB 2"), ":1\r\n");
        ck_assert_str_eq(ask(node, "GETDEL b"), "$1\r\n1\r\n");
    }
    finish();
}
END_TEST

/* The keyspace k has no number. */
START_TEST(copy_means_the_same_database_in_scripts_and_transactions)
{
    static const char *const names[] = {"db1", "k", "db3"};
    static const int numbers[] = {1, -1, 3};
    uint32_t ids[3];
    start((struct cluster_options){.nodes = 3});
    for (int i = 0; i < 3; i++) {
        defaults.keyspace = KV_KEYSPACE_DEFAULT;
        define_keyspace(
            KV_OP_KSCREATE,
            &(struct kv_keyspace){.name = kv_str(names[i]), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 3});
        ids[i] = defaults.keyspace;
    }
    for (int i = -1; i < 3; i++) {
        defaults.keyspace = i < 0 ? KV_KEYSPACE_DEFAULT : ids[i];
        ask(1, "SET a 1");
        for (int way = 0; way < 4 * 5; way++) {
            char text[80];
            int number = way / 4;
            bool is_own = number == (i < 0 ? 0 : numbers[i]);
            if (way % 4 < 2) (void)snprintf(text, sizeof text, "COPY a b DB %d REPLACE", number);
            else
                (void)snprintf(text, sizeof text, "EVAL return(redis.call('copy','a','b','db',%d,'replace')) %s",
                               number, way % 4 == 2 ? "1 a" : "0");
            const char *reply = (way % 4 == 1 ? ask_txn : ask)(1 + (uint32_t)way % 3, text);
            ck_assert_msg((strstr(reply, "-ERR") == NULL) == is_own, "%s in %u: %s", text, defaults.keyspace, reply);
            ck_assert_str_eq(ask(1, "DEL b"), is_own ? ":1\r\n" : ":0\r\n");
        }
    }
    finish();
}
END_TEST

UNIT_MAIN("any node", copy_means_the_same_database_in_scripts_and_transactions, reads_agree_at_every_level,
          a_reply_may_exceed_a_frame, the_most_arguments_are_forwarded, large_entries_do_not_overflow_a_frame,
          a_cursor_is_valid_on_every_node_and_after_a_restart, copy_stays_in_its_keyspace)
