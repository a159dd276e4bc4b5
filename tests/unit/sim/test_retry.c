/* Retries of FLUSHDB and DEL, also after partitions have changed. */
#include "server/core/feature.h"
#include "tests/unit/sim/commands.h"

/* A range keyspace with the keys "a" and "z", in one partition or two. */
static void add_keys(uint32_t partitions)
{
    struct kv_slice split = kv_str("m");
    define_keyspace(
        KV_OP_KSCREATE,
        &(struct kv_keyspace){.name = kv_str("k"), .replicas = 3, .splits = &split, .split_count = partitions - 1});
    ck_assert_str_eq(ask(1, "SET a old"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "SET z old"), "+OK\r\n");
}

static void start_with_keys(uint32_t partitions)
{
    start((struct cluster_options){.nodes = 3});
    add_keys(partitions);
}

static void reshape(enum kv_op op)
{
    struct kv_key key;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("m"), &key), KV_OK);
    const char *reply = ask_args(1, op, (struct kv_slice[]){kv_key_slice(&key)}, 1);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    settle();
}

/* Always under the same idempotency key. */
static const char *attempt(const char *command)
{
    defaults.sequence = 7;
    const char *reply = ask(1, command);
    defaults.sequence = 0;
    return reply;
}

START_TEST(a_forwarded_flush_whose_reply_is_lost_runs_once)
{
    start_with_keys(1);
    uint32_t leader = leader_of("a"), gateway = 1 + leader % 3;
    struct sim_host *from = cluster_host(cluster, leader), *to = cluster_host(cluster, gateway);
    struct answer flush = {0};
    sim_link_block(sim, from, to);
    send_args(gateway, KV_OP_FLUSHDB, NULL, 0, &flush);
    RUN_UNTIL(strcmp(ask(leader, "EXISTS a"), ":0\r\n") == 0)
    ck_assert_str_eq(ask(leader, "SET a new"), "+OK\r\n");
    sim_cut_connections(sim, from, to);
    sim_link_open(sim, from, to);
    wait_for(&flush);
    ck_assert_int_eq(flush.applied, KV_APPLIED_YES);
    ck_assert_str_eq(ask(leader, "GET a"), "$3\r\nnew\r\n");
    kv_buf_free(&flush.text);
    finish();
}
END_TEST

START_TEST(a_retry_spares_newer_writes)
{
    for (uint32_t i = 0; i < 3; i++) {
        const char *command = i == 2 ? "DEL a z z q" : "FLUSHDB", *reply = i == 2 ? ":2\r\n" : "+OK\r\n";
        start_with_keys(i == 0 ? 1 : 2);
        ck_assert_str_eq(attempt(command), reply);
        ask(1, "SET a new");
        ask(1, "SET q new");
        ask(1, "SET z new");
        if (i < 2) reshape(i == 0 ? KV_OP_KVSPLIT : KV_OP_KVMERGE);
        ck_assert_str_eq(attempt(command), reply);
        ck_assert_str_eq(ask(1, "DBSIZE"), ":3\r\n");
        finish();
    }
}
END_TEST

START_TEST(a_half_done_del_is_completed_after_a_merge)
{
    start_with_keys(2);
    uint32_t gateway = leader_of("a"), other = leader_of("z");
    ck_assert_uint_ne(gateway, other);
    cluster_crash(cluster, other, SIM_POWER); /* its links stay open, so no successor is elected in time */
    defaults.sequence = 7;
    defaults.deadline_ms = 10;
    ask(gateway, "DEL a z");
    ck_assert_int_ne(last.err, KV_OK);
    defaults.sequence = defaults.deadline_ms = 0;
    ck_assert(cluster_start(cluster, other));
    settle();
    ck_assert_str_eq(ask(1, "GET z"), "$3\r\nold\r\n");
    reshape(KV_OP_KVMERGE);
    ck_assert_int_eq(attempt("DEL a z")[0], ':');
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    finish();
}
END_TEST

enum { MANY = 2500 }; /* keys */

/* Sets so many keys, which begin with "a" and "z" in turn, and returns their names. */
static const struct kv_slice *set_many(void)
{
    static char names[MANY][8];
    static struct kv_slice keys[MANY], pairs[MANY][2];
    for (int i = 0; i < MANY; i++) {
        (void)snprintf(names[i], sizeof names[i], "%c%d", "az"[i % 2], i);
        keys[i] = pairs[i][0] = pairs[i][1] = kv_str(names[i]);
    }
    ck_assert_str_eq(ask_args(1, KV_OP_MSET, &pairs[0][0], 2 * MANY), "+OK\r\n");
    return keys;
}

START_TEST(a_large_del_whose_reply_is_lost_runs_once_across_a_split)
{
    start_with_keys(1);
    const struct kv_slice *keys = set_many();
    uint32_t leader = leader_of("a"), gateway = 1 + leader % 3;
    struct sim_host *from = cluster_host(cluster, leader), *to = cluster_host(cluster, gateway);
    struct answer del = {0};
    struct kv_key at;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("m"), &at), KV_OK);
    sim_link_block(sim, from, to);
    send_args(gateway, KV_OP_DEL, keys, MANY, &del);
    RUN_UNTIL(strcmp(ask(leader, "EXISTS z2499"), ":0\r\n") == 0)
    ck_assert_str_eq(ask(leader, "SET z1 new"), "+OK\r\n");
    ask_args(leader, KV_OP_KVSPLIT, (struct kv_slice[]){kv_key_slice(&at)}, 1);
    ck_assert(last.err == KV_OK && !del.done);
    sim_cut_connections(sim, from, to);
    sim_link_open(sim, from, to);
    ck_assert_str_eq(wait_for(&del), ":2500\r\n");
    ck_assert_str_eq(ask(leader, "GET z1"), "$3\r\nnew\r\n");
    kv_buf_free(&del.text);
    finish();
}
END_TEST

START_TEST(a_client_may_retry_a_large_del_after_a_split_or_merge)
{
    static struct kv_slice repeats[MANY];
    for (int i = 0; i < MANY; i++) repeats[i] = kv_str(i > 0 ? "a" : "z");
    for (uint32_t partitions = 1; partitions <= 2; partitions++) {
        start_with_keys(partitions);
        const struct kv_slice *keys = set_many();
        for (int i = 0; i < 2; i++) {
            defaults.sequence = 7;
            ck_assert_str_eq(ask_args(1, KV_OP_UNLINK, keys, MANY), ":2500\r\n");
            defaults.sequence = 0;
            if (i > 0) break;
            ask(1, "SET z1 new");
            reshape(partitions == 1 ? KV_OP_KVSPLIT : KV_OP_KVMERGE);
        }
        ck_assert_str_eq(ask(1, "GET z1"), "$3\r\nnew\r\n");
        defaults.sequence = 8;
        ck_assert_str_eq(ask_args(1, KV_OP_DEL, repeats, MANY), ":2\r\n");
        finish();
    }
}
END_TEST

static void stay_unfinalized(void *, struct config *c)
{
    c->cluster_feature_level = FEATURE_LEVEL_OLDEST;
}

/* Until the upgrade is finalized, a flush empties one partition after the other. */
START_TEST(a_flush_that_times_out_is_uncertain)
{
    start((struct cluster_options){.nodes = 3, .tune = stay_unfinalized});
    add_keys(2);
    sim_host_pause(cluster_host(cluster, leader_of("z")), KV_MS(300));
    defaults.deadline_ms = 100;
    ask(1 + leader_of("z") % 3, "FLUSHDB");
    ck_assert_int_ne(last.err, KV_OK);
    ck_assert_int_eq(last.applied, KV_APPLIED_MAYBE);
    finish();
}
END_TEST

START_TEST(a_bad_range_deletes_nothing)
{
    start_with_keys(1);
    struct kv_key a, system;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("a"), &a), KV_OK);
    kv_key_start(KV_KEY_RANGE, KV_KEYSPACE_SYSTEM, &system);
    ask_args(1, KV_OP_KVCLEAR, (struct kv_slice[]){kv_key_slice(&a), kv_str("")}, 2);
    ck_assert_int_eq(last.err, KV_BAD_ARGUMENT);
    ask_args(1, KV_OP_KVFLUSH, (struct kv_slice[]){kv_key_slice(&system)}, 1);
    ck_assert_int_eq(last.err, KV_DENIED);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":2\r\n");
    finish();
}
END_TEST

static uint8_t large_element[1000000];

static void push_large_elements(uint32_t count)
{
    memset(large_element, 'e', sizeof large_element);
    for (uint32_t i = 0; i < count; i++)
        ask_args(1, KV_OP_RPUSH, (struct kv_slice[]){kv_str("jobs"), kv_slice(large_element, sizeof large_element)}, 2);
}

START_TEST(a_retried_pop_gets_its_large_element)
{
    start_with_keys(1);
    push_large_elements(2);
    for (int i = 0; i < 2; i++) {
        ck_assert_mem_eq(attempt("LPOP jobs"), "$1000000\r\n", 10);
        ck_assert_mem_eq(last.text.data + 10, large_element, sizeof large_element);
    }
    ck_assert_str_eq(ask(1, "LLEN jobs"), ":1\r\n");
    finish();
}
END_TEST

START_TEST(a_retried_pop_gets_all_of_a_long_reply)
{
    start_with_keys(1);
    push_large_elements(4);
    ck_assert_mem_eq(attempt("LPOP jobs 3"), "*3\r\n", 4);
    ck_assert_mem_eq(attempt("LPOP jobs 3"), "*3\r\n", 4);
    ck_assert_uint_gt(last.text.size, 3 * sizeof large_element);
    ck_assert_int_eq(last.applied, KV_APPLIED_YES);
    ck_assert_str_eq(ask(1, "LLEN jobs"), ":1\r\n");
    finish();
}
END_TEST

SHARED_START_MAIN("retry", (struct cluster_options){.nodes = 3}, a_forwarded_flush_whose_reply_is_lost_runs_once,
                  a_retry_spares_newer_writes, a_half_done_del_is_completed_after_a_merge,
                  a_flush_that_times_out_is_uncertain, a_bad_range_deletes_nothing,
                  a_retried_pop_gets_its_large_element, a_large_del_whose_reply_is_lost_runs_once_across_a_split,
                  a_client_may_retry_a_large_del_after_a_split_or_merge, a_retried_pop_gets_all_of_a_long_reply)
