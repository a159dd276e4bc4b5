/* When a leader hands over, and to whom. */
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/replica/reshape/member.h"
#include "server/replica/snapshot/transfer.h"
#include "tests/unit/sim/ap_cluster.h"

static void tune(void *context, struct config *c)
{
    (void)context;
    c->storage_segment = c->storage_segment_max = c->storage_memtable = 64 << 10;
    c->raft_log_keep = 64 << 10;
    c->snapshot_rate = 512 << 10;
    c->coordinator_enabled = false;
}

/* Three seconds of snapshot, in the partition of the key a. */
static void write_rows(uint32_t node)
{
    static uint8_t value[20000];
    for (uint32_t i = 0; i < 100; i++) {
        char key[16];
        randombytes_buf_deterministic(value, sizeof value, (uint8_t[randombytes_SEEDBYTES]){(uint8_t)i});
        (void)snprintf(key, sizeof key, "{a}%u", i);
        ask_args(node, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_slice(value, sizeof value)}, 2);
        ck_assert_int_eq(last.err, KV_OK);
    }
    run_ms(2000);
}

static uint64_t sent_to(const struct group *g, uint32_t node)
{
    uint64_t sent = 0, total;
    for (const struct descriptor_replica *r = g->descriptor.replicas;
         r < g->descriptor.replicas + g->descriptor.replica_count; r++)
        if (r->node == node && transfer_progress(g, r->id, &sent, &total)) break;
    return sent;
}

enum scene { BALANCE_BESIDE_VOTER, BALANCE_BESIDE_LEARNER, LEADER_MOVES, SCENES };

/* A snapshot starts over under a new leader. */
START_TEST(a_leader_finishes_its_snapshot_before_it_hands_over)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = tune});
    const struct partition *p = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("a")));
    const struct descriptor_replica *members = map_descriptor(p)->replicas;
    uint32_t id = p->id, leader = members[0].node, other = members[1].node, receiver = members[2].node;
    uint32_t spare = 10 - leader - other - receiver;
    const struct group *g = worker_group(cluster_worker(cluster, leader), id);
    if (_i != BALANCE_BESIDE_LEARNER) cluster_crash(cluster, receiver, SIM_KILL);
    write_rows(leader);
    if (_i == BALANCE_BESIDE_LEARNER) askf(leader, "KVMOVE %u %u %u", id, receiver, spare), receiver = spare;
    if (_i == LEADER_MOVES) {
        askf(leader, "KVMOVE %u %u %u", id, leader, spare);
        RUN_UNTIL(sent_to(g, spare) > 1 << 20)
    }
    if (!cluster_up(cluster, receiver)) ck_assert(cluster_start(cluster, receiver));
    RUN_UNTIL(sent_to(g, receiver) > 0)
    if (_i != LEADER_MOVES) ck_assert_str_eq(askf(leader, "KVLEAD %u %u", id, other), "+OK\r\n");
    RUN_UNTIL(sent_to(g, receiver) == 0)
    const struct group *copy = worker_group(cluster_worker(cluster, receiver), id);
    ck_assert_msg(copy != NULL && copy->applied >= 100, "the snapshot was given up");
    RUN_UNTIL(map_leader(map_get(cluster_worker(cluster, other), id)) != leader)
    settle();
    finish();
}
END_TEST

static void take_storage_role(uint32_t node, uint32_t observer)
{
    ck_assert(cluster_change_role(cluster, node, KV_NODE_STORAGE));
    cluster_crash(cluster, node, SIM_KILL);
    ck_assert(cluster_start(cluster, node));
    RUN_UNTIL(!nodes_may_hold(cluster_worker(cluster, observer), node, 1))
}

static void fill_disk(uint32_t node, uint32_t observer)
{
    struct disk_mem *disk = disk_sim_mem(cluster_disk(cluster, node));
    disk_mem_capacity_set(disk, disk_mem_bytes(disk) + (1 << 20));
    RUN_UNTIL(peer_is_full(cluster_worker(cluster, observer)->peers, node))
}

static const struct {
    uint32_t replicas;
    void (*make_unfit)(uint32_t node, uint32_t observer);
} unfit_scenes[] = {{3, take_storage_role}, {2, take_storage_role}, {3, fill_disk}};

/* Only another leader can remove it, and a node that is unfit to lead passes its leaderships on. */
START_TEST(a_leader_is_removed_beside_a_node_that_is_unfit_to_lead)
{
    start((struct cluster_options){.nodes = 4, .replicas = unfit_scenes[_i].replicas, .tune = tune});
    const struct partition *p = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("a")));
    uint32_t id = p->id, leader = map_descriptor(p)->replicas[0].node, unfit = map_descriptor(p)->replicas[1].node;
    unfit_scenes[_i].make_unfit(unfit, leader);
    run_ms(5000);
    ck_assert(group_leads(worker_group(cluster_worker(cluster, leader), id)));
    for (uint32_t tries = 0; askf(leader, "KVMOVE %u %u 0", id, leader), last.err != KV_OK; tries++) {
        ck_assert_msg(tries < 3, "%s", (const char *)last.text.data);
        run_ms(600);
    }
    RUN_UNTIL(worker_group(cluster_worker(cluster, leader), id) == NULL)
    finish();
}
END_TEST

START_TEST(a_full_node_counts_once_while_its_replica_is_rebuilt)
{
    start((struct cluster_options){.nodes = 3, .tune = tune});
    uint32_t leader = leader_of("a"), full = leader % 3 + 1;
    struct worker *w = cluster_worker(cluster, leader);
    struct group *g = worker_group(w, map_slot(w, kv_slot(kv_str("a")))->id);
    fill_disk(full, leader);
    run_ms(1000);
    RUN_UNTIL(member_rebuild(g, full))
    RUN_UNTIL(g->descriptor.replica_count == 4)
    ck_assert_str_eq(ask(leader, "SET a 1"), "+OK\r\n");
    fill_disk(full % 3 + 1, leader);
    run_ms(1000);
    ck_assert_int_eq((ask(leader, "SET a 2"), last.err), KV_NO_SPACE);
    finish();
}
END_TEST

/* That replica has the leader's term, but has not heard from it since its start. */
START_TEST(a_node_still_knows_the_leader_once_its_removed_replica_ends)
{
    start((struct cluster_options){.nodes = 3, .tune = tune});
    uint32_t leader = leader_of("a"), away = leader % 3 + 1;
    uint32_t id = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("a")))->id;
    cluster_crash(cluster, away, SIM_KILL);
    RUN_UNTIL((askf(leader, "KVMOVE %u %u 0", id, away), last.err == KV_OK))
    run_ms(2000);
    ck_assert(cluster_start(cluster, away));
    RUN_UNTIL(cluster_up(cluster, away) && worker_group(cluster_worker(cluster, away), id) == NULL)
    run_ms(500);
    ck_assert_uint_eq(map_leader(map_get(cluster_worker(cluster, away), id)), leader);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("leaders");
    TCase *tc = tcase_create("leaders");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_leader_finishes_its_snapshot_before_it_hands_over, 0, SCENES);
    tcase_add_loop_test(tc, a_leader_is_removed_beside_a_node_that_is_unfit_to_lead, 0,
                        sizeof unfit_scenes / sizeof *unfit_scenes);
    tcase_add_test(tc, a_full_node_counts_once_while_its_replica_is_rebuilt);
    tcase_add_test(tc, a_node_still_knows_the_leader_once_its_removed_replica_ends);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
