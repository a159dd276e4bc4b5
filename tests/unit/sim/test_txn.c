/* What a client sees of transactions, in a cluster without faults. */
#include "tests/unit/sim/transactions.h"

static const char *const near_and_far[] = {"b", "z"}; /* in the partition of "a", and in another */

static const char *ask_with(const char *format, const char *key)
{
    char text[128];
    (void)snprintf(text, sizeof text, format, key);
    return ask_txn(2, text);
}

/* Starts a transaction at node 1 and holds it back after its first lock, which it goes on renewing. */
static void hold_first_lock(const char *text, uint64_t duration_ns, struct answer *a)
{
    struct worker *w = cluster_worker(cluster, 1);
    RUN_UNTIL(w->txn->all == NULL)
    send_locking_first(1, text, a);
    RUN_UNTIL(w->txn->all != NULL && w->txn->all->sent_end > 0)
    w->txn->all->retry_ns = env_now_ns(w->env) + duration_ns;
}

static bool is_listed(uint32_t node, const char *lock)
{
    const char *page = ask(node, "TXLIST ");
    return memmem(page, last.text.size, lock, strlen(lock)) != NULL;
}

START_TEST(locks_are_listed_in_pages)
{
    struct answer txn = {0};
    struct kv_buf cursor = {0};
    uint32_t seen[3] = {0};
    start_partitioned();
    server_limits.lock_list_rows = 1;
    hold_first_lock("SET a 1;SET b 1;SET c 1;SET z 1", KV_MS(500), &txn);
    run_ms(50);
    for (int page = 0; page == 0 || cursor.size > 0; page++) {
        ck_assert_int_lt(page, 10);
        struct kv_slice from = kv_buf_slice(&cursor);
        ask_args(2, KV_OP_TXLIST, &from, 1);
        struct kv_slice in = kv_buf_slice(&last.text);
        struct resp_value v[5]; /* the page, its cursor, a lock, its transaction, its key */
        for (int i = 0; i < 2 || (i < 5 && v[0].number > 1); i++)
            ck_assert_int_eq(resp_next(&in, SIZE_MAX, &v[i]), KV_OK);
        ck_assert_int_le(v[0].number, 2);
        for (int i = 0; i < 3 && v[0].number == 2; i++) seen[i] += kv_slice_eq(v[4].text, kv_slice(&"abc"[i], 1));
        kv_buf_clear(&cursor);
        kv_buf_append_slice(&cursor, v[1].text);
    }
    server_limits = server_limits_default;
    for (int i = 0; i < 3; i++) ck_assert_uint_eq(seen[i], 1);
    ck_assert_mem_eq(wait_for(&txn), "*4\r\n", 4);
    ck_assert_str_eq(ask(2, "EXISTS a b c z"), ":4\r\n");
    kv_buf_free(&cursor);
    kv_buf_free(&txn.text);
    finish();
}
END_TEST

START_TEST(conditions_and_errors_act_alike_in_one_partition_and_in_two)
{
    start_partitioned();
    for (size_t i = 0; i < 2; i++) {
        const char *key = near_and_far[i];
        options = (struct kv_txn_body){0};
        ck_assert_str_eq(ask_with("SET a 5;SET %s x;INCR a", key), "*3\r\n+OK\r\n+OK\r\n:6\r\n");
        struct kv_txn_condition conditions[] = {{.test = KV_TXN_EQUALS, .key = kv_str(key), .value = kv_str("x")},
                                                {.test = KV_TXN_EXISTS, .key = kv_str(key)},
                                                {.test = KV_TXN_VERSION, .key = kv_str("c")},
                                                {.test = KV_TXN_AT_MOST, .key = kv_str("a"), .number = 6}};
        options = (struct kv_txn_body){.conditions = conditions, .condition_count = 4};
        ck_assert_str_eq(ask_txn(1, "INCR a"), "*1\r\n:7\r\n");
        ck_assert_str_eq(ask_txn(1, "INCR a"), ":3\r\n");
        ck_assert_int_eq(last.err, KV_CONDITION);
        options = (struct kv_txn_body){.flags = KV_TXN_ROLLBACK};
        ck_assert_str_eq(ask_with("INCR a;INCR %s", key),
                         "*2\r\n:1\r\n-ERR value is not an integer or out of range\r\n");
        ck_assert_int_eq(last.err, KV_ROLLED_BACK);
        ck_assert_str_eq(ask(3, "GET a"), "$1\r\n7\r\n");

        char written[64];
        options.flags = KV_TXN_VERSIONS;
        (void)snprintf(written, sizeof written, "%s", strrchr(ask_with("INCR a;SET %s y", key), '$'));
        ck_assert_str_eq(strrchr(ask_with("GET %s", key), '$'), written);
    }
    finish();
}
END_TEST

START_TEST(one_partition_takes_one_entry_and_reading_takes_none)
{
    start_partitioned();
    uint64_t before, after;
    cluster_leaders(cluster, &before);
    ask(1, "SET a 0");
    run_for(KV_MS(200));
    cluster_leaders(cluster, &after);
    uint64_t one_entry = after - before;
    ck_assert_str_eq(ask_txn(2, "INCR a;INCR b"), "*2\r\n:1\r\n:1\r\n");
    ck_assert_str_eq(ask(3, "EXISTS a k z"), ":1\r\n");
    run_for(KV_MS(200));
    cluster_leaders(cluster, &after);
    ck_assert_uint_eq(after - before, 2 * one_entry);
    finish();
}
END_TEST

START_TEST(an_idempotency_key_returns_the_first_reply_until_it_expires)
{
    start_partitioned();
    options.retention_ms = 2 * (uint64_t)KV_DEDUP_MS;
    for (size_t i = 0; i < 2; i++) {
        ask(1, "SETRANGE c 5000 x");
        options.idempotency_key = kv_str(near_and_far[i]);
        char *first = strdup(ask_txn(1, "INCR a;GETDEL c"));
        ck_assert_uint_gt(last.text.size, 5000);
        ck_assert_str_eq(ask_txn(3, "INCR a;GETDEL c"), first);
        ck_assert_str_eq((char *)last.text.data + last.text.size - 4, "x\r\n");
        free(first);
        ask_txn(2, "INCR k");
        ck_assert_int_eq(last.err, KV_KEY_REUSED);
    }
    ck_assert_str_eq(ask(1, "MGET a k"), "*2\r\n$1\r\n2\r\n_\r\n");
    options.flags = KV_TXN_BARE;
    for (int half = 0; half < 2; half++) {
        ask_txn(2, "INCR k");
        ck_assert_int_eq(last.err, KV_KEY_REUSED);
        for (uint32_t node = 1; node <= 3; node++)
            sim_host_wall_jump(cluster_host(cluster, node), (int64_t)KV_MS(KV_DEDUP_MS));
        run_for(KV_SECONDS(10));
    }
    ck_assert_str_eq(ask_txn(2, "INCR k"), ":1\r\n");
    finish();
}
END_TEST

START_TEST(a_retry_finds_its_record_after_the_keys_were_split_apart)
{
    start_partitioned();
    defaults.sequence = 7;
    ck_assert_str_eq(ask(1, "MSETNX c 1 a 1"), ":1\r\n");
    send_reshape(1, KV_OP_KVSPLIT, "b", &last);
    wait_for(&last);
    ck_assert_int_eq(last.err, KV_OK);
    ck_assert_str_eq(ask(2, "MSETNX c 1 a 1"), ":1\r\n");
    finish();
}
END_TEST

START_TEST(requests_wait_for_a_lock_in_order)
{
    start_partitioned();
    defaults.deadline_ms = 10000;
    struct answer holder = {0}, others[10] = {0};
    for (uint32_t node = 1; node <= 3; node++) {
        hold_first_lock("SET a -;SET z -", KV_SECONDS(2), &holder);
        for (size_t i = 0; i < 10; i++) {
            send_args(node, KV_OP_APPEND, (struct kv_slice[]){kv_str("a"), kv_slice(&"0123456789"[i], 1)}, 2,
                      &others[i]);
            if (i == 2) ck_assert(is_listed(node, "$1\r\na\r\n$7\r\nprimary\r\n"));
            if (i == 3) ck_assert_str_eq(ask(node, "SET b free"), "+OK\r\n");
            if (i == 4) cluster_transfer(cluster, leader_of("a"));
            run_for(KV_MS(250));
        }
        wait_for(&others[9]);
        ck_assert_str_eq(ask(node, "GET a"), "$11\r\n-0123456789\r\n");
    }
    for (size_t i = 0; i < 10; i++) kv_buf_free(&others[i].text);
    kv_buf_free(&holder.text);
    finish();
}
END_TEST

START_TEST(a_connection_keeps_its_order_across_keys)
{
    start_partitioned();
    struct answer holder = {0}, blocked = {0};
    for (uint32_t node = 1; node <= 3; node++) {
        hold_first_lock("SET a -;SET z -", KV_MS(500), &holder);
        connection_number = 1;
        send_args(node, KV_OP_SET, (struct kv_slice[]){kv_str("a"), kv_str("data")}, 2, &blocked);
        connection_number = 2;
        ask(node, "SET b unrelated");
        ck_assert(!blocked.done);
        connection_number = 1;
        ask(node, "SET b ready");
        ck_assert(blocked.done);
    }
    kv_buf_free(&holder.text);
    kv_buf_free(&blocked.text);
    finish();
}
END_TEST

START_TEST(an_acknowledged_transaction_is_seen_before_it_is_resolved)
{
    start_partitioned();
    static const char *const checks[][2] = {{"GET z", "$1\r\n1\r\n"},
                                            {"DBSIZE", ":2\r\n"},
                                            {"EXISTS a z", ":2\r\n"},
                                            {"INCR z", ":2\r\n"},
                                            {"FLUSHDB", "+OK\r\n"}};
    for (uint32_t i = 0; i < 30; i++) {
        defaults.level = i % 2 == 0 ? KV_LEVEL_LINEARIZABLE : KV_LEVEL_LEASE;
        ck_assert_str_eq(ask(1, "MSET a 1 z 1"), "+OK\r\n");
        ck_assert_uint_ge(lock_rows(), 4); /* Both keys are still locked, and each has its vote. */
        ck_assert_str_eq(ask(1 + i % 3, checks[i % 5][0]), checks[i % 5][1]);
        ck_assert_str_eq(ask(1, "DEL a z"), i % 5 == 4 ? ":0\r\n" : ":2\r\n");
    }
    finish();
}
END_TEST

START_TEST(opposite_key_orders_all_commit)
{
    enum { CLIENTS = 100 };
    start_partitioned();
    static struct answer answers[CLIENTS];
    static const char *const texts[] = {"INCR a;INCR k;INCR z", "INCR z;INCR k", "INCR k;INCR a", "GET z;GET a"};
    for (uint32_t i = 0; i < CLIENTS; i++) send_txn(1 + i % 3, texts[i % 4], &answers[i]);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        ck_assert_int_eq(wait_for(&answers[i])[0], '*');
        kv_buf_free(&answers[i].text);
    }
    ck_assert_str_eq(ask(1, "MGET a k z"), "*3\r\n$2\r\n50\r\n$2\r\n75\r\n$2\r\n50\r\n");
    finish();
}
END_TEST

START_TEST(bad_transactions_change_nothing)
{
    start_partitioned();
    ck_assert_str_eq(ask_txn(1, "SET a 1;SCRIPT KILL"),
                     "-ERR command 2: SCRIPT is not allowed in a transaction (applied: no)\r\n");
    ck_assert_str_eq(ask_txn(1, "SET a 1;SET z"),
                     "-ERR command 2: wrong number of arguments for SET (applied: no)\r\n");
    ck_assert_str_eq(ask(1, "TXN a garbage"), "-ERR transaction does not parse (applied: no)\r\n");
    static const uint8_t long_key[KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX + 1];
    options = (struct kv_txn_body){.idempotency_key = kv_slice(long_key, sizeof long_key)};
    ck_assert_ptr_nonnull(strstr(ask_txn(1, "SET a 1"), "idempotency key exceeds"));
    options = (struct kv_txn_body){.flags = KV_TXN_BARE};
    ck_assert_ptr_nonnull(strstr(ask_txn(1, "SET a 1;SET z 1"), "a bare transaction has one command"));
    options = (struct kv_txn_body){0};
    server_limits.txn_items = 2;
    ck_assert_ptr_nonnull(strstr(ask_txn(1, "SET a 1;SET b 1;SET z 1"), "exceeds 2 commands"));
    server_limits = server_limits_default;
    ask_txn(1, "TXN a b");
    ck_assert_int_eq(last.err, KV_BAD_ARGUMENT);
    ask_txn(1, "KSDROP t");
    ck_assert_int_eq(last.err, KV_BAD_ARGUMENT);
    ask(1, "TXRESOLVE a b");
    ck_assert_int_eq(last.err, KV_DENIED);
    ask(1, "TXLIST x");
    ck_assert_int_eq(last.err, KV_BAD_ARGUMENT);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    ck_assert_uint_eq(lock_rows(), 0);
    finish();
}
END_TEST

START_TEST(an_idempotency_key_needs_no_label)
{
    struct kv_label label = {kv_str("eu"), 0};
    struct kv_label_group group = {kv_str("all"), &label, 1};
    struct kv_keyspace k = {
        .name = kv_str("k"), .kind = KV_KEY_LIST, .replicas = 3, .groups = &group, .group_count = 1, .delimiter = '/'};
    start_partitioned();
    define_keyspace(KV_OP_KSCREATE, &k);
    options.idempotency_key = kv_str("us/1");
    for (uint32_t node = 1; node <= 3; node++) ck_assert_str_eq(ask_txn(node, "INCR eu/a"), "*1\r\n:1\r\n");
    options.idempotency_key = kv_str("us/2");
    ck_assert_str_eq(ask_txn(1, "INCR eu/a"), "*1\r\n:2\r\n");
    finish();
}
END_TEST

/* The partition of the second key has a clock that is 300 ms ahead, so the transaction sees the first one expired. */
START_TEST(a_key_that_a_transaction_saw_expire_stays_gone)
{
    start_partitioned();
    run_for(KV_SECONDS(8)); /* leaders are in their places by then */
    ck_assert_uint_ne(leader_of("a"), leader_of("z"));
    ck_assert_str_eq(ask(1, "SET a 1 PX 2000"), "+OK\r\n");
    sim_host_wall_jump(cluster_host(cluster, leader_of("z")), (int64_t)KV_MS(300));
    run_for(KV_MS(1750));
    ck_assert_str_eq(ask(1, "EXISTS a"), ":1\r\n");
    ck_assert_str_eq(ask_txn(leader_of("a"), "EXISTS a;INCR z"), "*2\r\n:0\r\n:1\r\n");
    ck_assert_str_eq(ask(1, "EXISTS a"), ":0\r\n");
    finish();
}
END_TEST

static void allow_little_output(void *context, struct config *c)
{
    keep_placement(context, c);
    c->output_max = 64 << 10;
    c->value_max = 16 << 10;
}

START_TEST(a_reader_may_read_more_values_than_a_reply_may_hold)
{
    static uint8_t value[15000];
    start((struct cluster_options){.nodes = 3, .tune = allow_little_output});
    for (char key[] = "{a}1"; key[3] <= '5'; key[3]++)
        ask_args(1, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_slice(value, sizeof value)}, 2);
    for (uint32_t node = 1; node <= 3; node++)
        ck_assert_str_eq(ask_txn(node, "STRLEN {a}1;STRLEN {a}2;STRLEN {a}3;STRLEN {a}4;STRLEN {a}5;STRLEN b"),
                         "*6\r\n:15000\r\n:15000\r\n:15000\r\n:15000\r\n:15000\r\n:0\r\n");
    finish();
}
END_TEST

static uint64_t reads_served(void)
{
    uint64_t count = 0;
    for (uint32_t node = 1; node <= 3; node++)
        count += cluster_worker(cluster, node)->replicas->reads[KV_LEVEL_LINEARIZABLE];
    return count;
}

START_TEST(a_transaction_may_read_more_elements_than_a_reply_may_hold)
{
    static uint8_t element[8000];
    start((struct cluster_options){.nodes = 3, .tune = allow_little_output});
    for (uint32_t i = 0; i < 600; i++)
        ask_args(1, KV_OP_RPUSH, (struct kv_slice[]){kv_str("a"), kv_slice(element, sizeof element)}, 2);
    ask(1, "RPUSH a last");
    for (uint32_t node = 1; node <= 3; node++) {
        sim_link_rate(sim, cluster_host(cluster, leader_of("a")), cluster_host(cluster, node), 50 << 20);
        uint64_t before = crossed(), reads = reads_served();
        ck_assert_str_eq(ask_txn(node, "LPOS a last;INCRBY b 0"), "*2\r\n:600\r\n:0\r\n");
        ck_assert_uint_gt(crossed(), before);
        ck_assert_uint_lt(reads_served() - reads, 10); /* it runs again after each fetch */
    }
    ck_assert_uint_eq(links_dropped, 0);
    finish();
}
END_TEST

SHARED_START_MAIN("txn", partitioned_options, conditions_and_errors_act_alike_in_one_partition_and_in_two,
                  one_partition_takes_one_entry_and_reading_takes_none,
                  an_idempotency_key_returns_the_first_reply_until_it_expires,
                  a_retry_finds_its_record_after_the_keys_were_split_apart, requests_wait_for_a_lock_in_order,
                  a_connection_keeps_its_order_across_keys, an_acknowledged_transaction_is_seen_before_it_is_resolved,
                  opposite_key_orders_all_commit, bad_transactions_change_nothing, an_idempotency_key_needs_no_label,
                  a_key_that_a_transaction_saw_expire_stays_gone,
                  a_transaction_may_read_more_elements_than_a_reply_may_hold,
                  a_reader_may_read_more_values_than_a_reply_may_hold, locks_are_listed_in_pages)
