/* Commands over all keys inside transactions and on the cluster port, WATCH through a flush, and stored scripts. */
#include <stdio.h>
#include <stdlib.h>

#include "server/txn/script/sources.h"
#include "tests/unit/sim/transactions.h"

#define OK "+OK\r\n"

static void end(void)
{
    RUN_UNTIL(lock_rows() == 0)
    server_limits = server_limits_default;
    finish();
}

START_TEST(a_transaction_lists_its_own_writes)
{
    start_partitioned();
    ck_assert_str_eq(ask(1, "MSET a 1 i 2 z 3"), OK);
    ck_assert_str_eq(ask_txn(2, "DEL a;SET b 1;RPUSH q x;KEYS [a-c];DBSIZE;SCAN 0 TYPE list"),
                     "*6\r\n:1\r\n" OK ":1\r\n*1\r\n$1\r\nb\r\n:4\r\n*2\r\n$1\r\n0\r\n*1\r\n$1\r\nq\r\n");
    ck_assert_str_eq(ask_txn(3, "DBSIZE;KEYS z"), "*2\r\n:4\r\n*1\r\n$1\r\nz\r\n");
    ck_assert_str_eq(ask_txn(1, "SET c 1;FLUSHDB;SET d 1;DBSIZE;SCAN x"),
                     "*5\r\n" OK OK OK ":1\r\n-ERR invalid cursor\r\n");
    ck_assert_str_eq(ask(2, "KEYS *"), "*1\r\n$1\r\nd\r\n");
    end();
}
END_TEST

START_TEST(a_scan_looks_at_about_count_keys_however_few_match)
{
    start_partitioned();
    char line[32];
    for (int i = 0; i < 400; i++) {
        (void)snprintf(line, sizeof line, "SET %c%d 1", 'a' + i % 26, i);
        ck_assert_str_eq(ask(1, line), OK);
    }
    ck_assert_str_eq(ask(1, "SCAN 0 MATCH none COUNT 1000"), "*2\r\n$1\r\n0\r\n*0\r\n");
    ck_assert_str_ne(ask(1, "SCAN 0 MATCH none COUNT 100"), "*2\r\n$1\r\n0\r\n*0\r\n");
    end();
}
END_TEST

enum { MANY = 3000 };

static void start_with_many_hashed_keys(void)
{
    static char names[MANY][8];
    static struct kv_slice pairs[MANY][2];
    for (int i = 0; i < MANY; i++) {
        (void)snprintf(names[i], sizeof names[i], "k%d", i);
        pairs[i][0] = pairs[i][1] = kv_str(names[i]);
    }
    start(partitioned_options);
    options = (struct kv_txn_body){0};
    ck_assert_str_eq(ask_args(1, KV_OP_MSET, &pairs[0][0], 2 * MANY), OK);
}

/* The names of all keys would not fit the limit. Each transaction also hides one key, and shows one of its own. */
START_TEST(a_scan_in_a_transaction_lists_only_its_page)
{
    uint8_t seen[MANY + 1] = {};
    uint32_t pages = 0;
    char text[96], cursor[24] = "0";
    start_with_many_hashed_keys();
    server_limits.txn_read_bytes = 16 << 10;
    do {
        struct resp_value v;
        (void)snprintf(text, sizeof text, "DEL k7;SET k%d 1;SCAN %s TYPE string;DEL k%d;SET k7 1", MANY, cursor, MANY);
        const char *reply = ask_txn(1 + pages++ % 3, text);
        ck_assert_msg(last.err == KV_OK, "%s", reply);
        struct kv_slice rest = kv_buf_slice(&last.text);
        for (int i = 0; i < 5; i++) ck_assert_int_eq(resp_next(&rest, SIZE_MAX, &v), KV_OK);
        (void)snprintf(cursor, sizeof cursor, "%.*s", (int)v.text.size, (const char *)v.text.data);
        ck_assert_int_eq(resp_next(&rest, SIZE_MAX, &v), KV_OK);
        for (int64_t left = v.number; left > 0 && resp_next(&rest, SIZE_MAX, &v) == KV_OK; left--)
            seen[strtol((const char *)v.text.data + 1, NULL, 10)]++;
    } while (strcmp(cursor, "0") != 0);
    for (int i = 0; i <= MANY; i++) ck_assert_msg(seen[i] == (i != 7), "k%d was returned %d times", i, seen[i]);
    ck_assert_uint_gt(pages, 5);
    end();
}
END_TEST

START_TEST(a_script_may_scan_and_delete_a_whole_keyspace)
{
    static const char script[] = "local cursor, count = '0', 0 repeat local page = redis.call('scan', cursor) "
                                 "for _, key in ipairs(page[2]) do count = count + redis.call('del', key) end "
                                 "cursor = page[1] until cursor == '0' return count";
    start_with_many_hashed_keys();
    ck_assert_str_eq(ask_args(1, KV_OP_EVAL, (struct kv_slice[]){kv_str(script), kv_str("0")}, 2), ":3000\r\n");
    ck_assert_str_eq(ask(2, "DBSIZE"), ":0\r\n");
    end();
}
END_TEST

START_TEST(listings_are_bounded)
{
    start_partitioned();
    ck_assert_str_eq(ask(1, "MSET a 1 b 1 i 2 j 2 z 3"), OK);
    server_limits.txn_listings = 2;
    ck_assert_str_eq(ask_txn(1, "DEL a;KEYS a;KEYS b;KEYS c"),
                     "-ERR transaction lists keys by more than 2 patterns (applied: no)\r\n");
    server_limits.txn_keys = server_limits.txn_found_keys = 4;
    ck_assert_ptr_nonnull(strstr(ask_txn(1, "FLUSHDB"), "keys exceeds the limit of 4 (applied: no)"));
    server_limits.txn_read_bytes = 20;
    ck_assert_ptr_nonnull(strstr(ask_txn(1, "KEYS *"), "lists more than 20 bytes of key names"));
    ck_assert_str_eq(ask(1, "DBSIZE"), ":5\r\n");
    end();
}
END_TEST

static void drop_partition_locks(struct worker *w)
{
    for (uint32_t i = 0; i < w->active.count; i++) {
        struct group *g = w->active.at[i];
        if (!partition_is_locked(g)) continue;
        g->locks->whole.is_held = false;
        locks_wake(g);
    }
}

/* A rival creates one key and changes another, after each number of steps of a transaction that counts, lists or
 * flushes. Its keys are in one partition or in two. In the second half, the leaders lose their partition locks. */
START_TEST(a_transaction_over_all_keys_comes_before_or_after_another)
{
    static const struct {
        const char *commands, *before, *after; /* its reply if it comes before the rival, and after it */
    } kinds[] = {{"DBSIZE;GET z", "*2\r\n:1\r\n$1\r\n0\r\n", "*2\r\n:2\r\n$1\r\n1\r\n"},
                 {"KEYS [ay];INCRBY z 0", "*2\r\n*0\r\n:0\r\n", "*2\r\n*1\r\n$1\r\n"},
                 {"GET z;FLUSHDB", "*2\r\n$1\r\n0\r\n" OK, "*2\r\n$1\r\n1\r\n" OK}};
    const char *commands = kinds[_i % 3].commands;
    bool loses_locks = _i >= 3, has_ended = false;
    uint32_t orders[2] = {0};
    start_partitioned();
    for (uint32_t round = 0; !has_ended; round++) {
        struct answer own = {0}, rival = {0};
        ask(1, "DEL a y");
        ask(1, "SET z 0");
        send_txn(1 + round % 3, commands, &own);
        for (uint32_t step = 0; step < 2 * round && !own.done; step++) ck_assert(sim_step(sim));
        has_ended = own.done;
        for (uint32_t node = 1; loses_locks && node <= 3; node++)
            drop_partition_locks(cluster_worker(cluster, node));
        send_txn(1 + round / 3 % 3, round % 2 == 0 ? "SET a 1;SET z 1" : "SET y 1;SET z 1", &rival);
        ck_assert_str_eq(wait_for(&rival), "*2\r\n" OK OK);
        const char *reply = wait_for(&own);
        bool is_after = strncmp(reply, kinds[_i % 3].after, strlen(kinds[_i % 3].after)) == 0;
        ck_assert_msg(is_after || strcmp(reply, kinds[_i % 3].before) == 0, "round %u: %s", round, reply);
        if (_i % 3 == 1 && is_after) ck_assert_ptr_nonnull(strstr(reply, ":1\r\n"));
        ck_assert_str_eq(ask(1, "DBSIZE"), _i % 3 == 2 && is_after ? ":0\r\n" : ":2\r\n");
        orders[is_after]++;
        kv_buf_free(&own.text);
        kv_buf_free(&rival.text);
    }
    ck_assert(orders[0] > 0 && orders[1] > 0);
    end();
}
END_TEST

/* Without the partition locks, every attempt would find a changed key. */
START_TEST(a_listing_and_a_stream_of_writes_do_not_starve_each_other)
{
    static const char *const writes[] = {"INCR a", "INCR i", "INCR z", "MSET b 1 y 1",
                                         "EVAL redis.call('incr','j') 1 j"};
    struct answer own = {0}, answers[5] = {0};
    start_partitioned();
    ask(1, "MSET a 0 b 0 i 0 j 0 y 0 z 0");
    for (uint32_t i = 0; i < 5; i++) send_line(1 + i % 3, writes[i], &answers[i]);
    for (uint32_t round = 0; round < 6; round++) {
        uint64_t began_ns = sim_now_ns(sim);
        send_txn(1 + round % 3, round < 3 ? "DBSIZE;EXISTS a" : "DBSIZE;EXPIRE a 900", &own);
        while (!own.done) {
            ck_assert(sim_step(sim));
            for (uint32_t i = 0; i < 5; i++) {
                if (!answers[i].done) continue;
                ck_assert_int_eq(answers[i].err, KV_OK);
                send_line(1 + i % 3, writes[i], &answers[i]);
            }
        }
        ck_assert_str_eq(wait_for(&own), "*2\r\n:6\r\n:1\r\n");
        ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_MS(500));
    }
    for (uint32_t i = 0; i < 5; i++) {
        (void)wait_for(&answers[i]);
        kv_buf_free(&answers[i].text);
    }
    kv_buf_free(&own.text);
    end();
}
END_TEST

static bool is_a_partition_locked(uint32_t except_node)
{
    for (uint32_t node = 1; node <= 3; node++)
        for (uint32_t i = 0; node != except_node && i < cluster_worker(cluster, node)->active.count; i++)
            if (partition_is_locked(cluster_worker(cluster, node)->active.at[i])) return true;
    return false;
}

START_TEST(the_partition_locks_of_a_dead_coordinator_end)
{
    struct answer own = {0};
    start_partitioned();
    uint32_t other = leader_of("a"), coordinator = other % 3 + 1;
    send_txn(coordinator, "DBSIZE;GET a;GET i;GET z", &own);
    while (!is_a_partition_locked(coordinator)) ck_assert(sim_step(sim) && !own.done);
    cluster_crash(cluster, coordinator, SIM_KILL);
    ck_assert_str_eq(ask(other, "SET a 1"), OK);
    ck_assert(cluster_start(cluster, coordinator));
    settle();
    kv_buf_free(&own.text);
    end();
}
END_TEST

static const char *exec_after(const char *first, const char *second)
{
    struct kv_txn_condition condition = {.key = kv_str("w"), .test = KV_TXN_PLACEHOLDER};
    struct resp_value v[4];
    ask(1, "TXWATCH w");
    struct kv_slice reply = kv_buf_slice(&last.text);
    for (int i = 0; i < 4; i++) ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &v[i]), KV_OK);
    condition.version = (struct kv_version){(uint32_t)v[2].number, (uint64_t)v[3].number};
    ask(2, first);
    ask(3, second);
    options = (struct kv_txn_body){.conditions = &condition, .condition_count = 1};
    ask_txn(1, "EXISTS w");
    options = (struct kv_txn_body){0};
    return last.err == KV_OK ? "runs" : kv_err_name(last.err);
}

START_TEST(a_flush_fails_only_the_watch_of_a_key_that_it_deletes)
{
    start_partitioned();
    ck_assert_str_eq(exec_after("FLUSHALL", "FLUSHDB"), "runs");
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    ck_assert_str_eq(exec_after("SET w 1", "FLUSHALL"), kv_err_name(KV_CONDITION));
    ck_assert_str_eq(ask(1, "EXISTS w"), ":0\r\n");
    end();
}
END_TEST

static const char *by_sha(uint32_t node, const char *command, const char *source, const char *rest)
{
    char text[128];
    (void)snprintf(text, sizeof text, "%s %s%s", command, script_sha_of(kv_str(source)).text, rest);
    return ask(node, text);
}

static bool runs(uint32_t node, const char *source)
{
    return by_sha(node, "EVALSHA", source, " 0")[0] == ':';
}

static void restart_all(void)
{
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_POWER);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
    settle();
}

START_TEST(scripts_outlive_restarts_until_they_are_flushed)
{
    start_partitioned();
    ask(1, "SCRIPT LOAD return(1)");
    ck_assert_str_eq(ask(2, "EVAL return(2) 0"), ":2\r\n");
    ck_assert(runs(3, "return(2)"));
    restart_all();
    ck_assert_str_eq(by_sha(2, "SCRIPT EXISTS", "return(1)", " x"), "*2\r\n:1\r\n:0\r\n");
    for (uint32_t node = 1; node <= 3; node++) ck_assert(runs(node, "return(1)") && runs(node, "return(2)"));
    ck_assert_ptr_nonnull(strstr(ask(3, "SCRIPT HELP"), "+FLUSH [ASYNC|SYNC]\r\n"));
    ck_assert_str_eq(ask(3, "SCRIPT FLUSH"), OK);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(!runs(node, "return(1)"));
    restart_all();
    ck_assert(!runs(1, "return(1)") && !runs(2, "return(2)"));
    end();
}
END_TEST

START_TEST(a_node_that_missed_a_flush_notices_it)
{
    start_partitioned();
    ask(1, "SCRIPT LOAD return(1)");
    ck_assert(runs(2, "return(1)"));
    ask(1, "SCRIPTCLEAR lua"); /* without the relay */
    run_for(KV_MS(1100));
    ck_assert(!runs(2, "return(1)"));
    end();
}
END_TEST

START_TEST(a_node_with_a_full_queue_does_not_call_a_script_unknown)
{
    start_partitioned();
    ask(1, "SCRIPT LOAD return(1)");
    struct config *config = (struct config *)cluster_worker(cluster, 2)->config;
    uint64_t usual = config->queue_max;
    config->queue_max = 1;
    const char *reply = by_sha(2, "EVALSHA", "return(1)", " 0");
    ck_assert_msg(strstr(reply, "NOSCRIPT No matching script on this node") != NULL, "%s", reply);
    config->queue_max = usual;
    ask(2, "EVAL return(2) 0");
    ck_assert(runs(2, "return(1)") && runs(3, "return(2)"));
    end();
}
END_TEST

START_TEST(evals_push_out_only_each_other)
{
    server_limits.script_store_count = 2;
    start_partitioned();
    ask(1, "EVAL return(1) 0");
    ask(1, "SCRIPT LOAD return(1)");
    ask(1, "EVAL return(2) 0");
    ask(1, "EVAL return(3) 0");
    ask(1, "EVAL return(4) 0");
    ck_assert(runs(2, "return(1)") && !runs(2, "return(2)") && runs(2, "return(3)") && runs(2, "return(4)"));
    ask(1, "SCRIPT LOAD return(5)");
    ask(1, "SCRIPT LOAD return(6)");
    ck_assert(!runs(3, "return(1)") && runs(3, "return(5)") && runs(3, "return(6)"));
    end();
}
END_TEST

static void with_cluster_port(void *context, struct config *c)
{
    keep_placement(context, c);
    c->resp_cluster_port = c->resp_port + 2;
    for (uint32_t i = 0; i < c->node_count; i++) c->nodes[i].resp_cluster = (uint16_t)c->resp_cluster_port;
}

/* Returns the node that led the key before. */
static uint32_t move_leader_of(const char *key)
{
    uint32_t old = leader_of(key);
    for (int tries = 0; leader_of(key) == old || leader_of(key) == 0; tries++) {
        ck_assert_int_lt(tries, 200);
        if (leader_of(key) == old) cluster_transfer(cluster, old);
        run_for(KV_MS(100));
    }
    return old;
}

static void start_with_cluster_port(void)
{
    start((struct cluster_options){.nodes = 3, .tune = with_cluster_port});
    ask(1, "SET moved 1");
    defaults.led_only = true;
}

START_TEST(a_scan_on_the_cluster_port_misses_no_partition_that_moves)
{
    start_with_cluster_port();
    uint32_t old = move_leader_of("moved");
    ck_assert_ptr_nonnull(strstr(ask(old, "SCAN 0 COUNT 1000"), "moved"));
    ck_assert_str_eq(ask(old, "DBSIZE"), ":0\r\n");
    end();
}
END_TEST

START_TEST(keys_on_every_master_repeats_nothing_after_a_move)
{
    uint32_t found = 0;
    start_with_cluster_port();
    (void)move_leader_of("moved");
    for (uint32_t node = 1; node <= 3; node++) {
        found += strstr(ask(node, "KEYS *"), "moved") != NULL;
        ck_assert_int_eq(last.err, KV_OK);
    }
    ck_assert_uint_eq(found, 1);
    end();
}
END_TEST

/* The client asks one node, the partition moves, and it asks the others. */
START_TEST(a_round_fails_if_a_partition_moves_during_it)
{
    const char *command = _i < 3 ? "KEYS *" : "FLUSHALL";
    uint32_t first = (uint32_t)_i % 3 + 1, failures = 0;
    start_with_cluster_port();
    run_for(KV_SECONDS(2));
    ask(first, command);
    (void)move_leader_of("moved");
    for (uint32_t node = 1; node <= 3; node++) {
        if (node == first) continue;
        failures += strstr(ask(node, command), "slots have just changed their master") != NULL;
        ck_assert(last.err == KV_OK || last.applied == KV_APPLIED_NO);
    }
    ck_assert_uint_gt(failures, 0);
    run_for(KV_SECONDS(2));
    ask(leader_of("moved"), "KEYS *");
    ck_assert_int_eq(last.err, KV_OK);
    end();
}
END_TEST

/* Returns how many keys of the first partition a client finds, two keys a page. */
static uint32_t count_by_pages(uint32_t *pages)
{
    struct kv_key from, to;
    uint32_t count = 0;
    kv_key_start(KV_KEY_RANGE, defaults.keyspace, &from);
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("h"), &to), KV_OK);
    for (*pages = 0; from.size > 0; ++*pages) {
        struct resp_value page, next;
        ck_assert_uint_lt(*pages, 100);
        ask_args(1, KV_OP_KVSCAN, (struct kv_slice[]){kv_key_slice(&from), kv_key_slice(&to), kv_str("2"), kv_str("0")},
                 4);
        struct kv_slice reply = kv_buf_slice(&last.text);
        ck_assert(resp_next(&reply, SIZE_MAX, &page) == KV_OK && resp_next(&reply, SIZE_MAX, &next) == KV_OK);
        count += (uint32_t)page.number / 4;
        from.size = (uint16_t)next.text.size;
        memcpy(from.bytes, next.text.data, from.size);
    }
    return count;
}

/* Keys around the length from which they are encoded with a digest. */
START_TEST(a_scan_goes_on_behind_long_keys_and_deleted_ones)
{
    enum { KEYS = 12 };
    uint8_t key[KV_SHORT_KEY_BYTES_MAX + 1];
    uint32_t pages;
    start_partitioned();
    memset(key, 0xFF, sizeof key);
    for (int pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < KEYS - (uint32_t)pass; i++) {
            key[0] = (uint8_t)('a' + i / 3);
            struct kv_slice args[] = {kv_slice(key, sizeof key - 2 + i % 3), kv_str("v")};
            ask_args(1, pass == 0 ? KV_OP_SET : KV_OP_DEL, args, pass == 0 ? 2 : 1);
        }
        ck_assert_uint_eq(count_by_pages(&pages), pass == 0 ? KEYS : 1);
        ck_assert_uint_gt(pages, 2);
        server_limits.scan_deletions = 1;
    }
    end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("listings");
    TCase *t = tcase_create("listings");
    tcase_set_timeout(t, 60);
    share_start(t, partitioned_options);
    tcase_add_test(t, a_transaction_lists_its_own_writes);
    tcase_add_test(t, a_scan_looks_at_about_count_keys_however_few_match);
    tcase_add_test(t, a_scan_in_a_transaction_lists_only_its_page);
    tcase_add_test(t, a_script_may_scan_and_delete_a_whole_keyspace);
    tcase_add_test(t, listings_are_bounded);
    tcase_add_loop_test(t, a_transaction_over_all_keys_comes_before_or_after_another, 0, 6);
    tcase_add_test(t, a_listing_and_a_stream_of_writes_do_not_starve_each_other);
    tcase_add_test(t, the_partition_locks_of_a_dead_coordinator_end);
    tcase_add_test(t, a_flush_fails_only_the_watch_of_a_key_that_it_deletes);
    tcase_add_test(t, scripts_outlive_restarts_until_they_are_flushed);
    tcase_add_test(t, a_node_that_missed_a_flush_notices_it);
    tcase_add_test(t, a_node_with_a_full_queue_does_not_call_a_script_unknown);
    tcase_add_test(t, evals_push_out_only_each_other);
    tcase_add_test(t, a_scan_on_the_cluster_port_misses_no_partition_that_moves);
    tcase_add_test(t, keys_on_every_master_repeats_nothing_after_a_move);
    tcase_add_loop_test(t, a_round_fails_if_a_partition_moves_during_it, 0, 6);
    tcase_add_test(t, a_scan_goes_on_behind_long_keys_and_deleted_ones);
    suite_add_tcase(suite, t);
    return unit_finish(suite);
}
