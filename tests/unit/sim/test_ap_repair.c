#include "client/base/hash.h"
#include "tests/sim/ap_summary_check.h"
#include "tests/unit/sim/ap_cluster.h"

/* What repair reads and what it reports, on three nodes that own everything. */
enum { KEYS = 3000, NODE_3 = 1 << 3 };

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

static void begin(enum kv_key_kind kind, uint32_t keys)
{
    start((struct cluster_options){.nodes = 3, .tune = tune});
    create_ap("a", kind);
    fill(1, keys);
    run_ms(1000);
}

static uint64_t rows_compared(void)
{
    return ap_at(1)->stats.compared + ap_at(2)->stats.compared + ap_at(3)->stats.compared;
}

static void assert_summaries(void)
{
    for (uint32_t node = 1; node <= 3; node++) {
        uint64_t checked = 0;
        ck_assert(ap_summary_check(ap_at(node), &checked));
        ck_assert_uint_le(ap_at(node)->table.summary.count, ap_at(node)->table.summary.buckets_max);
    }
}

static bool is_repaired(void)
{
    for (uint32_t node = 1; node <= 3; node++)
        if (strstr(askf(node, "KVREPAIR %u", defaults.keyspace), "\"pending\":0,") == NULL) return false;
    return true;
}

static void repair_start(const char *kind)
{
    for (uint32_t node = 1; node <= 3; node++) askf(node, "KVREPAIR %u %s", defaults.keyspace, kind);
}

static uint64_t repair(const char *kind) /* returns the rows that it read */
{
    uint64_t before = rows_compared();
    repair_start(kind);
    RUN_UNTIL(is_repaired())
    return rows_compared() - before;
}

static struct kv_key encoded(const char *key)
{
    struct kv_key out;
    const struct kv_keyspace *k = keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    ck_assert_int_eq(kv_key_encode(&k->rule, kv_str(key), &out), KV_OK);
    return out;
}

static bool holds(uint32_t node, const char *key)
{
    struct kv_key at = encoded(key);
    struct ap_stored stored;
    return ap_table_get(&ap_at(node)->table, kv_key_slice(&at), &stored) == KV_OK && stored.row.size > 0;
}

/* Flips a bit of the stored row, which lies in the memtable. */
static void corrupt(uint32_t node, const char *key)
{
    struct kv_key at = encoded(key);
    struct ap_stored stored;
    ck_assert_int_eq(ap_table_get(&ap_at(node)->table, kv_key_slice(&at), &stored), KV_OK);
    ((uint8_t *)(uintptr_t)stored.row.data)[stored.row.size - 1] ^= 1;
}

/* Odd rounds give one node coarser buckets than the others. */
START_TEST(the_cost_follows_the_differences)
{
    begin(_i < 2 ? KV_KEY_HASH : KV_KEY_RANGE, KEYS);
    if (_i % 2 == 1) ap_at(2)->table.summary.buckets_max = KEYS / 10;
    run_ms(100);
    ck_assert_uint_eq(repair("FULL"), 3 * KEYS);
    ck_assert_uint_lt(repair("START"), 3 * KEYS / 20);

    uint64_t before = rows_compared();
    cut_off(NODE_3);
    run_ms(2000);
    ck_assert_str_eq(ask(1, "SET new 1"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "SET k1500 changed"), "+OK\r\n");
    cut_off(0);
    run_ms(5000);
    ck_assert(is_repaired() && holds(3, "new"));
    ck_assert_uint_lt(rows_compared() - before, 3 * KEYS / 10);
    defaults.read_quorum = 1;
    ck_assert_str_eq(ask(3, "GET k1500"), "$7\r\nchanged\r\n");

    cluster_crash(cluster, 3, SIM_POWER);
    before = ap_at(1)->stats.compared;
    ck_assert(cluster_start(cluster, 3));
    run_ms(5000);
    ck_assert(is_repaired());
    ck_assert_uint_lt(ap_at(1)->stats.compared - before, KEYS / 10);
    assert_summaries();
    finish();
}
END_TEST

/* Large rows make one tick stop inside a bucket. */
START_TEST(kept_hashes_follow_every_change)
{
    static uint8_t bytes[200 << 10];
    uint64_t random = (uint64_t)_i, checked = 0;
    begin(KV_KEY_RANGE, 0);
    struct ap_table *t = &ap_at(1)->table;
    t->summary.buckets_max = 8u << _i;
    for (uint32_t step = 0; step < 1500; step++) {
        char name[16];
        uint64_t drawn = kv_random_next(&random);
        (void)snprintf(name, sizeof name, "%03u", (unsigned)(drawn % 300));
        struct kv_key key = encoded(name), to = key;
        to.bytes[to.size - 2]++;
        bytes[0] = (uint8_t)step;
        struct ap_stored stored = {.row = kv_slice(bytes, (drawn >> 16) % 8 == 0 ? sizeof bytes : 10)};
        uint64_t action = (drawn >> 32) % 100;
        RUN_UNTIL(ap_table_room(t, false) == KV_OK)
        enum kv_err err = action < 70 ? ap_table_put(t, kv_key_slice(&key), &stored)
                          : action < 98
                              ? ap_table_delete(t, kv_key_slice(&key))
                              : ap_table_delete_range(t, (struct kv_range){kv_key_slice(&key), kv_key_slice(&to)});
        ck_assert_int_eq(err, KV_OK);
        if (step % 4 == 0) ap_summary_tick(t);
        if (step % 16 == 0) ck_assert(ap_summary_check(ap_at(1), &checked));
    }
    ck_assert_uint_gt(checked, 100);
    RUN_UNTIL(t->summary.unknown == 0)
    assert_summaries();
    finish();
}
END_TEST

START_TEST(buckets_are_divided_after_a_bulk_load)
{
    begin(KV_KEY_RANGE, 0);
    struct ap_table *t = &ap_at(1)->table;
    uint64_t checked = 0;
    for (uint32_t i = 1; i <= KEYS; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "%u", i * 7919 % KEYS);
        struct kv_key key = encoded(name);
        ck_assert_int_eq(ap_table_put(t, kv_key_slice(&key), &(struct ap_stored){.row = kv_str("row")}), KV_OK);
        if (i % 100 == 0) ap_summary_tick(t);
    }
    uint32_t during = t->summary.count;
    ck_assert(ap_summary_check(ap_at(1), &checked));
    run_ms(1000);
    ck_assert_uint_eq(t->summary.unknown, 0);
    ck_assert_uint_gt(t->summary.count, 2 * during);
    assert_summaries();
    finish();
}
END_TEST

static uint32_t deaf_node; /* drops the AP messages that it receives */

/* The Makefile has the linker send the calls of quorum_receive() here. */
void receive_or_drop(struct worker *w, uint32_t node, struct kv_slice message) __asm__("__wrap_quorum_receive");
void receive(struct worker *w, uint32_t node, struct kv_slice message) __asm__("__real_quorum_receive");

void receive_or_drop(struct worker *w, uint32_t node, struct kv_slice message)
{
    if (w->node_id != deaf_node) receive(w, node, message);
}

/* Links come up one way after the other, so a page or its answer is easily lost. */
START_TEST(a_lost_page_is_sent_again_at_once)
{
    begin(KV_KEY_HASH, 20);
    struct ap_shard *s = shard_at(1);
    s->due = 1u << ap_shard_member(s, 3);
    deaf_node = 3;
    run_ms(300);
    deaf_node = 0;
    ck_assert_ptr_nonnull(s->pass);
    ap_link_ended(ap_at(_i == 0 ? 3 : 1), _i == 0 ? 1 : 3);
    run_ms(1500);
    ck_assert(is_repaired());
    finish();
}
END_TEST

static uint32_t begin_with_replicas(uint32_t replicas) /* returns an owner */
{
    start((struct cluster_options){.nodes = 3, .tune = tune});
    struct kv_keyspace k = {.name = kv_str("a"),
                            .kind = KV_KEY_RANGE,
                            .partitions = 1,
                            .replicas = replicas,
                            .mode = KV_MODE_AP,
                            .sloppy = true};
    define_keyspace(KV_OP_KSCREATE, &k);
    fill(1, 2 * KEYS);
    run_ms(1000);
    return shard_at(1)->members[0].node;
}

static void assert_status_in_routine_pass(uint32_t node, const char *status)
{
    struct ap_shard *s = shard_at(node);
    s->periodic_ns = sim_now_ns(sim) / 2;
    RUN_UNTIL(s->pass != NULL)
    ck_assert_ptr_nonnull(strstr(askf(node, "KVREPAIR %u", defaults.keyspace), status));
    ck_assert_ptr_nonnull(s->pass);
}

/* Routine passes of a large keyspace follow one another, so some node always runs one. */
START_TEST(repair_waits_for_its_own_passes_only)
{
    uint32_t replicas = _i == 0 ? 3 : 1;
    assert_status_in_routine_pass(begin_with_replicas(replicas), "\"pending\":0,");
    ck_assert_uint_gt(repair("FULL"), replicas * 2 * KEYS); /* the rest of the routine pass counts too */
    finish();
}
END_TEST

START_TEST(routine_passes_do_not_hide_a_blocked_repair)
{
    begin_with_replicas(3);
    cut_off(NODE_3);
    run_ms(2000);
    askf(1, "KVREPAIR %u FULL", defaults.keyspace);
    run_ms(2000);
    assert_status_in_routine_pass(1, "\"pending\":1,\"blocked\":1,");
    finish();
}
END_TEST

/* A split, a merge and a move cancel the running pass. */
START_TEST(a_cancelled_full_pass_starts_again)
{
    uint32_t owner = begin_with_replicas(_i == 0 ? 3 : 1);
    askf(owner, "KVREPAIR %u FULL", defaults.keyspace);
    RUN_UNTIL(shard_at(owner)->pass != NULL)
    ap_repair_cancel(ap_at(owner), shard_at(owner));
    uint64_t before = rows_compared();
    RUN_UNTIL(is_repaired())
    ck_assert_uint_eq(rows_compared() - before, 2 * KEYS);
    finish();
}
END_TEST

START_TEST(a_full_pass_finds_a_corrupt_row)
{
    begin(KV_KEY_HASH, 200);
    corrupt(2, "k7");
    repair("FULL");
    ck_assert(holds(2, "k7"));
    assert_summaries();
    finish();
}
END_TEST

START_TEST(a_scan_does_not_skip_a_corrupt_row)
{
    begin(KV_KEY_HASH, 200);
    corrupt(2, "k7");
    defaults.read_quorum = 1;
    ck_assert_str_eq(ask(2, "DBSIZE"), ":200\r\n");
    run_ms(2000);
    ck_assert(holds(2, "k7"));
    finish();
}
END_TEST

START_TEST(repair_reports_a_row_without_a_good_copy)
{
    begin(KV_KEY_HASH, 200);
    for (uint32_t node = 1; node <= 3; node++) corrupt(node, "k7");
    repair_start("FULL");
    run_ms(5000);
    ck_assert(!is_repaired());
    ck_assert_ptr_nonnull(strstr((const char *)last.text.data, "corrupt row"));
    ck_assert_str_eq(ask(1, "SET k7 again"), "+OK\r\n");
    repair("START");
    finish();
}
END_TEST

/* The learner is added, or takes the place of an owner. No routine pass falls into the test. */
START_TEST(a_write_that_only_a_learner_took_reaches_the_owners)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = tune});
    create_ap("a", KV_KEY_HASH);
    place_on(1 << 1 | 1 << 2 | NODE_3);
    uint32_t id = shard_at(1)->descriptor.id, keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    RUN_UNTIL((askf(1, "KVMOVE %u %u 4", id, _i == 0 ? 0u : 3u), last.err == KV_OK))
    defaults.keyspace = keyspace;
    RUN_UNTIL(shard_at(4)->self >= 0)
    cut_off(1 << 4);
    run_ms(2000);
    defaults.read_quorum = defaults.write_quorum = 1;
    ck_assert_str_eq(ask(4, "SET k v"), "+OK\r\n");
    ck_assert(shard_at(4)->self >= 0 && shard_at(4)->members[shard_at(4)->self].is_learner);
    uint64_t first_wish = shard_at(4)->first_wish;
    shard_at(4)->first_wish = UINT64_MAX; /* its copy outlasts the repair among the owners */
    cut_off(0);
    run_ms(3000);
    ck_assert(descriptor_is_changing(&shard_at(4)->descriptor));
    shard_at(4)->first_wish = first_wish;
    RUN_UNTIL(!descriptor_is_changing(&shard_at(1)->descriptor))
    run_ms(2000);
    ck_assert_int_ge(ap_shard_member(shard_at(1), 4), 0);
    for (uint32_t node = 1; node <= 2; node++) ck_assert_str_eq(ask(node, "GET k"), "$1\r\nv\r\n");
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("ap_repair");
    TCase *tc = tcase_create("ap_repair");
    tcase_set_timeout(tc, 120);
    tcase_add_loop_test(tc, the_cost_follows_the_differences, 0, 4);
    tcase_add_loop_test(tc, kept_hashes_follow_every_change, 0, 4);
    tcase_add_test(tc, buckets_are_divided_after_a_bulk_load);
    tcase_add_loop_test(tc, a_lost_page_is_sent_again_at_once, 0, 2);
    tcase_add_loop_test(tc, repair_waits_for_its_own_passes_only, 0, 2);
    tcase_add_test(tc, routine_passes_do_not_hide_a_blocked_repair);
    tcase_add_loop_test(tc, a_cancelled_full_pass_starts_again, 0, 2);
    tcase_add_test(tc, a_full_pass_finds_a_corrupt_row);
    tcase_add_test(tc, a_scan_does_not_skip_a_corrupt_row);
    tcase_add_test(tc, repair_reports_a_row_without_a_good_copy);
    tcase_add_loop_test(tc, a_write_that_only_a_learner_took_reaches_the_owners, 0, 2);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
