#include "server/protocol/admin/health.h"
#include "server/replica/group/rest.h"
#include "tests/unit/sim/ap_cluster.h"

static uint32_t groups_led(const struct worker *w)
{
    uint32_t cursor = 0, group, count = 0;
    uint64_t applied, hash;
    for (bool leads; worker_group_next(w, &cursor, &group, &applied, &hash, &leads);) count += leads;
    return count;
}

/* One write to each of `count` keys through node 1; how many failed. */
static unsigned write_keys(unsigned count, size_t value_bytes)
{
    static const char value[4096];
    unsigned failed = 0;
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof key, "key%u", i);
        ask_args(1, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_slice(value, value_bytes)}, 2);
        failed += last.err != KV_OK;
    }
    return failed;
}

START_TEST(a_leader_whose_log_hangs_hands_over_until_it_recovers)
{
    start((struct cluster_options){.nodes = 3});
    const struct worker *struck = cluster_worker(cluster, 2);
    ck_assert_uint_gt(groups_led(struck), 0);
    disk_sim_hang(cluster_disk(cluster, 2), true, true);
    write_keys(32, 1);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    ck_assert_uint_eq(groups_led(struck), 0);
    ck_assert_int_eq(struck->replicas->stall.state, STALL_LOG);
    uint64_t term = raft_term_now(worker_group(cluster_worker(cluster, 1), 0)->raft);
    for (unsigned second = 0; second < 20; second++) { /* it is offered no leadership meanwhile */
        ck_assert_uint_eq(write_keys(32, 1), 0);
        sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(1));
        ck_assert_uint_eq(groups_led(struck), 0);
    }
    ck_assert_uint_eq(raft_term_now(worker_group(cluster_worker(cluster, 1), 0)->raft), term);
    disk_sim_hang(cluster_disk(cluster, 2), false, false);
    RUN_UNTIL(groups_led(struck) > 0)
    ck_assert_int_eq(struck->replicas->stall.state, STALL_NONE);
    settle();
    finish();
}
END_TEST

/* A candidate whose vote is never synced asks for no votes, and ignores the leader of the older term. */
START_TEST(a_candidate_whose_log_hangs_still_forwards_writes)
{
    start((struct cluster_options){.nodes = 3});
    struct worker *w = cluster_worker(cluster, 2);
    struct group *g = NULL;
    char key[16];
    for (unsigned i = 0; g == NULL || group_leads(g); i++) {
        snprintf(key, sizeof key, "key%u", i);
        g = worker_group(w, map_slot(w, kv_slot(kv_str(key)))->id);
    }
    disk_sim_hang(cluster_disk(cluster, 2), true, true);
    struct worker *other = cluster_worker(cluster, group_leader_node(g));
    struct group *leader = worker_group(other, g->id);
    rest_wake(leader);
    ck_assert_int_eq(raft_transfer(leader->raft, g->replica, env_now_ns(other->env)), RAFT_OK);
    group_touch(leader);
    RUN_UNTIL(g->role == RAFT_CANDIDATE)
    RUN_UNTIL(w->replicas->stall.state == STALL_LOG)
    ask_args(2, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_str("1")}, 2);
    ck_assert_int_eq(last.err, KV_OK);
    disk_sim_hang(cluster_disk(cluster, 2), false, false);
    settle();
    finish();
}
END_TEST

START_TEST(nodes_whose_disks_hang_together_keep_their_leaderships)
{
    start((struct cluster_options){.nodes = 3});
    uint64_t terms[1 + KV_PARTITIONS_DEFAULT];
    for (uint32_t id = 0; id <= KV_PARTITIONS_DEFAULT; id++)
        terms[id] = raft_term_now(worker_group(cluster_worker(cluster, 1), id)->raft);
    for (uint32_t node = 1; node <= 3; node++) disk_sim_hang(cluster_disk(cluster, node), true, true);
    ck_assert_uint_eq(write_keys(4, 1), 4);
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert_int_eq(cluster_worker(cluster, node)->replicas->stall.state, STALL_LOG);
        disk_sim_hang(cluster_disk(cluster, node), false, false);
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(500));
    }
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(8));
    ck_assert_uint_eq(write_keys(32, 1), 0);
    for (uint32_t id = 0; id <= KV_PARTITIONS_DEFAULT; id++)
        ck_assert_uint_eq(raft_term_now(worker_group(cluster_worker(cluster, 1), id)->raft), terms[id]);
    finish();
}
END_TEST

static void small_memtable(void *context, struct config *c)
{
    (void)context;
    c->storage_memtable = 256 << 10;
}

START_TEST(a_leader_whose_checkpoint_hangs_hands_over)
{
    start((struct cluster_options){.nodes = 3, .tune = small_memtable});
    disk_sim_hang(cluster_disk(cluster, 2), false, true);
    ck_assert_uint_le(write_keys(120, 4096), 3);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(6));
    ck_assert_uint_eq(groups_led(cluster_worker(cluster, 2)), 0);
    ck_assert_int_eq(cluster_worker(cluster, 2)->replicas->stall.state, STALL_CHECKPOINT);
    ck_assert_uint_eq(write_keys(32, 4096), 0);
    finish();
}
END_TEST

/* Its partitions cannot be copied without a checkpoint, however few writes there are. */
START_TEST(a_checkpoint_that_hangs_is_noticed_without_writers)
{
    start((struct cluster_options){.nodes = 3});
    struct worker *w = cluster_worker(cluster, 2);
    ck_assert_uint_eq(write_keys(32, 1), 0);
    disk_sim_hang(cluster_disk(cluster, 2), false, true);
    store_checkpoint(w->store, NULL);
    run_ms(25000);
    ck_assert_int_eq(w->replicas->stall.state, STALL_NONE);
    run_ms(10000);
    ck_assert_int_eq(w->replicas->stall.state, STALL_CHECKPOINT);
    ck_assert_uint_eq(groups_led(w), 0);
    disk_sim_hang(cluster_disk(cluster, 2), false, false);
    RUN_UNTIL(w->replicas->stall.state == STALL_NONE)
    finish();
}
END_TEST

START_TEST(a_paused_process_does_not_blame_its_disk)
{
    start((struct cluster_options){.nodes = 3});
    disk_sim_slow(cluster_disk(cluster, 2), 200, 1);
    write_keys(8, 1);
    sim_host_pause(cluster_host(cluster, 2), KV_SECONDS(5));
    for (unsigned step = 0; step < 700; step++) {
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(10));
        ck_assert_int_eq(cluster_worker(cluster, 2)->replicas->stall.state, STALL_NONE);
    }
    finish();
}
END_TEST

/* Node 3 dies, and a sync takes longer than any election timeout on one of the others, or on both. */
START_TEST(leaders_are_elected_on_slow_disks)
{
    for (uint32_t slow = 1; slow <= 2; slow++) {
        start((struct cluster_options){.nodes = 3});
        ck_assert_uint_gt(groups_led(cluster_worker(cluster, 3)), 0);
        for (uint32_t node = 1; node <= slow; node++) disk_sim_slow(cluster_disk(cluster, node), 700, 1);
        cluster_crash(cluster, 3, SIM_KILL);
        uint64_t applied;
        RUN_UNTIL(cluster_leaders(cluster, &applied) == 1 + KV_PARTITIONS_DEFAULT)
        sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(15)); /* A first winner may lose to a late candidate. */
        ck_assert_uint_eq(write_keys(32, 1), 0);
        finish();
    }
}
END_TEST

static void small_segments(void *context, struct config *c)
{
    (void)context;
    c->storage_segment = c->storage_segment_max = 32 << 10;
}

/* AP writes go on at the pace of the two fast disks. Votes and CP writes wait behind them in the slow node's log. */
START_TEST(ap_writes_do_not_bury_a_slow_log)
{
    start((struct cluster_options){.nodes = 3, .tune = small_segments});
    create_ap("carts", KV_KEY_HASH);
    disk_sim_slow(cluster_disk(cluster, 2), 100, 1);
    ck_assert_uint_eq(write_keys(1000, 4096), 0);
    uint64_t waiting = log_bytes_undurable(store_log(cluster_worker(cluster, 2)->store));
    ck_assert_uint_gt(waiting, 2 * (32 << 10));
    ck_assert_uint_le(waiting, 10 * (32 << 10));
    disk_sim_slow(cluster_disk(cluster, 2), 1, 1);
    run_ms(20000);
    cut_off(1 << 2);
    defaults.read_quorum = 1;
    for (unsigned i = 0; i < 1000; i++) ck_assert_str_eq(askf(2, "EXISTS key%u", i), ":1\r\n");
    finish();
}
END_TEST

UNIT_MAIN("hung disk", a_leader_whose_log_hangs_hands_over_until_it_recovers,
          a_candidate_whose_log_hangs_still_forwards_writes, a_leader_whose_checkpoint_hangs_hands_over,
          a_checkpoint_that_hangs_is_noticed_without_writers, a_paused_process_does_not_blame_its_disk,
          nodes_whose_disks_hang_together_keep_their_leaderships, leaders_are_elected_on_slow_disks,
          ap_writes_do_not_bury_a_slow_log)
