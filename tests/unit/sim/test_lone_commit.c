/* The syncs that one client's writes cost three nodes with fast disks. */
#include "tests/unit/sim/commands.h"

constexpr uint64_t WRITES = 500;

static uint64_t syncs(void)
{
    uint64_t count = 0;
    for (uint32_t node = 1; node <= 3; node++) {
        struct store_stats stats;
        store_stats(cluster_worker(cluster, node)->store, &stats);
        count += stats.syncs;
    }
    return count;
}

/* Each write follows the reply to the one before at once. */
static void write_all(uint32_t node)
{
    for (uint64_t i = 0; i < WRITES; i++) {
        send_line(node, "INCR k", &last);
        while (!last.done) ck_assert(sim_step(sim));
        ck_assert_int_eq(last.err, KV_OK);
    }
}

START_TEST(a_lone_commit_takes_two_syncs)
{
    ck_assert_int_ge(sodium_init(), 0);
    defaults = (struct kv_request){.keyspace = KV_KEYSPACE_DEFAULT};
    sim = sim_create(&(struct sim_options){
        .seed = 1, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 30000, .delay_max_ns = 50000}});
    cluster = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = 3, .partitions = 1, .sync_min_ns = 100000, .sync_max_ns = 150000});
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
    run_ms(10000);
    uint32_t leader = leader_of("k");
    write_all(leader);
    uint64_t before = syncs();
    write_all(leader);
    ck_assert_uint_ge(syncs() - before, 2 * WRITES);
    ck_assert_uint_le(syncs() - before, 2 * WRITES + WRITES / 4);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("lone_commit");
    TCase *tc = tcase_create("lone_commit");
    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, a_lone_commit_takes_two_syncs);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
