/* Transactions across partitions that meet at one node share their steps, and do not suffer from each other. */
#include <stdarg.h>

#include "server/replica/group/group.h"
#include "server/txn/schedule/scheduler.h"
#include "tests/unit/sim/transactions.h"

enum {
    MANY = 20,
    ROUND_ENTRIES = 9,  /* Three partitions each log a prepare, a resolve and the deletion of their vote. */
    LOCKING_ENTRIES = 7 /* A batch that locks first logs three locks, the commit, two resolves, and one to forget. */
};
static struct answer answers[MANY], blocker;

__attribute__((format(printf, 1, 2))) static const char *text(const char *format, ...)
{
    static char buffer[256];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(buffer, sizeof buffer, format, list);
    va_end(list);
    return buffer;
}

static void end(void)
{
    RUN_UNTIL(lock_rows() == 0)
    for (int i = 0; i < MANY; i++) kv_buf_free(&answers[i].text);
    kv_buf_free(&blocker.text);
    finish();
}

static uint64_t entries(void)
{
    uint64_t count = 0, id;
    uint32_t cursor = 0;
    void *value;
    run_for(KV_MS(50));
    while (kv_map_next(&cluster_worker(cluster, 1)->groups, &cursor, &id, &value)) {
        const struct group *g = value;
        if (g->descriptor.keyspace == defaults.keyspace) count += g->applied;
    }
    return count;
}

/* For that time the node's transactions do not execute, and keep their locks. */
static void rest(uint32_t node, enum txn_lane lane, uint64_t duration_ns)
{
    struct worker *w = cluster_worker(cluster, node);
    w->txn->pacing.lanes[lane].rest_until_ns = env_now_ns(w->env) + duration_ns;
}

static void hold_locks(const char *transaction, uint64_t duration_ns)
{
    rest(3, TXN_LANE_CHEAP, duration_ns);
    send_locking_first(3, transaction, &blocker);
    run_for(KV_MS(30));
    ck_assert_uint_gt(lock_rows(), 0);
}

static void send_script(uint32_t node, const char *source, const char *argument, struct answer *a)
{
    struct kv_slice args[] = {kv_str(source), kv_str("2"), kv_str("a"), kv_str("z"), kv_str(argument)};
    send_args(node, KV_OP_EVAL, args, 5, a);
}

#define COUNTING_SCRIPT "local n = redis.call('incr', KEYS[1]) redis.call('set', 'k' .. n, ARGV[1]) return n"

/* The first run stores the script, alone. Node 1 is cold afterwards, so that its batches lock first. */
static void start_with_script(void)
{
    start_partitioned();
    send_script(1, COUNTING_SCRIPT, "v", &last);
    ck_assert_str_eq(wait_for(&last), ":1\r\n");
    run_for(KV_MS(50));
    make_cold(1);
}

START_TEST(transactions_on_the_same_keys_share_a_commit)
{
    start_partitioned();
    uint64_t before = entries();
    for (int i = 0; i < MANY; i++) send_txn(1, "INCR a;INCR k;INCR z", &answers[i]);
    for (int n = 1; n <= MANY; n++)
        ck_assert_str_eq(wait_for(&answers[n - 1]), text("*3\r\n:%d\r\n:%d\r\n:%d\r\n", n, n, n));
    ck_assert_uint_eq(entries() - before, ROUND_ENTRIES);
    end();
}
END_TEST

START_TEST(scripts_find_their_keys_in_one_round_and_may_come_late)
{
    start_with_script();
    uint64_t before = entries();
    for (int i = 0; i < MANY; i++) {
        if (i == MANY / 2) RUN_UNTIL(lock_rows() > 0)
        send_script(1, COUNTING_SCRIPT, "v", &answers[i]);
    }
    for (int i = 0; i < MANY; i++) ck_assert_str_eq(wait_for(&answers[i]), text(":%d\r\n", i + 2));
    ck_assert_uint_eq(entries() - before, LOCKING_ENTRIES);
    ck_assert_str_eq(ask(2, "EXISTS k2 k11 k21 k22"), ":3\r\n");
    end();
}
END_TEST

START_TEST(a_retry_does_not_join_a_running_batch)
{
    start_with_script();
    for (int round = 0; round < 2; round++) {
        send_script(1, COUNTING_SCRIPT, "v", &answers[0]);
        RUN_UNTIL(lock_rows() > 0)
        defaults.sequence = 7;
        send_script(1, COUNTING_SCRIPT, "v", &answers[1]);
        send_script(1, COUNTING_SCRIPT, "v", &answers[2]);
        defaults.sequence = 0;
        ck_assert_str_eq(wait_for(&answers[1]), ":3\r\n");
        ck_assert_str_eq(wait_for(&answers[2]), ":3\r\n");
        run_for(KV_MS(50));
    }
    ck_assert_str_eq(ask(1, "GET a"), "$1\r\n4\r\n");
    end();
}
END_TEST

START_TEST(a_member_that_has_timed_out_leaves_no_effect)
{
    start_with_script();
    defaults.deadline_ms = 50;
    send_txn(1, "INCR b;INCR z", &answers[0]);
    defaults.deadline_ms = 0;
    send_script(1, COUNTING_SCRIPT, "v", &answers[1]);
    struct txn_state *s = cluster_worker(cluster, 1)->txn;
    RUN_UNTIL(s->all != NULL && (s->all->header.flags & TXN_STEP_NO_WAIT) != 0) /* the first one has run */
    rest(1, TXN_LANE_CHEAP, KV_MS(600));
    (void)wait_for(&answers[0]);
    ck_assert(answers[0].err != KV_OK && answers[0].applied == KV_APPLIED_NO);
    ck_assert_str_eq(wait_for(&answers[1]), ":2\r\n");
    ck_assert_str_eq(ask(1, "EXISTS b z"), ":0\r\n");
    end();
}
END_TEST

START_TEST(a_returned_version_is_not_used_again)
{
    start_partitioned();
    options.flags = KV_TXN_VERSIONS;
    for (int i = 0; i < 2; i++) send_txn(1, "SET a 1;SET z 1", &answers[i]);
    ck_assert_str_ne(wait_for(&answers[0]), wait_for(&answers[1]));
    end();
}
END_TEST

static void keep_receipt(struct request *r, const struct kv_reply *reply)
{
    struct kv_reply shown = *reply;
    shown.value = reply->detail;
    keep_answer(r, &shown);
}

/* As POST /v1/txn with an Idempotency-Key sends it. */
static void send_as_http(uint32_t node, const char *transaction, int number)
{
    char key[16];
    uint64_t place = 0;
    (void)snprintf(key, sizeof key, "a-key%d", number);
    options = (struct kv_txn_body){.flags = KV_TXN_ROLLBACK | KV_TXN_VERSIONS | KV_TXN_RECEIPT};
    options.idempotency_key = kv_str(key);
    send_txn(node, transaction, &answers[number]);
    options = (struct kv_txn_body){0};
    for (struct request *r; (r = request_open_next(cluster_worker(cluster, node), &place)) != NULL;)
        if (r->owner == &answers[number]) r->done = keep_receipt;
}

START_TEST(transactions_with_receipts_share_a_commit_and_run_once)
{
    start_partitioned();
    for (uint32_t node = 1; node <= 2; node++) { /* the second round repeats the first */
        uint64_t before = entries();
        for (int i = 0; i < MANY; i++)
            send_as_http(node, i % 2 ? text("INCR a%d;INCR z%d", i, i) : text("INCR a%d;INCR k%d;INCR z%d", i, i, i),
                         i);
        for (int i = 0; i < MANY; i++) {
            const char *receipt = wait_for(&answers[i]);
            ck_assert_int_eq(answers[i].err, KV_OK);
            ck_assert_msg(strstr(receipt, i % 2 ? "\"participants\":2" : "\"participants\":3") != NULL, "%s", receipt);
        }
        ck_assert_uint_eq(entries() - before, LOCKING_ENTRIES);
    }
    for (int i = 0; i < MANY; i++) ck_assert_str_eq(ask(3, text("MGET a%d z%d", i, i)), "*2\r\n$1\r\n1\r\n$1\r\n1\r\n");
    end();
}
END_TEST

START_TEST(a_locked_key_holds_up_only_its_own_transaction)
{
    start_partitioned();
    uint64_t before = entries();
    for (int i = 0; i < MANY; i++) send_txn(1, text("INCR a%d;INCR k%d;INCR z%d", i, i, i), &answers[i]);
    for (int i = 0; i < MANY; i++) ck_assert_str_eq(wait_for(&answers[i]), "*3\r\n:1\r\n:1\r\n:1\r\n");
    ck_assert_uint_eq(entries() - before, ROUND_ENTRIES);

    hold_locks("INCR a0;INCR k5", KV_SECONDS(1));
    for (int i = 0; i < MANY; i++) send_txn(1, text("INCR a%d;INCR k%d;INCR z%d", i, i, i), &answers[i]);
    run_for(KV_MS(30));
    for (int i = 0; i < MANY; i++) ck_assert(answers[i].done == (i != 0 && i != 5));
    ck_assert_str_eq(wait_for(&answers[0]), "*3\r\n:3\r\n:2\r\n:2\r\n");
    ck_assert_str_eq(wait_for(&answers[5]), "*3\r\n:2\r\n:3\r\n:2\r\n");
    end();
}
END_TEST

START_TEST(an_unavailable_partition_fails_only_its_own_transactions)
{
    start_partitioned();
    struct kv_slice splits[] = {kv_str("h"), kv_str("p")};
    struct kv_keyspace k = {.name = kv_str("u"), .partitions = 3, .splits = splits, .split_count = 2, .replicas = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
    uint32_t node = leader_of("a"), lost = leader_of("k");
    ck_assert(lost != node && lost != leader_of("z"));
    cluster_crash(cluster, lost, SIM_KILL);
    for (int round = 1; round <= 2; round++) {
        for (int i = 0; i < MANY; i++)
            send_txn(node, text("INCR a%d;INCR %c%d", i, i == 3 ? 'k' : 'z', i), &answers[i]);
        run_for(KV_MS(round == 1 ? 500 : 30)); /* by the second round the node knows */
        for (int i = 0; i < MANY; i++) ck_assert(i == 3 || (answers[i].done && answers[i].err == KV_OK));
        (void)wait_for(&answers[3]);
        ck_assert(answers[3].err != KV_OK && answers[3].applied == KV_APPLIED_NO);
    }
    ck_assert(cluster_start(cluster, lost));
    end();
}
END_TEST

START_TEST(readers_share_their_steps_and_log_nothing)
{
    start_partitioned();
    ck_assert_str_eq(ask(1, "MSET a0 0 z0 0 a1 1 z1 1"), "+OK\r\n");
    uint64_t before = entries();
    hold_locks("INCR a0;INCR z0", KV_MS(500));
    for (int i = 0; i < MANY; i++) send_txn(1, i == 4 ? "GET a0;GET z1" : "GET a1;GET z1", &answers[i]);
    run_for(KV_MS(30));
    for (int i = 0; i < MANY; i++) ck_assert(answers[i].done == (i != 4));
    for (int i = 0; i < MANY; i++) ck_assert_str_eq(wait_for(&answers[i]), "*2\r\n$1\r\n1\r\n$1\r\n1\r\n");
    ck_assert_uint_eq(entries() - before, 5); /* the writer's */
    end();
}
END_TEST

START_TEST(a_script_that_keeps_writing_nothing_takes_no_locks)
{
    const char *script =
        "if ARGV[1] == 'write' then redis.call('incr', 'k') end return redis.call('exists', 'a', 'k', 'z')";
    start_partitioned();
    uint64_t before = 0;
    for (int i = 0; i < 8; i++) {
        if (i == 4) before = entries();
        send_script(1, script, "read", &last);
        ck_assert_str_eq(wait_for(&last), ":0\r\n");
    }
    ck_assert_uint_eq(entries(), before);
    send_script(1, script, "write", &last);
    ck_assert_str_eq(wait_for(&last), ":1\r\n");
    ck_assert_str_eq(ask(2, "GET k"), "$1\r\n1\r\n");
    end();
}
END_TEST

/* The keys change under each of its three runs without locks. */
START_TEST(a_script_that_writes_after_all_keeps_the_locks_it_has)
{
    const char *script = "if redis.call('get', 'a') == '3' then redis.call('set', 'z', 'v') end return 1";
    start_partitioned();
    for (int i = 0; i < 4; i++) {
        send_script(1, script, "", &last);
        ck_assert_str_eq(wait_for(&last), ":1\r\n");
    }
    run_for(KV_MS(50));
    struct txn_state *s = cluster_worker(cluster, 1)->txn;
    rest(1, TXN_LANE_CHEAP, KV_SECONDS(10));
    send_script(1, script, "", &answers[0]);
    for (int i = 0; i < 3; i++) {
        RUN_UNTIL(!kv_list_is_empty(&s->pacing.lanes[TXN_LANE_CHEAP].turns))
        (void)ask(2, "INCR a");
        rest(1, TXN_LANE_CHEAP, 0);
        while (!kv_list_is_empty(&s->pacing.lanes[TXN_LANE_CHEAP].turns)) run_for(10000);
        rest(1, TXN_LANE_CHEAP, KV_SECONDS(10));
    }
    RUN_UNTIL(lock_rows() > 0)
    rest(1, TXN_LANE_CHEAP, 0);
    run_for(KV_MS(200));
    ck_assert(answers[0].done && lock_rows() == 0);
    ck_assert_str_eq(ask(2, "GET z"), "$1\r\nv\r\n");
    end();
}
END_TEST

/* Those that need the locked key go on sharing, and the one that does not is set free. */
START_TEST(a_long_wait_for_a_lock_does_not_end_the_sharing)
{
    start_partitioned();
    uint64_t before = entries();
    hold_locks("INCR b;INCR k", KV_MS(3500));
    for (int i = 0; i < MANY; i++) send_txn(1, i == 4 ? "INCR a;INCR y" : "INCR b;INCR y", &answers[i]);
    run_for(KV_SECONDS(3));
    for (int i = 0; i < MANY; i++) ck_assert(answers[i].done == (i == 4));
    for (int i = 0; i < MANY; i++) (void)wait_for(&answers[i]);
    ck_assert_uint_le(entries() - before, 4 * 5);
    ck_assert_str_eq(ask(2, "MGET b y"), "*2\r\n$2\r\n20\r\n$2\r\n20\r\n");
    end();
}
END_TEST

/* One lists keys, and one reads more than a transaction may. */
START_TEST(an_unusual_member_costs_the_others_no_batch)
{
    start_partitioned();
    ask(1, "SETRANGE b 5000 x");
    for (int round = 0; round < 2; round++) {
        uint64_t before = entries();
        server_limits.txn_read_bytes = 4096;
        for (int i = 0; i < MANY; i++)
            send_txn(1,
                     i != 7       ? "INCR a;INCR z"
                     : round == 0 ? "INCR a;DBSIZE;INCR z"
                                  : "INCR a;GET b;INCR z",
                     &answers[i]);
        for (int i = 0; i < MANY; i++) (void)wait_for(&answers[i]);
        for (int i = 0; i < MANY; i++) ck_assert_int_eq(answers[i].err, round == 1 && i == 7 ? KV_TOO_BIG : KV_OK);
        ck_assert_uint_le(entries() - before, round == 0 ? 2 * 5 : 10 * 5); /* alone, each would take 5 */
        server_limits = server_limits_default;
    }
    ck_assert_str_eq(ask(2, "MGET a z"), "*2\r\n$2\r\n39\r\n$2\r\n39\r\n");
    end();
}
END_TEST

static void keep_numbered(struct request *r, const struct kv_reply *reply)
{
    r->owner = &answers[r->owner_id];
    keep_answer(r, reply);
}

/* As request `id` of a Redis connection. */
static void send_pipelined(uint64_t id, const char *first, const char *second)
{
    struct kv_slice args[] = {kv_str(first), kv_str(text("%d", (int)id)), kv_str(second), kv_str("v")};
    struct request *r = request_make(cluster_worker(cluster, 1));
    r->body =
        (struct kv_request){.op = KV_OP_MSET, .args = args, .arg_count = 4, .keyspace = defaults.keyspace};
    r->done = keep_numbered;
    r->owner = answers;
    r->owner_id = id;
    answers[id].done = false;
    ck_assert(order_append(&connection_queues[1][1], r, 0));
    request_start(r);
}

START_TEST(a_pipeline_keeps_its_order_behind_a_lock)
{
    start_partitioned();
    hold_locks("INCR a;INCR k", KV_MS(1500));
    send_pipelined(0, "z", "a");
    send_pipelined(1, "b", "y");
    send_pipelined(2, "z", "b");
    run_for(KV_MS(1400));
    ck_assert(!answers[0].done && !answers[1].done && !answers[2].done);
    for (int i = 0; i < 3; i++) ck_assert_str_eq(wait_for(&answers[i]), "+OK\r\n");
    ck_assert_str_eq(ask(2, "MGET z b"), "*2\r\n$1\r\n2\r\n$1\r\nv\r\n");
    end();
}
END_TEST

/* The first waiter's step runs out after resp.deadline, the second's does not before the lock goes. */
START_TEST(a_waiter_keeps_its_place)
{
    start_partitioned();
    hold_locks("INCR a;INCR k", KV_MS(2500));
    send_txn(1, "INCR a;INCR y", &answers[0]);
    run_for(KV_SECONDS(1));
    send_txn(2, "INCR a;INCR z", &answers[1]);
    ck_assert_str_eq(wait_for(&answers[0]), "*2\r\n:2\r\n:1\r\n");
    ck_assert_str_eq(wait_for(&answers[1]), "*2\r\n:3\r\n:1\r\n");
    end();
}
END_TEST

/* Returns a node that has met a rival for "a", and does not lead that key. */
static uint32_t start_with_rivals(void)
{
    start_partitioned();
    for (uint32_t round = 0; round < 2; round++) { /* the first at the lock meets nobody */
        for (uint32_t i = 0; i < 6; i++) {
            send_txn(1 + (leader_of("a") + i / 2 + 2) % 3, "INCR a;INCR z", &answers[i]);
            if (i == 1) RUN_UNTIL(lock_rows() > 0)
        }
        for (uint32_t i = 0; i < 6; i++) (void)wait_for(&answers[i]);
        RUN_UNTIL(lock_rows() == 0)
    }
    return leader_of("a") % 3 + 1;
}

START_TEST(rivals_meet_at_the_leader_of_their_key)
{
    start_with_rivals();
    uint64_t before = entries();
    for (uint32_t i = 0; i < MANY; i++) send_txn(1 + (leader_of("a") + i % 2) % 3, "INCR a;INCR z", &answers[i]);
    for (uint32_t i = 0; i < MANY; i++) (void)wait_for(&answers[i]);
    for (uint32_t node = 1; node <= 3; node++) ck_assert((phase_at(node) != TXN_PHASES) == (node == leader_of("a")));
    ck_assert_uint_le(entries() - before, 2 * 5);
    ck_assert_str_eq(ask(1, "MGET a z"), "*2\r\n$2\r\n32\r\n$2\r\n32\r\n");
    end();
}
END_TEST

/* The other node dies, loses its links or stands still, at each moment from the sending to the reply. */
START_TEST(a_transaction_that_was_sent_away_runs_once)
{
    enum { MOMENTS = 9, STEP_NS = 500000 };
    for (int i = 0; i < 3 * MOMENTS; i++) {
        uint32_t node = start_with_rivals(), other = leader_of("a");
        send_txn(node, "INCR a;INCR z", &answers[0]);
        run_for((uint64_t)(i / 3) * STEP_NS + 150000);
        ck_assert(answers[0].done || !kv_list_is_empty(&cluster_worker(cluster, node)->txn->scheduler->away));
        if (i % 3 == 0) cluster_crash(cluster, other, SIM_KILL);
        if (i % 3 == 1) sim_cut_connections(sim, cluster_host(cluster, other), NULL);
        if (i % 3 == 2) sim_host_pause(cluster_host(cluster, other), KV_SECONDS(3));
        (void)wait_for(&answers[0]);
        run_for(KV_SECONDS(4));
        bool is_once = strcmp(ask(node, "MGET a z"), "*2\r\n$2\r\n13\r\n$2\r\n13\r\n") == 0;
        bool is_never = strcmp(ask(node, "MGET a z"), "*2\r\n$2\r\n12\r\n$2\r\n12\r\n") == 0;
        ck_assert_msg(answers[0].err == KV_OK ? is_once : i % 3 == 2 && (is_once || is_never), "%d: %s", i,
                      kv_err_name(answers[0].err));
        end();
    }
}
END_TEST

/* The node hears nobody until it has given up its commit, or the transactions that it has sent away. */
static void deafen_until_given_up(uint32_t node)
{
    const struct txn_state *s = cluster_worker(cluster, node)->txn;
    for (uint32_t other = 1; other <= 3; other++)
        if (other != node) sim_link_block(sim, cluster_host(cluster, other), cluster_host(cluster, node));
    RUN_UNTIL(phase_at(node) != TXN_COMMIT && kv_list_is_empty(&s->scheduler->away))
    for (uint32_t other = 1; other <= 3; other++)
        if (other != node) sim_link_open(sim, cluster_host(cluster, other), cluster_host(cluster, node));
}

START_TEST(a_transaction_whose_reply_is_lost_at_the_meeting_does_not_run_again)
{
    uint32_t node = start_with_rivals();
    send_txn(node, "INCR a;INCR z", &answers[0]);
    RUN_UNTIL(!kv_list_is_empty(&cluster_worker(cluster, node)->txn->scheduler->away))
    deafen_until_given_up(node);
    (void)wait_for(&answers[0]);
    settle();
    ck_assert_str_eq(ask(node, "MGET a z"), "*2\r\n$2\r\n13\r\n$2\r\n13\r\n");
    ck_assert_int_eq(answers[0].applied, KV_APPLIED_MAYBE);
    end();
}
END_TEST

START_TEST(the_members_of_a_commit_in_doubt_do_not_run_again)
{
    start_partitioned();
    uint32_t node = leader_of("a") % 3 + 1;
    make_cold(node); /* test_txn_votes.c has the same for votes. */
    for (int i = 0; i < 2; i++) send_txn(node, "INCR a;INCR z", &answers[i]);
    while (phase_at(node) != TXN_COMMIT) run_for(50000);
    deafen_until_given_up(node);
    for (int i = 0; i < 2; i++) (void)wait_for(&answers[i]);
    settle();
    ck_assert_str_eq(ask(node, "MGET a z"), "*2\r\n$1\r\n2\r\n$1\r\n2\r\n");
    for (int i = 0; i < 2; i++) ck_assert_int_eq(answers[i].applied, KV_APPLIED_MAYBE);
    end();
}
END_TEST

START_TEST(cheap_transactions_do_not_wait_for_slow_scripts)
{
    start_partitioned();
    rest(1, TXN_LANE_SLOW, KV_SECONDS(1));
    send_script(1, COUNTING_SCRIPT, "v", &answers[0]); /* not known to be cheap */
    run_for(KV_MS(100));
    ck_assert_str_eq(ask(1, "MSET b 1 y 1"), "+OK\r\n");
    ck_assert(!answers[0].done);
    ck_assert_str_eq(wait_for(&answers[0]), ":1\r\n");
    end();
}
END_TEST

SHARED_START_MAIN("txn_sharing", partitioned_options, an_unusual_member_costs_the_others_no_batch,
                  transactions_on_the_same_keys_share_a_commit, scripts_find_their_keys_in_one_round_and_may_come_late,
                  a_retry_does_not_join_a_running_batch, a_member_that_has_timed_out_leaves_no_effect,
                  a_returned_version_is_not_used_again, transactions_with_receipts_share_a_commit_and_run_once,
                  a_locked_key_holds_up_only_its_own_transaction,
                  an_unavailable_partition_fails_only_its_own_transactions, readers_share_their_steps_and_log_nothing,
                  a_script_that_keeps_writing_nothing_takes_no_locks,
                  a_script_that_writes_after_all_keeps_the_locks_it_has,
                  a_long_wait_for_a_lock_does_not_end_the_sharing, a_pipeline_keeps_its_order_behind_a_lock,
                  a_waiter_keeps_its_place, rivals_meet_at_the_leader_of_their_key,
                  a_transaction_that_was_sent_away_runs_once,
                  a_transaction_whose_reply_is_lost_at_the_meeting_does_not_run_again,
                  the_members_of_a_commit_in_doubt_do_not_run_again, cheap_transactions_do_not_wait_for_slow_scripts)
