/* Scripts at the leader of their partition, without faults: what they log, and how they meet other requests. */
#include "server/keys/feed/watch.h"
#include "tests/unit/sim/access/clients.h"
#include "tests/unit/sim/batch/scripts.h"

enum { MANY = 60 };
static struct answer answers[MANY];

static void expect_each_once(int count)
{
    bool was_seen[MANY + 1] = {false};
    for (int i = 0; i < count; i++) {
        int number = number_of(&answers[i]);
        ck_assert(number >= 1 && number <= count && !was_seen[number]);
        was_seen[number] = true;
    }
}

START_TEST(scripts_on_one_key_share_entries)
{
    start_partitioned();
    teach(INCR);
    uint64_t before = applied_at("a");
    for (uint32_t i = 0; i < MANY; i++) send_script(1 + i % 3, KV_OP_EVAL, INCR, "a", &answers[i]);
    expect_each_once(MANY);
    ck_assert_uint_le(applied_at("a") - before, 3);

    server_limits.batch_members = 10;
    before = applied_at("b");
    for (uint32_t i = 0; i < MANY; i++) send_script(1, KV_OP_EVAL, INCR, "b", &answers[i]);
    expect_each_once(MANY);
    ck_assert_uint_eq(applied_at("b") - before, MANY / 10);
    finish_alike();
}
END_TEST

START_TEST(a_member_that_fails_leaves_the_others_alone)
{
    static const char *const sources[] = {INCR, "redis.call('incr', KEYS[1]) return string.rep('x', 200)",
                                          "redis.call('incr', KEYS[1]) return redis.call('lpop', KEYS[1])", INCR};
    start_partitioned();
    for (int i = 0; i < 3; i++) teach(sources[i]);
    server_limits.txn_reply_bytes = 190;
    uint64_t before = applied_at("a");
    for (int i = 0; i < 4; i++) send_script(leader_of("a"), KV_OP_EVAL, sources[i], "a", &answers[i]);
    ck_assert_int_eq(number_of(&answers[0]), 1);
    ck_assert_ptr_nonnull(strstr(wait_for(&answers[1]), "(applied: no)"));
    ck_assert_ptr_nonnull(strstr(wait_for(&answers[2]), "WRONGTYPE")); /* and keeps its write */
    ck_assert_int_eq(number_of(&answers[3]), 3);
    ck_assert_uint_eq(applied_at("a") - before, 1);
    for (int i = 1; i <= 2; i++) kv_buf_free(&answers[i].text);
    finish_alike();
}
END_TEST

START_TEST(nothing_is_fetched)
{
    start_partitioned();
    server_limits.txn_read_bytes = 512;
    server_limits.txn_keys = 4;
    uint64_t before = applied_at("a");
    ask_script(1, KV_OP_EVAL, "for i = 1, 500 do redis.call('sadd', 'b', i) redis.call('rpush', 'c', i) end", "a");
    const char *source = "for i = 1, 50 do redis.call('set', 'd' .. i, i) end "
                         "return #redis.call('spop', 'b', 30) + redis.call('lrem', 'c', 0, 'none')";
    ck_assert_str_eq(ask_script(2, KV_OP_EVAL, source, "a"), ":30\r\n");
    ck_assert_uint_eq(applied_at("a") - before, 2);
    finish_alike();
}
END_TEST

START_TEST(the_keys_that_a_script_finds_are_limited)
{
    start_partitioned();
    server_limits.txn_keys = 4;
    server_limits.txn_found_keys = 20;
    const char *few = "for i = 1, 19 do redis.call('get', 'b' .. i) end " INCR;
    const char *many = "for i = 1, 20 do redis.call('get', 'b' .. i) end " INCR;
    for (uint32_t node = 1; node <= 3; node++) {
        ask_script(node, KV_OP_EVAL, many, "a");
        ck_assert_int_eq(last.err, KV_TOO_BIG);
        ck_assert_int_eq(last.applied, KV_APPLIED_NO);
    }
    uint64_t before = applied_at("a");
    ck_assert_str_eq(ask_script(1, KV_OP_EVAL, few, "a"), ":1\r\n");
    ck_assert_uint_eq(applied_at("a") - before, 1);
    finish_alike();
}
END_TEST

START_TEST(a_script_that_writes_nothing_logs_nothing)
{
    static const char get[] = "return redis.call('get', KEYS[1])";
    start_partitioned();
    ask(1, "SET a 1");
    uint64_t before = applied_at("a");
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert_str_eq(ask_script(node, KV_OP_EVAL_RO, get, "a"), "$1\r\n1\r\n");
        ck_assert_str_eq(ask_script(node, KV_OP_EVAL, get, "a"), "$1\r\n1\r\n");
        run_for(KV_SECONDS(4)); /* the lease ends */
    }
    ck_assert_uint_eq(applied_at("a"), before);

    defaults.sequence = 7; /* its client may send it again, and must get the same reply */
    ck_assert_str_eq(ask_script(1, KV_OP_EVAL, get, "a"), "$1\r\n1\r\n");
    defaults.sequence = 0;
    ask(1, "SET a 2 PX 20");
    defaults.sequence = 7;
    ck_assert_str_eq(ask_script(2, KV_OP_EVAL, get, "a"), "$1\r\n1\r\n");
    defaults.sequence = 0;

    before = applied_at("a");
    run_for(KV_MS(20));
    ck_assert_str_eq(ask_script(1, KV_OP_EVAL_RO, "return redis.call('exists', KEYS[1])", "a"), ":0\r\n");
    ck_assert_uint_gt(applied_at("a"), before); /* no later leader may find the key alive */
    finish_alike();
}
END_TEST

START_TEST(other_partitions_need_a_coordinator)
{
    start_partitioned();
    for (int n = 1; n <= 12; n++) {
        send_script(2, KV_OP_EVAL, "redis.call('incr', KEYS[1]) return redis.call('incr', 'z')", "a", answers);
        ck_assert_int_eq(number_of(answers), n);
    }
    ck_assert_str_eq(ask(1, "GET a"), "$2\r\n12\r\n");
    const char *lists = "redis.call('incr', KEYS[1]) return #redis.call('keys', '*')";
    ck_assert_str_eq(ask_script(3, KV_OP_EVAL, lists, "a"), ":2\r\n");
    ck_assert_str_eq(ask(1, "GET a"), "$2\r\n13\r\n");
    finish_alike();
}
END_TEST

START_TEST(the_leader_borrows_a_source)
{
    start_partitioned();
    uint32_t node = leader_of("a") % 3 + 1;
    ask_script(node, KV_OP_EVAL_RO, "return 5", "z"); /* which does not store it */
    ck_assert_str_eq(ask_script(node, KV_OP_EVALSHA, "4ca238f611c9d0ae4e9a75a5dbac22aedc379801", "a"), ":5\r\n");
    ck_assert_ptr_nonnull(strstr(ask_script(node, KV_OP_EVALSHA, "none", "a"), "NOSCRIPT"));
    finish_alike();
}
END_TEST

/* Each client sends its next request at once, so every kind always has some waiting. */
START_TEST(scripts_writes_and_locks_take_turns)
{
    enum { KINDS = 3, CLIENTS = 4 * KINDS };
    int done[KINDS] = {0}, total = 0;
    start_partitioned();
    teach(INCR);
    for (int i = 0; i < CLIENTS; i++) answers[i] = (struct answer){.done = true};
    for (int step = 0; step < 2000; step++) {
        for (int i = 0; i < CLIENTS; i++) {
            uint32_t node = 1 + (uint32_t)(i / KINDS % 3);
            if (!answers[i].done) continue;
            ck_assert_int_eq(answers[i].err, KV_OK);
            done[i % KINDS]++;
            total++;
            if (i % KINDS == 0) send_script(node, KV_OP_EVAL, INCR, "a", &answers[i]);
            else if (i % KINDS == 1) send_args(node, KV_OP_INCR, (struct kv_slice[]){kv_str("a")}, 1, &answers[i]);
            else send_txn(node, "INCR a;INCR z", &answers[i]);
        }
        run_for(KV_MS(1) / 4);
    }
    for (int kind = 0; kind < KINDS; kind++) ck_assert_int_gt(done[kind], total / 20);
    for (int i = 0; i < CLIENTS; i++) {
        wait_for(&answers[i]);
        kv_buf_free(&answers[i].text);
    }
    send_script(1, KV_OP_EVAL, INCR, "a", answers);
    ck_assert_int_eq(number_of(answers), total + 1);
    finish_alike();
}
END_TEST

START_TEST(a_batch_behind_a_write_to_its_key_runs_again)
{
    start_partitioned();
    teach(INCR);
    uint32_t leader = leader_of("a");
    uint64_t before = applied_at("a");
    send_args(leader, KV_OP_INCR, (struct kv_slice[]){kv_str("a")}, 1, &answers[0]);
    run_for(KV_MS(1) / 4);
    send_script(leader, KV_OP_EVAL, INCR, "a", &answers[1]);
    ck_assert_int_eq(number_of(&answers[0]), 1);
    ck_assert_int_eq(number_of(&answers[1]), 2);
    ck_assert_uint_eq(applied_at("a") - before, 3);
    finish_alike();
}
END_TEST

START_TEST(pipelined_msets_and_dels_of_one_partition_share_commits)
{
    struct test_socket s;
    struct kv_buf expected = {0};
    start_partitioned();
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    socket_open(&s, CLUSTER_RESP_PORT);
    redis_text(&s, "SELECT t");
    ck_assert(leader_of("a") != 1 || leader_of("z") != 1); /* so that one pipeline is sent to its home */
    for (const char *key = "a"; key != NULL; key = *key == 'a' ? "z" : NULL) {
        uint64_t began_ns = sim_now_ns(sim);
        kv_buf_clear(&expected);
        for (int i = 0; i < 20; i++) {
            kv_buf_printf(&s.out, "DEL %s0 %s1 %s2\r\nMSET %s0 v %s1 %d\r\n", key, key, key, key, key, i);
            kv_buf_printf(&expected, ":%d\r\n+OK\r\n", i == 0 ? 0 : 2);
        }
        kv_buf_printf(&s.out, "GET %s1\r\n", key);
        kv_buf_printf(&expected, "$2\r\n19\r\n");
        socket_flush(&s);
        RUN_UNTIL(s.in.size >= expected.size)
        ck_assert(kv_slice_eq(kv_buf_slice(&s.in), kv_buf_slice(&expected)));
        ck_assert_uint_le(sim_now_ns(sim) - began_ns, KV_MS(8)); /* A simulated sync takes 1 ms. */
    }
    kv_buf_free(&expected);
    socket_close(&s);
    finish_alike();
}
END_TEST

START_TEST(a_large_pipelined_mset_of_one_partition_is_no_transaction)
{
    struct test_socket s;
    server_limits.batch_bytes = 200;
    server_limits.txn_write_bytes = 400;
    start_partitioned();
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    socket_open(&s, CLUSTER_RESP_PORT);
    redis_text(&s, "SELECT t");
    for (int i = 0; i < 3; i++) kv_buf_printf(&s.out, "MSET a0 %0300d a1 %0300d\r\n", i, i);
    socket_flush(&s);
    struct kv_slice expected = kv_str("+OK\r\n+OK\r\n+OK\r\n");
    RUN_UNTIL(s.in.size >= expected.size)
    ck_assert(kv_slice_eq(kv_buf_slice(&s.in), expected));
    socket_close(&s);
    finish_alike();
}
END_TEST

START_TEST(a_pipeline_joins_a_batch_and_keeps_its_order)
{
    struct test_socket s;
    struct kv_buf expected = {0};
    start_partitioned();
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    teach(INCR);
    socket_open(&s, CLUSTER_RESP_PORT);
    redis_text(&s, "SELECT t");
    for (int round = 0, n = 0; round < 2; round++) {
        uint64_t before = applied_at("a");
        kv_buf_clear(&expected);
        for (int i = 0; i < 12; i++) {
            bool is_far = round == 1 && i % 5 == 1;
            kv_buf_printf(&s.out, "EVAL \"%s" INCR "\" 1 a\r\n", is_far ? "redis.call('incr', 'z') " : "");
            kv_buf_printf(&expected, ":%d\r\n", ++n);
        }
        kv_buf_printf(&s.out, "INCR a\r\n");
        kv_buf_printf(&expected, ":%d\r\n", ++n);
        /* The network may cut the pipeline, so no batch begins before all of it has arrived. */
        struct worker *leader = cluster_worker(cluster, leader_of("a"));
        if (round == 0)
            leader->txn->pacing.lanes[TXN_LANE_CHEAP].rest_until_ns = worker_event_now_ns(leader) + KV_MS(5);
        socket_flush(&s);
        RUN_UNTIL(s.in.size >= expected.size)
        ck_assert(kv_slice_eq(kv_buf_slice(&s.in), kv_buf_slice(&expected)));
        if (round == 0) ck_assert_uint_eq(applied_at("a") - before, 1);
    }
    kv_buf_free(&expected);
    socket_close(&s);
    finish_alike();
}
END_TEST

/* The first needs two phases, and is still under way when the others come. */
START_TEST(a_refused_script_lets_no_later_one_overtake)
{
    static const char push[] = "return redis.call('rpush', 'z', ARGV[1])";
    struct test_socket s;
    start_partitioned();
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    teach(push);
    socket_open(&s, CLUSTER_RESP_PORT);
    redis_text(&s, "SELECT t");
    kv_buf_clear(&s.in);
    cluster_worker(cluster, 1)->txn->pacing.lanes[TXN_LANE_SLOW].rest_until_ns = UINT64_MAX;
    kv_buf_printf(&s.out, "EVAL \"%s\" 2 a k first\r\n", push);
    socket_flush(&s);
    run_for(KV_MS(50));
    kv_buf_printf(&s.out, "*4\r\n$4\r\nEVAL\r\n$8\r\nreturn 1\r\n$1\r\n1\r\n$70000\r\n%070000d\r\n", 0);
    kv_buf_printf(&s.out, "EVAL \"%s\" 1 z third\r\n", push);
    socket_flush(&s);
    run_for(KV_MS(50));
    cluster_worker(cluster, 1)->txn->pacing.lanes[TXN_LANE_SLOW].rest_until_ns = 0;
    RUN_UNTIL(socket_has(&s, ":1\r\n") && socket_has(&s, ":2\r\n"))
    ck_assert(socket_has(&s, "-ERR"));
    ck_assert_str_eq(ask(1, "LRANGE z 0 -1"), "*2\r\n$5\r\nfirst\r\n$5\r\nthird\r\n");
    socket_close(&s);
    finish_alike();
}
END_TEST

START_TEST(waiting_scripts_keep_no_loop_busy)
{
    start_partitioned();
    teach(INCR);
    uint32_t leader = leader_of("a");
    const struct worker *w = cluster_worker(cluster, leader);
    for (uint32_t node = 1; node <= 3; node++)
        if (node != leader) sim_host_pause(cluster_host(cluster, node), KV_MS(50));
    uint64_t turns = w->turns;
    for (int i = 0; i < 2; i++, run_for(KV_MS(20))) send_script(leader, KV_OP_EVAL, INCR, "a", &answers[i]);
    ck_assert(!answers[0].done);
    ck_assert_uint_lt(w->turns - turns, 40);
    expect_each_once(2);
    finish_alike();
}
END_TEST

START_TEST(a_version_stands_for_one_value)
{
    static const char blind[] = "redis.call('incr','a')";
    char text[64];
    start_partitioned();
    teach(blind);
    (void)snprintf(text, sizeof text, "EVAL %s 1 a;GET a", blind);
    options.flags = KV_TXN_VERSIONS;
    for (int i = 0; i < 2; i++) send_txn(leader_of("a"), text, &answers[i]);
    ck_assert_str_ne(strrchr(wait_for(&answers[0]), '$'), strrchr(wait_for(&answers[1]), '$'));
    for (int i = 0; i < 2; i++) kv_buf_free(&answers[i].text);
    finish_alike();
}
END_TEST

START_TEST(scripts_that_return_versions_of_different_keys_share_an_entry)
{
    static const char blind[] = "return(redis.call('incr',KEYS[1]))";
    char text[64];
    start_partitioned();
    teach(blind);
    uint64_t before = applied_at("a");
    options.flags = KV_TXN_ROLLBACK | KV_TXN_VERSIONS | KV_TXN_RECEIPT; /* as POST /v1/txn */
    for (int i = 0; i < MANY; i++) {
        (void)snprintf(text, sizeof text, "EVAL %s 1 a%d", blind, i);
        send_txn(leader_of("a"), text, &answers[i]);
    }
    for (int i = 0; i < MANY; i++) {
        ck_assert_ptr_nonnull(strstr(wait_for(&answers[i]), "*1\r\n*2\r\n:1\r\n"));
        kv_buf_free(&answers[i].text);
    }
    ck_assert_uint_le(applied_at("a") - before, 2);
    finish_alike();
}
END_TEST

START_TEST(a_slow_script_does_not_wait_until_its_deadline)
{
    start_partitioned();
    teach(INCR);
    uint32_t leader = leader_of("a");
    struct worker *w = cluster_worker(cluster, leader);
    uint64_t began_ns = env_now_ns(w->env);
    defaults.deadline_ms = 2000;
    w->txn->pacing.lanes[TXN_LANE_SLOW].rest_until_ns = began_ns + KV_MS(1800);
    send_script(leader % 3 + 1, KV_OP_EVAL, INCR, "a", answers); /* slow, as it has never run */
    run_for(KV_MS(100));
    ck_assert(!answers[0].done);
    ck_assert_int_eq(number_of(answers), 1);
    ck_assert_uint_lt(env_now_ns(w->env) - began_ns, KV_MS(1000));
    finish_alike();
}
END_TEST

static void ignore(void *context)
{
    (void)context;
}

static enum kv_event_type next_event(struct feed_watch *watch)
{
    struct kv_event e;
    RUN_UNTIL(feed_watch_next(watch, &e) == KV_OK)
    return e.type;
}

START_TEST(a_feed_gets_the_events_of_each_member)
{
    static const char flip[] = "return redis.call('del', KEYS[1]) == 1 and 0 or redis.call('incr', KEYS[1])";
    struct feed_watch *watch;
    const char *why;
    start_partitioned();
    struct kv_keyspace k = *keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    k.name = kv_str("t");
    k.alters_feed = true;
    k.feed_ms = 3600000;
    define_keyspace(KV_OP_KSALTER, &k);
    run_for(KV_MS(300));
    struct feed_watch_options o = {.keyspace = defaults.keyspace, .ready = ignore};
    ck_assert_int_eq(feed_watch_open(cluster_worker(cluster, 1), &o, &watch, &why), KV_OK);
    for (int ms = 0; ms < 100; ms++, run_for(KV_MS(1))) (void)feed_watch_next(watch, &(struct kv_event){0});
    teach(flip);
    uint64_t before = applied_at("a");
    for (int i = 0; i < 4; i++) send_script(leader_of("a"), KV_OP_EVAL, flip, "a", &answers[i]);
    for (int i = 0; i < 4; i++) ck_assert_int_eq(number_of(&answers[i]), i % 2 == 0);
    ck_assert_uint_eq(applied_at("a") - before, 1);
    for (int i = 0; i < 4; i++) ck_assert_int_eq(next_event(watch), i % 2 == 0 ? KV_EVENT_PUT : KV_EVENT_DELETE);
    feed_watch_close(watch);
    finish_alike();
}
END_TEST

SHARED_START_MAIN("batch", partitioned_options, scripts_on_one_key_share_entries,
                  a_member_that_fails_leaves_the_others_alone, nothing_is_fetched,
                  a_script_that_writes_nothing_logs_nothing, other_partitions_need_a_coordinator,
                  the_leader_borrows_a_source, scripts_writes_and_locks_take_turns,
                  a_batch_behind_a_write_to_its_key_runs_again, a_pipeline_joins_a_batch_and_keeps_its_order,
                  a_version_stands_for_one_value, scripts_that_return_versions_of_different_keys_share_an_entry,
                  a_feed_gets_the_events_of_each_member, waiting_scripts_keep_no_loop_busy,
                  a_refused_script_lets_no_later_one_overtake, a_slow_script_does_not_wait_until_its_deadline,
                  the_keys_that_a_script_finds_are_limited, pipelined_msets_and_dels_of_one_partition_share_commits,
                  a_large_pipelined_mset_of_one_partition_is_no_transaction)
