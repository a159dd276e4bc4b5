/* Snapshots that are out of date when they arrive. */
#include "server/replica/group/group.h"
#include "server/replica/reshape/member.h"
#include "server/replica/snapshot/transfer.h"
#include "tests/unit/sim/commands.h"

START_TEST(a_wiped_node_refuses_a_snapshot_for_its_former_replica)
{
    struct kv_buf descriptor = {0};
    start((struct cluster_options){.nodes = 3});
    const struct group *g = worker_group(cluster_worker(cluster, 3), 1);
    descriptor_encode(&g->descriptor, &descriptor);
    struct peer_snapshot first_chunk = {.group = g->id,
                                        .from = worker_group(cluster_worker(cluster, 1), 1)->replica,
                                        .to = g->replica,
                                        .id = 7,
                                        .store = descriptor_store_of(&g->descriptor, g->replica),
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

/* The leader drops the learner of a rebuild while its snapshot waits for the disk. It then counts on the old voter
 * again. In the second round that voter has stored the drop, but has not heard that it is committed. */
START_TEST(a_snapshot_for_a_dropped_learner_spares_the_voter_beside_it)
{
    start((struct cluster_options){.nodes = 3});
    uint32_t id = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("a")))->id, leader = leader_of("a");
    uint32_t node = 1 + leader % 3;
    struct worker *w = cluster_worker(cluster, node);
    struct group *g = worker_group(cluster_worker(cluster, leader), id);
    raft_id voter = worker_group(w, id)->replica;
    disk_sim_hang(cluster_disk(cluster, node), false, true);
    ck_assert(member_rebuild(g, node));
    RUN_UNTIL(transfer_is_inbound(w, id))

    struct descriptor d = g->descriptor;
    ck_assert_int_eq(d.replicas[--d.replica_count].role, DESCRIPTOR_LEARNER);
    for (uint32_t i = 0; i < d.replica_count; i++) d.replicas[i].succeeds = 0; /* or the rebuild begins again */
    d.conf_epoch++;
    ck_assert_int_eq(group_propose_descriptor(g, &d), KV_OK);
    RUN_UNTIL(log_last(store_log(w->store), id) > g->applied)
    if (_i == 1) sim_link_delay(sim, cluster_host(cluster, leader), cluster_host(cluster, node), KV_MS(100));
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(20));
    ck_assert(!descriptor_is_changing(&g->descriptor));
    ck_assert_int_eq(descriptor_is_changing(&worker_group(w, id)->descriptor), _i == 1);

    disk_sim_hang(cluster_disk(cluster, node), false, false);
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(20));
    ck_assert_msg(worker_group(w, id) != NULL && worker_group(w, id)->replica == voter, "the voter has ended");
    settle();
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("stale_snapshot");
    TCase *tc = tcase_create("all");
    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, a_wiped_node_refuses_a_snapshot_for_its_former_replica);
    tcase_add_loop_test(tc, a_snapshot_for_a_dropped_learner_spares_the_voter_beside_it, 0, 2);
    suite_add_tcase(s, tc);
    return unit_finish(s);
}
