#include "server/replica/group/group.h"
#include "tests/unit/sim/batch/scripts.h"

/* The partitions of an adaptive keyspace follow what clients do. Times are the defaults; the load at which a partition
 * splits is lower, so that a few clients exceed it. */
enum { CLIENTS = 3, PACE_MS = 50, SPLIT_LOAD = 20, KEYS = 1000, SETS = 16 };

enum work {
    MSET,
    MGET,
    TRANSACTION,
    READING_TRANSACTION,
    FINDING_SCRIPT,
    SORT,
    CROSSING_WORKS,
    SET,
    TAGGED,
    RARE_MSET
};

#define READS_ANOTHER "redis.call('get', KEYS[1] .. 'x') return redis.call('incr', KEYS[1])"

static struct answer clients[CLIENTS];
static uint32_t sent;

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_split_load = SPLIT_LOAD;
}

static void begin(void)
{
    start((struct cluster_options){.nodes = 3, .tune = tune});
    options = (struct kv_txn_body){0};
    sent = 0;
    teach(READS_ANOTHER);
    for (uint32_t i = 0; i < SETS; i++) {
        char text[32];
        (void)snprintf(text, sizeof text, "SADD s%u 1 2 3", i);
        ck_assert_str_eq(ask(1, text), ":3\r\n");
    }
}

static void end(void)
{
    for (uint32_t i = 0; i < CLIENTS; i++) kv_buf_free(&clients[i].text);
    finish();
}

static void send_work(enum work work, uint32_t node, struct answer *a)
{
    char keys[3][16], text[64];
    uint32_t tag = (uint32_t)sim_below(sim, KEYS);
    for (uint32_t i = 0; i < 3; i++) {
        if (work == TAGGED) (void)snprintf(keys[i], sizeof keys[i], "{%u}%u", tag, i);
        else (void)snprintf(keys[i], sizeof keys[i], "k%u", (uint32_t)sim_below(sim, KEYS));
    }
    struct kv_slice names[] = {kv_str(keys[0]), kv_str(keys[1]), kv_str(keys[2])}, one = kv_str("1");
    struct kv_slice pairs[] = {names[0], one, names[1], one, names[2], one};
    const char *verb = work == TRANSACTION ? "INCR" : "GET";
    (void)snprintf(text, sizeof text, "%s %s;%s %s", verb, keys[0], verb, keys[1]);
    if (work == SORT) (void)snprintf(text, sizeof text, "s%u", tag % SETS);
    struct kv_slice sort[] = {kv_str(text), kv_str("BY"), kv_str("w*"), kv_str("GET"), kv_str("o*")};
    if (work == RARE_MSET) work = sent % 40 == 0 ? MSET : SET;
    sent++;
    if (work == MSET || work == TAGGED) send_args(node, KV_OP_MSET, pairs, 6, a);
    else if (work == MGET) send_args(node, KV_OP_MGET, names, 3, a);
    else if (work == SET) send_args(node, KV_OP_SET, pairs, 2, a);
    else if (work == SORT) send_args(node, KV_OP_SORT, sort, 5, a);
    else if (work == FINDING_SCRIPT) send_script(node, KV_OP_EVAL, READS_ANOTHER, keys[0], a);
    else send_txn(node, text, a);
}

/* No client sees an error. */
static void run_work(enum work work, uint64_t seconds)
{
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(seconds); sim_now_ns(sim) < end_ns;) {
        uint64_t next_ns = sim_now_ns(sim) + KV_MS(PACE_MS);
        for (uint32_t i = 0; i < CLIENTS; i++) send_work(work, 1 + i % 3, &clients[i]);
        for (uint32_t i = 0; i < CLIENTS; i++) {
            const char *reply = wait_for(&clients[i]);
            ck_assert_msg(clients[i].err == KV_OK && reply[0] != '-', "%s: %s", kv_err_name(clients[i].err), reply);
        }
        if (sim_now_ns(sim) < next_ns) sim_run_until(sim, next_ns);
    }
}

struct partitions {
    uint32_t count, epochs; /* the sum of their range epochs */
};

static struct partitions partitions(void)
{
    struct partitions all = {0};
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, 1), i)) != NULL; i++) {
        if (p->keyspace != defaults.keyspace) continue;
        all.count++;
        all.epochs += p->range_epoch;
    }
    return all;
}

static void set_layout(enum kv_layout layout)
{
    struct kv_keyspace k = *keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    k.name = kv_str("default");
    k.layout = (uint8_t)layout;
    k.alters_layout = true;
    define_keyspace(KV_OP_KSALTER, &k);
}

static void assert_stays(enum work work, uint64_t seconds)
{
    uint32_t epochs = partitions().epochs;
    run_work(work, seconds);
    ck_assert_uint_eq(partitions().epochs, epochs);
}

/* The one partition serves three times the load at which it would split. */
START_TEST(crossing_work_ends_in_one_partition_and_stays_there)
{
    begin();
    ck_assert_uint_eq(partitions().count, KV_PARTITIONS_DEFAULT);
    run_work((enum work)_i, 30);
    ck_assert_uint_eq(partitions().count, 1);
    uint64_t crossed_before = crossed();
    assert_stays((enum work)_i, 20);
    ck_assert_uint_eq(crossed(), crossed_before);
}
END_TEST

START_TEST(it_splits_again_when_the_work_changes)
{
    begin();
    run_work(MSET, 30);
    ck_assert_uint_eq(partitions().count, 1);
    run_work(_i == 0 ? SET : TAGGED, 60);
    ck_assert_uint_ge(partitions().count, 3);
    run_work(MSET, 40);
    ck_assert_uint_eq(partitions().count, 1);
}
END_TEST

/* The worst disagreement between the two rules: no request would cross a split, and all do once it is made. */
START_TEST(a_split_that_a_join_undoes_is_repeated_ever_later)
{
    begin();
    run_work(MSET, 30);
    uint32_t seconds_whole = 0;
    for (uint32_t cycle = 0; cycle < 3; cycle++) {
        uint32_t before = seconds_whole;
        for (seconds_whole = 0; partitions().count == 1; seconds_whole++) {
            ck_assert_uint_lt(seconds_whole, 200);
            run_work(SET, 1);
        }
        if (cycle > 0) ck_assert_uint_ge(seconds_whole, before + 30);
        for (uint32_t seconds = 0; partitions().count > 1; seconds++) {
            ck_assert_uint_lt(seconds, 30);
            run_work(MSET, 1);
        }
    }
}
END_TEST

START_TEST(bursts_and_rare_transactions_merge_nothing)
{
    begin();
    assert_stays(MSET, 5);
    run_for(KV_SECONDS(15));
    assert_stays(RARE_MSET, 25);
    ck_assert_uint_eq(partitions().count, KV_PARTITIONS_DEFAULT);
    ck_assert_uint_gt(crossed(), 0);
}
END_TEST

START_TEST(pinned_partitions_stay_until_they_opt_in)
{
    begin();
    set_layout(KV_LAYOUT_PINNED);
    assert_stays(MSET, 25);
    set_layout(KV_LAYOUT_ADAPTIVE);
    run_work(MSET, 30);
    ck_assert_uint_eq(partitions().count, 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("adaptive");
    TCase *tc = tcase_create("adaptive");
    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, NULL, end);
    tcase_add_loop_test(tc, crossing_work_ends_in_one_partition_and_stays_there, 0, CROSSING_WORKS);
    tcase_add_test(tc, it_splits_again_when_the_work_changes);
    tcase_add_test(tc, a_split_that_a_join_undoes_is_repeated_ever_later);
    tcase_add_test(tc, bursts_and_rare_transactions_merge_nothing);
    tcase_add_test(tc, pinned_partitions_stay_until_they_opt_in);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
