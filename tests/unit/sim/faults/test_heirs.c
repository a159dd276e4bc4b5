/* A replica on node 3 is to end while another one there has yet to take rows from it: the child of a split that is
 * not in a checkpoint, or the left side of a merge. */
#include "server/cluster/seats.h"
#include "server/group/quarantine.h"
#include "tests/unit/sim/faults/text.h"

enum { NODES = 5 };

static void hang_reads_and_checkpoints(uint32_t node, bool hangs)
{
    disk_sim_hang(cluster_disk_of(cluster, node, 0), false, hangs);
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
static uint32_t begin(uint32_t workers, const char *left_nodes, const char *right_nodes)
{
    start((struct cluster_options){.nodes = NODES, .replicas = 3, .workers = workers, .tune = keep_placement});
    create_keyspace();
    place(descriptor_of("a")->id, left_nodes);
    place(descriptor_of("z")->id, right_nodes);
    if (workers == 1) lead_at(1, "z");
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
    uint32_t parent = begin(1, "124", "123");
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

START_TEST(a_parent_that_moved_to_another_worker_is_born_again_for_its_child)
{
    uint32_t grandparent = begin(2, "124", "123");
    if (worker_group(cluster_worker(cluster, 3), grandparent) == NULL) move(grandparent, 3, 3);
    hang_reads_and_checkpoints(3, true);
    ask_text(NODES, "KVSPLIT @n", 0);
    run_for(KV_SECONDS(1));
    uint32_t parent = descriptor_of("z")->id;
    split_without_checkpoint();
    move(parent, 3, 3);
    move(descriptor_of("z")->id, 1, 0);
    move(descriptor_of("z")->id, 2, 0);
    ck_assert(seats_is_live(cluster_worker(cluster, 3), 1, parent));
    cluster_crash(cluster, 3, SIM_KILL);
    return_and_replay_after(3);
    expect_child_whole_and_end_of(parent);
}
END_TEST

/* No entry follows the split in its log, and no leader speaks to it again. The child needs the vote of node 3. */
static void parent_ends_while_away(bool is_merged, uint64_t replay_seconds)
{
    uint32_t parent = begin(1, "124", "123");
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
    uint32_t parent = begin(1, "124", "123");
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
    ck_assert(g != NULL && g->is_gone);
    move(descriptor_of("a")->id, 2, 3); /* its neighbour does not wait for it */
    RUN_UNTIL(replica_of(3, "a") != NULL)
    quarantine_release(g);
    run_for(KV_SECONDS(5));
    expect_child_whole_and_end_of(parent);
}
END_TEST

/* Its entries would keep every later segment of the log. */
START_TEST(a_child_that_nothing_will_bear_gives_up_its_log)
{
    struct log_group log;
    begin(1, "124", "123");
    place(KV_PARTITION_SYSTEM, "145");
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
    struct store *store = cluster_worker(cluster, 3)->store;
    struct store_group stored;
    ck_assert(store_group_get(store, child, &stored) && stored.unborn);
    RUN_UNTIL(!log_group_get(store_log(store), child, &log))
    finish_with_same_rows();
}
END_TEST

/* It has no other member to announce it. */
START_TEST(a_child_of_a_damaged_parent_keeps_its_log)
{
    uint32_t parent = begin(1, "124", "123");
    split_without_checkpoint();
    uint32_t child = descriptor_of("z")->id;
    move(child, 1, 0);
    move(child, 2, 0);
    cluster_crash(cluster, 3, SIM_KILL);
    hang_reads_and_checkpoints(3, false);
    ck_assert(cluster_start(cluster, 3));
    struct worker *w = cluster_worker(cluster, 3);
    group_corrupt(worker_group(w, parent), "a test says so", 1);
    run_for(KV_SECONDS(25));
    ck_assert_ptr_null(worker_group(w, child));
    ck_assert_uint_gt(log_last(store_log(w->store), child), STORE_BIRTH_INDEX);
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
    uint32_t right = begin(1, "123", "123");
    struct answer merged = {0};
    place(KV_PARTITION_SYSTEM, "345");
    lead_at(1, "a");
    hang_reads_and_checkpoints(2, true);
    send_text(NODES, "KVMERGE @m", 0, &merged);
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

UNIT_MAIN("heirs", a_removed_parent_keeps_the_only_copy_of_its_child,
          a_parent_that_moved_to_another_worker_is_born_again_for_its_child,
          a_removed_parent_knows_that_its_split_was_committed, an_absorbed_parent_replays_its_split,
          a_quarantined_parent_stays_until_it_is_retried, a_child_that_nothing_will_bear_gives_up_its_log,
          a_child_of_a_damaged_parent_keeps_its_log, a_snapshot_leaves_a_right_side_to_its_left_side)
