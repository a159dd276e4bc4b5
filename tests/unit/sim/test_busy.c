#include "server/replica/group/work_limit.h"
#include "server/txn/commit/driver.h"
#include "server/txn/locks/locks.h"
#include "server/txn/txn.h"
#include "tests/sim/world/env_sim_impl.h"
#include "tests/unit/sim/commands.h"

/* A node whose event loop stands still is busy, not dead: it keeps its leaderships and links, for a bounded time. */

/* Over the replicas of node 1. It rises with every election. */
static uint64_t term_sum(void)
{
    uint64_t sum = 0, id;
    void *g;
    for (uint32_t cursor = 0; kv_map_next(&cluster_worker(cluster, 1)->groups, &cursor, &id, &g);)
        sum += raft_term_now(((struct group *)g)->raft);
    return sum;
}

static void never_quiet(void *context, struct config *c)
{
    (void)context;
    c->raft_quiet = 0;
}

static void never_busy(void *context, struct config *c)
{
    never_quiet(context, c);
    c->raft_busy_max = 0;
}

static void stall(uint32_t first, uint32_t last_node, uint64_t ms)
{
    for (uint32_t node = first; node <= last_node; node++) sim_host_stall(cluster_host(cluster, node), KV_MS(ms));
}

START_TEST(stalls_cost_no_election_and_no_link)
{
    for (uint32_t variant = 0; variant <= 1; variant++) {
        start((struct cluster_options){.nodes = 3, .tune = variant == 0 ? never_quiet : NULL});
        uint64_t terms = term_sum();
        for (uint32_t count = 1; count <= 3; count++) { /* a leader; the followers of one; all */
            stall(4 - count, 3, 4000);
            run_ms(4500);
            ck_assert_str_eq(ask(1, "SET a 1"), "+OK\r\n");
        }
        ck_assert_uint_eq(term_sum(), terms);
        ck_assert_uint_eq(links_dropped, 0);
        finish();
    }
}
END_TEST

START_TEST(a_freeze_of_all_machines_costs_no_election)
{
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    uint64_t terms = term_sum();
    for (uint32_t node = 1; node <= 3; node++) sim_host_pause(cluster_host(cluster, node), KV_SECONDS(2));
    run_ms(4000);
    ck_assert_uint_eq(term_sum(), terms);
    finish();
}
END_TEST

/* How long node 1 goes on taking node 2 for the leader of a partition. */
static uint64_t failover_ms(void)
{
    uint64_t began_ns = sim_now_ns(sim);
    for (uint32_t id = 0; id <= KV_PARTITIONS_DEFAULT; id++) {
        const struct group *g = worker_group(cluster_worker(cluster, 1), id);
        RUN_UNTIL(group_leader_node(g) != 2 && group_leader_node(g) != 0)
    }
    ck_assert_uint_gt(sim_now_ns(sim), began_ns);
    return (sim_now_ns(sim) - began_ns) / KV_MS(1);
}

START_TEST(a_stall_is_excused_for_raft_busy_max)
{
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    stall(2, 2, 20000);
    uint64_t ms = failover_ms();
    ck_assert_msg(ms > 5000 && ms < 6000, "after %u ms", (unsigned)ms);
    finish();

    start((struct cluster_options){.nodes = 3, .tune = never_busy});
    stall(2, 2, 20000);
    ck_assert_uint_lt(failover_ms(), 700);
    finish();
}
END_TEST

START_TEST(a_node_that_stops_or_dies_is_not_waited_for)
{
    for (uint32_t way = 0; way < 3; way++) {
        start((struct cluster_options){.nodes = 3, .tune = never_quiet});
        stall(2, 2, 20000);
        run_ms(1000);
        if (way == 0) sim_host_pause(cluster_host(cluster, 2), KV_SECONDS(10));
        else cluster_crash(cluster, 2, way == 1 ? SIM_POWER : SIM_KILL);
        ck_assert_uint_lt(failover_ms(), 700);
        finish();
    }
}
END_TEST

START_TEST(a_stall_lengthens_no_lease)
{
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    ask(1, "SET a 1");
    uint32_t leader = leader_of("a");
    struct worker *w = cluster_worker(cluster, leader);
    const struct group *g = worker_group(w, map_slot(w, kv_slot(kv_str("a")))->id);
    for (uint32_t node = 1; node <= 3; node++)
        if (node != leader) stall(node, node, 2000);
    run_ms(1000);
    ck_assert(group_leads(g));
    ck_assert(!raft_lease_held(g->raft, env_now_ns(w->env)));
    finish();
}
END_TEST

/* Each command reads a tick's worth of elements, so no two may end in the same tick. */
static void takes_turns(enum kv_op op, const struct kv_slice *args, uint32_t count, const char *reply)
{
    enum { COMMANDS = 6 };
    struct answer answers[COMMANDS] = {0};
    uint64_t began_ns = sim_now_ns(sim);
    for (uint32_t i = 0; i < COMMANDS; i++) send_args(leader_of("list"), op, args, count, &answers[i]);
    for (uint32_t i = 0; i < COMMANDS; i++) {
        ck_assert_str_eq(wait_for(&answers[i]), reply);
        kv_buf_free(&answers[i].text);
    }
    ck_assert_uint_ge(sim_now_ns(sim) - began_ns, (COMMANDS - 2) * KV_MS(NODE_TICK_MS));
}

START_TEST(a_pipeline_of_long_commands_lets_ticks_through)
{
    enum { BATCH = 16 << 10 };
    static struct kv_slice push[1 + BATCH];
    start((struct cluster_options){.nodes = 3});
    for (uint32_t i = 0; i <= BATCH; i++) push[i] = kv_str(i == 0 ? "list" : "x");
    for (uint32_t i = 0; i < GROUP_WORK_PER_TICK / BATCH; i++) ask_args(1, KV_OP_RPUSH, push, 1 + BATCH);
    takes_turns(KV_OP_LREM, (struct kv_slice[]){kv_str("list"), kv_str("0"), kv_str("y")}, 3, ":0\r\n");
    for (defaults.level = KV_LEVEL_LINEARIZABLE; defaults.level <= KV_LEVEL_ANY; defaults.level++)
        takes_turns(KV_OP_LPOS, (struct kv_slice[]){kv_str("list"), kv_str("y")}, 2, "_\r\n");
    finish();
}
END_TEST

/* A key whose partition that node leads. */
static void key_led_by(uint32_t node, char key[16])
{
    for (uint32_t i = 0; i == 0 || leader_of(key) != node; i++) (void)snprintf(key, 16, "k%u", i);
}

START_TEST(a_backlog_of_replies_costs_no_link)
{
    enum { READS = 24 };
    static struct answer answers[READS];
    char key[16], command[64];
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    key_led_by(2, key);
    (void)snprintf(command, sizeof command, "SETRANGE %s 999999 x", key);
    ck_assert_str_eq(ask(2, command), ":1000000\r\n");
    sim_net(sim, &(struct sim_net){.delay_min_ns = KV_MS(40), .delay_max_ns = KV_MS(40)}); /* bounds the throughput */
    uint64_t terms = term_sum(), began_ns = sim_now_ns(sim);
    defaults.deadline_ms = 20000;
    for (uint32_t i = 0; i < READS; i++) send_args(1, KV_OP_GET, (struct kv_slice[]){kv_str(key)}, 1, &answers[i]);
    RUN_UNTIL(answers[READS - 1].done || links_dropped > 0)
    ck_assert_uint_eq(links_dropped, 0);
    ck_assert_uint_gt(sim_now_ns(sim) - began_ns, KV_MS(600));
    ck_assert_uint_eq(term_sum(), terms);
    for (uint32_t i = 0; i < READS; i++) {
        ck_assert_uint_gt(strlen(wait_for(&answers[i])), 0);
        ck_assert_int_eq(answers[i].err, KV_OK);
        kv_buf_free(&answers[i].text);
    }
    finish();
}
END_TEST

START_TEST(a_backlog_of_requests_costs_no_link)
{
    enum { REQUESTS = 24 };
    static struct answer answers[REQUESTS];
    static const uint8_t member[1000000];
    char key[16];
    start((struct cluster_options){.nodes = 3});
    key_led_by(2, key);
    run_ms(5000); /* the partitions go quiet */
    sim_net(sim, &(struct sim_net){.delay_min_ns = KV_MS(40), .delay_max_ns = KV_MS(40)});
    uint64_t began_ns = sim_now_ns(sim);
    struct kv_slice args[] = {kv_str(key), kv_slice(member, sizeof member)};
    defaults.deadline_ms = 20000;
    for (uint32_t i = 0; i < REQUESTS; i++) send_args(1, KV_OP_SISMEMBER, args, 2, &answers[i]);
    for (uint32_t i = 0; i < REQUESTS; i++) {
        ck_assert_str_eq(wait_for(&answers[i]), ":0\r\n");
        kv_buf_free(&answers[i].text);
    }
    ck_assert_uint_gt(sim_now_ns(sim) - began_ns, KV_MS(600));
    ck_assert_uint_eq(links_dropped, 0);
    finish();
}
END_TEST

/* At the leader, node 2 or 3, of a transaction's first key. */
static bool has_primary_lock(void)
{
    for (uint32_t node = 2; node <= 3; node++)
        for (uint32_t id = 1; id <= KV_PARTITIONS_DEFAULT; id++) {
            struct group *g = worker_group(cluster_worker(cluster, node), id);
            uint32_t cursor = 0;
            if (g->is_unlocked || group_leader_node(g) != node) continue;
            for (struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
                if (lock->is_primary && !lock->is_committed) return true;
        }
    return false;
}

/* Node 1 coordinates, and stalls as in a long script. */
static void stall_with_locks(struct answer *a, uint32_t last_node, uint64_t ms)
{
    char keys[2][16];
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    key_led_by(2, keys[0]);
    key_led_by(3, keys[1]);
    defaults.deadline_ms = 30000;
    struct kv_slice args[] = {kv_str("return redis.call('incr', KEYS[1]) + redis.call('incr', KEYS[2])"), kv_str("2"),
                              kv_str(keys[0]), kv_str(keys[1])};
    send_args(1, KV_OP_EVAL, args, 4, a);
    RUN_UNTIL(has_primary_lock())
    ck_assert_ptr_nonnull(cluster_worker(cluster, 1)->txn->all);
    stall(1, last_node, ms);
}

START_TEST(a_stall_costs_no_lock)
{
    struct answer a = {0};
    for (uint32_t last_node = 1; last_node <= 3; last_node += 2) {
        stall_with_locks(&a, last_node, 3000);
        struct txn_id id = cluster_worker(cluster, 1)->txn->all->header.id;
        run_ms(2900);
        ck_assert(has_primary_lock());
        RUN_UNTIL(a.done || cluster_worker(cluster, 1)->txn->all->header.id.nonce[0] != id.nonce[0])
        ck_assert_msg(a.done, "it starts again");
        ck_assert_str_eq(wait_for(&a), ":2\r\n");
        finish();
    }
    stall_with_locks(&a, 1, 20000);
    run_ms(7500); /* raft.busy_max, and the locks' own time */
    ck_assert(!has_primary_lock());
    ck_assert_str_eq(wait_for(&a), ":2\r\n");
    kv_buf_free(&a.text);
    finish();
}
END_TEST

/* The other nodes hear of lag without end. */
START_TEST(a_lock_is_excused_for_raft_busy_max)
{
    struct answer a = {0};
    stall_with_locks(&a, 1, 20000);
    for (uint32_t ms = 0; ms < 7500; ms += 50) {
        run_ms(50);
        for (uint32_t node = 2; node <= 3; node++) {
            struct worker *w = cluster_worker(cluster, node);
            txn_excuse(w, 0, KV_MS(50), env_now_ns(w->env));
        }
    }
    ck_assert(!has_primary_lock());
    ck_assert_str_eq(wait_for(&a), ":2\r\n");
    kv_buf_free(&a.text);
    finish();
}
END_TEST

static uint32_t long_executions;

/* In a keyspace with a budget, each execution of a write asks this hook once. */
static bool take_long(struct worker *w, uint32_t)
{
    long_executions++;
    cluster_host(cluster, w->node_id)->lag += KV_SECONDS(15);
    return false;
}

/* The execution outlasts the locks, as that of a DEL with very many keys does on a slow machine. */
START_TEST(a_transaction_does_not_stall_its_node_again_and_again)
{
    static struct group_hooks hooks;
    char keys[2][16], line[64];
    struct answer a = {};
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    (void)ask(1, "KSSET default BUDGET 1000000000,none");
    ck_assert_int_eq(last.err, KV_OK);
    run_ms(1000);
    key_led_by(2, keys[0]);
    key_led_by(3, keys[1]);
    (void)snprintf(line, sizeof line, "MSET %s 1 %s 1", keys[0], keys[1]);
    ck_assert_str_eq(ask(1, line), "+OK\r\n");
    run_ms(1000);
    hooks = *cluster_worker(cluster, 1)->hooks;
    hooks.budgets.is_spent = take_long;
    cluster_worker(cluster, 1)->hooks = &hooks;
    long_executions = 0;
    connection_number = 1;
    (void)snprintf(line, sizeof line, "DEL %s %s", keys[0], keys[1]);
    send_line(1, line, &a);
    while (!a.done && long_executions <= 3) run_ms(100);
    ck_assert_msg(a.done, "it has run %u times", long_executions);
    ck_assert(long_executions > 0 && a.err != KV_OK && a.applied == KV_APPLIED_NO);
    (void)snprintf(line, sizeof line, "EXISTS %s %s", keys[0], keys[1]);
    ck_assert_str_eq(ask(2, line), ":2\r\n");
    kv_buf_free(&a.text);
    finish();
}
END_TEST

START_TEST(a_script_may_use_its_time_at_another_node)
{
    char key[16];
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    key_led_by(2, key);
    struct kv_slice args[] = {kv_str("return redis.call('incr', KEYS[1])"), kv_str("1"), kv_str(key)};
    ck_assert_str_eq(ask_args(1, KV_OP_EVAL, args, 3), ":1\r\n");
    stall(2, 2, 3000); /* over resp.deadline */
    ck_assert_str_eq(ask_args(1, KV_OP_EVAL, args, 3), ":2\r\n");
    finish();
}
END_TEST

/* Node 2 leads some of the keys, and stands still as if they took it that long. */
static enum kv_err ask_about_keys(enum kv_op op, uint32_t count, uint64_t stall_ms)
{
    enum { KEYS_MAX = 40000 };
    static char names[KEYS_MAX][8];
    static struct kv_slice keys[KEYS_MAX];
    for (uint32_t i = 0; i < count; i++) keys[i] = kv_slice(names[i], (size_t)sprintf(names[i], "k%u", i));
    stall(2, 2, stall_ms);
    ask_args(1, op, keys, count);
    run_ms(stall_ms);
    return last.err;
}

START_TEST(a_deadline_grows_by_a_second_for_20000_keys)
{
    const enum kv_op ops[] = {KV_OP_DEL, KV_OP_EXISTS};
    start((struct cluster_options){.nodes = 3, .tune = never_quiet});
    for (size_t i = 0; i < 2; i++) {
        ck_assert_int_eq(ask_about_keys(ops[i], 2000, 3500), KV_UNAVAILABLE);
        ck_assert_int_eq(ask_about_keys(ops[i], 40000, 3500), KV_OK);
        ck_assert_int_eq(ask_about_keys(ops[i], 40000, 4500), KV_UNAVAILABLE);
    }
    defaults.deadline_ms = 2000; /* the client's own stays */
    ck_assert_int_eq(ask_about_keys(KV_OP_DEL, 40000, 3500), KV_UNAVAILABLE);
    finish();
}
END_TEST

SHARED_START_MAIN("busy", ((struct cluster_options){.nodes = 3, .tune = never_quiet}),
                  stalls_cost_no_election_and_no_link, a_freeze_of_all_machines_costs_no_election,
                  a_stall_is_excused_for_raft_busy_max, a_node_that_stops_or_dies_is_not_waited_for,
                  a_stall_lengthens_no_lease, a_pipeline_of_long_commands_lets_ticks_through,
                  a_backlog_of_replies_costs_no_link, a_backlog_of_requests_costs_no_link, a_stall_costs_no_lock,
                  a_script_may_use_its_time_at_another_node, a_lock_is_excused_for_raft_busy_max,
                  a_transaction_does_not_stall_its_node_again_and_again, a_deadline_grows_by_a_second_for_20000_keys)
