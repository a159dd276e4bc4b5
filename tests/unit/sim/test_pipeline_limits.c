/* A command among a pipeline's writes gets the reply that it would get alone, also if that is long. */
#include "tests/unit/sim/batch/scripts.h"
#include "tests/unit/sim/redis_clients.h"

#define SCRIPT "EVAL \"return 1\" 1 k\n"

static uint32_t leader, follower;
static struct kv_buf value, commands, replies;

static void tune(void *context, struct config *c)
{
    keep_placement(context, c);
    c->output_max = 4 << 20;
}

static void begin(size_t value_bytes)
{
    start((struct cluster_options){.nodes = 3, .partitions = 1, .tune = tune});
    clients_begin();
    teach("return 1");
    leader = leader_of("k");
    follower = 1 + leader % 3;
    while (value.size < value_bytes) kv_buf_append_u8(&value, (uint8_t)('a' + value.size % 23));
    ck_assert_str_eq(ask_args(follower, KV_OP_SET, (struct kv_slice[]){kv_str("k"), kv_buf_slice(&value)}, 2),
                     "+OK\r\n");
    run_ms(500); /* its session is announced */
}

static void add(const char *command, const char *reply)
{
    kv_buf_append_text(&commands, command);
    kv_buf_append_text(&replies, reply);
}

static void add_get(void)
{
    kv_buf_append_text(&commands, "GET k\n");
    resp_put_bulk(&replies, kv_buf_slice(&value));
}

static void send_all(struct client *c)
{
    kv_buf_append_u8(&commands, 0);
    say(c, (const char *)commands.data);
    kv_buf_free(&commands);
}

static void expect_all(struct client *c)
{
    RUN_UNTIL(c->in.size >= replies.size || has(c, "\n-") || !c->is_open)
    ck_assert_msg(kv_slice_eq(kv_buf_slice(&c->in), kv_buf_slice(&replies)), "got %zu of %zu bytes: %.*s", c->in.size,
                  replies.size, c->in.size < 200 ? (int)c->in.size : 200, (const char *)kv_buf_slice(&c->in).data);
    kv_buf_free(&replies);
}

/* A new connection expects long replies, and so opens few reads at once. */
static struct client *connect_and_read_short(uint32_t node)
{
    struct client *c = connect_to(node);
    for (int i = 0; i < 300; i++) add("GET none\n", "$-1\r\n");
    send_all(c);
    expect_all(c);
    return c;
}

static void clean_up(void)
{
    server_limits = server_limits_default;
    kv_buf_free(&value);
    kv_buf_free(&replies);
    end();
}

/* The leader runs a read and the write behind it, and the replies are lost with the link. */
static struct client *lose_replies(bool is_in_sequence)
{
    struct client *c = connect_and_read_short(follower);
    struct sim_host *from = cluster_host(cluster, leader), *to = cluster_host(cluster, follower);
    sim_link_block(sim, from, to);
    add(is_in_sequence ? SCRIPT : "EXPIRE k 1000\n", ":1\r\n");
    add_get();
    add("SET k new\n", "+OK\r\n");
    send_all(c);
    RUN_UNTIL(strcmp(ask(leader, "STRLEN k"), ":3\r\n") == 0)
    sim_cut_connections(sim, from, to);
    sim_link_open(sim, from, to);
    return c;
}

START_TEST(a_resent_read_finds_its_long_reply)
{
    begin(_i < 2 ? 2000 : 60000);
    expect_all(lose_replies(_i % 2 == 1));
}
END_TEST

START_TEST(a_resent_read_whose_reply_is_not_kept_sees_no_later_write)
{
    begin(100000);
    struct client *c = lose_replies(_i == 1);
    RUN_UNTIL(has(c, "+OK"))
    ck_assert(has(c, "the reply was lost") && !has(c, "new"));
}
END_TEST

START_TEST(a_write_between_scripts_has_no_limits_of_a_transaction)
{
    begin(1000);
    struct client *c = connect_and_read_short(_i == 0 ? leader : follower);
    server_limits.txn_write_bytes = 512;
    add(SCRIPT, ":1\r\n");
    add("APPEND k 1\n", ":1001\r\n");
    add("APPEND k 2\n", ":1002\r\n");
    add("GETRANGE k -2 -1\n", "$2\r\n12\r\n");
    add(SCRIPT, ":1\r\n");
    send_all(c);
    expect_all(c);
}
END_TEST

/* The scripts change partitions, so a coordinator runs the sequence, and would fetch the stream piece by piece. */
START_TEST(a_write_between_scripts_fetches_no_large_collection)
{
    enum { ENTRIES = 3000 };
    start((struct cluster_options){.nodes = 3, .partitions = 8, .tune = tune});
    clients_begin();
    struct client *c = connect_and_read_short(1);
    for (int i = 1; i <= ENTRIES; i++) {
        kv_buf_printf(&commands, "XADD s 1-%d f %0500d\n", 1000 + i, 0);
        kv_buf_printf(&replies, "$6\r\n1-%d\r\n", 1000 + i);
    }
    send_all(c);
    expect_all(c);
    server_limits.fetch_answer_bytes = server_limits.fetch_unread_bytes = 1024;
    uint64_t began_ns = sim_now_ns(sim);
    for (int i = 0; i < 20; i++) {
        kv_buf_printf(&commands, "EVAL \"return 1\" 1 k%d\n", i);
        kv_buf_append_text(&replies, ":1\r\n");
    }
    add("XADD s MAXLEN 1 2-0 f v\n", "$3\r\n2-0\r\n");
    add("XLEN s\n", ":1\r\n");
    add(SCRIPT, ":1\r\n");
    send_all(c);
    expect_all(c);
    ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_MS(300)); /* simulated */
}
END_TEST

/* The node has started more reads than limit.output has room for, since the earlier replies were short. */
START_TEST(replies_that_were_expected_to_be_short_close_no_connection)
{
    begin(400000);
    struct client *c = connect_and_read_short(_i == 0 ? leader : follower);
    for (int i = 0; i < 30; i++) add_get();
    env->ops->read(env, &c->conn, false);
    send_all(c);
    run_ms(500);
    env->ops->read(env, &c->conn, true);
    expect_all(c);
}
END_TEST

/* The leader applies nothing for a while, so the flush holds back the write behind it. */
START_TEST(a_queued_write_is_dropped_only_if_its_client_has_timed_out)
{
    bool has_waited = _i == 1;
    begin(1);
    struct client *c = connect_to(follower);
    struct group *g = worker_group(cluster_worker(cluster, leader), map_slot(cluster_worker(cluster, leader), 0)->id);
    g->fetching = true;
    say(c, "FLUSHDB\nSET late 1\n");
    run_ms(has_waited ? 400 : 5);
    env->ops->close(env, &c->conn);
    run_ms(200);
    g->fetching = false;
    group_touch(g);
    run_ms(1000);
    ck_assert_str_eq(ask(follower, "EXISTS late"), has_waited ? ":0\r\n" : ":1\r\n");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("pipeline_limits");
    TCase *tc = tcase_create("pipeline_limits");
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, NULL, clean_up);
    tcase_add_loop_test(tc, a_resent_read_finds_its_long_reply, 0, 4);
    tcase_add_loop_test(tc, a_resent_read_whose_reply_is_not_kept_sees_no_later_write, 0, 2);
    tcase_add_loop_test(tc, a_write_between_scripts_has_no_limits_of_a_transaction, 0, 2);
    tcase_add_loop_test(tc, replies_that_were_expected_to_be_short_close_no_connection, 0, 2);
    tcase_add_test(tc, a_write_between_scripts_fetches_no_large_collection);
    tcase_add_loop_test(tc, a_queued_write_is_dropped_only_if_its_client_has_timed_out, 0, 2);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
