/* A snapshot starts over under a new leader, so a handover that can wait does. */
#include "server/snapshot/transfer.h"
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

int main(void)
{
    Suite *suite = suite_create("leaders");
    TCase *tc = tcase_create("leaders");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_leader_finishes_its_snapshot_before_it_hands_over, 0, SCENES);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
