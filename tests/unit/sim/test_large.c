/* Large commands, with limits so small that six members take several chunks. One fault at each step. */
#include "server/core/limits.h"
#include "server/replica/group/group.h"
#include "server/txn/commit/member.h"
#include "server/txn/locks/locks.h"
#include "server/txn/txn.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/row_check.h"
#include "tests/unit/sim/transactions.h"

enum fault { KILL_COORDINATOR, KILL_TARGET, POWER_LOSS, PAUSE_COORDINATOR, RESET_LINKS, SPLIT, FAULTS };
enum { MEMBERS = 6, STEP_NS = 200000 };

static void start_small(void)
{
    start_partitioned();
    server_limits.pack_rows = 0;
    server_limits.command_write_bytes = 512;
    server_limits.bulk_chunk_bytes = 800;
    for (int i = 0; i < MEMBERS; i++) {
        char command[32];
        (void)snprintf(command, sizeof command, "ZADD a 1 m%d", i);
        ck_assert_str_eq(ask(1, command), ":1\r\n");
    }
}

static void finish_small(void)
{
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    finish();
    server_limits = server_limits_default;
}

/* On every node that runs. */
static void check_rows(void)
{
    struct kv_key from, to;
    kv_key_start(KV_KEY_RANGE, defaults.keyspace, &from);
    kv_key_end(KV_KEY_RANGE, defaults.keyspace, &to);
    const enum store_class classes[] = {STORE_LOCKS, STORE_DATA, STORE_ELEMENTS};
    for (uint32_t node = 1; node <= 3; node++) {
        struct row_check check = {.kind = KV_KEY_RANGE, .range = {kv_key_slice(&from), kv_key_slice(&to)}};
        for (size_t i = 0; i < sizeof classes / sizeof classes[0] && cluster_up(cluster, node); i++) {
            struct store_iterator rows;
            store_iterator_open(&rows, cluster_worker(cluster, node)->store, classes[i], check.range, STORE_ASCENDING);
            for (struct store_row row; store_iterator_next(&rows, &row) == KV_OK;) {
                row.class = classes[i];
                row_check_add(&check, &row);
            }
            store_iterator_close(&rows);
        }
        ck_assert_msg(row_check_end(&check), "node %u: %s", node, check.why);
    }
}

static void send_words(uint32_t node, const char *command, struct answer *a)
{
    struct kv_slice words[8];
    uint32_t count = 0;
    do {
        words[count] = kv_slice(command, strcspn(command, " "));
        command += words[count++].size;
    } while (*command++ == ' ');
    send_args(node, kv_op_find(words[0]), words + 1, count - 1, a);
}

/* Adds 1 to every score of the target, so a second execution shows. */
static void send_union(uint32_t node, const char *target, int number, struct answer *a)
{
    char command[48];
    (void)snprintf(command, sizeof command, "ZUNIONSTORE %s 2 %s a", target, target);
    defaults.sequence = (uint64_t)number;
    send_words(node, command, a);
    defaults.sequence = 0;
}

static bool all_scores_are(uint32_t node, const char *target, int score)
{
    char command[48];
    (void)snprintf(command, sizeof command, "ZCOUNT %s %d %d", target, score, score);
    const char *reply = ask(node, command);
    ck_assert_msg(strcmp(reply, ":0\r\n") == 0 || strcmp(reply, ":6\r\n") == 0, "a part of it is visible: %s", reply);
    return reply[1] != '0';
}

static struct txn_driver *large_driver(uint32_t node)
{
    struct txn_driver *d = cluster_worker(cluster, node)->txn->all;
    while (d != NULL && d->header.ttl_ms != 3000) d = d->next;
    return d;
}

/* Runs until the coordinator has begun so many steps. False: it has ended before. */
static bool run_steps(uint32_t node, int steps, bool was_hit[TXN_PHASES])
{
    while (large_driver(node) == NULL) run_for(STEP_NS);
    for (uint64_t deadline_ns = 0; large_driver(node) != NULL; run_for(STEP_NS)) {
        const struct txn_driver *d = large_driver(node);
        steps -= d->deadline_ns != deadline_ns;
        deadline_ns = d->deadline_ns;
        if (steps > 0) continue;
        was_hit[d->phase] = true;
        return true;
    }
    return false;
}

/* The coordinator stands still, and renews its locks. */
static void set_held(uint32_t node, bool is_held)
{
    struct txn_driver *d = large_driver(node);
    d->is_ready = is_held; /* without being in the list of ready ones */
    if (!is_held) txn_driver_wake(d);
}

static void reshape(enum kv_op op, const char *key)
{
    send_reshape(1, op, key, &last);
    const char *reply = wait_for(&last);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
}

static void strike(enum fault fault, uint32_t coordinator, const char *target)
{
    switch (fault) {
    case KILL_COORDINATOR: cluster_crash(cluster, coordinator, SIM_KILL); break;
    case KILL_TARGET: cluster_crash(cluster, leader_of(target), SIM_POWER); break;
    case POWER_LOSS:
        for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_POWER);
        for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
        break;
    case PAUSE_COORDINATOR: sim_host_pause(cluster_host(cluster, coordinator), KV_MS(4500)); break;
    case RESET_LINKS: sim_cut_connections(sim, cluster_host(cluster, coordinator), NULL); break;
    case SPLIT:
        set_held(coordinator, true); /* so that its next step meets the new partitions */
        reshape(KV_OP_KVSPLIT, target);
        set_held(coordinator, false);
        break;
    case FAULTS: break;
    }
}

static void restore(enum fault fault, const char *target)
{
    for (uint32_t node = 1; node <= 3; node++)
        if (!cluster_up(cluster, node)) ck_assert(cluster_start(cluster, node));
    if (fault == SPLIT) reshape(KV_OP_KVMERGE, target);
    run_for(KV_MS(300));
    settle();
}

/* A quick run has one fault at each step, and a soak run every fault. */
static void strike_every_step(const char *target)
{
    int faults_a_step = unit_sized(2, FAULTS);
    struct answer answer = {0};
    bool was_hit[TXN_PHASES] = {false};
    start_small();
    send_union(1, target, 1, &answer);
    ck_assert_str_eq(wait_for(&answer), ":6\r\n");
    for (int n = 2;; n++) {
        run_for(KV_MS(100));
        enum fault fault = (enum fault)((n + (faults_a_step == FAULTS ? 0 : n / FAULTS)) % FAULTS);
        uint32_t coordinator = leader_of(target) % 3 + 1;
        send_union(coordinator, target, n, &answer);
        if (!run_steps(coordinator, 1 + (n - 2) / faults_a_step, was_hit)) break;
        check_rows();
        strike(fault, coordinator, target);
        run_for(KV_SECONDS(5)); /* a node that was killed stays down */
        RUN_UNTIL(lock_rows() == 0)
        restore(fault, target);
        check_rows();
        bool is_done = all_scores_are(1, target, n);
        ck_assert(is_done || all_scores_are(1, target, n - 1));
        if (answer.done && answer.applied != KV_APPLIED_MAYBE) ck_assert(is_done == (answer.err == KV_OK));
        if (fault == RESET_LINKS || fault == SPLIT) ck_assert_msg(is_done, "%d: %s", n, answer.text.data);
        send_union(2, target, n, &answer); /* the client's retry */
        ck_assert_str_eq(wait_for(&answer), ":6\r\n");
        ck_assert(all_scores_are(1, target, n));
    }
    ck_assert(was_hit[TXN_LOCK] && was_hit[TXN_FETCH] && was_hit[TXN_STAGE] && was_hit[TXN_COMMIT]);
    ck_assert(strcmp(target, "b") == 0 || (was_hit[TXN_RESOLVE] && was_hit[TXN_FORGET]));
    kv_buf_free(&answer.text);
    finish_small();
}

START_TEST(a_fault_in_one_partition_leaves_all_or_nothing)
{
    strike_every_step("b");
}
END_TEST

START_TEST(a_fault_across_partitions_leaves_all_or_nothing)
{
    strike_every_step("k");
}
END_TEST

START_TEST(two_retries_at_once_run_it_once)
{
    struct answer answers[2] = {0};
    start_small();
    for (uint32_t i = 0; i < 2; i++) send_union(1 + i, "k", 1, &answers[i]);
    for (uint32_t i = 0; i < 2; i++) {
        ck_assert_str_eq(wait_for(&answers[i]), ":6\r\n");
        kv_buf_free(&answers[i].text);
    }
    ck_assert(all_scores_are(1, "k", 1));
    finish_small();
}
END_TEST

START_TEST(a_pipeline_keeps_its_order)
{
    static const char *const steps[][2] = {
        {"RENAME a b", "+OK\r\n"}, {"ZADD b 1 new", ":1\r\n"}, {"RENAME b c", "+OK\r\n"}, {"SET d 1", "+OK\r\n"},
        {"ZREM c new", ":1\r\n"},  {"RENAME c a", "+OK\r\n"},  {"ZADD a 1 m0", ":0\r\n"}};
    enum { STEPS = sizeof steps / sizeof steps[0] };
    struct answer answers[STEPS] = {0};
    start_small();
    for (uint32_t node = 1; node <= 3; node++) {
        connection_number = 7;
        for (int i = 0; i < STEPS; i++) send_words(node, steps[i][0], &answers[i]);
        RUN_UNTIL(answers[3].done)
        connection_number = 0;
        ck_assert_str_eq(ask(node, "EXISTS a b"), ":0\r\n"); /* no write of another key overtakes it either */
        for (int i = 0; i < STEPS; i++) ck_assert_str_eq(wait_for(&answers[i]), steps[i][1]);
    }
    for (int i = 0; i < STEPS; i++) kv_buf_free(&answers[i].text);
    finish_small();
}
END_TEST

static bool is_staging_rows(const struct txn_driver *d)
{
    return d != NULL && d->phase == TXN_STAGE && d->slots[d->slot_count - 1].item.data.size > 0;
}

static void hold_midway(uint32_t node)
{
    RUN_UNTIL(is_staging_rows(large_driver(node)))
    set_held(node, true);
}

START_TEST(reads_go_on_and_writes_wait)
{
    struct answer renamed = {0}, added[3] = {0};
    start_small();
    send_words(1, "RENAME a k", &renamed);
    hold_midway(1);
    for (uint32_t node = 1; node <= 3; node++) {
        char command[32];
        (void)snprintf(command, sizeof command, "ZADD k 1 n%u", node);
        send_words(node, command, &added[node - 1]);
        uint64_t place = 0;
        for (struct request *r; (r = request_open_next(cluster_worker(cluster, node), &place)) != NULL;)
            client_command_begin(r)->started_ns = env_now_ns(r->w->env); /* as a gateway does */
        ck_assert_str_eq(ask(node, "ZCARD a"), ":6\r\n");
        ck_assert_str_eq(ask(node, "EXISTS a k"), ":1\r\n");
        ck_assert_str_eq(ask(node, "DBSIZE"), ":1\r\n");
    }
    run_for(KV_SECONDS(6));
    ck_assert_str_eq(ask(2, "SET l 1"), "+OK\r\n");
    ck_assert(!renamed.done && !added[0].done && !added[1].done && !added[2].done);
    set_held(1, false);
    ck_assert_str_eq(wait_for(&renamed), "+OK\r\n");
    for (int i = 0; i < 3; i++) {
        ck_assert_str_eq(wait_for(&added[i]), ":1\r\n");
        kv_buf_free(&added[i].text);
    }
    ck_assert_str_eq(ask(1, "ZCARD k"), ":9\r\n");
    kv_buf_free(&renamed.text);
    finish_small();
}
END_TEST

/* Across partitions it first runs as an ordinary transaction, which takes its time before it is refused. */
START_TEST(writes_wait_as_long_before_it_is_known_to_be_large)
{
    struct answer stored = {0}, written[2] = {0};
    start_small();
    uint32_t leader = leader_of("a");
    struct worker *w = cluster_worker(cluster, 1);
    w->txn->pacing.lanes[TXN_LANE_CHEAP].rest_until_ns = env_now_ns(w->env) + KV_SECONDS(4);
    send_words(1, "ZUNIONSTORE k 1 a", &stored);
    run_for(KV_MS(50));
    send_words(leader, "COPY a b", &written[0]);
    send_words(leader % 3 + 1, "ZADD a 1 new", &written[1]);
    for (uint32_t node = 1; node <= 3; node++) {
        uint64_t place = 0;
        for (struct request *r; (r = request_open_next(cluster_worker(cluster, node), &place)) != NULL;)
            if (!r->internal) client_command_begin(r)->started_ns = env_now_ns(r->w->env); /* as a gateway does */
    }
    for (int i = 0; i < 2; i++) {
        ck_assert_str_eq(wait_for(&written[i]), ":1\r\n");
        kv_buf_free(&written[i].text);
    }
    (void)wait_for(&stored);
    ck_assert_int_eq(stored.err, KV_OK);
    kv_buf_free(&stored.text);
    finish_small();
}
END_TEST

START_TEST(a_waiting_pipeline_holds_back_no_other_connection)
{
    struct answer renamed = {0}, added = {0}, counted = {0};
    start_small();
    uint32_t leader = leader_of("a");
    ck_assert_str_eq(ask(leader, "SADD b old"), ":1\r\n");
    long usage = strtol(ask(leader, "KVUSAGE b") + 1, NULL, 10);
    send_words(leader, "RENAME a b", &renamed);
    hold_midway(leader);
    run_for(KV_MS(50));
    ck_assert_int_gt(usage, 0);
    ck_assert_int_eq(strtol(ask(leader, "KVUSAGE b") + 1, NULL, 10), usage);
    connection_number = 7;
    send_words(leader, "ZADD b 1 new", &added);
    send_words(leader, "INCR c", &counted);
    connection_number = 8;
    ck_assert_str_eq(ask(leader, "INCR c"), ":1\r\n");
    ck_assert(!added.done && !counted.done);
    set_held(leader, false);
    ck_assert_str_eq(wait_for(&added), ":1\r\n");
    ck_assert_str_eq(wait_for(&counted), ":2\r\n");
    kv_buf_free(&renamed.text);
    kv_buf_free(&added.text);
    kv_buf_free(&counted.text);
    finish_small();
}
END_TEST

START_TEST(scripts_and_transactions_wait_too)
{
    const struct kv_slice script[] = {kv_str("return redis.call('zincrby', KEYS[1], 1, 'n')"), kv_str("1"),
                                      kv_str("b")};
    struct answer renamed = {0}, answers[6] = {0};
    start_small();
    send_words(1, "RENAME a b", &renamed);
    hold_midway(1);
    for (uint32_t i = 0; i < 3; i++) {
        send_args(1 + i, KV_OP_EVAL, script, 3, &answers[i]);
        send_txn(1 + i, "ZINCRBY b 1 n;INCR k", &answers[3 + i]);
    }
    run_for(KV_SECONDS(6));
    for (int i = 0; i < 6; i++) ck_assert_msg(!answers[i].done, "%d: %s", i, answers[i].text.data);
    set_held(1, false);
    for (int i = 0; i < 6; i++) {
        const char *reply = wait_for(&answers[i]);
        ck_assert_msg(answers[i].err == KV_OK, "%d: %s", i, reply);
        kv_buf_free(&answers[i].text);
    }
    ck_assert_str_eq(ask(1, "ZCOUNT b 6 6"), ":1\r\n");
    ck_assert_str_eq(ask(1, "ZCARD b"), ":7\r\n");
    kv_buf_free(&renamed.text);
    finish_small();
}
END_TEST

/* The second was proposed before the first had its lock, so it has left a reservation. */
START_TEST(one_that_waits_for_another_stops_no_other_key)
{
    struct answer first = {0}, second = {0};
    start_small();
    uint32_t leader = leader_of("a"), other = leader % 3 + 1;
    ck_assert_str_eq(ask(1, "ZUNIONSTORE e 1 a"), ":6\r\n");
    ck_assert_str_eq(ask(1, "SET c 0"), "+OK\r\n");
    RUN_UNTIL(lock_rows() == 0)
    send_words(other, "ZUNIONSTORE k 1 e", &first);
    while (large_driver(other) == NULL) run_for(STEP_NS / 10);
    send_words(leader, "COPY e b", &second);
    hold_midway(other);
    run_for(KV_MS(100));
    ck_assert_ptr_nonnull(large_driver(leader));
    uint64_t asked_ns = sim_now_ns(sim);
    ck_assert_str_eq(ask(1, "INCR c"), ":1\r\n");
    ck_assert_str_eq(ask(1, "EXISTS b"), ":0\r\n");
    ck_assert_uint_lt(sim_now_ns(sim) - asked_ns, KV_MS(50));
    run_for(KV_SECONDS(8));
    set_held(other, false);
    ck_assert_str_eq(wait_for(&first), ":6\r\n");
    ck_assert_str_eq(wait_for(&second), ":1\r\n");
    kv_buf_free(&first.text);
    kv_buf_free(&second.text);
    finish_small();
}
END_TEST

/* Neither by the lock that it took first, nor by its place in the lock queue, nor by its batch. */
START_TEST(a_transaction_that_waits_for_one_stops_no_other_key)
{
    struct answer renamed = {0}, waiting = {0};
    start_small();
    send_words(1, "RENAME a k", &renamed);
    hold_midway(1);
    send_txn(2, "INCR c;ZINCRBY k 1 m0;INCR l;INCR z", &waiting);
    run_for(KV_MS(100));
    uint64_t asked_ns = sim_now_ns(sim);
    ck_assert_str_eq(ask_txn(2, "INCR c;INCR l;INCR z"), "*3\r\n:1\r\n:1\r\n:1\r\n");
    ck_assert_uint_lt(sim_now_ns(sim) - asked_ns, KV_MS(50));
    run_for(KV_SECONDS(5));
    set_held(1, false);
    ck_assert_str_eq(wait_for(&waiting), "*4\r\n:2\r\n,2\r\n:2\r\n:2\r\n");
    kv_buf_free(&renamed.text);
    kv_buf_free(&waiting.text);
    finish_small();
}
END_TEST

static void hold_with_commit_record(uint32_t node)
{
    while (!last.done) run_for(STEP_NS);
    ck_assert_int_eq(large_driver(node)->phase, TXN_RESOLVE);
    set_held(node, true);
}

START_TEST(it_waits_for_a_commit_record_but_not_for_long)
{
    struct answer copied = {0};
    start_small();
    send_words(2, "COPY a k", &last);
    hold_midway(2);
    send_words(leader_of("a"), "COPY a b", &copied);
    run_for(KV_SECONDS(1));
    set_held(2, false);
    hold_with_commit_record(2);
    run_for(KV_MS(50));
    set_held(2, false);
    ck_assert_str_eq(wait_for(&copied), ":1\r\n");
    ck_assert(all_scores_are(1, "b", 1));

    send_words(2, "COPY a k REPLACE", &last);
    hold_with_commit_record(2);
    cluster_worker(cluster, leader_of("a"))->txn->recover_ns = UINT64_MAX; /* as if "k" were out of reach */
    ck_assert_str_eq(ask(1, "ZREMRANGEBYRANK a 0 0"), ":1\r\n");
    ck_assert_uint_gt(lock_rows(), 0);
    set_held(2, false);
    kv_buf_free(&copied.text);
    finish_small();
}
END_TEST

START_TEST(a_disk_that_fills_meanwhile_ends_it)
{
    struct answer renamed = {0};
    start_small();
    send_words(1, "RENAME a k", &renamed);
    hold_midway(1);
    for (uint32_t node = 1; node <= 3; node++) {
        struct disk_mem *disk = disk_sim_mem(cluster_disk(cluster, node));
        disk_mem_capacity_set(disk, disk_mem_bytes(disk) + 1);
    }
    for (uint32_t node = 1; node <= 3; node++) RUN_UNTIL(store_is_full(cluster_worker(cluster, node)->store))
    run_for(KV_SECONDS(1));
    set_held(1, false);
    (void)wait_for(&renamed);
    ck_assert(renamed.err == KV_NO_SPACE && renamed.applied == KV_APPLIED_NO);
    RUN_UNTIL(lock_rows() == 0)
    check_rows();
    ck_assert_str_eq(ask(2, "EXISTS k"), ":0\r\n");
    ck_assert_str_eq(ask(2, "ZREMRANGEBYRANK a 0 0"), ":1\r\n");
    ck_assert_str_eq(ask(2, "ZCARD a"), ":5\r\n");
    kv_buf_free(&renamed.text);
    finish_small();
}
END_TEST

/* In chunks these would copy the list, for which there is no room. */
START_TEST(a_long_search_that_changes_little_is_not_large)
{
    enum { PUSHES = 30, PUSHED = 10000 };
    static struct kv_slice args[1 + PUSHED];
    start_partitioned();
    for (int i = 0; i <= PUSHED; i++) args[i] = kv_str(i == 0 ? "l" : "x");
    ck_assert_str_eq(ask(1, "RPUSH l first"), ":1\r\n");
    for (int i = 0; i < PUSHES; i++) (void)ask_args(1, KV_OP_RPUSH, args, 1 + PUSHED);
    ck_assert_str_eq(ask(1, "RPUSH l last"), ":300002\r\n");
    for (uint32_t node = 1; node <= 3; node++) {
        struct disk_mem *disk = disk_sim_mem(cluster_disk(cluster, node));
        disk_mem_capacity_set(disk, disk_mem_bytes(disk) + 1);
    }
    for (uint32_t node = 1; node <= 3; node++) RUN_UNTIL(store_is_full(cluster_worker(cluster, node)->store))
    ck_assert_str_eq(ask(1, "LREM l 0 first"), ":1\r\n");
    ck_assert_str_eq(ask(2, "LREM l 1 last"), ":1\r\n");
    ck_assert_str_eq(ask(3, "LLEN l"), ":300000\r\n");
    finish();
}
END_TEST

START_TEST(it_reads_more_bytes_than_one_entry_may)
{
    start_small();
    for (int i = 0; i < 20; i++) (void)ask(1, "RPUSH b a-long-element-of-a-list");
    ck_assert_str_eq(ask(1, "RPUSH b last"), ":21\r\n");
    server_limits.command_read_bytes = 400;
    ck_assert_str_eq(ask(1, "LREM b 1 last"), ":1\r\n");
    ck_assert_str_eq(ask(1, "LLEN b"), ":20\r\n");
    finish_small();
}
END_TEST

START_TEST(a_merge_meanwhile_changes_nothing)
{
    struct answer renamed = {0};
    start_small();
    for (int i = 0; i < 2; i++) {
        send_words(1, i == 0 ? "RENAME a k" : "RENAME k q", &renamed);
        hold_midway(1);
        reshape(KV_OP_KVMERGE, i == 0 ? "h" : "p");
        check_rows();
        set_held(1, false);
        ck_assert_str_eq(wait_for(&renamed), "+OK\r\n");
        RUN_UNTIL(lock_rows() == 0)
        check_rows();
    }
    ck_assert(all_scores_are(2, "q", 1));
    ck_assert_str_eq(ask(2, "DBSIZE"), ":1\r\n");
    kv_buf_free(&renamed.text);
    finish_small();
}
END_TEST

START_TEST(a_flush_meanwhile_comes_after_it)
{
    struct answer renamed = {0}, flushed = {0};
    start_small();
    send_words(1, "RENAME a k", &renamed);
    hold_midway(1);
    send_words(2, "FLUSHDB", &flushed);
    run_for(KV_MS(100));
    ck_assert(!flushed.done);
    set_held(1, false);
    ck_assert_str_eq(wait_for(&renamed), "+OK\r\n");
    ck_assert_str_eq(wait_for(&flushed), "+OK\r\n");
    RUN_UNTIL(lock_rows() == 0)
    check_rows();
    ck_assert_str_eq(ask(2, "EXISTS a k"), ":0\r\n");
    kv_buf_free(&renamed.text);
    kv_buf_free(&flushed.text);
    finish_small();
}
END_TEST

/* The target's rows are of the odd generation, and its deletion would take the staged ones with it. */
START_TEST(a_target_that_expires_meanwhile_is_replaced)
{
    struct answer copied = {0};
    start_small();
    ck_assert_str_eq(ask(1, "SADD b old"), ":1\r\n");
    ck_assert_str_eq(ask(1, "COPY a b REPLACE"), ":1\r\n");
    RUN_UNTIL(large_driver(1) == NULL)
    ck_assert_str_eq(ask(1, "PEXPIRE b 500"), ":1\r\n");
    send_words(1, "COPY a b REPLACE", &copied);
    hold_midway(1);
    run_for(KV_SECONDS(4));
    ck_assert_str_eq(ask(2, "EXISTS b"), ":0\r\n");
    set_held(1, false);
    ck_assert_str_eq(wait_for(&copied), ":1\r\n");
    ck_assert(all_scores_are(2, "b", 1));
    ck_assert_str_eq(ask(2, "TTL b"), ":-1\r\n");
    check_rows();
    kv_buf_free(&copied.text);
    finish_small();
}
END_TEST

START_TEST(a_source_that_expires_meanwhile_is_not_stored)
{
    struct answer stored = {0};
    start_small();
    ck_assert_str_eq(ask(1, "PEXPIRE a 500"), ":1\r\n");
    send_union(1, "b", 1, &stored);
    hold_midway(1);
    run_for(KV_MS(700));
    ck_assert_str_eq(ask(2, "EXISTS a b"), ":0\r\n");
    set_held(1, false);
    ck_assert_str_eq(wait_for(&stored), "one of its keys expired while it ran");
    RUN_UNTIL(lock_rows() == 0)
    check_rows();
    ck_assert_str_eq(ask(2, "EXISTS a b"), ":0\r\n");
    kv_buf_free(&stored.text);
    finish_small();
}
END_TEST

START_TEST(its_own_limit_and_that_of_a_transaction_remain)
{
    start_small();
    ck_assert_ptr_nonnull(strstr(ask_txn(1, "RENAME a b"), "writes more than 512 bytes"));
    server_limits.bulk_elements = MEMBERS - 1;
    ck_assert_str_eq(ask(1, "RENAME a k"), "-ERR command reads more than 5 elements (applied: no)\r\n");
    ck_assert_str_eq(ask(1, "ZCARD a"), ":6\r\n");
    RUN_UNTIL(lock_rows() == 0)
    check_rows();
    finish_small();
}
END_TEST

/* As when the followers are still busy with the entry that was refused. */
START_TEST(a_reservation_lasts_until_a_slow_lock_is_granted)
{
    struct answer renamed = {0};
    start_small();
    send_words(1, "RENAME a b", &renamed);
    while (large_driver(1) == NULL) run_for(STEP_NS / 10);
    for (uint32_t node = 1; node <= 3; node++) disk_sim_hang(cluster_disk(cluster, node), true, false);
    run_for(KV_MS(100));
    uint32_t excused = 0; /* the busy follower may also be the coordinator, which then renews nothing */
    for (uint32_t node = 1; node <= 3; node++) {
        struct worker *w = cluster_worker(cluster, node);
        txn_excuse(w, node % 3 + 1, KV_MS(50), env_now_ns(w->env));
        for (uint32_t i = 0, cursor = 0; i < w->active.count; i++, cursor = 0) {
            const struct lock *lock = w->active.at[i]->is_unlocked ? NULL : locks_next(w->active.at[i], &cursor, NULL);
            excused += lock != NULL && lock->excused_ns > 0;
        }
    }
    ck_assert_uint_eq(excused, 1);
    run_for(KV_MS(1700));
    ck_assert_int_eq(large_driver(1)->phase, TXN_LOCK);
    for (uint32_t node = 1; node <= 3; node++) disk_sim_hang(cluster_disk(cluster, node), false, false);
    ck_assert_str_eq(wait_for(&renamed), "+OK\r\n");
    ck_assert_str_eq(ask(1, "ZCARD b"), ":6\r\n");
    kv_buf_free(&renamed.text);
    finish_small();
}
END_TEST

static void run_to_phase(uint32_t node, enum txn_phase phase, uint32_t flags)
{
    for (int steps = 0;; steps++) {
        const struct txn_driver *d = large_driver(node);
        if (d != NULL && d->phase == phase && (d->header.flags & flags) == flags) return;
        ck_assert_int_lt(steps, 100000);
        run_for(STEP_NS / 10);
    }
}

START_TEST(a_commit_without_an_answer_is_in_doubt)
{
    struct answer answer = {0};
    start_small();
    uint32_t coordinator = leader_of("a");
    send_union(coordinator, "k", 1, &answer);
    run_to_phase(coordinator, TXN_COMMIT, 0);
    large_driver(coordinator)->deadline_ns = env_now_ns(cluster_worker(cluster, coordinator)->env);
    for (uint32_t node = 1; node <= 3; node++)
        if (node != coordinator) sim_host_pause(cluster_host(cluster, node), KV_SECONDS(4));
    (void)wait_for(&answer);
    ck_assert(answer.err != KV_OK && answer.applied == KV_APPLIED_MAYBE);
    RUN_UNTIL(lock_rows() == 0)
    settle();
    check_rows();
    send_union(coordinator, "k", 1, &answer); /* the client's retry */
    ck_assert_str_eq(wait_for(&answer), ":6\r\n");
    ck_assert(all_scores_are(1, "k", 1));
    kv_buf_free(&answer.text);
    finish_small();
}
END_TEST

START_TEST(a_commit_after_its_locks_have_expired_changes_nothing)
{
    struct answer renamed = {0};
    start_small();
    send_words(1, "RENAME a k", &renamed);
    run_to_phase(1, TXN_STAGE, TXN_STEP_ENDS);
    set_held(1, true);
    large_driver(1)->renews = false;
    RUN_UNTIL(lock_rows() == 0)
    set_held(1, false);
    ck_assert_str_eq(wait_for(&renamed), "it lost its locks");
    ck_assert(renamed.err == KV_BUSY && renamed.applied == KV_APPLIED_NO);
    ck_assert_str_eq(ask(1, "ZCARD a"), ":6\r\n");
    ck_assert_str_eq(ask(1, "EXISTS k"), ":0\r\n");
    check_rows();
    kv_buf_free(&renamed.text);
    finish_small();
}
END_TEST

START_TEST(a_keyspace_that_is_dropped_meanwhile_ends_it)
{
    struct answer renamed = {0};
    start_small();
    uint32_t coordinator = leader_of("a") % 3 + 1;
    send_words(coordinator, "RENAME a k", &renamed);
    run_to_phase(coordinator, TXN_FETCH, 0);
    set_held(coordinator, true);
    run_for(KV_MS(10));
    ask(coordinator, "KSDROP t");
    ck_assert_int_eq(last.err, KV_OK);
    RUN_UNTIL(txn_rule(cluster_worker(cluster, coordinator), defaults.keyspace) == NULL)
    set_held(coordinator, false);
    ck_assert_str_eq(wait_for(&renamed), "it was dropped");
    ck_assert(renamed.err == KV_NO_KEYSPACE && renamed.applied == KV_APPLIED_NO);
    RUN_UNTIL(large_driver(coordinator) == NULL)
    kv_buf_free(&renamed.text);
    finish();
    server_limits = server_limits_default;
}
END_TEST

START_TEST(a_read_beside_an_empty_stream_stores_all_that_it_delivers)
{
    char command[48];
    start_small();
    ask(1, "XGROUP CREATE s0 g 0 MKSTREAM");
    ask(1, "XGROUP CREATE s1 g 0 MKSTREAM");
    for (int id = 1; id <= MEMBERS; id++) {
        (void)snprintf(command, sizeof command, "XADD s1 %d f v", id);
        ask(1, command);
    }
    const struct kv_slice args[] = {kv_str("GROUP"), kv_str("g"),  kv_str("c"), kv_str("STREAMS"),
                                    kv_str("s0"),    kv_str("s1"), kv_str(">"), kv_str(">")};
    ck_assert_ptr_nonnull(strstr(ask_args(1, KV_OP_XREADGROUP, args, sizeof args / sizeof args[0]), "6-0"));
    settle();
    check_rows();
    finish_small();
}
END_TEST

SHARED_START_MAIN("large", partitioned_options, one_that_waits_for_another_stops_no_other_key,
                  a_transaction_that_waits_for_one_stops_no_other_key, a_reservation_lasts_until_a_slow_lock_is_granted,
                  a_fault_in_one_partition_leaves_all_or_nothing, a_fault_across_partitions_leaves_all_or_nothing,
                  two_retries_at_once_run_it_once, a_pipeline_keeps_its_order, reads_go_on_and_writes_wait,
                  writes_wait_as_long_before_it_is_known_to_be_large, a_waiting_pipeline_holds_back_no_other_connection,
                  it_waits_for_a_commit_record_but_not_for_long, it_reads_more_bytes_than_one_entry_may,
                  a_merge_meanwhile_changes_nothing, a_flush_meanwhile_comes_after_it,
                  a_target_that_expires_meanwhile_is_replaced, a_disk_that_fills_meanwhile_ends_it,
                  scripts_and_transactions_wait_too, a_source_that_expires_meanwhile_is_not_stored,
                  its_own_limit_and_that_of_a_transaction_remain, a_long_search_that_changes_little_is_not_large,
                  a_commit_without_an_answer_is_in_doubt, a_commit_after_its_locks_have_expired_changes_nothing,
                  a_keyspace_that_is_dropped_meanwhile_ends_it,
                  a_read_beside_an_empty_stream_stores_all_that_it_delivers)
