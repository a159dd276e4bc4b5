/* Requests that have to wait: for a quorum that is gone, for room in the output, and for rows on the disk. */
#include "server/protocol/http/http.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/sim/access/clients.h"
#include "tests/unit/sim/faults/text.h"

static struct test_socket connection;

static void request_http(const char *path, const char *headers)
{
    char why[256];
    struct config *c = &node_of(cluster, 1)->config;
    struct worker *w = cluster_worker(cluster, 1);
    (void)snprintf(c->http_host, sizeof c->http_host, "127.0.0.1");
    c->http_port = HTTP_PORT;
    ck_assert_msg(http_start(w, why, sizeof why) == KV_OK, "%s", why);
    client_env = w->env;
    socket_open(&connection, HTTP_PORT);
    kv_buf_printf(&connection.out, "GET %s HTTP/1.1\r\nHost: 127.0.0.1\r\n%s\r\n", path, headers);
    socket_flush(&connection);
    RUN_UNTIL(socket_has(&connection, "\r\n\r\n"))
}

static void finish_http(void)
{
    struct http_server *http = cluster_worker(cluster, 1)->http;
    socket_close(&connection);
    run_ms(10);
    finish();
    http_destroy(http);
}

static void pause_all_but(uint32_t node)
{
    for (uint32_t other = 1; other <= 3; other++)
        if (other != node) sim_host_pause(cluster_host(cluster, other), KV_SECONDS(10));
}

START_TEST(a_script_flush_without_a_quorum_is_in_doubt)
{
    start_partitioned();
    uint32_t leader = cluster_coordinator(cluster);
    ask_text(leader, "SCRIPT LOAD return(1)", 0);
    pause_all_but(leader);
    ask(leader, "SCRIPT FLUSH");
    ck_assert(last.err != KV_OK && last.applied == KV_APPLIED_MAYBE);
    ask(leader, "SCRIPT EXISTS 0123456789012345678901234567890123456789");
    ck_assert(last.err != KV_OK && last.applied == KV_APPLIED_NO);
    finish();
}
END_TEST

START_TEST(a_watch_without_a_quorum_is_refused)
{
    start_partitioned();
    enable_feed();
    lead_at(2, "a");
    pause_all_but(1);
    request_http("/v1/watch/t", "");
    ck_assert(socket_has(&connection, "HTTP/1.1 503") && socket_has(&connection, "not every partition"));
    finish_http();
}
END_TEST

static void open_websocket(void)
{
    request_http("/v1/ws", "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
                           "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n");
}

START_TEST(an_idle_websocket_is_pinged)
{
    start((struct cluster_options){.nodes = 1});
    open_websocket();
    kv_buf_clear(&connection.in);
    run_ms(50000);
    ck_assert(kv_slice_eq(kv_buf_slice(&connection.in), kv_slice("\x89\0\x89\0", 4)));
    finish_http();
}
END_TEST

/* The leader has answered the first script, and that answer is still on its way when the second is sent. */
START_TEST(a_script_behind_one_that_has_ended_is_not_sent_twice)
{
    enum { WAY_MS = 50 };
    static const char incr[] = "EVAL \"return redis.call('incr', KEYS[1])\" 1 a";
    start_partitioned();
    lead_at(2, "a");
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    socket_open(&connection, CLUSTER_RESP_PORT);
    redis_text(&connection, "SELECT t");
    redis_text(&connection, incr);
    sim_link_delay(sim, cluster_host(cluster, 2), cluster_host(cluster, 1), KV_MS(WAY_MS));
    for (int i = 0; i < 2; i++) {
        kv_buf_printf(&connection.out, "%s\r\n", incr);
        socket_flush(&connection);
        run_ms(WAY_MS / 3);
    }
    ck_assert_uint_eq(connection.in.size, 0);
    run_ms(WAY_MS);
    ck_assert(kv_slice_eq(kv_buf_slice(&connection.in), kv_str(":2\r\n:3\r\n")));
    socket_close(&connection);
    finish();
}
END_TEST

static void allow_few_large_values(void *context, struct config *c)
{
    keep_placement(context, c);
    c->value_max = 2 << 20;
    c->output_max = 4 * c->value_max;
}

START_TEST(a_large_value_waits_for_room_in_a_websocket)
{
    enum { GETS = 4, FINAL_TEXT = 0x81, MASKED = 0x80 };
    static char value[1100 << 10];
    start((struct cluster_options){.nodes = 3, .tune = allow_few_large_values});
    lead_at(2, "a");
    memset(value, 'v', sizeof value);
    ck_assert_str_eq(ask_args(2, KV_OP_SET, (struct kv_slice[]){kv_str("a"), kv_slice(value, sizeof value)}, 2),
                     "+OK\r\n");
    open_websocket();
    uint64_t reads = cluster_worker(cluster, 2)->replicas->reads[KV_LEVEL_LINEARIZABLE];
    for (int id = 0; id < GETS; id++) {
        char text[64];
        int size = snprintf(text, sizeof text, "{\"id\":%d,\"op\":\"get\",\"key\":\"a\"}", id);
        kv_buf_append(&connection.out, (uint8_t[]){FINAL_TEXT, (uint8_t)(MASKED | size), 0, 0, 0, 0}, 6);
        kv_buf_append_text(&connection.out, text);
    }
    client_env->ops->read(client_env, &connection.conn, false);
    socket_flush(&connection);
    run_ms(100);
    client_env->ops->read(client_env, &connection.conn, true);
    RUN_UNTIL(connection.in.size > GETS * sizeof value)
    run_ms(100);
    ck_assert_uint_lt(connection.in.size, (GETS + 1) * sizeof value);
    ck_assert_uint_gt(cluster_worker(cluster, 2)->replicas->reads[KV_LEVEL_LINEARIZABLE], reads + GETS);
    finish_http();
}
END_TEST

/* Its head is in memory, but only the disk can tell which members a range has. */
START_TEST(a_short_range_read_of_a_cold_store_leaves_the_event_loop)
{
    struct answer a = {0};
    server_limits.pack_rows = 2;
    start_partitioned();
    lead_at(1, "a");
    ask_text(1, "ZADD a 0 x 0 y 0 z", 0);
    struct worker *w = cluster_worker(cluster, 1);
    checkpoint_mem_chill(w->o.checkpoint, 1);
    for (uint32_t i = 0; !store_is_cold(w->store); i++) {
        ck_assert_uint_lt(i, 1000);
        ask_text(1, "GET b#", i);
    }
    uint64_t rounds = w->replicas->read_rounds; /* a read asks for its round once its rows are there */
    send_text(1, "ZCARD a", 0, &a);
    ck_assert_uint_eq(w->replicas->read_rounds, rounds + 1);
    ck_assert_str_eq(wait_for(&a), ":3\r\n");
    send_text(1, "ZLEXCOUNT a [y +", 0, &a);
    ck_assert(!a.done && w->replicas->read_rounds == rounds + 1);
    ck_assert_str_eq(wait_for(&a), ":2\r\n");
    kv_buf_free(&a.text);
    finish();
    server_limits = server_limits_default;
}
END_TEST

SHARED_START_MAIN("waits", partitioned_options, a_script_flush_without_a_quorum_is_in_doubt,
                  a_watch_without_a_quorum_is_refused, an_idle_websocket_is_pinged,
                  a_script_behind_one_that_has_ended_is_not_sent_twice, a_large_value_waits_for_room_in_a_websocket,
                  a_short_range_read_of_a_cold_store_leaves_the_event_loop)
