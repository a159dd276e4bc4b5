/* What /readyz says while partitions change. */
#include "server/protocol/admin/health.h"
#include "server/protocol/http/exchange.h"
#include "tests/unit/sim/ap_cluster.h"

static void expect_ready_for(uint64_t ms)
{
    for (uint64_t end_ns = sim_now_ns(sim) + KV_MS(ms); sim_now_ns(sim) < end_ns;) {
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(1) / 2);
        for (uint32_t node = 1; node <= cluster_size(cluster); node++)
            if (cluster_up(cluster, node) && !http_is_ready(cluster_worker(cluster, node)))
                ck_abort_msg("node %u is not ready", node);
    }
}

/* Some nodes have no replica of a given partition. */
static void start_four(void)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3});
    expect_ready_for(10);
}

/* With a slow disk, a node may hear of the new partition's leader before it applies the split. */
START_TEST(a_split_leaves_all_nodes_ready)
{
    start_four();
    if (_i == 1) disk_sim_slow(cluster_disk(cluster, 2), 100, 1);
    for (uint32_t slot = 1000; slot < KV_SLOTS; slot += KV_SLOTS / KV_PARTITIONS_DEFAULT) {
        const struct worker *w = cluster_worker(cluster, 1);
        cluster_divide(cluster, 1, (uint16_t)slot);
        expect_ready_for(300);
        ck_assert_ptr_ne(map_slot(w, slot - 1), map_slot(w, slot));
    }
    finish();
}
END_TEST

START_TEST(a_new_leader_leaves_all_nodes_ready)
{
    start_four();
    cluster_transfer(cluster, leader_of("a"));
    expect_ready_for(300);
    cluster_crash(cluster, leader_of("a") == 1 ? 2 : leader_of("a"), SIM_KILL);
    expect_ready_for(2200);
    finish();
}
END_TEST

/* The other voters are linked, but their disks take no vote. */
START_TEST(a_partition_that_elects_nobody_makes_all_nodes_unready)
{
    start_four();
    uint32_t leader = leader_of("a");
    for (uint32_t node = 1; node <= 4; node++) disk_sim_hang(cluster_disk(cluster, node), true, true);
    cluster_crash(cluster, leader, SIM_KILL);
    run_ms(2500);
    for (uint32_t node = 1; node <= 4; node++)
        if (node != leader) ck_assert(health_leaders(cluster_worker(cluster, node)).is_lacking);
    for (uint32_t node = 1; node <= 4; node++) disk_sim_hang(cluster_disk(cluster, node), false, false);
    finish();
}
END_TEST

START_TEST(a_node_that_starts_is_not_ready_before_it_knows_all_leaders)
{
    start_four();
    cluster_crash(cluster, 2, SIM_KILL);
    run_ms(1000);
    ck_assert(cluster_start(cluster, 2));
    const struct worker *w = cluster_worker(cluster, 2);
    RUN_UNTIL(http_is_ready(w))
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) ck_assert(map_is_led(w, map_slot(w, slot)));
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("ready");
    TCase *tc = tcase_create("ready");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_split_leaves_all_nodes_ready, 0, 2);
    tcase_add_test(tc, a_new_leader_leaves_all_nodes_ready);
    tcase_add_test(tc, a_partition_that_elects_nobody_makes_all_nodes_unready);
    tcase_add_test(tc, a_node_that_starts_is_not_ready_before_it_knows_all_leaders);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
