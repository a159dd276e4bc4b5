#include "server/txn/locks/locks.h"
#include "tests/unit/sim/commands.h"

/* The write pause of a backup, step by step. */

static const char *step(uint32_t node, const char *name)
{
    char command[64];
    (void)snprintf(command, sizeof command, "KVBACKUP 0 %s 7", name);
    return ask(node, command);
}

static bool all_are_ready(const char *name)
{
    bool are_ready = true;
    for (uint32_t node = 1; node <= 3; node++) are_ready &= strstr(step(node, name), "\"ready\":true") != NULL;
    return are_ready;
}

static void fence(void)
{
    RUN_UNTIL(all_are_ready("PREPARE"))
    RUN_UNTIL(all_are_ready("FENCE"))
}

static uint32_t partitions_listed(void)
{
    uint32_t count = 0;
    RUN_UNTIL(all_are_ready("UNFENCE"))
    for (uint32_t node = 1; node <= 3; node++)
        for (const char *at = step(node, "UNFENCE"); (at = strstr(at + 1, "\"partition\"")) != NULL;) count++;
    return count;
}

/* A vote counts too, since its transaction may have committed. */
static bool has_commit_record(void)
{
    for (uint32_t node = 1; node <= 3; node++)
        for (uint32_t id = 1; id <= KV_PARTITIONS_DEFAULT; id++) {
            struct group *g = worker_group(cluster_worker(cluster, node), id);
            uint32_t cursor = 0;
            for (const struct lock *lock = NULL; group_leads(g) && (lock = locks_next(g, &cursor, lock)) != NULL;)
                if (lock->is_committed || lock_is_vote(lock)) return true;
        }
    return false;
}

START_TEST(a_fence_holds_writes_but_not_reads_and_lapses_by_itself)
{
    struct answer write = {0};
    start((struct cluster_options){.nodes = 3});
    ck_assert_str_eq(ask(1, "SET a old"), "+OK\r\n");
    fence();
    send_args(2, KV_OP_SET, (struct kv_slice[]){kv_str("a"), kv_str("new")}, 2, &write);
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(300));
    ck_assert_str_eq(ask(3, "GET a"), "$3\r\nold\r\n");
    ck_assert(!write.done);
    ck_assert_str_eq(wait_for(&write), "+OK\r\n");
    step(leader_of("a"), "PIN");
    ck_assert_int_eq(last.err, KV_CONDITION);
    kv_buf_free(&write.text);
    finish();
}
END_TEST

/* The fence meets the transaction at each of its steps. */
START_TEST(no_cut_falls_between_commit_and_resolve)
{
    const struct kv_slice pairs[] = {kv_str("a"), kv_str("1"), kv_str("b"), kv_str("1"), kv_str("c"), kv_str("1")};
    uint32_t met_records = 0;
    start((struct cluster_options){.nodes = 3});
    for (uint64_t delay_ms = 0; delay_ms < 14; delay_ms++) {
        struct answer write = {0};
        RUN_UNTIL(all_are_ready("PREPARE"))
        send_args(1, KV_OP_MSET, pairs, 6, &write);
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(delay_ms));
        met_records += has_commit_record();
        RUN_UNTIL(all_are_ready("FENCE"))
        for (int ms = 0; ms < 20; ms++) {
            ck_assert(!has_commit_record());
            sim_run_until(sim, sim_now_ns(sim) + KV_MS(1));
        }
        RUN_UNTIL(all_are_ready("PIN"))
        ck_assert_uint_eq(partitions_listed(), 1 + KV_PARTITIONS_DEFAULT);
        ck_assert_str_eq(wait_for(&write), "+OK\r\n");
        ck_assert(all_are_ready("END"));
        kv_buf_free(&write.text);
    }
    ck_assert_uint_gt(met_records, 0);
    finish();
}
END_TEST

START_TEST(a_partition_that_changed_its_leader_is_not_listed)
{
    start((struct cluster_options){.nodes = 3});
    uint32_t leader = leader_of("a");
    fence();
    RUN_UNTIL(all_are_ready("PIN"))
    cluster_transfer(cluster, leader);
    RUN_UNTIL(leader_of("a") != leader && leader_of("a") != 0)
    uint32_t listed = partitions_listed();
    ck_assert_uint_gt(listed, 0);
    ck_assert_uint_lt(listed, 1 + KV_PARTITIONS_DEFAULT);
    finish();
}
END_TEST

/* The node that was told to take over dies before it has heard that. */
START_TEST(a_leader_whose_transfer_failed_is_listed)
{
    start((struct cluster_options){.nodes = 3});
    uint32_t leader = leader_of("a"), target = leader % 3 + 1;
    struct group *g = group_of(map_slot(cluster_worker(cluster, leader), kv_slot(kv_str("a"))));
    ck_assert_str_eq(ask(leader, "SET a 1"), "+OK\r\n");
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(20));
    uint64_t term = raft_term_now(g->raft);
    raft_id replica = worker_group(cluster_worker(cluster, target), g->id)->replica;
    cluster_crash(cluster, target, SIM_KILL);
    ck_assert_int_eq(raft_transfer(g->raft, replica, env_now_ns(g->w->env)), RAFT_OK);
    group_touch(g);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(2));
    ck_assert(cluster_start(cluster, target));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(10));

    fence();
    ck_assert(raft_term_now(g->raft) == term && !raft_lease_held(g->raft, env_now_ns(g->w->env)));
    RUN_UNTIL(all_are_ready("PIN"))
    ck_assert_ptr_nonnull(strstr(step(leader, "UNFENCE"), "\"ready\":false"));
    ck_assert_uint_eq(partitions_listed(), 1 + KV_PARTITIONS_DEFAULT);
    finish();
}
END_TEST

START_TEST(one_backup_runs_at_a_time_until_it_is_abandoned)
{
    start((struct cluster_options){.nodes = 3});
    fence();
    RUN_UNTIL(all_are_ready("PIN"))
    ck_assert_uint_eq(partitions_listed(), 1 + KV_PARTITIONS_DEFAULT);
    ck_assert_ptr_nonnull(strstr(ask(1, "KVBACKUP 0 PREPARE 8"), "another backup is running"));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(31));
    ask(1, "KVBACKUP 0 PREPARE 8");
    ck_assert_int_eq(last.err, KV_OK);
    finish();
}
END_TEST

UNIT_MAIN("backup", a_fence_holds_writes_but_not_reads_and_lapses_by_itself, no_cut_falls_between_commit_and_resolve,
          a_partition_that_changed_its_leader_is_not_listed, a_leader_whose_transfer_failed_is_listed,
          one_backup_runs_at_a_time_until_it_is_abandoned)
