/* One fault in each phase of a transaction over three partitions, alone and in a batch; in a soak run, at every moment
 * of it. */
#include "tests/unit/sim/transactions.h"

enum fault { KILL_COORDINATOR, KILL_PRIMARY, KILL_SECONDARY, POWER_LOSS, PAUSE_COORDINATOR, RESET_LINKS, SPLIT, MERGE };
enum { STEP_NS = 400000 }; /* a sync takes 1 ms, so each entry is hit before and after it is durable */

#define TRANSACTION "INCR z;INCR a;INCR b;INCR k"
#define SCRIPT      "redis.call('incr', ARGV[1]) return redis.call('incr', KEYS[1])"

/* The transaction commits by votes or after a no. On a cold store, or with large effects, it locks first. */
static enum path { BY_VOTES, AFTER_A_NO, LOCKING_FIRST, IN_CHUNKS } path;
static const enum txn_phase phases_of[][5] = {
    [BY_VOTES] = {TXN_VOTE, TXN_VOTE, TXN_RESOLVE, TXN_RESOLVE, TXN_FORGET},
    [AFTER_A_NO] = {TXN_VOTE, TXN_COMMIT, TXN_RESOLVE, TXN_FORGET},
    [LOCKING_FIRST] = {TXN_LOCK, TXN_COMMIT, TXN_RESOLVE, TXN_FORGET},
    [IN_CHUNKS] = {TXN_PREPARE, TXN_LOCK, TXN_COMMIT, TXN_RESOLVE, TXN_FORGET}};

/* What shares its batch, if `has_company`. Both count in two keys; the script has to find its second key. */
enum { COMPANIONS = 2 };
static bool has_company;
static struct answer companions[COMPANIONS];

static void reshape(uint32_t node, enum kv_op op, const char *key)
{
    send_reshape(node, op, key, &last);
    const char *reply = wait_for(&last);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
}

/* The coordinator stands still meanwhile, so that its next step meets the new partitions. */
static void reshape_behind(uint32_t coordinator, enum kv_op op, const char *key)
{
    struct worker *w = cluster_worker(cluster, coordinator);
    struct txn_driver *d = w->txn->all;
    if (d != NULL) d->retry_ns = env_now_ns(w->env) + KV_MS(700);
    reshape(coordinator, op, key);
}

static void strike(enum fault fault, uint32_t coordinator)
{
    switch (fault) {
    case KILL_COORDINATOR: cluster_crash(cluster, coordinator, SIM_KILL); break;
    case KILL_PRIMARY: cluster_crash(cluster, leader_of("a"), SIM_POWER); break;
    case KILL_SECONDARY: cluster_crash(cluster, leader_of("k"), SIM_KILL); break;
    case POWER_LOSS:
        for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_POWER);
        for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
        break;
    case PAUSE_COORDINATOR: sim_host_pause(cluster_host(cluster, coordinator), KV_MS(2500)); break;
    case RESET_LINKS: sim_cut_connections(sim, cluster_host(cluster, coordinator), NULL); break;
    case SPLIT: reshape_behind(coordinator, KV_OP_KVSPLIT, "b"); break;
    case MERGE: reshape_behind(coordinator, KV_OP_KVMERGE, "h"); break;
    }
}

static void restore(enum fault fault)
{
    for (uint32_t node = 1; node <= 3; node++)
        if (!cluster_up(cluster, node)) ck_assert(cluster_start(cluster, node));
    if (fault == SPLIT) reshape(1, KV_OP_KVMERGE, "b");
    if (fault == MERGE) reshape(1, KV_OP_KVSPLIT, "h");
    run_for(KV_MS(300));
    settle();
}

static bool all_are(const char *reply, int n, bool as_strings)
{
    char one[32], all[160];
    if (as_strings) (void)snprintf(one, sizeof one, "$3\r\n%d\r\n", n);
    else (void)snprintf(one, sizeof one, ":%d\r\n", n);
    (void)snprintf(all, sizeof all, "*4\r\n%s%s%s%s", one, one, one, one);
    return strcmp(reply, all) == 0;
}

static void send_numbered(uint32_t node, int number, struct answer *a)
{
    defaults.sequence = (uint64_t)number;
    send_txn(node, TRANSACTION, a);
    if (has_company) {
        struct kv_slice script[] = {kv_str(SCRIPT), kv_str("2"), kv_str("c"), kv_str("z"), kv_str("y")};
        defaults.sequence += 1000;
        send_args(node, KV_OP_EVAL, script, 5, &companions[0]);
        defaults.sequence += 1000;
        send_txn(node, "GET k;INCR d;INCR x", &companions[1]);
    }
    defaults.sequence = 0;
}

/* A script that needs an errand runs alone. This run does the errand. */
static void prepare_script(uint32_t node)
{
    (void)ask_args(node, KV_OP_EVAL,
                   (struct kv_slice[]){kv_str(SCRIPT), kv_str("2"), kv_str("e"), kv_str("z"), kv_str("w")}, 5);
    run_for(KV_MS(50));
}

/* After the retries, each has taken effect once. */
static void check_company(int n)
{
    for (int i = 0; i < COMPANIONS; i++) (void)wait_for(&companions[i]);
    const char *values = ask(1, "MGET c d x y");
    ck_assert_msg(all_are(values, n, true), "%d: %s", n, values);
}

static bool is_lingering(uint32_t coordinator)
{
    const struct txn_state *s = cluster_worker(cluster, coordinator)->txn;
    return !kv_list_is_empty(&s->lingering) || s->forgetting.count > 0;
}

/* The coordinator then guesses that "k" is missing, so that partition votes no and the others yes. */
static void mislead(uint32_t coordinator)
{
    struct kv_key key;
    struct kv_buf effects = {0};
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("k"), &key), KV_OK);
    struct store_op deletion = {.kind = STORE_DELETE, .row = {.class = STORE_DATA, .key = kv_key_slice(&key)}};
    txn_change_put(&effects, &deletion);
    struct txn_recent_write write = {.grant = TXN_PENDING, .key = deletion.row.key, .effects = kv_buf_slice(&effects)};
    txn_recent_add(cluster_worker(cluster, coordinator), &write);
    kv_buf_free(&effects);
}

/* Runs up to the moment of that number. False: it is the last one. */
static bool run_to_moment(uint32_t coordinator, int moment)
{
    if (unit_sized(false, true)) {
        bool was_lingering = false;
        while (phase_at(coordinator) == TXN_PHASES) ck_assert(sim_step(sim));
        for (int i = 0; i < moment; i++) { /* all the time for which a step lingers is one moment */
            do run_for(STEP_NS);
            while (was_lingering && is_lingering(coordinator));
            was_lingering = is_lingering(coordinator);
        }
        return phase_at(coordinator) != TXN_PHASES;
    }
    enum txn_phase phase = phases_of[path][moment];
    bool is_second = moment > 0 && phases_of[path][moment - 1] == phase; /* Some of its steps are durable by then. */
    STEP_UNTIL(phase_at(coordinator) == phase && (phase != TXN_LOCK || lock_rows() > 2))
    uint32_t rows = lock_rows();
    STEP_UNTIL(!is_second || lock_rows() != rows)
    if (phase == TXN_PREPARE) RUN_UNTIL(cluster_worker(cluster, coordinator)->txn->all->sent_end > 3)
    return phase_at(coordinator) != TXN_FORGET;
}

static void strike_every_step(enum fault fault)
{
    server_limits.txn_commit_bytes =
        (path == IN_CHUNKS ? &server_limits_least : &server_limits_default)->txn_commit_bytes;
    start_partitioned();
    defaults.deadline_ms = 10000;
    ck_assert_str_eq(ask(1, "MSET a 100 b 100 k 100 z 100"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "MSET c 100 d 100 x 100 y 100"), "+OK\r\n");
    run_for(KV_MS(100));
    struct answer answer = {0};
    bool was_hit[TXN_PHASES + 1] = {false};
    bool has_more = true;
    for (int n = 101; has_more; n++) {
        ck_assert_int_lt(n, 200);
        uint32_t coordinator = leader_of("a") % 3 + 1;
        if (has_company) prepare_script(coordinator);
        if (path == AFTER_A_NO) mislead(coordinator);
        if (path == LOCKING_FIRST) make_cold(coordinator);
        send_numbered(coordinator, n, &answer);
        has_more = run_to_moment(coordinator, n - 101);
        was_hit[phase_at(coordinator)] = true;
        const struct txn_driver *d = cluster_worker(cluster, coordinator)->txn->all;
        ck_assert(d == NULL || (d->next == NULL && (d->phase == TXN_FORGET || (d->slot_count > 7) == has_company)));
        strike(fault, coordinator);
        run_for(KV_SECONDS(fault == PAUSE_COORDINATOR ? 5 : 3)); /* a node that was killed stays down */
        ck_assert_uint_eq(lock_rows(), 0);
        if (fault != POWER_LOSS && cluster_up(cluster, coordinator))
            ck_assert_msg(answer.done && all_are(wait_for(&answer), n, false), "%d: %s", n, kv_err_name(answer.err));
        restore(fault);

        const char *values = ask(1, "MGET a b k z");
        ck_assert_msg(all_are(values, n, true) || (!answer.done && all_are(values, n - 1, true)), "%d: %s", n, values);
        send_numbered(2, n, &answer); /* the client's retry */
        ck_assert(all_are(wait_for(&answer), n, false));
        if (has_company) check_company(n);
        run_for(KV_MS(100));
    }
    for (int i = 0; i == 0 || phases_of[path][i - 1] != TXN_FORGET; i++) ck_assert(was_hit[phases_of[path][i]]);
    ck_assert(was_hit[TXN_PREPARE] == (path == IN_CHUNKS) && was_hit[TXN_COMMIT] == (path != BY_VOTES));
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    kv_buf_free(&answer.text);
    for (int i = 0; i < COMPANIONS; i++) kv_buf_free(&companions[i].text);
    finish();
    server_limits = server_limits_default;
}

static void strike_batch_with_each_fault(enum path chosen)
{
    path = chosen;
    has_company = true;
    bool takes_all = path != LOCKING_FIRST || unit_sized(false, true); /* IN_CHUNKS has the same steps. */
    enum fault last_fault = takes_all ? MERGE : KILL_COORDINATOR;
    for (enum fault fault = KILL_COORDINATOR; fault <= last_fault; fault++) strike_every_step(fault);
    has_company = false;
    path = BY_VOTES;
}

START_TEST(the_coordinator_dies)
{
    strike_every_step(KILL_COORDINATOR);
}
END_TEST

START_TEST(a_participant_dies)
{
    strike_every_step(KILL_PRIMARY);
    strike_every_step(KILL_SECONDARY);
}
END_TEST

START_TEST(all_nodes_lose_power)
{
    strike_every_step(POWER_LOSS);
}
END_TEST

START_TEST(the_coordinator_races_recovery)
{
    strike_every_step(PAUSE_COORDINATOR);
}
END_TEST

START_TEST(steps_are_sent_twice)
{
    strike_every_step(RESET_LINKS);
}
END_TEST

START_TEST(partitions_split_and_merge)
{
    strike_every_step(SPLIT);
    strike_every_step(MERGE);
}
END_TEST

START_TEST(a_batch_meets_each_fault)
{
    strike_batch_with_each_fault(BY_VOTES);
}
END_TEST

START_TEST(a_batch_that_executes_again_meets_each_fault)
{
    strike_batch_with_each_fault(AFTER_A_NO);
}
END_TEST

START_TEST(a_batch_that_locks_first_meets_each_fault)
{
    strike_batch_with_each_fault(LOCKING_FIRST);
}
END_TEST

START_TEST(prepared_effects_meet_each_fault)
{
    strike_batch_with_each_fault(IN_CHUNKS);
}
END_TEST

SHARED_START_MAIN("txn_faults", partitioned_options, the_coordinator_dies, a_participant_dies, all_nodes_lose_power,
                  the_coordinator_races_recovery, steps_are_sent_twice, partitions_split_and_merge,
                  a_batch_meets_each_fault, a_batch_that_executes_again_meets_each_fault,
                  a_batch_that_locks_first_meets_each_fault, prepared_effects_meet_each_fault)
