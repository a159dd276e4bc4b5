/* Where the partitions of a new keyspace begin. */
#include "tests/unit/sim/commands.h"

static void keep_little_log(void *context, struct config *c)
{
    (void)context;
    c->storage_segment = c->storage_segment_max = 16 << 10;
    c->storage_memtable = 32 << 10;
    c->raft_log_keep = 4 << 10;
}

/* The node gets the catalog by a snapshot, so it never applies the entry that created the keyspace. */
START_TEST(a_node_that_misses_the_creation_begins_its_partitions)
{
    static char value[1000];
    struct kv_keyspace k = {.name = kv_str("few"), .kind = KV_KEY_HASH, .partitions = 6, .replicas = (uint32_t)_i};
    struct kv_buf bytes = {0};
    start((struct cluster_options){.nodes = 3, .tune = keep_little_log});
    uint32_t leader = cluster_coordinator(cluster), absent = leader % 3 + 1;
    cluster_crash(cluster, absent, SIM_POWER);
    kv_keyspace_encode(&k, &bytes);
    ask_args(leader, KV_OP_KSCREATE, (struct kv_slice[]){k.name, kv_buf_slice(&bytes)}, 2);
    ck_assert_int_eq(last.err, KV_OK);
    for (uint32_t i = 0; i < 500; i++)
        ask_args(leader, KV_OP_SET, (struct kv_slice[]){kv_slice(&i, sizeof i), kv_slice(value, sizeof value)}, 2);
    ck_assert(cluster_start(cluster, absent));
    defaults.keyspace = keyspaces_named(cluster_worker(cluster, leader), k.name)->id;
    RUN_UNTIL(strcmp(ask(leader, "DBSIZE"), ":0\r\n") == 0)
    kv_buf_free(&bytes);
    finish();
}
END_TEST

static uint32_t level;

static void stay_at_level(void *context, struct config *c)
{
    (void)context;
    c->cluster_feature_level = level;
}

/* The nodes that restart know nothing of the dead node's partitions, and must not begin them again. */
START_TEST(an_alteration_begins_no_partition_again)
{
    level = (uint32_t)_i;
    struct kv_keyspace k = {.name = kv_str("few"), .kind = KV_KEY_HASH, .partitions = 3, .replicas = 1};
    start((struct cluster_options){.nodes = 3, .tune = stay_at_level});
    define_keyspace(KV_OP_KSCREATE, &k);
    for (uint32_t i = 0; i < 30; i++)
        ask_args(1, KV_OP_SET, (struct kv_slice[]){kv_slice(&i, sizeof i), kv_str("v")}, 2);
    cluster_crash(cluster, 3, SIM_KILL);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(2));
    k = *keyspaces_named(cluster_worker(cluster, 1), k.name);
    k.name = kv_str("few");
    k.replicas = 3;
    define_keyspace(KV_OP_KSALTER, &k);
    for (uint32_t node = 1; node <= 2; node++) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert(cluster_start(cluster, node));
        sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
    }
    RUN_UNTIL(strcmp(ask(1, "DBSIZE"), ":30\r\n") == 0)
    finish();
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return EXIT_FAILURE;
    Suite *suite = suite_create("place");
    TCase *tc = tcase_create("place");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_node_that_misses_the_creation_begins_its_partitions, 1, 4);
    tcase_add_loop_test(tc, an_alteration_begins_no_partition_again, 2, 5);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
