/* A restarted node that hears no other one, and has the only replicas of a keyspace. Their clocks are behind. */
#include "tests/unit/sim/ap_cluster.h"
#include "tests/unit/sim/transactions.h"

enum { DOWN_S = 3600 };
static uint32_t home;

/* Each gives "a" a minute. With a semicolon it is a transaction; "z" is in another partition. */
static const char *const setters[] = {"SET a v EX 60", "GET b;EXPIRE a 60", "GET z;EXPIRE a 60",
                                      "EVAL redis.call('expire','a',60) 1 a"};
enum { SETTERS = sizeof setters / sizeof setters[0] };

static enum kv_err run(uint32_t node, const char *text)
{
    (strchr(text, ';') != NULL ? ask_txn : ask)(node, text);
    return last.err;
}

static void begin(void)
{
    start((struct cluster_options){.nodes = 3, .replicas = 1, .tune = keep_placement});
    struct kv_slice splits[] = {kv_str("h"), kv_str("p"), kv_str("t")};
    struct kv_keyspace k = {.name = kv_str("t"), .partitions = 4, .splits = splits, .split_count = 3, .replicas = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
    home = leader_of("a");
    /* After a start an only voter serves only on the word of partition 0. */
    ck_assert_uint_eq(map_leader(map_get(cluster_worker(cluster, 1), KV_PARTITION_SYSTEM)), home);
    ck_assert_uint_eq(leader_of("z"), home);
}

static void restart_cut_off(void)
{
    ck_assert_str_eq(ask(home, "SET a v"), "+OK\r\n");
    cluster_crash(cluster, home, SIM_KILL);
    for (uint32_t node = 1; node <= 3; node++)
        sim_host_wall_jump(cluster_host(cluster, node), (int64_t)KV_SECONDS(DOWN_S));
    cut_off(1U << home);
    ck_assert(cluster_start(cluster, home));
    RUN_UNTIL(cluster_up(cluster, home))
}

static void reconnect(void)
{
    cut_off(0);
    RUN_UNTIL(cluster_worker(cluster, home)->clock.trust == CLOCK_CONFIRMED)
    run_ms(500);
}

START_TEST(writes_are_refused_and_reads_are_served)
{
    begin();
    restart_cut_off();
    run_ms(500); /* the first comes while the node still waits for the time */
    for (uint32_t i = 0; i < SETTERS; i++)
        ck_assert_msg(run(home, setters[i]) != KV_OK && last.applied == KV_APPLIED_NO, "%s", setters[i]);
    options.idempotency_key = kv_str("once");
    ck_assert_int_ne(run(home, "INCR b;GET a"), KV_OK);
    options = (struct kv_txn_body){0};
    ck_assert_ptr_nonnull(strstr(ask(home, "SET a w"), "checked its clock"));
    ck_assert_str_eq(ask(home, "MGET a b z"), "*3\r\n$1\r\nv\r\n_\r\n_\r\n");
    reconnect();
    ck_assert_str_eq(ask(home, "TTL a"), ":-1\r\n");
    for (uint32_t i = 0; i < SETTERS; i++) {
        ck_assert_int_eq(run(home, setters[i]), KV_OK);
        ck_assert_str_eq(ask(home, "PERSIST a"), ":1\r\n");
    }
    finish();
}
END_TEST

static void heal(struct sim_event *event)
{
    (void)event;
    cut_off(0);
}

START_TEST(a_lifetime_that_waits_for_the_time_is_whole)
{
    begin();
    for (uint32_t i = 0; i < SETTERS; i++) {
        struct sim_event healing = {.fire = heal};
        restart_cut_off();
        run_ms(300);
        sim_after(sim, NULL, &healing, KV_MS(100));
        ck_assert_msg(run(home, setters[i]) == KV_OK, "%s: %s", setters[i], last.text.data);
        reconnect();
        ck_assert_msg(strcmp(ask(home, "PERSIST a"), ":1\r\n") == 0, "%s", setters[i]);
    }
    finish();
}
END_TEST

UNIT_MAIN("unchecked_clock", writes_are_refused_and_reads_are_served, a_lifetime_that_waits_for_the_time_is_whole)
