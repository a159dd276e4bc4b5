/* A damaged replica of partition 0, on a node that holds no other. */
#include "tests/sim/doctor_check.h"
#include "tests/unit/sim/commands.h"

/* Its followers see its node's link again, and take it for their leader until they time out. */
START_TEST(a_leader_of_the_catalog_that_returns_damaged_passes_no_check)
{
    enum { COORDINATOR = KV_NODE_COORDINATOR | KV_NODE_GATEWAY, STORAGE = KV_NODE_STORAGE };
    static const uint32_t roles[] = {0, COORDINATOR, COORDINATOR, COORDINATOR, STORAGE, STORAGE, STORAGE};
    start((struct cluster_options){.nodes = 6, .replicas = 3, .roles_of = roles});
    uint32_t node = cluster_coordinator(cluster);
    for (uint32_t i = 0; i < 200; i++) ask(node, i % 2 == 0 ? "KSNODE 6 cordoned" : "KSNODE 6 up");
    cluster_crash(cluster, node, SIM_KILL);
    disk_sim_restart(cluster_disk(cluster, node));
    for (uint64_t offset = 8192; offset < 16384; offset += 64)
        ck_assert(disk_mem_flip(disk_sim_mem(cluster_disk(cluster, node)), "log-0000000000000001", offset, 1));
    ck_assert(cluster_start(cluster, node));
    ck_assert_ptr_null(worker_group(cluster_worker(cluster, node), KV_PARTITION_SYSTEM));
    char why[320];
    RUN_UNTIL(doctor_is_content(cluster, why, sizeof why))
    ck_assert_ptr_nonnull(worker_group(cluster_worker(cluster, node), KV_PARTITION_SYSTEM));
    finish();
}
END_TEST

UNIT_MAIN("damaged_catalog", a_leader_of_the_catalog_that_returns_damaged_passes_no_check)
