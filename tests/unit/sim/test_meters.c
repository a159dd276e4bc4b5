/* The figures that operators see of requests that no one replica counts, and of the keys of AP partitions. */
#include <jansson.h>

#include "tests/unit/sim/commands.h"

enum { NODES = 3 };

static void begin(enum kv_mode mode, uint32_t partitions)
{
    start((struct cluster_options){.nodes = NODES});
    define_keyspace(
        KV_OP_KSCREATE,
        &(struct kv_keyspace){
            .name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = partitions, .replicas = NODES, .mode = mode});
}

/* Adds up a member of the items of an array in the node's answer, optionally only of those with that hex key. */
static double sum_at(uint32_t node, const char *command, const char *array, const char *member, const char *key)
{
    uint32_t keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    const char *text = strchr(ask(node, command), '\n');
    defaults.keyspace = keyspace;
    ck_assert_int_eq(last.err, KV_OK);
    json_t *answer = json_loads(text + 1, 0, nullptr), *items = json_object_get(answer, array);
    ck_assert(json_is_array(items));
    double sum = 0;
    for (size_t i = 0; i < json_array_size(items); i++) {
        json_t *item = json_array_get(items, i);
        if (key == nullptr || strcmp(json_string_value(json_object_get(item, "key")), key) == 0)
            sum += json_number_value(json_object_get(item, member));
    }
    json_decref(answer);
    return sum;
}

static double sum_of_all(const char *command, const char *array, const char *member, const char *key)
{
    double sum = 0;
    for (uint32_t node = 1; node <= NODES; node++) sum += sum_at(node, command, array, member, key);
    return sum;
}

/* Sends the commands ten times a second for 20 seconds, to each node in turn. */
static void repeat(const char *first, const char *second)
{
    uint64_t begun_ns = sim_now_ns(sim);
    for (uint32_t i = 0; i < 200; i++) {
        (void)ask(1 + i % NODES, first);
        ck_assert_int_eq(last.err, KV_OK);
        (void)ask(1 + i % NODES, second);
        ck_assert_int_eq(last.err, KV_OK);
        sim_run_until(sim, begun_ns + KV_MS(100) * (i + 1));
    }
}

START_TEST(an_ap_request_counts_once)
{
    begin(KV_MODE_AP, 1);
    repeat("SET w 1", "GET r");
    (void)ask(1, "SET o 1");
    ck_assert_double_eq_tol(sum_of_all("KVHOT 10", "hot", "ops", "77"), 10, 1);
    ck_assert_double_eq_tol(sum_of_all("KVHOT 10", "hot", "ops", "72"), 10, 1);
    ck_assert_double_eq(sum_of_all("KVHOT 10", "hot", "ops", "6f"), 0);
    ck_assert_double_eq_tol(sum_of_all("KVSTATUS", "coordinated", "writes", nullptr), 10, 1);
    ck_assert_double_eq_tol(sum_of_all("KVSTATUS", "coordinated", "reads", nullptr), 10, 1);
    run_ms(80000);
    for (uint32_t node = 1; node <= NODES; node++)
        ck_assert_ptr_null(meter_next(cluster_worker(cluster, node), &(uint32_t){0}));
    finish();
}
END_TEST

START_TEST(a_transaction_across_partitions_counts_once)
{
    begin(KV_MODE_CP, 2);
    repeat("MSET a 1 b 1", "MSET a 2 b 2");
    ck_assert_double_eq_tol(sum_of_all("KVHOT 10", "hot", "writes", nullptr), 20, 2);
    finish();
}
END_TEST

static void expect_keys(double keys)
{
    for (uint32_t node = 1; node <= NODES; node++)
        RUN_UNTIL(sum_at(node, "KVSTATUS", "ap_partitions", "keys", nullptr) == keys)
}

START_TEST(the_census_counts_live_keys)
{
    enum { KEYS = 1300 }; /* A partition takes more than one tick. */
    char command[32];
    begin(KV_MODE_AP, 2);
    for (uint32_t i = 0; i < KEYS; i++) {
        (void)snprintf(command, sizeof command, "SET k%u 1", i);
        ck_assert_str_eq(ask(1, command), "+OK\r\n");
    }
    ck_assert_double_eq(sum_at(1, "KVSTATUS", "ap_partitions", "keys", nullptr), 0); /* nobody had asked */
    expect_keys(KEYS);
    (void)ask(1, "DEL k1");
    (void)ask(1, "PEXPIRE k2 100");
    expect_keys(KEYS - 2);
    run_ms(61000);
    ck_assert_double_eq(sum_at(1, "KVSTATUS", "ap_partitions", "keys", nullptr), 0);
    finish();
}
END_TEST

UNIT_MAIN("meters", an_ap_request_counts_once, a_transaction_across_partitions_counts_once, the_census_counts_live_keys)
