/* Flushes and commands with many keys are atomic, whatever their size and whenever a node fails. */
#include <stdio.h>

#include "tests/unit/sim/transactions.h"

#define OK   "+OK\r\n"
#define NONE ":0\r\n"
#define ALL  ":3\r\n"

static void end(void)
{
    RUN_UNTIL(lock_rows() == 0)
    server_limits = server_limits_default;
    finish();
}

/* Returns false if the request has ended before so many events. */
static bool step(const struct answer *a, uint32_t count)
{
    for (uint32_t i = 0; i < count && !a->done; i++) ck_assert(sim_step(sim));
    return !a->done;
}

static void expect_all_or_none(const char *reply, uint32_t round)
{
    ck_assert_msg(strcmp(reply, NONE) == 0 || strcmp(reply, ALL) == 0, "round %u finds %s", round, reply);
}

/* Delays what a node sends to the leader of "z", so that the parts of a command arrive at different times. */
static uint32_t node_far_from_z(void)
{
    uint32_t node = leader_of("z") % 3 + 1;
    sim_link_block(sim, cluster_host(cluster, node), cluster_host(cluster, leader_of("z")));
    return node;
}

static void reach_z(uint32_t node)
{
    sim_link_open(sim, cluster_host(cluster, node), cluster_host(cluster, leader_of("z")));
}

/* With these limits, each of the last two commands has more keys than a transaction may name. */
static const char *const deletions[] = {"FLUSHDB", "DEL a i z", "DEL a b c i j k x y z", "UNLINK z y x k j i c b a"};

static void start_with_small_limits(void)
{
    start_partitioned();
    server_limits.txn_keys = 4;
}

START_TEST(a_deletion_comes_before_or_after_other_transactions)
{
    uint32_t orders[2] = {};
    start_with_small_limits();
    for (uint32_t round = 0, is_open = true; is_open; round++) {
        struct answer own = {}, writer = {}, reader = {};
        ck_assert_str_eq(ask(1, "MSET a 0 i 0 z 0"), OK);
        RUN_UNTIL(lock_rows() == 0)
        send_line(1 + round % 3, deletions[_i], &own);
        is_open = step(&own, 2 * round);
        send_line(1 + round / 3 % 3, "EXISTS a i z", &reader);
        send_line(1 + round / 9 % 3, "MSET a 1 i 1 z 1", &writer);
        expect_all_or_none(wait_for(&reader), round);
        ck_assert_str_eq(wait_for(&writer), OK);
        ck_assert_str_eq(wait_for(&own), _i == 0 ? OK : ALL);
        expect_all_or_none(ask(1, "EXISTS a i z"), round);
        orders[last.text.data[1] == '3']++;
        kv_buf_free(&own.text);
        kv_buf_free(&writer.text);
        kv_buf_free(&reader.text);
    }
    ck_assert_uint_gt(orders[1], 0);
    end();
}
END_TEST

START_TEST(a_deletion_whose_node_dies_is_done_whole_or_not_at_all)
{
    uint32_t outcomes[2] = {};
    start_with_small_limits();
    for (uint32_t round = 0, is_open = true; is_open; round++) {
        struct answer own = {};
        uint32_t origin = leader_of(round % 2 == 0 ? "a" : "z"), other = origin % 3 + 1;
        ck_assert_str_eq(ask(other, "MSET a 0 i 0 z 0"), OK);
        RUN_UNTIL(lock_rows() == 0)
        send_line(origin, deletions[_i], &own);
        is_open = step(&own, 12 * round);
        cluster_crash(cluster, origin, SIM_POWER);
        ck_assert(cluster_start(cluster, origin));
        settle();
        RUN_UNTIL(lock_rows() == 0)
        expect_all_or_none(ask(other, "EXISTS a i z"), round);
        if (!is_open) ck_assert_str_eq((const char *)last.text.data, NONE);
        outcomes[last.text.data[1] == '3']++;
        kv_buf_free(&own.text);
    }
    ck_assert(outcomes[0] > 0 && outcomes[1] > 0);
    end();
}
END_TEST

START_TEST(a_flush_that_cannot_reach_a_partition_deletes_nothing)
{
    start_partitioned();
    ck_assert_str_eq(ask(1, "MSET a 0 i 0 z 0"), OK);
    RUN_UNTIL(lock_rows() == 0)
    ck_assert_uint_ne(leader_of("a"), leader_of("z"));
    sim_host_pause(cluster_host(cluster, leader_of("z")), KV_MS(200));
    defaults.deadline_ms = 100;
    ask(leader_of("a"), "FLUSHDB");
    ck_assert(last.err != KV_OK && last.applied == KV_APPLIED_NO);
    defaults.deadline_ms = 0;
    run_ms(1000);
    ck_assert_str_eq(ask(1, "EXISTS a i z"), ALL);
    end();
}
END_TEST

START_TEST(a_flush_covers_a_partition_that_is_split_or_merged_meanwhile)
{
    start_partitioned();
    for (uint32_t round = 0, is_open = true; is_open; round++) {
        struct answer own = {}, reshape = {};
        ck_assert_str_eq(ask(1, "MSET a 0 i 0 r 0 z 0"), OK);
        ask(1, "RPUSH y 1 2 3");
        RUN_UNTIL(lock_rows() == 0)
        send_line(1 + round % 3, "FLUSHDB", &own);
        is_open = step(&own, 5 * round);
        send_reshape(1, round % 2 == 0 ? KV_OP_KVSPLIT : KV_OP_KVMERGE, "t", &reshape);
        ck_assert_str_eq(wait_for(&own), OK);
        ck_assert_str_eq(ask(2, "DBSIZE"), NONE);
        const char *reply = wait_for(&reshape);
        ck_assert_msg(reshape.err == KV_OK, "round %u: %s", round, reply);
        settle();
        kv_buf_free(&own.text);
        kv_buf_free(&reshape.text);
    }
    end();
}
END_TEST

/* The first two reads have too many keys for a transaction, and the last has too large a reply. */
START_TEST(a_large_read_sees_a_transaction_whole_or_not_at_all)
{
    static const char *const reads[] = {"EXISTS a i z b j y", "MGET a i z b j y", "MGET a i z a"};
    static const char old[] = "0000000000000000000000000000000000", new[] = "7777777777777777777777777777777777";
    char fill[128], overwrite[128];
    (void)snprintf(fill, sizeof fill, "MSET a %s i %s z %s", old, old, old);
    (void)snprintf(overwrite, sizeof overwrite, "MSET a %s i %s z %s", new, new, new);
    start_with_small_limits();
    if (_i == 2) server_limits.txn_reply_bytes = server_limits_least.txn_reply_bytes;
    for (uint32_t round = 0, is_open = true; is_open; round++) {
        struct answer own = {}, writer = {};
        ck_assert_str_eq(ask(1, fill), OK);
        RUN_UNTIL(lock_rows() == 0)
        send_line(1 + round % 3, reads[_i], &own);
        is_open = step(&own, round);
        send_line(1 + round / 3 % 3, _i == 0 ? "DEL a i z" : overwrite, &writer);
        const char *reply = wait_for(&own);
        ck_assert_msg(own.err == KV_OK, "%s", reply);
        if (_i == 0) expect_all_or_none(reply, round);
        else ck_assert_msg((strstr(reply, old) == nullptr) != (strstr(reply, new) == nullptr), "%s", reply);
        (void)wait_for(&writer);
        ck_assert_int_eq(writer.err, KV_OK);
        kv_buf_free(&own.text);
        kv_buf_free(&writer.text);
    }
    end();
}
END_TEST

START_TEST(a_read_of_thousands_of_keys_is_not_torn_by_a_slow_link)
{
    enum { MANY = 1500 };
    static struct kv_slice keys[MANY];
    for (int i = 0; i < MANY; i++) keys[i] = kv_str(i == 0 ? "a" : i == 1 ? "i" : i == 2 ? "z" : "missing");
    start_partitioned();
    if (_i == 1) server_limits.txn_keys = 4;
    ck_assert_str_eq(ask(1, "MSET a 0 i 0 z 0"), OK);
    RUN_UNTIL(lock_rows() == 0)
    struct answer own = {}, writer = {};
    uint32_t node = node_far_from_z();
    send_args(node, KV_OP_EXISTS, keys, MANY, &own);
    run_ms(20);
    send_line(leader_of("z"), "DEL a i z", &writer);
    run_ms(20);
    reach_z(node);
    expect_all_or_none(wait_for(&own), 0);
    ck_assert_str_eq(wait_for(&writer), ALL);
    kv_buf_free(&own.text);
    kv_buf_free(&writer.text);
    end();
}
END_TEST

START_TEST(a_deletion_beyond_the_limit_is_refused_whole)
{
    start_with_small_limits();
    server_limits.txn_found_keys = 6;
    ck_assert_str_eq(ask(1, "MSET a 0 i 0 z 0"), OK);
    ck_assert_ptr_nonnull(strstr(ask(1, deletions[2]), "9 keys exceeds the limit of 6 (applied: no)"));
    ck_assert_str_eq(ask(1, "EXISTS a i z"), ALL);
    ck_assert_str_eq(ask(1, "DEL a b c d e f g aa bb"), ":1\r\n"); /* One partition has no such limit. */
    end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("atomic");
    TCase *t = tcase_create("atomic");
    tcase_set_timeout(t, 120);
    share_start(t, partitioned_options);
    tcase_add_loop_test(t, a_deletion_comes_before_or_after_other_transactions, 0, 4);
    tcase_add_loop_test(t, a_deletion_whose_node_dies_is_done_whole_or_not_at_all, 0, 3);
    tcase_add_test(t, a_flush_that_cannot_reach_a_partition_deletes_nothing);
    tcase_add_test(t, a_flush_covers_a_partition_that_is_split_or_merged_meanwhile);
    tcase_add_loop_test(t, a_large_read_sees_a_transaction_whole_or_not_at_all, 0, 3);
    tcase_add_loop_test(t, a_read_of_thousands_of_keys_is_not_torn_by_a_slow_link, 0, 2);
    tcase_add_test(t, a_deletion_beyond_the_limit_is_refused_whole);
    suite_add_tcase(suite, t);
    return unit_finish(suite);
}
