/* Node 3 hears of the partitions of a keyspace before its replica of partition 0 applies the entry that created them.
 * By then one has split. */
#include "tests/unit/sim/faults/text.h"

static void hang_reads_and_checkpoints(bool hangs)
{
    disk_sim_hang(cluster_disk(cluster, 3), false, hangs);
}

static const struct descriptor *descriptor_of(const char *key)
{
    struct worker *w = cluster_worker(cluster, 1);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return map_descriptor(p);
}

/* Node 3 checkpoints nothing, so after a restart it takes the list of keyspaces from the others. */
static void begin(uint32_t nodes)
{
    ck_assert_int_ge(sodium_init(), 0);
    sim = sim_create(&(struct sim_options){
        .seed = 1, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 100000}});
    struct cluster_options o = {.sim = sim, .nodes = nodes, .replicas = 3, .tune = keep_placement};
    o.sync_min_ns = o.sync_max_ns = KV_MS(1);
    cluster = cluster_create(&o);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert(cluster_start(cluster, node));
    RUN_UNTIL(worker_group(cluster_worker(cluster, 3), KV_PARTITION_SYSTEM) != NULL)
    hang_reads_and_checkpoints(true);
    run_for(KV_SECONDS(5));
    defaults = (struct kv_request){.keyspace = KV_KEYSPACE_DEFAULT};
}

static void create_keyspace(void)
{
    struct kv_keyspace k = {.name = kv_str("t"), .kind = KV_KEY_RANGE, .replicas = 3, .partitions = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
}

static void return_and_replay_late(void)
{
    char why[256];
    hang_reads_and_checkpoints(true);
    ck_assert(cluster_start(cluster, 3));
    run_for(KV_SECONDS(2));
    ck_assert_uint_eq(worker_group(cluster_worker(cluster, 3), KV_PARTITION_SYSTEM)->applied, 0);
    ck_assert_ptr_nonnull(keyspaces_find(cluster_worker(cluster, 3), defaults.keyspace));
    hang_reads_and_checkpoints(false);
    for (uint64_t end_ns = sim_now_ns(sim) + KV_MS(500); sim_now_ns(sim) < end_ns;) {
        ck_assert(sim_step(sim));
        ck_assert_msg(cluster_check(cluster, why, sizeof why), "%s", why);
    }
}

static void split_between_writes(void)
{
    ask_text(1, "INCR e", 0);
    ask_text(1, "KVSPLIT @d", 0);
    ask_text(1, "INCR e", 0);
}

static void expect_child_whole(void)
{
    settle();
    ck_assert_uint_eq(replica_of(3, "e")->descriptor.conf_epoch, 1);
    defaults.level = KV_LEVEL_ANY;
    ck_assert_str_eq(ask(3, "GET e"), "$1\r\n2\r\n");
}

START_TEST(an_unborn_replica_keeps_its_keys_and_its_vote)
{
    begin(3);
    create_keyspace();
    cluster_crash(cluster, 3, SIM_KILL);
    run_for(KV_SECONDS(3));
    split_between_writes();
    return_and_replay_late();
    expect_child_whole();
    ck_assert_uint_eq(replica_of(3, "a")->descriptor.conf_epoch, 1); /* it was not replaced */
    finish_with_same_rows();
}
END_TEST

/* The right side comes back by a snapshot, while nothing on node 3 shows who owns the left side. */
START_TEST(a_snapshot_waits_for_an_unborn_replica)
{
    char command[64];
    begin(3);
    create_keyspace();
    cluster_crash(cluster, 3, SIM_KILL);
    run_for(KV_SECONDS(3));
    split_between_writes();
    uint32_t child = descriptor_of("e")->id;
    (void)snprintf(command, sizeof command, "KVMOVE %u 3 0", child);
    ask_text(1, command, 0);
    run_for(KV_SECONDS(2));
    hang_reads_and_checkpoints(true);
    ck_assert(cluster_start(cluster, 3));
    run_for(KV_SECONDS(1));
    (void)snprintf(command, sizeof command, "KVMOVE %u 0 3", child);
    ask_text(1, command, 0);
    run_for(KV_SECONDS(1));
    struct store_group left;
    ck_assert(store_group_get(cluster_worker(cluster, 3)->store, descriptor_of("a")->id, &left) && left.unborn);
    hang_reads_and_checkpoints(false);
    RUN_UNTIL(worker_group(cluster_worker(cluster, 3), child) != NULL)
    run_for(KV_SECONDS(1));
    cluster_crash(cluster, 2, SIM_KILL);
    run_for(KV_SECONDS(5));
    ck_assert_str_eq(ask(1, "INCR a"), ":1\r\n");
    finish();
}
END_TEST

/* The left side has moved away, so only the right side is born late. */
START_TEST(a_partition_is_not_born_over_its_child)
{
    char command[64];
    begin(4);
    cluster_crash(cluster, 3, SIM_KILL);
    run_for(KV_SECONDS(1)); /* it is still given replicas */
    create_keyspace();
    split_between_writes();
    const struct descriptor *left = descriptor_of("a");
    uint32_t spare = 1 + 2 + 3 + 4;
    for (uint32_t i = 0; i < left->replica_count; i++) spare -= left->replicas[i].node;
    ck_assert_uint_ne(spare, 3);
    (void)snprintf(command, sizeof command, "KVMOVE %u 3 %u", left->id, spare);
    ask_text(1, command, 0);
    run_for(KV_SECONDS(2));
    return_and_replay_late();
    expect_child_whole();
    finish_with_same_rows();
}
END_TEST

/* The partition is held after a write. Replayed under that hold, the write would be refused. */
START_TEST(a_late_founder_replays_from_the_first_descriptor)
{
    begin(4);
    cluster_crash(cluster, 3, SIM_KILL);
    run_for(KV_SECONDS(1));
    struct kv_keyspace k = {.name = kv_str("t"), .kind = KV_KEY_RANGE, .replicas = 4, .partitions = 1};
    define_keyspace(KV_OP_KSCREATE, &k); /* on more nodes than partition 0, so that its leader offers it */
    ask_text(1, "INCR e", 0);
    const struct descriptor d = *descriptor_of("e");
    struct kv_slice args[] = {kv_key_slice(&d.from), kv_key_slice(&d.to), kv_str("1"), kv_str("")};
    static_assert(HOLD_READABLE == 1, "the third argument");
    ask_args(1, KV_OP_ARCHIVELOAD, args, 4);
    ck_assert_int_eq(last.err, KV_OK);
    return_and_replay_late();
    const struct worker *late = cluster_worker(cluster, 3);
    RUN_UNTIL(worker_group(late, d.id) != NULL && worker_group(late, d.id)->applied == replica_of(1, "e")->applied)
    defaults.level = KV_LEVEL_ANY;
    ck_assert_str_eq(ask(3, "GET e"), "$1\r\n1\r\n");
    finish();
}
END_TEST

UNIT_MAIN("late_birth", an_unborn_replica_keeps_its_keys_and_its_vote, a_snapshot_waits_for_an_unborn_replica,
          a_partition_is_not_born_over_its_child, a_late_founder_replays_from_the_first_descriptor)
