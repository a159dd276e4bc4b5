/* A snapshot that was under way when its receiver lost its disk does not bring the old replica back. */
#include "server/group/group.h"
#include "server/snapshot/transfer.h"
#include "tests/unit/sim/commands.h"

START_TEST(a_wiped_node_refuses_a_snapshot_for_its_former_replica)
{
    struct kv_buf descriptor = {0};
    start((struct cluster_options){.nodes = 3, .workers = 1});
    const struct group *g = worker_group(cluster_worker(cluster, 3), 1);
    descriptor_encode(&g->descriptor, &descriptor);
    struct peer_snapshot first_chunk = {.group = g->id,
                                        .from = worker_group(cluster_worker(cluster, 1), 1)->replica,
                                        .to = g->replica,
                                        .id = 7,
                                        .descriptor = kv_buf_slice(&descriptor),
                                        .size = 1000,
                                        .data = kv_str("rows")};
    cluster_crash(cluster, 3, SIM_POWER);
    cluster_wipe(cluster, 3);
    ck_assert(cluster_start(cluster, 3));
    transfer_receive(cluster_worker(cluster, 3), 1, &first_chunk);
    ck_assert(!transfer_is_inbound(cluster_worker(cluster, 3), 1));
    settle();
    ck_assert_uint_ne(worker_group(cluster_worker(cluster, 3), 1)->replica, first_chunk.to);
    kv_buf_free(&descriptor);
    finish();
}
END_TEST

UNIT_MAIN("stale_snapshot", a_wiped_node_refuses_a_snapshot_for_its_former_replica)
