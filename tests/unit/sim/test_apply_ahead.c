/* Entries that are decoded ahead of their turn apply as they would one by one. */
#include <malloc.h>

#include "tests/unit/sim/commands.h"

/* So that all the commands share one log batch. */
static void roomy_log(void *context, struct config *c)
{
    (void)context;
    c->storage_segment = c->storage_log_cache = 32 << 20;
}

START_TEST(huge_commands_of_several_partitions_commit_together)
{
    static const char *const keys[] = {"a", "b", "c", "d", "aa", "ab"};
    enum { COUNT = sizeof keys / sizeof keys[0] };
    static struct kv_slice args[KV_ARGS_MAX];
    struct answer answers[COUNT] = {0};
    start((struct cluster_options){.nodes = 1, .tune = roomy_log});
    for (uint32_t i = 1; i < KV_ARGS_MAX; i++) args[i] = kv_str("NX");
    for (uint32_t i = 0; i < COUNT; i++) {
        args[0] = kv_str(keys[i]);
        send_args(1, KV_OP_SET, args, KV_ARGS_MAX, &answers[i]);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        ck_assert_str_eq(wait_for(&answers[i]), "+OK\r\n");
        kv_buf_free(&answers[i].text);
    }
    finish();
}
END_TEST

START_TEST(a_write_behind_a_new_label_is_deduplicated_on_replay)
{
    struct kv_label labels[] = {{kv_str("old"), 0}, {kv_str("new"), 0}};
    struct kv_label_group group = {kv_str("all"), labels, 1};
    struct kv_keyspace k = {
        .name = kv_str("k"), .kind = KV_KEY_LIST, .replicas = 3, .groups = &group, .group_count = 1, .delimiter = '/'};
    start((struct cluster_options){.nodes = 3});
    define_keyspace(KV_OP_KSCREATE, &k);
    k.id = defaults.keyspace;
    group.label_count = 2;
    cluster_crash(cluster, 3, SIM_KILL);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    define_keyspace(KV_OP_KSALTER, &k);
    defaults.sequence = 1;
    RUN_UNTIL(ask(1, "INCR new/n")[0] == ':') /* before the new label gets a partition of its own */
    ck_assert_str_eq(ask(1, "INCR new/n"), ":1\r\n");

    ck_assert(cluster_start(cluster, 3));
    settle();
    defaults.level = KV_LEVEL_ANY;
    ck_assert_str_eq(ask(3, "GET new/n"), "$1\r\n1\r\n");
    finish();
}
END_TEST

static uint32_t runs_reread;

static void count_runs_reread(void *context, uint32_t node, const char *event)
{
    (void)context, (void)node;
    runs_reread += strcmp(event, "entries-reread") == 0;
}

static void shrink_log_cache(void *context, struct config *c)
{
    (void)context;
    c->storage_log_cache = 32 << 10;
    c->coordinator_enabled = false;
}

static void send_keyspace(uint32_t node, const char *name, size_t split_bytes, struct answer *a)
{
    enum { SPLITS = 15 };
    uint8_t keys[SPLITS][480];
    struct kv_slice splits[SPLITS];
    struct kv_buf bytes = {0};
    for (int i = 0; i < SPLITS; i++) splits[i] = kv_slice(memset(keys[i], 'a' + i, split_bytes), split_bytes);
    struct kv_keyspace k = {
        .name = kv_str(name), .partitions = SPLITS + 1, .splits = splits, .split_count = SPLITS, .replicas = 3};
    kv_keyspace_encode(&k, &bytes);
    send_args(node, KV_OP_KSCREATE, (struct kv_slice[]){k.name, kv_buf_slice(&bytes)}, 2, a);
    kv_buf_free(&bytes);
}

static void create_keyspaces_past_a_hung_disk(size_t last_split_bytes)
{
    struct answer a[3] = {0};
    char why[256];
    start((struct cluster_options){.nodes = 3, .tune = shrink_log_cache});
    cluster->o.event = count_runs_reread;
    uint32_t leader = cluster_coordinator(cluster);
    struct disk_sim *disk = cluster_disk(cluster, leader % 3 + 1);
    disk_sim_hang(disk, true, false);
    ck_assert_str_eq(ask(leader, "SET sync under-way"), "+OK\r\n");
    send_keyspace(leader, "first", 300, &a[0]);
    send_keyspace(leader, "second", 1, &a[1]);
    send_keyspace(leader, "third", last_split_bytes, &a[2]);
    RUN_UNTIL(a[0].done && a[1].done && a[2].done)
    ask(leader, "JOBSET 999 cancel"); /* this entry tells the follower that the others are committed */
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(100));
    disk_sim_hang(disk, false, false);
    for (size_t i = 0; i < 3; i++) {
        ck_assert_int_eq(a[i].err, KV_OK);
        kv_buf_free(&a[i].text);
    }
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    finish();
}

/* A follower applies entries whose log batch still waits for the disk. The births of the first keyspace join that
 * batch. If that was nearly full, it moves in memory, and with it the entries that come next. */
START_TEST(entries_behind_births_are_read_again)
{
    (void)mallopt(M_PERTURB, 0xa5); /* freed entries must not stay readable; a sanitizer ignores this */
    for (size_t split_bytes = 260; runs_reread == 0; split_bytes += 20) {
        ck_assert_msg(split_bytes < 400, "no size of the last entry makes the batch move");
        create_keyspaces_past_a_hung_disk(split_bytes);
    }
}
END_TEST

UNIT_MAIN("apply ahead", huge_commands_of_several_partitions_commit_together,
          a_write_behind_a_new_label_is_deduplicated_on_replay, entries_behind_births_are_read_again)
