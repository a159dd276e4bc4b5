/* Where the partitions of a new keyspace begin. */
#include "server/control/place.h"
#include "server/core/feature.h"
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

static void run_seconds(uint64_t seconds)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(seconds));
}

/* A node of the catalog lacks the role storage, so every keyspace begins by message. */
static void start_with_roles(void)
{
    static const uint32_t roles[] = {0, KV_NODE_COORDINATOR | KV_NODE_GATEWAY, 0, 0, 0};
    start((struct cluster_options){.nodes = 4, .replicas = 3, .roles_of = roles});
}

static void alter_replicas(const char *name, uint32_t replicas)
{
    struct kv_keyspace k = *keyspaces_named(cluster_worker(cluster, 1), kv_str(name));
    k.name = kv_str(name);
    k.replicas = replicas;
    define_keyspace(KV_OP_KSALTER, &k);
}

/* The nodes that restart know nothing of the dead node's partitions, and must not begin them again. The loop varies the
 * way of birth, and whether the restart replays the creation. */
START_TEST(an_alteration_begins_no_partition_again)
{
    struct kv_keyspace k = {.name = kv_str("few"), .kind = KV_KEY_HASH, .partitions = 3, .replicas = 1};
    if (_i == 0) start((struct cluster_options){.nodes = 3});
    else start_with_roles();
    uint32_t dead = cluster_size(cluster);
    define_keyspace(KV_OP_KSCREATE, &k);
    for (uint32_t i = 0; i < 30; i++)
        ask_args(1, KV_OP_SET, (struct kv_slice[]){kv_slice(&i, sizeof i), kv_str("v")}, 2);
    cluster_crash(cluster, dead, SIM_KILL);
    run_seconds(2);
    alter_replicas("few", 3);
    for (uint32_t node = 1; _i == 2 && node < dead; node++) {
        store_checkpoint(cluster_worker(cluster, node)->store, NULL);
        run_seconds(1);
    }
    for (uint32_t node = 1; node < dead; node++) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 1; node <= dead; node++) {
        ck_assert(cluster_start(cluster, node));
        run_seconds(5);
    }
    RUN_UNTIL(strcmp(ask(1, "DBSIZE"), ":30\r\n") == 0)
    finish();
}
END_TEST

/* A node dies before it hears of its partition. Meanwhile the catalog changes, or all its nodes restart. */
START_TEST(a_partition_begins_late)
{
    struct kv_keyspace k = {.name = kv_str("few"), .kind = KV_KEY_HASH, .partitions = 3, .replicas = 1};
    start_with_roles();
    sim_host_pause(cluster_host(cluster, 4), KV_SECONDS(60));
    define_keyspace(KV_OP_KSCREATE, &k);
    cluster_crash(cluster, 4, SIM_KILL);
    ck_assert(!map_is_whole(cluster_worker(cluster, 1), keyspaces_named(cluster_worker(cluster, 1), k.name)));
    k.name = kv_str("later");
    if (_i == 0) define_keyspace(KV_OP_KSCREATE, &k);
    if (_i == 1) alter_replicas("few", 3);
    for (uint32_t node = 1; _i == 2 && node <= 3; node++) {
        store_checkpoint(cluster_worker(cluster, node)->store, NULL);
        run_seconds(1);
        cluster_crash(cluster, node, SIM_KILL);
        ck_assert(cluster_start(cluster, node));
    }
    run_seconds(3);
    ck_assert(cluster_start(cluster, 4));
    defaults.keyspace = keyspaces_named(cluster_worker(cluster, 1), kv_str("few"))->id;
    RUN_UNTIL(strcmp(ask(1, "DBSIZE"), ":0\r\n") == 0)
    finish();
}
END_TEST

/* The storage nodes miss the offers of the coordinator that created the keyspace, and one of them stays dead. */
START_TEST(a_partition_begins_beside_a_dead_minority)
{
    enum { CATALOG = KV_NODE_COORDINATOR | KV_NODE_GATEWAY, DATA = KV_NODE_STORAGE | KV_NODE_GATEWAY, DEAD = 6 };
    static const uint32_t roles[] = {0, CATALOG, CATALOG, CATALOG, DATA, DATA, DATA};
    struct kv_keyspace k = {.name = kv_str("few"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 3};
    start((struct cluster_options){.nodes = DEAD, .replicas = 3, .roles_of = roles});
    for (uint32_t node = 4; node <= DEAD; node++) sim_host_pause(cluster_host(cluster, node), KV_SECONDS(60));
    define_keyspace(KV_OP_KSCREATE, &k);
    uint32_t creator = cluster_coordinator(cluster);
    cluster_crash(cluster, creator, SIM_KILL);
    for (uint32_t node = 4; node <= DEAD; node++) cluster_crash(cluster, node, SIM_KILL);
    run_seconds(3);
    ck_assert(cluster_start(cluster, creator) && cluster_start(cluster, 4) && cluster_start(cluster, 5));
    run_seconds(10);
    const struct worker *w = cluster_worker(cluster, 1);
    ck_assert(map_is_whole(w, keyspaces_named(w, k.name)));
    RUN_UNTIL(strcmp(ask(1, "SET key value"), "+OK\r\n") == 0)
    finish();
}
END_TEST

/* Node 2 is to begin the second partition. Before it can, a label is added; round 1 also reorders the groups. */
START_TEST(a_late_partition_begins_with_its_first_labels)
{
    struct kv_label a[] = {{.text = kv_str("a")}, {.text = kv_str("e")}};
    struct kv_label b[] = {{.text = kv_str("b")}, {.text = kv_str("p")}};
    struct kv_label c[] = {{.text = kv_str("c")}, {.text = kv_str("q")}};
    struct kv_label_group groups[] = {{kv_str("A"), a, 1}, {kv_str("B"), b, 2}, {kv_str("C"), c, 2}};
    struct kv_keyspace k = {
        .name = kv_str("few"), .kind = KV_KEY_LIST, .groups = groups, .group_count = 3, .replicas = 1};
    start((struct cluster_options){.nodes = 3});
    sim_host_pause(cluster_host(cluster, 2), KV_SECONDS(60));
    define_keyspace(KV_OP_KSCREATE, &k);
    cluster_crash(cluster, 2, SIM_KILL);
    ck_assert_str_eq(ask(1, "SET c/0 old"), "+OK\r\n");
    ask(1, "GET b/0");
    ck_assert_int_ne(last.err, KV_OK);
    groups[0].label_count++;
    struct kv_label_group reordered[] = {groups[2], groups[0], groups[1]};
    k = *keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    k.name = kv_str("few");
    k.groups = _i == 0 ? groups : reordered;
    define_keyspace(KV_OP_KSALTER, &k);
    RUN_UNTIL(strcmp(ask(1, "SET e/0 new"), "+OK\r\n") == 0)
    ck_assert(cluster_start(cluster, 2));
    run_seconds(5);
    for (uint32_t node = 1; node <= 3; node++) ck_assert_str_eq(ask(node, "GET c/0"), "$3\r\nold\r\n");
    ck_assert_str_eq(ask(1, "MSET a/0 1 b/0 1 p/0 1 q/0 1"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "DBSIZE"), ":6\r\n");
    finish();
}
END_TEST

static uint32_t default_partitions_with(uint32_t replicas)
{
    const struct partition *p;
    uint32_t count = 0;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, 1), i)) != NULL; i++) {
        const struct descriptor *d = map_descriptor(p);
        uint32_t voters = 0;
        for (uint32_t k = 0; k < d->replica_count; k++) voters += d->replicas[k].role == DESCRIPTOR_VOTER;
        count += d->keyspace == KV_KEYSPACE_DEFAULT && d->replica_count == replicas && voters == replicas;
    }
    return count;
}

static void start_configured_for_three(uint32_t replicas)
{
    start((struct cluster_options){.nodes = 4, .replicas = replicas});
    RUN_UNTIL(default_partitions_with(replicas) == KV_PARTITIONS_DEFAULT)
    for (uint32_t node = 1; node <= 4; node++)
        ((struct config *)cluster_worker(cluster, node)->config)->cluster_replicas = 3;
}

START_TEST(an_alteration_without_a_number_keeps_the_replicas_of_default)
{
    start_configured_for_three(4);
    alter_replicas("default", 0);
    run_seconds(5);
    ck_assert_uint_eq(default_partitions_with(4), KV_PARTITIONS_DEFAULT);
    finish();
}
END_TEST

START_TEST(an_incoming_voter_counts_as_a_replica_of_default)
{
    struct kv_buf asked = {0}, logged = {0};
    struct kv_arena arena = {0};
    start_configured_for_three(4);
    struct worker *w = cluster_worker(cluster, 1);
    struct kv_keyspace k = *keyspaces_find(w, KV_KEYSPACE_DEFAULT);
    struct descriptor *d = (struct descriptor *)map_descriptor(map_get(w, 1));
    ck_assert_uint_eq(d->keyspace, k.id);
    kv_keyspace_encode(&k, &asked);
    d->replicas[0].role = DESCRIPTOR_VOTER_INCOMING;
    ck_assert(place_count(worker_group(w, KV_PARTITION_SYSTEM), kv_buf_slice(&asked), &logged));
    d->replicas[0].role = DESCRIPTOR_VOTER;
    ck_assert_int_eq(kv_keyspace_decode(kv_buf_slice(&logged), &arena, &k), KV_OK);
    ck_assert_uint_eq(k.replicas, 4);
    kv_arena_free(&arena);
    kv_buf_free(&asked);
    kv_buf_free(&logged);
    finish();
}
END_TEST

/* `default` declares no number of replicas until it is altered. The last case has more than `cluster.replicas`. */
START_TEST(a_cancelled_alteration_of_default_is_undone)
{
    static const struct {
        uint32_t before, wanted, declared;
    } cases[] = {{3, 4, 3}, {3, 2, 0}, {4, 3, 4}};
    start_configured_for_three(cases[_i].before);
    struct kv_keyspace k = *keyspaces_find(cluster_worker(cluster, 1), KV_KEYSPACE_DEFAULT);
    struct kv_buf bytes = {0};
    k.replicas = cases[_i].wanted;
    k.former_replicas = 1; /* a client has no say in it */
    kv_keyspace_encode(&k, &bytes);
    ask_args(1, KV_OP_KSALTER, (struct kv_slice[]){kv_str("default"), kv_buf_slice(&bytes)}, 2);
    ck_assert_int_eq(last.err, KV_OK);
    RUN_UNTIL(default_partitions_with(cases[_i].wanted) > 0)
    ask_args(1, KV_OP_JOBSET, (struct kv_slice[]){kv_str("1"), kv_str("cancel")}, 2);
    ck_assert_int_eq(last.err, KV_OK);
    RUN_UNTIL(default_partitions_with(cases[_i].before) == KV_PARTITIONS_DEFAULT)
    ck_assert_uint_eq(keyspaces_find(cluster_worker(cluster, 1), KV_KEYSPACE_DEFAULT)->replicas, cases[_i].declared);
    kv_buf_free(&bytes);
    finish();
}
END_TEST

static void put_last_two_in_eu(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false; /* nothing is moved into place afterwards */
    (void)snprintf(c->node_zone, sizeof c->node_zone, "%s", c->node_id > 2 ? "eu" : "us");
    config_place(c, "node.zone", CONFIG_PLACE_OPTION);
}

/* The loop varies the replicas: not given, one, two, and as many as partition 0 has. */
START_TEST(a_keyspace_begins_in_its_zones)
{
    struct kv_keyspace k = {.name = kv_str("eu"),
                            .kind = KV_KEY_HASH,
                            .partitions = 4,
                            .replicas = (uint32_t)_i,
                            .zones = {kv_str("eu")},
                            .zone_count = 1};
    struct kv_buf bytes = {0};
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = put_last_two_in_eu});
    kv_keyspace_encode(&k, &bytes);
    ask_args(1, KV_OP_KSCREATE, (struct kv_slice[]){k.name, kv_buf_slice(&bytes)}, 2);
    ck_assert_int_eq(last.err, _i == 3 ? KV_CONDITION : KV_OK);
    run_seconds(3);
    uint32_t replicas = 0;
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, 1), i)) != NULL; i++) {
        const struct descriptor *d = map_descriptor(p);
        if (d->keyspace <= KV_KEYSPACE_DEFAULT) continue;
        ck_assert(!has_member(d, 1) && !has_member(d, 2));
        replicas += d->replica_count;
    }
    static const uint32_t expected[] = {2, 1, 2, 0};
    ck_assert_uint_eq(replicas, k.partitions * expected[_i]);
    kv_buf_free(&bytes);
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
    tcase_add_loop_test(tc, an_alteration_begins_no_partition_again, 0, 3);
    tcase_add_loop_test(tc, a_partition_begins_late, 0, 3);
    tcase_add_test(tc, a_partition_begins_beside_a_dead_minority);
    tcase_add_loop_test(tc, a_late_partition_begins_with_its_first_labels, 0, 2);
    tcase_add_loop_test(tc, a_cancelled_alteration_of_default_is_undone, 0, 3);
    tcase_add_test(tc, an_alteration_without_a_number_keeps_the_replicas_of_default);
    tcase_add_test(tc, an_incoming_voter_counts_as_a_replica_of_default);
    tcase_add_loop_test(tc, a_keyspace_begins_in_its_zones, 0, 4);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
