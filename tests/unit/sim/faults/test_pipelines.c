/* Reads that keep their place among the writes of a pipeline, when the leader fails or the log takes no entry. */
#include "server/core/archive_hold.h"
#include "tests/unit/sim/redis_clients.h"

#define SCRIPT "EVAL \"return redis.call('incr',KEYS[1])\" 1 {a}n\n"

static uint32_t leader, follower;

static struct client *begin(void (*tune)(void *context, struct config *c))
{
    start((struct cluster_options){.nodes = 3, .seed = 1, .tune = tune});
    cluster_coordinate(cluster, false);
    clients_begin();
    leader = leader_of("a");
    follower = leader % 3 + 1;
    struct client *c = connect_to(follower);
    for (int i = 0; i < 100; i++) { /* a new connection expects large replies, and so opens few reads */
        say(c, "GET a\n");
        expect(c, "$-1\r\n");
    }
    return c;
}

static void impatient(void *context, struct config *c)
{
    (void)context;
    c->resp_deadline = KV_MS(400);
}

START_TEST(a_write_and_its_read_wait_out_an_election)
{
    struct client *c = begin(impatient);
    sim_host_pause(cluster_host(cluster, leader), KV_SECONDS(5));
    say(c, "INCR a\nGET a\n");
    expect(c, ":1\r\n$1\r\n1\r\n");
    end();
}
END_TEST

/* The leader commits the whole pipeline, and dies with its replies. `probe` shows that the last write has run. */
static void lose_replies(struct client *c, const char *commands, const char *probe, const char *result)
{
    sim_link_block(sim, cluster_host(cluster, leader), cluster_host(cluster, follower));
    say(c, commands);
    run_ms(20);
    ck_assert_str_eq(ask(leader, probe), result);
    ck_assert_uint_eq(c->in.size, 0);
    (void)sim_cut_connections(sim, cluster_host(cluster, leader), cluster_host(cluster, follower));
    cluster_crash(cluster, leader, SIM_KILL);
    sim_link_open(sim, cluster_host(cluster, leader), cluster_host(cluster, follower));
}

START_TEST(a_resent_read_gets_its_first_reply)
{
    struct client *c = begin(NULL);
    say(c, SCRIPT);
    expect(c, ":1\r\n");
    const char *plain = "INCR {a}n\nGET {a}n\nINCR {a}n\nGET {a}n\nINCR {a}n\n";
    const char *scripted = SCRIPT "GET {a}n\nINCR {a}n\nGET {a}n\n" SCRIPT;
    lose_replies(c, _i == 0 ? plain : scripted, "GET {a}n", "$1\r\n4\r\n");
    expect(c, ":2\r\n$1\r\n2\r\n:3\r\n$1\r\n3\r\n:4\r\n");
    ck_assert(cluster_start(cluster, leader));
    end();
}
END_TEST

/* No record holds it. So it is read again if the key is unchanged, or if no later write has run. */
START_TEST(a_long_reply_is_never_a_later_one)
{
    struct client *c = begin(NULL);
    lose_replies(c, "SETRANGE a 69999 x\nGET a\nSETRANGE {a}b 69999 y\nGET {a}b\nAPPEND {a}b z\nPING\n", "STRLEN {a}b",
                 ":70001\r\n");
    RUN_UNTIL(has(c, "+PONG"))
    ck_assert(has(c, "x\r\n:70000\r\n-NOQUORUM") && has(c, "the reply was lost") && has(c, "\r\n:70001\r\n+PONG"));
    ck_assert(cluster_start(cluster, leader));
    end();
}
END_TEST

START_TEST(a_read_works_where_writes_are_refused)
{
    struct client *c = begin(NULL);
    ask(leader, "SET a 1");
    struct worker *w = cluster_worker(cluster, leader);
    struct group *g = worker_group(w, map_slot(w, kv_slot(kv_str("a")))->id);
    g->descriptor.hold = HOLD_READABLE;
    say(c, "SET a 2\nGET a\nSET a 3\nGET a\nPING\n");
    RUN_UNTIL(has(c, "+PONG"))
    ck_assert(has(c, "no)\r\n$1\r\n1\r\n-READONLY") && has(c, "no)\r\n$1\r\n1\r\n+PONG"));
    g->descriptor.hold = HOLD_RELEASED;
    end();
}
END_TEST

START_TEST(a_read_works_while_the_disks_fill)
{
    struct client *c = begin(NULL);
    static char commands[32 << 10];
    ask(leader, "SET a 1");
    for (uint32_t node = 1; node <= 3; node++) {
        struct disk_mem *d = disk_sim_mem(cluster_disk(cluster, node));
        disk_mem_capacity_set(d, disk_mem_bytes(d) + 1);
    }
    (void)snprintf(commands, sizeof commands, "SET a 1%030000d\nGETRANGE a 0 0\nSET a 1\nGETRANGE a 0 0\nPING\n", 0);
    for (uint32_t refused = 0, round = 0; refused < 20; round++) {
        ck_assert_uint_lt(round, 5000);
        say(c, commands);
        RUN_UNTIL(has(c, "+PONG"))
        bool has_both = has(c, "\r\n$1\r\n1\r\n+PONG") && (has(c, "\r\n$1\r\n1\r\n-") || has(c, "\r\n$1\r\n1\r\n+OK"));
        ck_assert_msg(has_both, "%.*s", (int)c->in.size, kv_buf_slice(&c->in).data);
        refused += has(c, "(applied: no)");
    }
    for (uint32_t node = 1; node <= 3; node++) disk_mem_capacity_set(disk_sim_mem(cluster_disk(cluster, node)), 0);
    end();
}
END_TEST

static uint64_t took_ms(struct client *c, const char *command, const char *reply)
{
    uint64_t began_ns = sim_now_ns(sim);
    say(c, command);
    expect(c, reply);
    return (sim_now_ns(sim) - began_ns) / KV_MS(1);
}

/* Some of the keys are missing, and the leaders are on all nodes. */
START_TEST(a_read_of_several_partitions_takes_as_long_as_one_of_a_single_key)
{
    static const char mget[] = "MGET a b c d e f\n";
    static const char values[] = "*6\r\n$1\r\n1\r\n$1\r\n2\r\n$-1\r\n$-1\r\n$-1\r\n$-1\r\n";
    struct client *c = begin(NULL);
    ask(leader, "MSET a 1 b 2");
    run_ms(500);
    (void)took_ms(c, mget, values);
    for (uint32_t from = 1; from <= 3; from++)
        for (uint32_t to = 1; to <= 3; to++)
            if (from != to) sim_link_delay(sim, cluster_host(cluster, from), cluster_host(cluster, to), KV_MS(10));
    uint64_t single_ms = took_ms(c, "GET a\n", "$1\r\n1\r\n");
    ck_assert_uint_le(took_ms(c, mget, values), single_ms + 5);
    end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("pipelines");
    TCase *t = tcase_create("pipelines");
    tcase_set_timeout(t, 60);
    tcase_add_test(t, a_write_and_its_read_wait_out_an_election);
    tcase_add_loop_test(t, a_resent_read_gets_its_first_reply, 0, 2);
    tcase_add_test(t, a_long_reply_is_never_a_later_one);
    tcase_add_test(t, a_read_works_where_writes_are_refused);
    tcase_add_test(t, a_read_works_while_the_disks_fill);
    tcase_add_test(t, a_read_of_several_partitions_takes_as_long_as_one_of_a_single_key);
    suite_add_tcase(suite, t);
    return unit_finish(suite);
}
