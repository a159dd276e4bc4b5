/* Two of three nodes have lost their disks and run empty. Reads at level any reach the survivor through them. */
#include "tests/unit/sim/commands.h"

static void restart(uint32_t node, bool is_wiped)
{
    cluster_crash(cluster, node, SIM_KILL);
    if (is_wiped) cluster_wipe(cluster, node);
    ck_assert(cluster_start(cluster, node));
}

static void read_through_empty_nodes(bool has_keyspace)
{
    start((struct cluster_options){.nodes = 3});
    if (has_keyspace) define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("k"), .replicas = 3});
    ck_assert_str_eq(ask(1, "SET a kept"), "+OK\r\n");
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(1));
    ck_assert_str_eq(ask(1, "SET {a}b next"), "+OK\r\n"); /* the log learns that the first is committed */
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    cluster_crash(cluster, 3, SIM_KILL);
    restart(2, true);
    cluster_wipe(cluster, 3);
    ck_assert(cluster_start(cluster, 3));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));

    ask(2, "GET a");
    ck_assert_int_ne(last.err, KV_OK);
    defaults.level = KV_LEVEL_ANY;
    for (uint32_t round = 0; round < 30; round++) {
        if (round == 15) {
            restart(1, false);
            sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
        }
        const char *reply = ask(1 + round % 3, "GET a");
        ck_assert_msg(strcmp(reply, "$4\r\nkept\r\n") == 0, "round %u: %s", round, reply);
    }
    finish();
}

START_TEST(in_the_default_keyspace)
{
    read_through_empty_nodes(false);
}
END_TEST

START_TEST(in_a_keyspace_that_they_learn_of)
{
    read_through_empty_nodes(true);
}
END_TEST

UNIT_MAIN("survivor", in_the_default_keyspace, in_a_keyspace_that_they_learn_of)
