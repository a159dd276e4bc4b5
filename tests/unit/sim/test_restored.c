#include "server/core/feature.h"
#include "server/protocol/admin/health.h"
#include "server/replica/group/copied.h"
#include "server/replica/group/diverged.h"
#include "server/replica/group/group.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/reshape/state.h"
#include "storage/format/value.h"
#include "storage/store/snapshot_file.h"
#include "tests/sim/cluster_copy.h"
#include "tests/sim/swarm_impl.h"
#include "tests/unit/sim/commands.h"

/* A node comes back from an older copy of its directory. */
enum { KEYS = 32 }; /* some in every partition */

static void wait_seconds(uint64_t seconds)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(seconds));
}

static void write_all(uint32_t node, const char *value, unsigned rounds)
{
    for (unsigned i = 0; i < rounds * KEYS; i++) {
        char command[64];
        snprintf(command, sizeof command, "SET key%u %s", i % KEYS, value);
        ck_assert_str_eq(ask(node, command), "+OK\r\n");
    }
}

static void expect_all(uint32_t node, enum kv_level level, const char *reply)
{
    defaults.level = level;
    for (unsigned i = 0; i < KEYS; i++) {
        char command[64];
        snprintf(command, sizeof command, "GET key%u", i);
        ck_assert_str_eq(ask(node, command), reply);
    }
    defaults.level = KV_LEVEL_LINEARIZABLE;
}

static bool reports_rollback(uint32_t node)
{
    return cluster_worker(cluster, node)->replicas->rolled_back > 0;
}

struct search {
    struct disk *disk;
    const char *value;
    unsigned found;
};

static void search_file(void *context, const char *name, uint64_t)
{
    struct search *s = context;
    struct snapshot_reader r = {};
    struct store_row row;
    if (!diverged_is_rows_file(name)) return;
    ck_assert_int_eq(snapshot_open(&r, s->disk, name), KV_OK);
    while (snapshot_next(&r, &row) == KV_OK) {
        struct value v;
        s->found += row.class == STORE_DATA && value_read(row.key, row.value, &v) == KV_OK &&
                    kv_slice_eq(v.payload, kv_str(s->value));
    }
    snapshot_finish(&r);
}

/* Whether the node's files of diverged replicas have that value. The last write of a partition may be in a tail. */
static bool has_set_aside(uint32_t node, const char *value)
{
    struct search s = {.disk = cluster_worker(cluster, node)->o.disk, .value = value};
    ck_assert_int_eq(s.disk->ops->list(s.disk, search_file, &s), KV_OK);
    return s.found >= KEYS - KV_PARTITIONS_DEFAULT;
}

static void expect_same_rows(void)
{
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
}

START_TEST(a_replica_whose_log_went_backwards_is_rebuilt)
{
    start((struct cluster_options){.nodes = 3});
    write_all(1, "old", 1);
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    write_all(1, "new", 2);
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    ck_assert(cluster_start(cluster, 3));
    wait_seconds(5);
    expect_same_rows();
    ck_assert(reports_rollback(3) && !reports_rollback(1));
    expect_all(3, KV_LEVEL_ANY, "$3\r\nnew\r\n");
    cluster_crash(cluster, 1, SIM_KILL);
    wait_seconds(2);
    write_all(2, "end", 1);
    cluster_copy_free(copy);
    finish();
}
END_TEST

/* Nodes 1 and 3 commit "one" without node 2. Node 3 forgets that, and commits "two" with node 2. */
static void fork_history(unsigned first_rounds, unsigned second_rounds, unsigned restarts)
{
    start((struct cluster_options){.nodes = 3});
    write_all(1, "old", 1);
    settle();
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    cluster_crash(cluster, 2, SIM_KILL);
    wait_seconds(2);
    for (unsigned i = 0; i < restarts; i++) { /* each raises the terms */
        cluster_crash(cluster, 3, SIM_KILL);
        wait_seconds(1);
        ck_assert(cluster_start(cluster, 3));
        wait_seconds(2);
    }
    write_all(1, "one", first_rounds);
    wait_seconds(1);
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    cluster_copy_free(copy);
    ck_assert(cluster_start(cluster, 2) && cluster_start(cluster, 3));
    wait_seconds(2);
    write_all(2, "two", second_rounds);
}

START_TEST(the_history_of_the_majority_replaces_a_contradicting_one)
{
    static const unsigned rounds[][2] = {{2, 2}, {4, 1}, {1, 4}};
    for (unsigned i = 0; i < 3; i++) {
        fork_history(rounds[i][0], rounds[i][1], 0);
        ck_assert(cluster_start(cluster, 1));
        for (uint32_t node = 1; node <= 3; node++) expect_all(node, KV_LEVEL_LINEARIZABLE, "$3\r\ntwo\r\n");
        wait_seconds(10);
        expect_same_rows();
        ck_assert(!reports_rollback(1) && has_set_aside(1, "one") && !has_set_aside(2, "two"));
        expect_all(1, KV_LEVEL_ANY, "$3\r\ntwo\r\n");
        finish();
    }
}
END_TEST

/* Node 1 dies as soon as it has acknowledged a write, so only the mark of node 3 shows that this may be committed. */
START_TEST(an_entry_whose_commit_was_not_stored_is_set_aside_too)
{
    start((struct cluster_options){.nodes = 3});
    write_all(1, "old", 1);
    settle();
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    wait_seconds(2);
    write_all(1, "old", 1);
    wait_seconds(12); /* Node 1 saves the mark. */
    cluster_crash(cluster, 2, SIM_KILL);
    wait_seconds(3);
    ck_assert_str_eq(ask(1, "SET key0 last"), "+OK\r\n");
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    cluster_copy_free(copy);
    ck_assert(cluster_start(cluster, 2) && cluster_start(cluster, 3));
    wait_seconds(5);
    ck_assert(cluster_start(cluster, 1));
    wait_seconds(10);
    ck_assert_uint_gt(diverged_saved_count(cluster_worker(cluster, 1)), 0);
    expect_same_rows();
    finish();
}
END_TEST

START_TEST(a_minority_with_later_terms_does_not_replace_the_majority)
{
    fork_history(2, 2, 16);
    wait_seconds(1);
    cluster_crash(cluster, 2, SIM_KILL);
    cluster_crash(cluster, 3, SIM_KILL);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
    wait_seconds(10);
    expect_same_rows();
    for (uint32_t node = 1; node <= 3; node++) expect_all(node, KV_LEVEL_ANY, "$3\r\ntwo\r\n");
    finish();
}
END_TEST

/* All nodes restart, so no leader knows what node 3 had, and it replays the merge without the frozen right side. */
START_TEST(a_node_restored_to_before_a_merge_and_a_split_catches_up)
{
    start((struct cluster_options){.nodes = 3});
    write_all(1, "old", 1);
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    write_all(1, "new", 1);
    cluster_unite(cluster, 1, 0, false);
    cluster_divide(cluster, 1, 9000);
    wait_seconds(3);
    ck_assert_ptr_null(worker_group(cluster_worker(cluster, 1), 2));
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    cluster_copy_free(copy);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
    wait_seconds(10);
    expect_same_rows();
    expect_all(3, KV_LEVEL_ANY, "$3\r\nnew\r\n");
    finish();
}
END_TEST

static const struct descriptor *descriptor_at(uint16_t slot)
{
    return map_descriptor(map_slot(cluster_worker(cluster, 1), slot));
}

/* Moves the partition of that slot to the three nodes other than `spare`. */
static void place_without(uint16_t slot, uint32_t spare)
{
    const struct descriptor *d = descriptor_at(slot);
    uint32_t to = 1 + 2 + 3 + 4;
    char command[64];
    for (uint32_t i = 0; i < d->replica_count; i++) to -= d->replicas[i].node;
    if (to == spare) return;
    (void)snprintf(command, sizeof command, "KVMOVE %u %u %u", d->id, spare, to);
    RUN_UNTIL((ask(1, command), last.err == KV_OK))
    wait_seconds(2);
}


static void keep_placement(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

/* Where the second partition begins, and a slot inside it. */
enum { BOUNDARY = KV_SLOTS / KV_PARTITIONS_DEFAULT, MIDDLE = BOUNDARY + BOUNDARY / 2 };

static void merge_at_boundary(void)
{
    RUN_UNTIL((cluster_unite(cluster, 1, 0, false), wait_seconds(3), descriptor_at(BOUNDARY) == descriptor_at(0)))
}

static void split_at(uint16_t slot)
{
    uint32_t parent = descriptor_at(slot)->id;
    cluster_divide(cluster, 1, slot);
    wait_seconds(2);
    ck_assert_uint_ne(descriptor_at(slot)->id, parent);
}

static void restart_from(uint32_t node, struct cluster_copy *copy)
{
    if (cluster_up(cluster, node)) cluster_crash(cluster, node, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    cluster_copy_free(copy);
    ck_assert(cluster_start(cluster, node));
}

/* The right side of a merge waits for a neighbour that ends at its first key. Here that neighbour is rebuilt after the
 * merge and a split at the same key, so it will never absorb anything. */
START_TEST(a_restored_right_side_does_not_wait_for_a_neighbour_past_the_merge)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_placement});
    place_without(0, 4);
    place_without(BOUNDARY, 4);
    uint32_t left = descriptor_at(0)->id, right = descriptor_at(BOUNDARY)->id;
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    merge_at_boundary();
    split_at(BOUNDARY);
    place_without(BOUNDARY, 3);
    write_all(1, "new", 1);
    restart_from(3, copy);
    const struct worker *w = cluster_worker(cluster, 3);
    const struct group *l, *r;
    RUN_UNTIL((l = worker_group(w, left)) != NULL && (r = worker_group(w, right)) != NULL &&
              r->state == REPLICA_MERGED && l->descriptor.range_epoch >= r->reshape->merged_epoch)
    ck_assert(kv_slice_eq(kv_key_slice(&l->descriptor.to), kv_key_slice(&r->descriptor.from)));
    RUN_UNTIL(worker_group(w, right) == NULL)
    expect_same_rows();
    finish();
}
END_TEST

/* The right side of a merge comes back damaged, and no partition holds all of its keys any more. */
START_TEST(a_damaged_right_side_gives_way_to_several_successors)
{
    start((struct cluster_options){.nodes = 3, .tune = keep_placement});
    uint32_t right = descriptor_at(BOUNDARY)->id;
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    merge_at_boundary();
    split_at(MIDDLE);
    write_all(1, "new", 1);
    restart_from(3, copy);
    group_corrupt(worker_group(cluster_worker(cluster, 3), right), "a test says so", 1);
    expect_same_rows();
    expect_all(3, KV_LEVEL_ANY, "$3\r\nnew\r\n");
    finish();
}
END_TEST

static bool has_ended(const struct worker *w, uint32_t id)
{
    struct store_group stored;
    return store_group_get(w->store, id, &stored) && stored.state == CHECKPOINT_GROUP_TOMBSTONE;
}

/* The later owner of its last keys is on nodes 2, 3 and 4. Without node 4 it has no leader to announce it. */
START_TEST(a_leaderless_successor_does_not_keep_a_right_side)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_placement});
    place_without(0, 4);
    place_without(BOUNDARY, 4);
    uint32_t right = descriptor_at(BOUNDARY)->id;
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    merge_at_boundary();
    split_at(MIDDLE);
    place_without(MIDDLE, 1);
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_crash(cluster, 4, SIM_KILL);
    wait_seconds(5);
    restart_from(3, copy);
    group_corrupt(worker_group(cluster_worker(cluster, 3), right), "a test says so", 1);
    RUN_UNTIL(has_ended(cluster_worker(cluster, 3), right))
    ck_assert(cluster_start(cluster, 4));
    expect_same_rows();
    finish();
}
END_TEST

enum copy_age { BEFORE_CREATION, BEFORE_CREATION_AND_TOLD, BEFORE_MOVE, COPY_AGES };

/* The copy has forgotten that a partition began there, or that it left. After a restart it has no leader. */
static void begins_nothing_again(bool is_merged, enum copy_age age)
{
    char command[64];
    struct kv_keyspace few = {.name = kv_str("few"), .kind = KV_KEY_HASH, .partitions = 2, .replicas = 1};
    start((struct cluster_options){.nodes = 3, .tune = keep_placement});
    struct cluster_copy *copy = cluster_copy_take(cluster, 2);
    define_keyspace(KV_OP_KSCREATE, &few);
    uint32_t left = keyspaces_named(cluster_worker(cluster, 1), few.name)->first_partition;
    ck_assert_uint_eq(leader_of("key"), 2); /* of the right side */
    ck_assert_str_eq(ask(1, "SET key kept"), "+OK\r\n");
    if (age == BEFORE_MOVE) {
        cluster_copy_free(copy);
        copy = cluster_copy_take(cluster, 2);
    }
    for (uint32_t i = 0; i < 2; i++) {
        (void)snprintf(command, sizeof command, "KVMOVE %u %u 3", left + i, 1 + i);
        ask(1, command);
        ck_assert_int_eq(last.err, KV_OK);
    }
    wait_seconds(5);
    if (is_merged) {
        struct kv_key boundary;
        kv_key_slot_start(defaults.keyspace, KV_SLOTS / 2, &boundary);
        ask_args(1, KV_OP_KVMERGE, (struct kv_slice[]){kv_key_slice(&boundary)}, 1);
        ck_assert_int_eq(last.err, KV_OK);
    }
    ck_assert_uint_eq(leader_of("key"), 3);
    if (age == BEFORE_CREATION_AND_TOLD) restart_from(2, copy);
    wait_seconds(5);
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_POWER);
    if (age != BEFORE_CREATION_AND_TOLD) {
        cluster_copy_restore(cluster, copy);
        cluster_copy_free(copy);
    }
    ck_assert(cluster_start(cluster, 1) && cluster_start(cluster, 2));
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(15); sim_now_ns(sim) < end_ns; run_ms(50)) {
        ask(2, "SET key lost");
        ck_assert_int_ne(last.err, KV_OK);
    }
    ck_assert(cluster_start(cluster, 3));
    RUN_UNTIL(strcmp(ask(2, "GET key"), "$4\r\nkept\r\n") == 0)
    finish();
}

START_TEST(a_restored_node_does_not_begin_a_moved_partition_again)
{
    for (enum copy_age age = BEFORE_CREATION; age < COPY_AGES; age++) begins_nothing_again(false, age);
}
END_TEST

START_TEST(a_restored_node_does_not_begin_a_merged_partition_again)
{
    for (enum copy_age age = BEFORE_CREATION; age < COPY_AGES; age++) begins_nothing_again(true, age);
}
END_TEST

/* Moves the right side from node 3 to node 4, and copies node 4 while its replica is a learner. */
static struct cluster_copy *copy_learner(bool has_rows)
{
    char id[16];
    uint32_t right = descriptor_at(BOUNDARY)->id;
    (void)snprintf(id, sizeof id, "%u", right);
    struct answer moved = {0};
    send_args(1, KV_OP_KVMOVE, (struct kv_slice[]){kv_str(id), kv_str("3"), kv_str("4")}, 3, &moved);
    const struct group *g;
    RUN_UNTIL((g = worker_group(cluster_worker(cluster, 4), right)) != NULL &&
              has_rows == (!g->rowless && !g->installing))
    struct cluster_copy *copy = cluster_copy_take(cluster, 4);
    wait_for(&moved);
    kv_buf_free(&moved.text);
    wait_seconds(2);
    return copy;
}

/* A learner asks nobody for a vote, so nobody answers it that its partition has ended. */
START_TEST(a_learner_that_missed_a_merge_leaves)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_placement});
    for (uint32_t slot = 0; slot < KV_SLOTS; slot += BOUNDARY) place_without((uint16_t)slot, 4);
    write_all(1, "old", 1);
    uint32_t right = descriptor_at(BOUNDARY)->id;
    struct cluster_copy *copy = copy_learner(true);
    place_without(BOUNDARY, 4);
    merge_at_boundary();
    restart_from(4, copy);
    ck_assert_ptr_nonnull(worker_group(cluster_worker(cluster, 4), right));
    RUN_UNTIL(has_ended(cluster_worker(cluster, 4), right))
    expect_same_rows();
    finish();
}
END_TEST

/* Under a new leader nobody notices that the left side went backwards, so it follows its log to the merge. Otherwise
 * it is rebuilt, and after `splits` it ends at the same key again. */
static void learner_beside_left_side(bool has_new_leader, bool has_rows, bool splits)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_placement});
    place_without(0, 3);
    place_without(BOUNDARY, 4);
    write_all(1, "old", 1);
    uint32_t right = descriptor_at(BOUNDARY)->id;
    struct cluster_copy *copy = copy_learner(has_rows);
    merge_at_boundary();
    if (splits) {
        split_at(BOUNDARY);
        split_at(MIDDLE);
    }
    write_all(1, "new", 1);
    cluster_crash(cluster, 4, SIM_KILL);
    for (uint32_t node = 1; has_new_leader && node <= 2; node++) {
        cluster_crash(cluster, node, SIM_KILL);
        ck_assert(cluster_start(cluster, node));
        wait_seconds(3);
    }
    restart_from(4, copy);
    ck_assert_ptr_nonnull(worker_group(cluster_worker(cluster, 4), right));
    RUN_UNTIL(has_ended(cluster_worker(cluster, 4), right))
    expect_same_rows();
    expect_all(4, KV_LEVEL_ANY, "$3\r\nnew\r\n");
    finish();
}

START_TEST(a_left_side_does_not_wait_for_a_restored_learner)
{
    learner_beside_left_side(true, true, false);
}
END_TEST

START_TEST(a_left_side_does_not_wait_for_a_restored_learner_without_rows)
{
    learner_beside_left_side(true, false, false);
}
END_TEST

START_TEST(a_restored_learner_leaves_after_several_splits)
{
    learner_beside_left_side(false, true, true);
}
END_TEST

static void place_only_replica(uint16_t slot, uint32_t node)
{
    char command[64];
    const struct descriptor *d = descriptor_at(slot);
    if (d->replicas[0].node == node) return;
    (void)snprintf(command, sizeof command, "KVMOVE %u %u %u", d->id, d->replicas[0].node, node);
    RUN_UNTIL((ask(1, command), last.err == KV_OK))
    wait_seconds(2);
}

/* Its first key has a later owner. The later owner of its last keys was lost with the directory. */
static void keeps_only_copy(bool is_damaged)
{
    start((struct cluster_options){.nodes = 3, .replicas = 1, .tune = keep_placement});
    place_only_replica(0, 1);
    place_only_replica(BOUNDARY, 2);
    uint32_t right = descriptor_at(BOUNDARY)->id;
    struct cluster_copy *copy = cluster_copy_take(cluster, 2);
    place_only_replica(0, 2);
    merge_at_boundary();
    split_at(MIDDLE);
    place_only_replica(0, 1);
    restart_from(2, copy);
    struct worker *w = cluster_worker(cluster, 2);
    if (is_damaged) group_corrupt(worker_group(w, right), "a test says so", 1);
    wait_seconds(30);
    ck_assert_uint_eq(map_slot(cluster_worker(cluster, 2), BOUNDARY)->id, descriptor_at(0)->id);
    ck_assert_ptr_null(worker_group(w, right)); /* it is no second owner */
    if (is_damaged) ck_assert(!has_ended(w, right) && store_damage(w->store) != NULL);
    else ck_assert(group_has_caught_up(worker_group(w, descriptor_at(MIDDLE)->id)) && reports_rollback(2));
    finish();
}

START_TEST(a_right_side_keeps_rows_that_have_no_other_copy)
{
    keeps_only_copy(false);
}
END_TEST

START_TEST(a_damaged_right_side_keeps_rows_that_have_no_other_copy)
{
    keeps_only_copy(true);
}
END_TEST

static void tell_orphaned(struct group *g)
{
    struct evidence e = {EVIDENCE_LATER_OWNER, .range_epoch = g->descriptor.range_epoch + 1, .leaves_gap = true};
    leave_learn(g->w, g->id, &e);
}

START_TEST(an_only_copy_stays_open_while_a_log_may_end_it)
{
    start((struct cluster_options){.nodes = 3, .replicas = 1, .tune = keep_placement});
    place_only_replica(0, 2);
    place_only_replica(BOUNDARY, 2);
    write_all(1, "old", 1);
    uint32_t right = descriptor_at(BOUNDARY)->id;
    restart_from(2, cluster_copy_take(cluster, 2));
    struct worker *w = cluster_worker(cluster, 2);
    struct group *g = worker_group(w, right);
    ck_assert(!group_leads(g) || !group_has_caught_up(g));
    tell_orphaned(g); /* its own log */
    wait_seconds(5);
    ck_assert_ptr_null(store_damage(w->store));

    cluster_unite(cluster, 1, 0, false);
    RUN_UNTIL(g->descriptor.frozen_merge != 0)
    tell_orphaned(g); /* the log of its left side */
    RUN_UNTIL(has_ended(w, right))
    ck_assert_ptr_null(store_damage(w->store));
    expect_all(1, KV_LEVEL_LINEARIZABLE, "$3\r\nold\r\n");
    finish();
}
END_TEST

/* A data partition whose replica on node 3 is being destroyed; 0: none. */
static uint32_t being_destroyed(void)
{
    struct store_group sg;
    for (uint32_t id = 1; id <= KV_PARTITIONS_DEFAULT; id++)
        if (store_group_get(cluster_worker(cluster, 3)->store, id, &sg) && sg.state == CHECKPOINT_GROUP_TOMBSTONE)
            return id;
    return 0;
}

/* Node 3 has received a snapshot, and destroys the old replica to make room for it. Then that partition is split. */
START_TEST(a_snapshot_is_not_installed_over_a_child_born_meanwhile)
{
    char why[256];
    start((struct cluster_options){.nodes = 3, .work_max_ns = KV_MS(1)});
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    write_all(1, "new", 1);
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    cluster_copy_free(copy);
    ck_assert(cluster_start(cluster, 3));
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(10); being_destroyed() == 0;)
        ck_assert(sim_step(sim) && sim_now_ns(sim) < end_ns);
    disk_sim_hang(cluster_disk(cluster, 3), false, true);
    cluster_divide(cluster, 1, (uint16_t)(being_destroyed() * (KV_SLOTS / KV_PARTITIONS_DEFAULT) - 2));
    wait_seconds(1);
    disk_sim_hang(cluster_disk(cluster, 3), false, false);
    for (unsigned step = 0; step < 400; step++) {
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(5));
        ck_assert_msg(cluster_check(cluster, why, sizeof why), "%s", why);
    }
    expect_same_rows();
    expect_all(3, KV_LEVEL_ANY, "$3\r\nnew\r\n");
    finish();
}
END_TEST

START_TEST(a_cluster_starts_from_copies_of_different_ages)
{
    struct cluster_copy *copies[4];
    start((struct cluster_options){.nodes = 3});
    for (uint32_t node = 1; node <= 3; node++) {
        write_all(1, "old", 1);
        copies[node] = cluster_copy_take(cluster, node);
    }
    write_all(1, "new", 1);
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 1; node <= 3; node++) {
        cluster_copy_restore(cluster, copies[node]);
        cluster_copy_free(copies[node]);
        ck_assert(cluster_start(cluster, node));
    }
    wait_seconds(10);
    expect_same_rows();
    expect_all(1, KV_LEVEL_LINEARIZABLE, "$3\r\nold\r\n");
    finish();
}
END_TEST

static void restart_from_files(uint32_t node, struct cluster_copy *copy)
{
    if (cluster_up(cluster, node)) cluster_crash(cluster, node, SIM_KILL);
    cluster_copy_restore_files(cluster, copy);
    cluster_copy_free(copy);
    ck_assert(cluster_start(cluster, node));
}

static bool is_pending(uint32_t node)
{
    return copied_is_pending(cluster_worker(cluster, node));
}

/* Only node 1 has the new writes once node 3 has forgotten them. Node 2 is either behind the copy or ahead of it. */
START_TEST(copied_files_do_not_outvote_acknowledged_writes)
{
    for (int is_copy_ahead = 0; is_copy_ahead < 2; is_copy_ahead++) {
        start((struct cluster_options){.nodes = 3});
        write_all(1, "old", 1);
        if (is_copy_ahead) cluster_crash(cluster, 2, SIM_KILL);
        wait_seconds(2);
        if (is_copy_ahead) write_all(1, "mid", 1);
        struct cluster_copy *copy = cluster_copy_take(cluster, 3);
        write_all(1, "mid", 1);
        if (!is_copy_ahead) cluster_crash(cluster, 2, SIM_KILL);
        wait_seconds(2);
        write_all(1, "new", 1);
        cluster_crash(cluster, 1, SIM_KILL);
        restart_from_files(3, copy);
        ck_assert(cluster_start(cluster, 2));
        for (int starts = 0; starts < 2; starts++) {
            uint64_t applied;
            wait_seconds(5);
            ck_assert_uint_eq(cluster_leaders(cluster, &applied), 0);
            ck_assert(strcmp(copied_wait(cluster_worker(cluster, 3)).peers, "node 1") == 0);
            ck_assert_ptr_nonnull(strstr(ask(3, "KVDOCTOR"), "copy_waits"));
            cluster_crash(cluster, 3, SIM_KILL);
            ck_assert(cluster_start(cluster, 3));
        }
        ck_assert(cluster_start(cluster, 1));
        RUN_UNTIL(!is_pending(3))
        expect_same_rows();
        cluster_crash(cluster, 1, SIM_KILL);
        wait_seconds(2);
        expect_all(3, KV_LEVEL_LINEARIZABLE, "$3\r\nnew\r\n");
        finish();
    }
}
END_TEST

/* The newest copy wins, although the other two are a majority and start first. */
START_TEST(copied_files_of_all_nodes_start_by_themselves)
{
    for (uint32_t nodes = 1; nodes <= 5; nodes += 2) {
        struct cluster_copy *copies[6];
        start((struct cluster_options){.nodes = nodes});
        for (uint32_t node = 1; node <= nodes; node++) {
            write_all(1, node < nodes ? "old" : "new", 1);
            settle();
            copies[node] = cluster_copy_take(cluster, node);
        }
        for (uint32_t node = 1; node <= nodes; node++) cluster_crash(cluster, node, SIM_KILL);
        for (uint32_t node = 1; node <= nodes; node++) {
            wait_seconds(2);
            restart_from_files(node, copies[node]);
        }
        for (uint32_t node = 1; node <= nodes; node++) RUN_UNTIL(!is_pending(node))
        expect_all(1, KV_LEVEL_LINEARIZABLE, "$3\r\nnew\r\n");
        finish();
    }
}
END_TEST

/* Nothing shows then that they have what it would forget. */
START_TEST(the_fault_restores_no_node_while_the_others_are_down)
{
    struct swarm_result result = {0};
    start((struct cluster_options){.nodes = 3});
    struct swarm w = {.out = &result, .plan.nodes = 3, .sim = sim, .cluster = cluster};
    swarm_restore_prepare(&w, 3);
    write_all(1, "new", 1);
    ck_assert_uint_eq(swarm_restore_strike(&w), 3);
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_KILL);
    swarm_restore_at_start(&w, 3);
    ck_assert(!node_of(cluster, 3)->was_restored);
    swarm_restore_free(&w);
    finish();
}
END_TEST

UNIT_MAIN(
    "restored", a_replica_whose_log_went_backwards_is_rebuilt, a_restored_node_does_not_begin_a_moved_partition_again,
    a_restored_node_does_not_begin_a_merged_partition_again, the_history_of_the_majority_replaces_a_contradicting_one,
    an_entry_whose_commit_was_not_stored_is_set_aside_too, a_minority_with_later_terms_does_not_replace_the_majority,
    a_node_restored_to_before_a_merge_and_a_split_catches_up,
    a_restored_right_side_does_not_wait_for_a_neighbour_past_the_merge,
    a_snapshot_is_not_installed_over_a_child_born_meanwhile, a_cluster_starts_from_copies_of_different_ages,
    copied_files_do_not_outvote_acknowledged_writes, copied_files_of_all_nodes_start_by_themselves,
    the_fault_restores_no_node_while_the_others_are_down, a_damaged_right_side_gives_way_to_several_successors,
    a_learner_that_missed_a_merge_leaves, a_leaderless_successor_does_not_keep_a_right_side,
    a_left_side_does_not_wait_for_a_restored_learner, a_left_side_does_not_wait_for_a_restored_learner_without_rows,
    a_restored_learner_leaves_after_several_splits, a_right_side_keeps_rows_that_have_no_other_copy,
    a_damaged_right_side_keeps_rows_that_have_no_other_copy, an_only_copy_stays_open_while_a_log_may_end_it)
