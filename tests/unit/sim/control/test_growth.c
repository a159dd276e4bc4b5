#include "server/replica/group/group.h"
#include "tests/unit/sim/commands.h"

/* How many partitions a keyspace starts with, and when it gets more. */
enum { CLIENTS = 24, SERVICE_RATE = 300 };

static struct answer clients[CLIENTS];

static uint32_t partitions_of(uint32_t node, uint32_t keyspace)
{
    uint32_t count = 0;
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, node), i)) != NULL; i++) count += p->keyspace == keyspace;
    return count;
}

static void end(void)
{
    char why[256];
    ck_assert_msg(cluster_check(cluster, why, sizeof why), "%s", why);
    for (uint32_t i = 0; i < CLIENTS; i++) kv_buf_free(&clients[i].text);
    finish();
}

/* ---- founding ---- */

static const uint32_t counts[] = {1, 3, 8, 20};

START_TEST(default_starts_with_the_number_set_and_later_ids_are_free)
{
    uint32_t count = counts[_i / 2], reserved = count > 8 ? count : 8;
    start((struct cluster_options){.nodes = _i % 2 == 0 ? 1 : 3, .partitions = count});
    ck_assert_uint_eq(partitions_of(1, KV_KEYSPACE_DEFAULT), count);
    ck_assert_uint_eq(keyspaces_find(cluster_worker(cluster, 1), KV_KEYSPACE_DEFAULT)->partitions, count);
    ck_assert(keyspaces_is_adaptive(cluster_worker(cluster, 1), KV_KEYSPACE_DEFAULT));
    ck_assert_str_eq(ask(1, "MSET a 1 b 2 c 3 d 4"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "DBSIZE"), ":4\r\n");

    struct kv_key at;
    kv_key_slot_start(KV_KEYSPACE_DEFAULT, 7, &at);
    ask_args(1, KV_OP_KVSPLIT, (struct kv_slice[]){kv_key_slice(&at)}, 1);
    ck_assert_int_eq(last.err, KV_OK);
    RUN_UNTIL(map_get(cluster_worker(cluster, 1), reserved + 1) != NULL)
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("later"), .kind = KV_KEY_HASH});
    ck_assert_uint_eq(keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace)->first_partition, reserved + 2);
    ck_assert_uint_eq(partitions_of(1, defaults.keyspace), 1);
}
END_TEST

START_TEST(a_keyspace_that_does_not_adapt_starts_with_eight)
{
    start((struct cluster_options){.nodes = 3, .partitions = 1});
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("a"), .kind = KV_KEY_HASH, .mode = KV_MODE_AP});
    ck_assert_uint_eq(partitions_of(1, defaults.keyspace), 8);
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("p"), .kind = KV_KEY_HASH, .layout = KV_LAYOUT_PINNED});
    ck_assert_uint_eq(partitions_of(1, defaults.keyspace), 8);
}
END_TEST

static void restart_with(uint32_t node, uint32_t partitions)
{
    if (cluster_up(cluster, node)) cluster_crash(cluster, node, SIM_KILL);
    node_of(cluster, node)->config.cluster_partitions = partitions;
    ck_assert(cluster_start(cluster, node));
}

START_TEST(a_single_node_ignores_a_later_number)
{
    start((struct cluster_options){.nodes = 1, .partitions = 1});
    ck_assert_str_eq(ask(1, "MSET a 1 b 2 c 3 d 4"), "+OK\r\n");
    restart_with(1, 8);
    run_ms(3000);
    ck_assert_uint_eq(cluster_worker(cluster, 1)->groups.count, 2);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":4\r\n");
}
END_TEST

static void prepare(void)
{
    ck_assert_int_ge(sodium_init(), 0);
    defaults = (struct kv_request){.keyspace = KV_KEYSPACE_DEFAULT};
    sim = sim_create(&(struct sim_options){.seed = 1, .wall_start_ms = 1767225600000});
    cluster = cluster_create(&(struct cluster_options){.sim = sim, .nodes = 3});
}

static void assert_all_have(uint32_t count)
{
    for (uint32_t node = 1; node <= 3; node++) {
        RUN_UNTIL(cluster_worker(cluster, node)->groups.count == 1 + count)
        ck_assert_uint_eq(partitions_of(node, KV_KEYSPACE_DEFAULT), count);
    }
    settle();
    ck_assert_str_eq(ask(3, "DBSIZE"), ":4\r\n");
}

/* The founders have been restarted with its number meanwhile. */
START_TEST(a_late_founder_follows_the_others)
{
    uint32_t first = _i == 0 ? 8 : 1, later = _i == 0 ? 1 : 8;
    prepare();
    restart_with(1, first);
    restart_with(2, first);
    run_ms(8000);
    ck_assert_str_eq(ask(1, "MSET a 1 b 2 c 3 d 4"), "+OK\r\n");
    for (uint32_t node = 1; node <= 3; node++) restart_with(node, later);
    assert_all_have(first);
}
END_TEST

START_TEST(nodes_that_differ_wait_for_a_majority)
{
    prepare();
    restart_with(1, 1);
    restart_with(2, 4);
    run_ms(8000);
    ck_assert_ptr_nonnull(strstr(ask(1, "SET a 1"), "cluster.partitions"));
    ck_assert_uint_eq(cluster_worker(cluster, 1)->groups.count + cluster_worker(cluster, 2)->groups.count, 0);
    restart_with(3, 4);
    run_ms(8000);
    ck_assert_str_eq(ask(2, "MSET a 1 b 2 c 3 d 4"), "+OK\r\n");
    assert_all_have(4);
}
END_TEST

/* ---- growing ---- */

static void limit_rate(void *context, struct config *c)
{
    (void)context;
    c->service_rate = SERVICE_RATE;
}

/* Returns the rate. No client sees an error. */
static uint64_t write_for(uint64_t seconds)
{
    uint64_t written = 0;
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(seconds); sim_now_ns(sim) < end_ns; run_ms(1))
        for (uint32_t i = 0; i < CLIENTS; i++) {
            struct answer *a = &clients[i];
            if (a->text.size > 0 && !a->done) continue;
            ck_assert_int_eq(a->err, KV_OK);
            char key[16];
            (void)snprintf(key, sizeof key, "k%u", (uint32_t)sim_below(sim, 10000));
            kv_buf_append_u8(&a->text, 0);
            send_args(1 + i % 3, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_str("1")}, 2, a);
            written++;
        }
    for (uint32_t i = 0; i < CLIENTS; i++) wait_for(&clients[i]);
    return written / seconds;
}

START_TEST(a_leader_that_keeps_up_is_not_split)
{
    start((struct cluster_options){.nodes = 3, .partitions = 1});
    ck_assert_uint_gt(write_for(14), 3000);
    ck_assert_uint_eq(partitions_of(1, KV_KEYSPACE_DEFAULT), 1);
}
END_TEST

START_TEST(a_saturated_leader_sheds_load_within_a_minute)
{
    start((struct cluster_options){.nodes = 3, .partitions = 1, .tune = limit_rate});
    ck_assert_uint_le(write_for(3), SERVICE_RATE + CLIENTS);
    (void)write_for(50);
    ck_assert_uint_gt(write_for(5), 2 * SERVICE_RATE);
    (void)write_for(60);
    ck_assert_uint_le(partitions_of(1, KV_KEYSPACE_DEFAULT), 8);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("growth");
    TCase *tc = tcase_create("growth");
    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, NULL, end);
    tcase_add_loop_test(tc, default_starts_with_the_number_set_and_later_ids_are_free, 0, 8);
    tcase_add_test(tc, a_keyspace_that_does_not_adapt_starts_with_eight);
    tcase_add_test(tc, a_single_node_ignores_a_later_number);
    tcase_add_loop_test(tc, a_late_founder_follows_the_others, 0, 2);
    tcase_add_test(tc, nodes_that_differ_wait_for_a_majority);
    tcase_add_test(tc, a_leader_that_keeps_up_is_not_split);
    tcase_add_test(tc, a_saturated_leader_sheds_load_within_a_minute);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
