/* Scripts in batches, as others see them: readers of other replicas, and subscribers. */
#include "tests/unit/sim/access/clients.h"
#include "tests/unit/sim/batch/scripts.h"

static struct group *replica_of_key(uint32_t node, const char *key)
{
    struct worker *w = cluster_worker(cluster, node);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return group_of(p);
}

static void connect_to_first_node(struct test_socket *s)
{
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    socket_open(s, CLUSTER_RESP_PORT);
    redis_text(s, "SELECT t");
}

/* A follower may have shown the write to a linearizable read. */
START_TEST(a_script_sees_what_is_committed_but_not_applied)
{
    static const char get[] = "return redis.call('get', KEYS[1])";
    struct answer write = {0}, read = {0};
    start_partitioned();
    teach(get);
    ask(1, "SET a old");
    uint32_t leader = leader_of("a");
    struct group *g = replica_of_key(leader, "a"), *follower = replica_of_key(leader % 3 + 1, "a");
    g->fetching = true; /* as if rows were cold */
    send_args(leader, KV_OP_SET, (struct kv_slice[]){kv_str("a"), kv_str("new")}, 2, &write);
    RUN_UNTIL(follower->applied > g->applied)
    send_script(leader, KV_OP_EVAL_RO, get, "a", &read);
    run_for(KV_MS(5));
    g->fetching = false;
    ck_assert_str_eq(wait_for(&read), "$3\r\nnew\r\n");
    ck_assert_str_eq(wait_for(&write), "+OK\r\n");
    kv_buf_free(&read.text);
    kv_buf_free(&write.text);
    finish_alike();
}
END_TEST

static void expect_receivers(uint32_t node, const char *reply)
{
    static const char publish[] = "redis.call('incr', KEYS[1]) return redis.call('publish', 'news', 'x')";
    for (const char *const *key = (const char *const[]){"a", "i", "z", NULL}; *key != NULL; key++)
        ck_assert_str_eq(ask_script(node, KV_OP_EVAL, publish, *key), reply);
}

START_TEST(publish_counts_the_subscribers_of_the_clients_node)
{
    struct test_socket s;
    start_partitioned();
    connect_to_first_node(&s);
    expect_receivers(1, ":0\r\n");
    kv_buf_printf(&s.out, "SUBSCRIBE news other\r\nPSUBSCRIBE n* x*\r\nSSUBSCRIBE news\r\n");
    socket_flush(&s);
    run_for(KV_MS(10));
    expect_receivers(1, ":2\r\n");
    expect_receivers(2, ":0\r\n");
    for (int i = 0; i < 200; i++) kv_buf_printf(&s.out, "SUBSCRIBE %0100d\r\n", i); /* too many to send along */
    socket_flush(&s);
    run_for(KV_MS(50));
    expect_receivers(1, ":2\r\n");
    ck_assert_str_eq(ask(1, "GET z"), "$1\r\n4\r\n");
    socket_close(&s);
    finish_alike();
}
END_TEST

static void listen_to_key(struct test_socket *s)
{
    connect_to_first_node(s);
    redis_text(s, "CONFIG SET notify-keyspace-events KAn");
    kv_buf_printf(&s->out, "PSUBSCRIBE __keyspace@*__:a\r\n");
    socket_flush(s);
    run_for(KV_SECONDS(1));
    kv_buf_clear(&s->in);
}

static void expect_events(struct test_socket *s, const char *expected)
{
    struct kv_buf names = {0};
    struct resp_value v;
    run_for(KV_MS(100));
    struct kv_slice rest = kv_buf_slice(&s->in);
    for (int i = 1; resp_next(&rest, SIZE_MAX, &v) == KV_OK; i++)
        if (i % 5 == 0) kv_buf_printf(&names, "%.*s ", (int)v.text.size, v.text.data);
    kv_buf_append_u8(&names, 0);
    ck_assert_str_eq((const char *)names.data, expected);
    kv_buf_free(&names);
    socket_close(s);
}

START_TEST(a_key_is_new_only_after_it_was_deleted)
{
    static const char flip[] = "return redis.call('del', KEYS[1]) == 1 and 0 or redis.call('incr', KEYS[1])";
    struct answer answers[4] = {0};
    struct test_socket s;
    start_partitioned();
    teach(flip);
    listen_to_key(&s);
    ask_script(leader_of("a"), KV_OP_EVAL, flip, "b"); /* which may first ask partition 0 about its scripts */
    for (int i = 0; i < 4; i++) send_script(leader_of("a"), KV_OP_EVAL, flip, "a", &answers[i]);
    for (int i = 0; i < 4; i++) ck_assert_int_eq(number_of(&answers[i]), i % 2 == 0);
    expect_events(&s, "new incrby del new incrby del ");
    finish_alike();
}
END_TEST

START_TEST(a_key_is_new_only_after_it_was_deleted_across_partitions)
{
    struct answer answers[4] = {0};
    struct test_socket s;
    start_partitioned();
    listen_to_key(&s);
    for (int i = 0; i < 4; i++) send_txn(1, i % 2 == 0 ? "INCR a;INCR z" : "DEL a;INCR z", &answers[i]);
    for (int i = 0; i < 4; i++) {
        char expected[32];
        (void)snprintf(expected, sizeof expected, "*2\r\n:1\r\n:%d\r\n", i + 1);
        ck_assert_str_eq(wait_for(&answers[i]), expected);
        kv_buf_free(&answers[i].text);
    }
    expect_events(&s, "new incrby del new incrby del ");
    finish_alike();
}
END_TEST

/* The tracker's script and the other client's wait together behind a first one, and so share an entry. */
START_TEST(a_script_hides_no_change_from_its_tracking_client)
{
    static const char store[] = "return redis.call('set', KEYS[1] .. 'x', 1)";
    static const char *const modes[] = {"CLIENT TRACKING ON", "CLIENT TRACKING ON NOLOOP", "CLIENT TRACKING ON BCAST"};
    struct answer first = {0}, other = {0};
    struct test_socket s;
    start_partitioned();
    teach(INCR);
    teach(store);
    connect_to_first_node(&s);
    kv_buf_printf(&s.out, "HELLO 3\r\n");
    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++) {
        kv_buf_printf(&s.out, "CLIENT TRACKING OFF\r\n%s\r\nGET ax\r\nGET bx\r\n", modes[i]);
        socket_flush(&s);
        run_for(KV_SECONDS(3));
        send_script(1, KV_OP_EVAL, INCR, "c", &first);
        kv_buf_printf(&s.out, "EVAL \"%s\" 1 b\r\n", store);
        socket_flush(&s);
        send_script(1, KV_OP_EVAL, store, "a", &other);
        RUN_UNTIL(socket_has(&s, "\nax\r\n") && socket_has(&s, "\nbx\r\n") && first.done && other.done)
    }
    kv_buf_free(&first.text);
    kv_buf_free(&other.text);
    socket_close(&s);
    finish_alike();
}
END_TEST

/* Whether a null invalidation follows the reply, which must have the value of the key "u". */
static bool is_flushed_after(struct test_socket *s, const char *commands)
{
    kv_buf_printf(&s->out, "%s\r\n", commands);
    socket_flush(s);
    RUN_UNTIL(socket_has(s, "\nvalue\r\n"))
    run_for(KV_MS(100));
    return socket_has(s, "value\r\n>2\r\n$10\r\ninvalidate\r\n_\r\n");
}

/* The declared keys lie in each partition, so that the script runs on this node and on others. */
START_TEST(a_read_of_an_undeclared_key_empties_the_cache)
{
#define READ_U "EVAL_RO \"return redis.call('get', 'u')\" "
    static const char *const undeclared[] = {READ_U "0",
                                             READ_U "1 a",
                                             READ_U "1 i",
                                             READ_U "1 z",
                                             "SORT_RO list BY nosort GET *",
                                             "MULTI\r\n" READ_U "1 z\r\nEXEC"};
    static const char *const declared[] = {READ_U "1 u", READ_U "2 a u", "MULTI\r\nDBSIZE\r\nGET u\r\nEXEC",
                                           "EVAL \"redis.call('set', 'x', 1) return redis.call('get', 'u')\" 1 u"};
    struct test_socket s;
    start_partitioned();
    ask(1, "SET u value");
    ask(1, "RPUSH list u");
    connect_to_first_node(&s);
    kv_buf_printf(&s.out, "HELLO 3\r\nCLIENT TRACKING ON\r\n");
    socket_flush(&s);
    run_for(KV_SECONDS(3));
    for (int is_away = 0; is_away < 2; is_away++) {
        for (int tries = 0; leader_of("u") == 0 || (leader_of("u") != 1) != is_away; tries++) {
            ck_assert_int_lt(tries, 200);
            if (leader_of("u") != 0) cluster_transfer(cluster, leader_of("u"));
            run_for(KV_SECONDS(3));
        }
        for (size_t i = 0; i < sizeof undeclared / sizeof undeclared[0]; i++)
            ck_assert_msg(is_flushed_after(&s, undeclared[i]), "%s", undeclared[i]);
        for (size_t i = 0; i < sizeof declared / sizeof declared[0]; i++)
            ck_assert_msg(!is_flushed_after(&s, declared[i]), "%s", declared[i]);
    }
    ck_assert(!is_flushed_after(&s, "CLIENT TRACKING ON OPTIN\r\n" READ_U "0"));
    ck_assert(is_flushed_after(&s, "CLIENT CACHING YES\r\n" READ_U "0"));
    ck_assert(!is_flushed_after(&s, "CLIENT TRACKING OFF\r\nCLIENT TRACKING ON BCAST\r\n" READ_U "0"));
    socket_close(&s);
    finish_alike();
}
END_TEST

START_TEST(a_listing_sees_the_scripts_before_it_in_its_pipeline)
{
    static const char set[] = "return redis.call('set', ARGV[1], 1)", count[] = "return #redis.call('keys', '*')",
                      flush[] = "return redis.call('flushdb')";
    struct test_socket s;
    start_partitioned();
    teach(set);
    teach(count);
    teach(flush);
    connect_to_first_node(&s);
    for (int i = 0; i < 24; i++) {
        bool flushes = i % 2 == 0;
        const char *declared = (const char *[]){"0", "1 a", "1 z", "2 a z"}[i / 2 % 4];
        kv_buf_printf(&s.out, "EVAL \"%s\" %s %cnew\r\nEVAL \"%s\" %s\r\nPING\r\n", set, declared, "aiz"[i / 8],
                      flushes ? flush : count, declared);
        socket_flush(&s);
        RUN_UNTIL(socket_has(&s, "PONG"))
        ck_assert_msg(socket_has(&s, flushes ? "+OK\r\n+OK\r\n" : "+OK\r\n:1\r\n"), "round %d", i);
        ck_assert_str_eq(ask(1, "DBSIZE"), flushes ? ":0\r\n" : ":1\r\n");
        ask(1, "FLUSHDB");
    }
    socket_close(&s);
    finish_alike();
}
END_TEST

SHARED_START_MAIN("batch_observers", partitioned_options, a_script_hides_no_change_from_its_tracking_client,
                  a_read_of_an_undeclared_key_empties_the_cache, a_listing_sees_the_scripts_before_it_in_its_pipeline,
                  a_script_sees_what_is_committed_but_not_applied, publish_counts_the_subscribers_of_the_clients_node,
                  a_key_is_new_only_after_it_was_deleted, a_key_is_new_only_after_it_was_deleted_across_partitions)
