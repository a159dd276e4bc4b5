/* WATCH of missing keys, whose leaders keep tokens for them. */
#include "tests/unit/sim/transactions.h"

static struct kv_txn_condition watch(uint32_t node, const char *key)
{
    struct resp_value v[4];
    ask_args(node, KV_OP_TXWATCH, (struct kv_slice[]){kv_str(key)}, 1);
    struct kv_slice reply = kv_buf_slice(&last.text);
    for (int i = 0; i < 4; i++) ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &v[i]), KV_OK);
    return (struct kv_txn_condition){.test = (enum kv_txn_test)v[1].number,
                                     .key = kv_str(key),
                                     .version = {(uint32_t)v[2].number, (uint64_t)v[3].number}};
}

static void send_watched(uint32_t node, struct kv_txn_condition c, const char *text, struct answer *a)
{
    options = (struct kv_txn_body){.conditions = &c, .condition_count = 1};
    send_txn(node, text, a);
    options = (struct kv_txn_body){};
}

static bool runs(uint32_t node, struct kv_txn_condition c, const char *text)
{
    send_watched(node, c, text, &last);
    const char *reply = wait_for(&last);
    ck_assert_msg(last.err == KV_OK || last.err == KV_CONDITION, "%s", reply);
    return last.err == KV_OK;
}

static struct group *leader_group(const char *key)
{
    struct worker *w = cluster_worker(cluster, leader_of(key));
    struct partition *p = nullptr;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return group_of(p);
}

START_TEST(a_watch_writes_nothing)
{
    start_partitioned();
    struct group *g = leader_group("a");
    uint64_t applied = g->applied;
    struct kv_txn_condition c = watch(1, "a");
    for (uint32_t node = 1; node <= 3; node++) ck_assert_uint_eq(watch(node, "a").version.index, c.version.index);
    ck_assert_uint_eq(g->applied, applied);
    ck_assert(runs(2, c, "EXISTS a"));
    ck_assert(runs(3, c, "DEL b;DBSIZE"));
    run_ms(500);
    ck_assert_uint_eq(store_tally(g->w->store, g->id).bytes, 0);
    finish();
}
END_TEST

START_TEST(only_a_write_of_the_key_aborts)
{
    static const struct {
        const char *first, *second;
        bool runs;
    } stories[] = {
        {"SET b 1", "DEL b", true},     {"DEL a", "EXPIRE a 5", true},
        {"SET b 1", "FLUSHDB", true},   {"SET a 1", "GET a", false},
        {"SET a 1", "DEL a", false},    {"MSET a 1 z 1", "DEL a z", false},
        {"RPUSH a 1", "LPOP a", false}, {"SET a 1 PX 1", "GET b", false},
        {"SET a 1", "FLUSHDB", false},  {"EVAL redis.call('set','a',1);redis.call('del','a') 0", "GET b", false}};
    start_partitioned();
    for (size_t i = 0; i < sizeof stories / sizeof stories[0]; i++) {
        for (uint32_t node = 1; node <= 3; node++) {
            ask(1, "DEL a");
            struct kv_txn_condition c = watch(node, "a");
            ask(2, stories[i].first);
            run_ms(600);
            ask(3, stories[i].second);
            (void)watch(1, "a"); /* Another client's WATCH must not revive the first. */
            ck_assert_msg(runs(node, c, node == 1 ? "INCR b" : "INCR z") == stories[i].runs, "%s", stories[i].first);
        }
    }
    ask(1, "SET a 1 PX 1");
    run_ms(5);
    struct kv_txn_condition expired = watch(1, "a");
    run_ms(1000);
    ck_assert(runs(1, expired, "SET a 2"));
    finish();
}
END_TEST

/* A writer holds the key "a" as a lock around its increment. The transaction overwrites the counter, so it must either
 * abort or come before the increment. */
START_TEST(a_key_that_comes_and_goes_beside_the_transaction_aborts_it)
{
    uint32_t outcomes[2] = {};
    struct answer exec = {}, writes[3] = {};
    start_partitioned();
    for (uint64_t delay_ns = 0; delay_ns < KV_MS(4); delay_ns += 50000) {
        uint32_t node = 1 + (uint32_t)(delay_ns / 50000 % 3);
        ask(1, "SET b 0");
        struct kv_txn_condition c = watch(node, "a");
        if (_i == 0) send_watched(node, c, "SET b 10", &exec);
        if (_i == 0) run_for(delay_ns);
        connection_number = 1;
        send_line(leader_of("a"), "SET a 1", &writes[0]);
        send_line(leader_of("a"), "INCR b", &writes[1]);
        send_line(leader_of("a"), "DEL a", &writes[2]);
        connection_number = 0;
        if (_i == 1) run_for(delay_ns);
        if (_i == 1) send_watched(node, c, "SET b 10", &exec);
        wait_for(&exec);
        wait_for(&writes[2]);
        ck_assert_str_eq(ask(1, "GET b"), exec.err == KV_OK ? "$2\r\n11\r\n" : "$1\r\n1\r\n");
        outcomes[exec.err == KV_OK]++;
    }
    ck_assert_uint_gt(outcomes[_i == 0], 0);
    kv_buf_free(&exec.text);
    for (int i = 0; i < 3; i++) kv_buf_free(&writes[i].text);
    finish();
}
END_TEST

START_TEST(an_earlier_member_of_the_batch_aborts_it)
{
    struct answer answers[4] = {};
    uint32_t ran = 0;
    start_partitioned();
    struct kv_txn_condition c = watch(1, "a");
    for (int i = 0; i < 4; i++) send_watched(1, c, "SET a 1;DEL a;INCR z", &answers[i]);
    for (int i = 0; i < 4; i++) {
        wait_for(&answers[i]);
        ran += answers[i].err == KV_OK;
        kv_buf_free(&answers[i].text);
    }
    ck_assert_uint_eq(ran, 1);
    finish();
}
END_TEST

START_TEST(a_lost_token_aborts)
{
    char key[16];
    server_limits.watched_keys = server_limits_least.watched_keys;
    start_partitioned();
    struct kv_txn_condition c = watch(1, "a");
    for (uint32_t i = 0; i < 2 * server_limits.watched_keys; i++) {
        if (i == server_limits.watched_keys) ck_assert(runs(1, c, "INCR b"));
        (void)snprintf(key, sizeof key, "b%u", i);
        (void)watch(1, key);
    }
    ck_assert(!runs(1, c, "INCR b"));

    c = watch(1, "a");
    uint32_t leader = leader_of("a"), other = 1 + leader % 3;
    sim_host_freeze(cluster_host(cluster, leader), KV_SECONDS(6));
    run_ms(4000);
    ask(other, "SET a 1");
    ask(other, "DEL a");
    run_ms(10000);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(!runs(node, c, "INCR b"));
    ck_assert(runs(1, watch(1, "a"), "INCR b"));
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("watch");
    TCase *tc = tcase_create("watch");
    tcase_set_timeout(tc, 60);
    share_start(tc, partitioned_options);
    tcase_add_test(tc, a_watch_writes_nothing);
    tcase_add_test(tc, only_a_write_of_the_key_aborts);
    tcase_add_loop_test(tc, a_key_that_comes_and_goes_beside_the_transaction_aborts_it, 0, 2);
    tcase_add_test(tc, an_earlier_member_of_the_batch_aborts_it);
    tcase_add_test(tc, a_lost_token_aborts);
    suite_add_tcase(s, tc);
    return unit_finish(s);
}
