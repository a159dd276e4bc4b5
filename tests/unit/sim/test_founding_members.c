#include "tests/unit/sim/commands.h"

/* The coordinator repeats a partition's first descriptor while it knows no leader. More replicas do not change that. */
static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

START_TEST(an_alteration_founds_no_second_group)
{
    enum { FIRST = KV_NODE_COORDINATOR | KV_NODE_GATEWAY, OTHER = KV_NODE_STORAGE | KV_NODE_GATEWAY };
    static const uint32_t roles[] = {0, FIRST, OTHER, OTHER, OTHER};
    start((struct cluster_options){.nodes = 4, .replicas = 3, .roles_of = roles, .tune = tune});
    struct kv_keyspace k = {.name = kv_str("one"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
    ck_assert_str_eq(ask(1, "SET k v"), "+OK\r\n");
    uint32_t owner = leader_of("k");
    k = *keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    k.name = kv_str("one");
    k.replicas = 3;
    cluster_crash(cluster, owner, SIM_KILL);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    define_keyspace(KV_OP_KSALTER, &k);
    cluster_crash(cluster, 1, SIM_KILL); /* it forgets the partition's descriptor */
    ck_assert(cluster_start(cluster, 1));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
    for (uint32_t node = 2; node <= 4; node++)
        if (node != owner) ck_assert_ptr_null(worker_group(cluster_worker(cluster, node), k.first_partition));
    ck_assert(cluster_start(cluster, owner));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    ck_assert_str_eq(ask(1, "GET k"), "$1\r\nv\r\n");
    finish();
}
END_TEST

UNIT_MAIN("founding_members", an_alteration_founds_no_second_group)
