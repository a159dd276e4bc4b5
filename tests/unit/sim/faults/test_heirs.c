/* A replica on node 3 is to end while another one there has yet to take rows from it: the child of a split that is
 * not in a checkpoint, or the left side of a merge. */
#include "server/replica/group/quarantine.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/sim/faults/text.h"

enum { NODES = 5 };

static struct worker *home_worker(void)
{
    return cluster_worker(cluster, 3);
}

static void hang_reads_and_checkpoints(uint32_t node, bool hangs)
{
    disk_sim_hang(cluster_disk(cluster, node), false, hangs);
}

static const struct descriptor *descriptor_of(const char *key)
{
    struct worker *w = cluster_worker(cluster, NODES);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return map_descriptor(p);
}

static void move(uint32_t id, uint32_t from, uint32_t to)
{
    char command[64];
    (void)snprintf(command, sizeof command, "KVMOVE %u %u %u", id, from, to);
    RUN_UNTIL((ask(NODES, command), last.err == KV_OK))
    run_for(KV_SECONDS(2));
}

/* `nodes` is like "123". */
static void place(uint32_t id, const char *nodes)
{
    for (const char *to = nodes; *to != '\0'; to++) {
        const struct descriptor *d = map_descriptor(map_get(cluster_worker(cluster, NODES), id));
        uint32_t from = 0, node = (uint32_t)(*to - '0');
        bool is_there = false;
        for (uint32_t i = 0; i < d->replica_count; i++) {
            is_there |= d->replicas[i].node == node;
            if (strchr(nodes, '0' + (int)d->replicas[i].node) == NULL) from = d->replicas[i].node;
        }
        if (!is_there) move(id, from, node);
    }
}

static void create_keyspace(void)
{
    struct kv_slice split = kv_str("m");
    struct kv_keyspace k = {.name = kv_str("t"), .partitions = 2, .splits = &split, .split_count = 1, .replicas = 3};
    define_keyspace(KV_OP_KSCREATE, &k);
}

/* Two partitions that meet at "m". Returns the right one. */
static uint32_t begin(const char *left_nodes, const char *right_nodes)
{
    start((struct cluster_options){.nodes = NODES, .replicas = 3, .tune = keep_placement});
    create_keyspace();
    place(descriptor_of("a")->id, left_nodes);
    place(descriptor_of("z")->id, right_nodes);
    lead_at(1, "z");
    ask_text(NODES, "INCR z", 0);
    run_for(KV_SECONDS(3));
    return descriptor_of("z")->id;
}

/* The child has acknowledged a write, and no checkpoint on node 3 knows of it. */
static void split_without_checkpoint(void)
{
    hang_reads_and_checkpoints(3, true);
    ask_text(NODES, "KVSPLIT @p", 0);
    ask_text(NODES, "INCR z", 0);
    run_for(KV_MS(100));
}

static void return_and_replay_after(uint64_t seconds)
{
    struct store_group child;
    hang_reads_and_checkpoints(3, true);
    ck_assert(cluster_start(cluster, 3));
    run_for(KV_SECONDS(seconds));
    ck_assert(store_group_get(cluster_worker(cluster, 3)->store, descriptor_of("z")->id, &child) && child.unborn);
    hang_reads_and_checkpoints(3, false);
    run_for(KV_SECONDS(15));
}

static void expect_child_whole_and_end_of(uint32_t parent)
{
    ck_assert_str_eq(ask_text(NODES, "INCR z", 0), ":3\r\n");
    ck_assert_ptr_null(worker_group(cluster_worker(cluster, 3), parent));
    finish();
}

START_TEST(a_removed_parent_keeps_the_only_copy_of_its_child)
{
    uint32_t parent = begin("124", "123");
    split_without_checkpoint();
    move(descriptor_of("z")->id, 1, 0);
    move(descriptor_of("z")->id, 2, 0);
    move(parent, 3, 4);
    ck_assert_uint_eq(descriptor_of("z")->replica_count, 1);
    cluster_crash(cluster, 3, SIM_KILL);
    return_and_replay_after(3);
    expect_child_whole_and_end_of(parent);
}
END_TEST

/* No entry follows the split in its log, and no leader speaks to it again. The child needs the vote of node 3. */
static void parent_ends_while_away(bool is_merged, uint64_t replay_seconds)
{
    uint32_t parent = begin("124", "123");
    place(KV_PARTITION_SYSTEM, "145");
    split_without_checkpoint();
    cluster_crash(cluster, 3, SIM_POWER);
    move(parent, 3, 4);
    if (is_merged) ask_text(NODES, "KVMERGE @m", 0);
    run_for(KV_SECONDS(1));
    cluster_crash(cluster, 2, SIM_KILL);
    return_and_replay_after(replay_seconds);
    expect_child_whole_and_end_of(parent);
}

START_TEST(a_removed_parent_knows_that_its_split_was_committed)
{
    parent_ends_while_away(false, 0);
}
END_TEST

START_TEST(an_absorbed_parent_replays_its_split)
{
    parent_ends_while_away(true, 15);
}
END_TEST

START_TEST(a_quarantined_parent_stays_until_it_is_retried)
{
    uint32_t parent = begin("124", "123");
    place(KV_PARTITION_SYSTEM, "145");
    split_without_checkpoint();
    cluster_crash(cluster, 3, SIM_KILL);
    move(parent, 3, 4);
    cluster_crash(cluster, 2, SIM_KILL);
    hang_reads_and_checkpoints(3, false);
    ck_assert(cluster_start(cluster, 3));
    worker_group(cluster_worker(cluster, 3), parent)->is_quarantined = true;
    run_for(KV_SECONDS(25));
    struct group *g = worker_group(cluster_worker(cluster, 3), parent);
    ck_assert(g != NULL && g->state == REPLICA_REMOVED);
    move(descriptor_of("a")->id, 2, 3); /* its neighbour does not wait for it */
    RUN_UNTIL(replica_of(3, "a") != NULL)
    quarantine_release(g);
    run_for(KV_SECONDS(5));
    expect_child_whole_and_end_of(parent);
}
END_TEST

static bool is_unborn(uint32_t id)
{
    struct store_group stored;
    return store_group_get(home_worker()->store, id, &stored) && stored.unborn;
}

static bool has_log(uint32_t id)
{
    struct log_group log;
    return log_group_get(store_log(home_worker()->store), id, &log);
}

static raft_id open_replica(uint32_t id) /* on node 3; 0: none */
{
    const struct group *g = worker_group(home_worker(), id);
    return g != NULL && !g->rowless && !g->installing ? g->replica : 0;
}

static void checkpoint(uint32_t id)
{
    struct store_group stored;
    store_checkpoint(home_worker()->store, NULL);
    RUN_UNTIL(store_group_get(home_worker()->store, id, &stored) && stored.checkpointed == stored.applied)
}

/* Returns the partition of "z", which node 3 has, with that row in a checkpoint. */
static uint32_t begin_checkpointed(void)
{
    uint32_t id = begin("124", "123");
    place(KV_PARTITION_SYSTEM, "145");
    checkpoint(id);
    return id;
}

static void restart(void)
{
    hang_reads_and_checkpoints(3, false);
    ck_assert(cluster_start(cluster, 3));
}

/* The store may have forgotten replicas. Those of the keyspace came later, and are still open. */
static void restart_with_damaged_log(void)
{
    for (uint64_t offset = 4096; offset < 4608; offset += 64)
        ck_assert(disk_mem_flip(disk_sim_mem(cluster_disk(cluster, 3)), "log-0000000000000001", offset, 1));
    restart();
    ck_assert_ptr_nonnull(log_damage(store_log(home_worker()->store)));
}

/* Node 3 has deleted the parent, but not yet the unborn child. Returns the child. */
static uint32_t drop_keyspace_of_unborn_child(void)
{
    split_without_checkpoint();
    uint32_t child = descriptor_of("z")->id;
    cluster_crash(cluster, 3, SIM_KILL);
    run_for(KV_SECONDS(2));
    ask_text(NODES, "KSDROP t", 0);
    hang_reads_and_checkpoints(3, true);
    ck_assert(cluster_start(cluster, 3));
    run_for(KV_SECONDS(3));
    hang_reads_and_checkpoints(3, false);
    run_for(KV_SECONDS(1));
    ck_assert(is_unborn(child));
    return child;
}

/* Its entries would keep every later segment of the log. */
START_TEST(a_child_that_nothing_will_bear_gives_up_its_log)
{
    begin_checkpointed();
    uint32_t child = drop_keyspace_of_unborn_child();
    cluster_crash(cluster, 3, SIM_KILL);
    restart();
    run_for(KV_SECONDS(35));
    ck_assert(!has_log(child));
    finish_with_same_rows();
}
END_TEST

/* Node 3 is down with the only copy of the child, which no other node will announce. Returns the child. */
static uint32_t leave_only_copy_unborn(void)
{
    split_without_checkpoint();
    uint32_t child = descriptor_of("z")->id;
    move(child, 1, 0);
    move(child, 2, 0);
    ck_assert_uint_eq(descriptor_of("z")->replica_count, 1);
    cluster_crash(cluster, 3, SIM_KILL);
    return child;
}

static void damage(uint32_t id)
{
    ck_assert_ptr_nonnull(worker_group(home_worker(), id));
    group_corrupt(worker_group(home_worker(), id), "a test says so", 1);
}

static void expect_row_of_child_kept(void)
{
    struct kv_key key;
    struct store_row row;
    run_for(KV_SECONDS(45));
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("z"), &key), KV_OK);
    struct kv_range from_key = {.from = kv_key_slice(&key)};
    ck_assert_int_eq(store_first(home_worker()->store, STORE_DATA, from_key, STORE_ASCENDING, &row), KV_OK);
    ck_assert(kv_slice_eq(row.key, from_key.from));
}

START_TEST(a_damaged_parent_is_not_rebuilt_over_the_only_copy_of_its_child)
{
    uint32_t parent = begin_checkpointed(), child = leave_only_copy_unborn();
    restart();
    damage(parent);
    expect_row_of_child_kept();
    ck_assert_uint_eq(descriptor_of("m")->replica_count, 4); /* its successor waits */
    const char *report = ask_text(3, "KVDOCTOR", 0);
    ck_assert_ptr_nonnull(strstr(report, "It may wait for the partitions that have no leader"));
    ck_assert_ptr_nonnull(strstr(report, "If a partition is quarantined, retry it"));
    ck_assert(is_unborn(child) && log_last(store_log(home_worker()->store), child) > STORE_BIRTH_INDEX);
    ask_text(NODES, "KSDROP t", 0);
    run_for(KV_SECONDS(35));
    ck_assert(!has_log(parent) && !has_log(child));
    finish();
}
END_TEST

START_TEST(a_removed_parent_that_is_damaged_in_its_replay_keeps_the_only_copy)
{
    uint32_t parent = begin_checkpointed();
    leave_only_copy_unborn();
    move(parent, 3, 4);
    hang_reads_and_checkpoints(3, true);
    ck_assert(cluster_start(cluster, 3));
    RUN_UNTIL(worker_group(home_worker(), parent)->state == REPLICA_REMOVED)
    damage(parent);
    hang_reads_and_checkpoints(3, false);
    expect_row_of_child_kept();
    finish();
}
END_TEST

/* Nothing on node 3 shows that there was a split. */
START_TEST(a_damaged_parent_keeps_the_rows_of_a_child_whose_log_is_lost)
{
    uint32_t parent = begin_checkpointed(), child = leave_only_copy_unborn();
    move(parent, 3, 4);
    restart_with_damaged_log();
    damage(parent);
    ck_assert_int_eq(store_group_discard(home_worker()->store, child), KV_OK);
    expect_row_of_child_kept();
    finish();
}
END_TEST

static void quarantine(uint32_t id)
{
    worker_group(home_worker(), id)->is_quarantined = true;
}

START_TEST(a_quarantined_parent_is_not_rebuilt_over_the_only_copy_of_its_child)
{
    uint32_t parent = begin_checkpointed();
    uint32_t child = leave_only_copy_unborn();
    restart();
    quarantine(parent);
    expect_row_of_child_kept();
    ck_assert(is_unborn(child));
    quarantine_release(worker_group(home_worker(), parent));
    run_for(KV_SECONDS(10));
    ck_assert_str_eq(ask_text(NODES, "INCR z", 0), ":3\r\n");
    finish();
}
END_TEST

static void expect_rebuilt(uint32_t id, raft_id old)
{
    for (int seconds = 0; open_replica(id) <= old; seconds++) {
        ck_assert_int_lt(seconds, 60);
        run_for(KV_SECONDS(1));
    }
}

/* The child needs the vote of node 3, which can be born there only after the parent has gone. */
START_TEST(a_damaged_parent_that_missed_its_split_makes_way_for_the_child)
{
    uint32_t parent = begin_checkpointed();
    cluster_crash(cluster, 3, SIM_KILL);
    ask_text(NODES, "KVSPLIT @p", 0);
    ask_text(NODES, "INCR z", 0);
    move(parent, 3, 4);
    cluster_crash(cluster, 2, SIM_KILL);
    run_for(KV_SECONDS(3));
    restart();
    damage(parent);
    run_for(KV_SECONDS(10));
    ck_assert_str_eq(ask_text(NODES, "INCR z", 0), ":3\r\n");
    finish();
}
END_TEST

/* Likewise, while node 3 has the unborn child of a dropped keyspace, which could be the parent's. */
START_TEST(a_stranger_does_not_keep_a_parent_that_missed_its_split)
{
    uint32_t parent = begin_checkpointed(), keyspace = defaults.keyspace;
    struct kv_keyspace k = {.name = kv_str("u"), .kind = KV_KEY_RANGE, .partitions = 1, .replicas = 3};
    define_keyspace(KV_OP_KSCREATE, &k);
    run_for(KV_SECONDS(2));
    uint32_t other = descriptor_of("z")->id;
    place(other, "123");
    split_without_checkpoint();
    uint32_t stranger = descriptor_of("z")->id;
    cluster_crash(cluster, 3, SIM_KILL);
    run_for(KV_SECONDS(2));
    ask_text(NODES, "KSDROP u", 0);
    defaults.keyspace = keyspace;
    ask_text(NODES, "KVSPLIT @p", 0);
    ask_text(NODES, "INCR z", 0);
    move(parent, 3, 4);
    cluster_crash(cluster, 2, SIM_KILL);
    run_for(KV_SECONDS(3));
    restart();
    damage(parent);
    damage(other);
    run_for(KV_SECONDS(5));
    ck_assert(is_unborn(stranger));
    run_for(KV_SECONDS(15));
    ck_assert_str_eq(ask_text(NODES, "INCR z", 0), ":3\r\n");
    finish();
}
END_TEST

/* Its leader must hear that the id is of no use. */
START_TEST(a_damaged_learner_gets_a_new_id)
{
    begin("124", "123");
    uint32_t id = descriptor_of("a")->id;
    char command[64];
    (void)snprintf(command, sizeof command, "KVMOVE %u 4 3", id);
    ask_text(NODES, command, 0);
    while (open_replica(id) == 0) ck_assert(sim_step(sim));
    raft_id learner = open_replica(id);
    cluster_crash(cluster, 3, SIM_KILL);
    restart();
    damage(id);
    expect_rebuilt(id, learner);
    finish_with_same_rows();
}
END_TEST

/* Partition 0 is all that could bear the partitions of a new keyspace. */
static void quarantine_catalog_before_new_keyspace(bool has_other_copies)
{
    start((struct cluster_options){.nodes = NODES, .replicas = 3, .tune = keep_placement});
    place(KV_PARTITION_SYSTEM, "123");
    raft_id old = open_replica(KV_PARTITION_SYSTEM);
    checkpoint(KV_PARTITION_SYSTEM); /* so node 3 goes by its own list of keyspaces */
    hang_reads_and_checkpoints(3, true);
    create_keyspace();
    ask_text(NODES, "INCR z", 0);
    uint32_t child = descriptor_of("z")->id;
    for (uint32_t node = 1; node <= 2 && !has_other_copies; node++) move(child, node, 0);
    cluster_crash(cluster, 3, SIM_KILL);
    restart();
    quarantine(KV_PARTITION_SYSTEM);
    ck_assert(is_unborn(child));
    run_for(KV_SECONDS(45));
    ck_assert_int_eq(open_replica(KV_PARTITION_SYSTEM) > old, has_other_copies);
    quarantine_release(worker_group(home_worker(), KV_PARTITION_SYSTEM));
    run_for(KV_SECONDS(10));
    ck_assert_uint_ne(open_replica(child), 0);
    ck_assert_str_eq(ask_text(NODES, "INCR z", 0), ":2\r\n");
    finish();
}

START_TEST(a_quarantined_catalog_stays_for_the_only_copy_of_a_new_partition)
{
    quarantine_catalog_before_new_keyspace(false);
}
END_TEST

START_TEST(a_quarantined_catalog_is_rebuilt_if_new_partitions_have_other_copies)
{
    quarantine_catalog_before_new_keyspace(true);
}
END_TEST

static void parent_and_child_are_rebuilt(void (*stop)(uint32_t id))
{
    uint32_t parent = begin_checkpointed();
    raft_id old = open_replica(parent);
    split_without_checkpoint();
    uint32_t child = descriptor_of("z")->id;
    cluster_crash(cluster, 3, SIM_KILL);
    restart();
    stop(parent);
    run_for(KV_SECONDS(1));
    ck_assert(is_unborn(child));
    expect_rebuilt(parent, old);
    expect_rebuilt(child, old);
    ck_assert_str_eq(ask_text(NODES, "INCR z", 0), ":3\r\n");
    finish_with_same_rows();
}

START_TEST(a_quarantined_parent_is_rebuilt_if_its_child_has_other_copies)
{
    parent_and_child_are_rebuilt(quarantine);
}
END_TEST

START_TEST(a_damaged_parent_is_rebuilt_if_its_child_has_other_copies)
{
    parent_and_child_are_rebuilt(damage);
}
END_TEST

START_TEST(a_quarantined_replica_is_rebuilt_beside_the_child_of_another)
{
    uint32_t parent = begin_checkpointed(), other = descriptor_of("a")->id;
    move(other, 4, 3);
    raft_id old = open_replica(other);
    hang_reads_and_checkpoints(3, true);
    for (int i = 0; i < 3; i++) ask_text(NODES, "INCR a", 0); /* to be replayed */
    uint32_t child = leave_only_copy_unborn();
    restart();
    damage(parent);
    quarantine(other);
    const struct group *stuck = worker_group(home_worker(), other);
    ck_assert(group_is_replaying_to(stuck, stuck->commit_synced));
    expect_rebuilt(other, old);
    ck_assert(is_unborn(child));
    expect_row_of_child_kept();
    finish();
}
END_TEST

static bool is_frozen_in_checkpoint(const struct group *g)
{
    return g->descriptor.frozen_merge != 0 && g->checkpointed >= g->descriptor.frozen_index;
}

/* The left side has no leader to send it the ABSORB, while a later owner of the right side's keys moves to node 3. */
START_TEST(a_snapshot_leaves_a_right_side_to_its_left_side)
{
    uint32_t right = begin("123", "123");
    struct answer merged = {0};
    place(KV_PARTITION_SYSTEM, "345");
    lead_at(1, "a");
    send_text(NODES, "KVMERGE @m", 0, &merged);
    const struct group *leader = worker_group(cluster_worker(cluster, 1), right);
    while (!merged.done && leader->descriptor.frozen_merge == 0) ck_assert(sim_step(sim)); /* past the rehearsal */
    hang_reads_and_checkpoints(2, true);
    RUN_UNTIL(is_frozen_in_checkpoint(worker_group(cluster_worker(cluster, 3), right)))
    run_for(KV_MS(500));
    cluster_crash(cluster, 3, SIM_KILL);
    hang_reads_and_checkpoints(2, false);
    wait_for(&merged);
    ck_assert_int_eq(merged.err, KV_OK);
    kv_buf_free(&merged.text);
    ask_text(NODES, "KVSPLIT @m", 0);
    run_for(KV_SECONDS(1));
    uint32_t owner = descriptor_of("z")->id;
    move(owner, 3, 4);
    move(owner, 2, 5);
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 2, SIM_KILL);
    ck_assert(cluster_start(cluster, 3));
    move(owner, 1, 3);
    run_for(KV_SECONDS(5));
    ck_assert(cluster_start(cluster, 1));
    run_for(KV_SECONDS(10));
    ck_assert_str_eq(ask_text(NODES, "INCR a", 0), ":1\r\n");
    ck_assert_ptr_null(store_damage(cluster_worker(cluster, 3)->store));
    RUN_UNTIL(worker_group(cluster_worker(cluster, 3), owner) != NULL)
    ck_assert(cluster_start(cluster, 2));
    finish_with_same_rows();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("heirs");
    TCase *tc = tcase_create("heirs");
    tcase_set_timeout(tc, 30);
    share_start(tc, (struct cluster_options){.nodes = NODES, .replicas = 3, .tune = keep_placement});
    tcase_add_test(tc, a_removed_parent_keeps_the_only_copy_of_its_child);
    tcase_add_test(tc, a_removed_parent_knows_that_its_split_was_committed);
    tcase_add_test(tc, an_absorbed_parent_replays_its_split);
    tcase_add_test(tc, a_quarantined_parent_stays_until_it_is_retried);
    tcase_add_test(tc, a_removed_parent_that_is_damaged_in_its_replay_keeps_the_only_copy);
    tcase_add_test(tc, a_damaged_parent_keeps_the_rows_of_a_child_whose_log_is_lost);
    tcase_add_test(tc, a_snapshot_leaves_a_right_side_to_its_left_side);
    tcase_add_test(tc, a_quarantined_replica_is_rebuilt_beside_the_child_of_another);
    tcase_add_test(tc, a_quarantined_catalog_stays_for_the_only_copy_of_a_new_partition);
    tcase_add_test(tc, a_quarantined_catalog_is_rebuilt_if_new_partitions_have_other_copies);
    tcase_add_test(tc, a_damaged_parent_that_missed_its_split_makes_way_for_the_child);
    tcase_add_test(tc, a_damaged_learner_gets_a_new_id);
    tcase_add_test(tc, a_child_that_nothing_will_bear_gives_up_its_log);
    tcase_add_test(tc, a_damaged_parent_is_not_rebuilt_over_the_only_copy_of_its_child);
    tcase_add_test(tc, a_quarantined_parent_is_not_rebuilt_over_the_only_copy_of_its_child);
    tcase_add_test(tc, a_quarantined_parent_is_rebuilt_if_its_child_has_other_copies);
    tcase_add_test(tc, a_damaged_parent_is_rebuilt_if_its_child_has_other_copies);
    tcase_add_test(tc, a_stranger_does_not_keep_a_parent_that_missed_its_split);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
