#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>

#include "client/wire/txn.h"
#include "server/cluster/map.h"
#include "server/replica/group/quarantine.h"
#include "server/request/request.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/unit.h"

/* A planted bug ends a node that reads the key FATAL while it applies, and a supervisor starts the node again. The
 * cluster's invariants are checked throughout, and the replicas are compared at the end. */
#define FATAL "{k}fatal"
#define KEPT  "{k}kept"
#define OTHER "{other}"
enum { NODES_MAX = 3 };
enum bug { SOUND, CRASHES, IS_KILLED };

static struct cluster *cluster;
static struct sim *sim;
static uint32_t nodes, partition, deaths[NODES_MAX + 1];
static enum bug bugs[NODES_MAX + 1];
static bool is_dead[NODES_MAX + 1];
static struct exec_state sound_state;
static struct {
    bool is_open;
    enum kv_err err;
    enum kv_applied applied;
    char value[128];
} answer;

static bool dies(struct exec_state *s, struct kv_slice key)
{
    const struct worker *w = container_of(s, struct group_state, exec_state)->w;
    uint32_t node = w->node_id;
    if (bugs[node] == SOUND || memmem(key.data, key.size, FATAL, strlen(FATAL)) == NULL) return false;
    deaths[node] += !is_dead[node];
    is_dead[node] = true;
    if (bugs[node] == IS_KILLED) disk_mem_crash(disk_sim_mem(cluster_disk(cluster, node)), DISK_MEM_KILL);
    return true;
}

static enum kv_err buggy_get(struct exec_state *s, struct kv_slice key, struct kv_slice *row)
{
    return dies(s, key) ? KV_IO : sound_state.get(s, key, row);
}

static enum kv_err buggy_get_row(struct exec_state *s, struct store_row *row)
{
    return row->class == STORE_DATA && dies(s, row->key) ? KV_IO : sound_state.get_row(s, row);
}

static void start(uint32_t node)
{
    is_dead[node] = false;
    ck_assert(cluster_start(cluster, node));
    struct exec_state *s = &cluster_worker(cluster, node)->replicas->exec_state;
    sound_state = *s;
    s->get_row = buggy_get_row;
    s->get = buggy_get;
}

static void restart(uint32_t node, enum sim_death how)
{
    cluster_crash(cluster, node, how);
    start(node);
}

static void step(void)
{
    static uint32_t steps;
    char why[256];
    ck_assert(sim_step(sim));
    for (uint32_t node = 1; node <= nodes; node++)
        if (is_dead[node]) restart(node, SIM_KILL);
    if (++steps % 64 == 0) ck_assert_msg(cluster_check(cluster, why, sizeof why), "%s", why);
}

static void run(uint64_t ms)
{
    for (uint64_t end = sim_now_ns(sim) + KV_MS(ms); sim_now_ns(sim) < end;) step();
}

static void on_answer(struct request *r, const struct kv_reply *reply)
{
    (void)r;
    answer.is_open = false;
    answer.err = reply->err;
    answer.applied = reply->applied;
    (void)snprintf(answer.value, sizeof answer.value, "%.*s", (int)reply->value.size,
                   reply->value.size == 0 ? "" : (const char *)reply->value.data);
}

/* KV_CLOSED: the node died meanwhile. */
static enum kv_err ask(uint32_t node, struct kv_request body)
{
    struct request *r = request_make(cluster_worker(cluster, node));
    uint32_t deaths_before = deaths[node];
    ck_assert_ptr_nonnull(r);
    r->body = body;
    r->done = on_answer;
    answer.is_open = true;
    request_start(r);
    while (answer.is_open && deaths[node] == deaths_before) step();
    return answer.is_open ? KV_CLOSED : answer.err;
}

static enum kv_err on_key(uint32_t node, enum kv_op op, const char *key, uint64_t sequence)
{
    struct kv_slice arg = kv_str(key);
    return ask(node, (struct kv_request){.op = op, .args = &arg, .arg_count = 1, .client = {7}, .sequence = sequence});
}

static void expect_value(const char *key, const char *value)
{
    ck_assert_int_eq(on_key(1, KV_OP_GET, key, 0), KV_OK);
    ck_assert_str_eq(answer.value, value);
}

static struct group *replica(uint32_t node)
{
    return worker_group(cluster_worker(cluster, node), partition);
}

static enum kv_err order(uint32_t node, const char *what, uint64_t index)
{
    char texts[2][24];
    (void)snprintf(texts[0], sizeof texts[0], "%u", partition);
    (void)snprintf(texts[1], sizeof texts[1], "%" PRIu64, index);
    struct kv_slice args[] = {kv_str("0"), kv_str(what), kv_str(texts[0]), kv_str(texts[1])};
    return ask(node, (struct kv_request){.op = KV_OP_KVQUARANTINE, .args = args, .arg_count = 4});
}

static enum kv_err retry(uint32_t node, uint64_t index)
{
    return order(node, "RETRY", index);
}

static void begin(uint32_t count, int seed)
{
    nodes = count;
    sim = sim_create(&(struct sim_options){.seed = (uint64_t)seed,
                                           .wall_start_ms = 1767225600000,
                                           .net = {.delay_min_ns = 100000, .delay_max_ns = 300000}});
    cluster = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = nodes, .seed = (uint64_t)seed, .sync_min_ns = 100000, .sync_max_ns = 200000});
    for (uint32_t node = 1; node <= nodes; node++) {
        bugs[node] = SOUND;
        deaths[node] = 0;
        start(node);
    }
    run(6000);
    partition = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str(FATAL)))->id;
    ck_assert_uint_ne(partition, map_slot(cluster_worker(cluster, 1), kv_slot(kv_str(OTHER)))->id);
    ck_assert_int_eq(on_key(1, KV_OP_INCR, KEPT, 0), KV_OK);
}

static void end(void)
{
    char why[256];
    for (int i = 0; i < 200 && !cluster_settled(cluster, why, sizeof why); i++) run(100);
    ck_assert_msg(cluster_settled(cluster, why, sizeof why), "%s", why);
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    cluster_destroy(cluster);
    sim_destroy(sim);
}

/* Returns the index of the fatal entry. */
static uint64_t quarantine_all(enum bug bug)
{
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = bug;
    (void)on_key(1, KV_OP_INCR, FATAL, 1);
    run(nodes == 1 ? 2000 : 9000);
    uint64_t index = quarantine_index(replica(1));
    ck_assert_uint_ne(index, 0);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_uint_eq(quarantine_index(replica(node)), index);
    return index;
}

START_TEST(other_partitions_are_served)
{
    begin(_i < 2 ? 1 : 3, _i);
    uint64_t index = quarantine_all(CRASHES);
    run(20000);
    for (uint32_t node = 1; node <= nodes; node++) {
        uint64_t asked_ns = sim_now_ns(sim);
        ck_assert_uint_eq(deaths[node], 2);
        ck_assert_int_eq(on_key(node, KV_OP_GET, KEPT, 0), KV_QUARANTINED);
        ck_assert_int_eq(on_key(node, KV_OP_INCR, KEPT, 0), KV_QUARANTINED);
        ck_assert_int_eq(answer.applied, KV_APPLIED_NO);
        ck_assert_uint_lt(sim_now_ns(sim) - asked_ns, KV_MS(200));
        ck_assert_int_eq(on_key(node, KV_OP_INCR, OTHER, 0), KV_OK);
    }
    (void)retry(1, index);
    run(5000);
    ck_assert_uint_eq(deaths[1], 3);
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = SOUND;
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(retry(node, index), KV_OK);
    run(3000);
    expect_value(FATAL, "$1\r\n1\r\n");
    end();
}
END_TEST

START_TEST(a_quarantined_replica_without_a_leader_says_why_it_refuses)
{
    begin(3, 0);
    uint64_t index = quarantine_all(CRASHES);
    for (uint32_t node = 2; node <= nodes; node++) sim_host_pause(cluster_host(cluster, node), KV_SECONDS(12));
    run(10000);
    ck_assert_uint_eq(replica(1)->leader, 0);
    ck_assert_int_eq(on_key(1, KV_OP_INCR, KEPT, 0), KV_QUARANTINED);
    ck_assert_int_eq(answer.applied, KV_APPLIED_NO);
    run(5000);
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = SOUND;
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(retry(node, index), KV_OK);
    run(3000);
    expect_value(KEPT, "$1\r\n1\r\n");
    end();
}
END_TEST

/* One or two of three, the leader among them or not. */
START_TEST(a_sound_replica_mends_the_others)
{
    begin(3, _i);
    uint32_t sound = 1 + (uint32_t)_i % 3, next = sound % 3 + 1;
    bugs[next] = CRASHES;
    if (_i >= 3) bugs[next % 3 + 1] = CRASHES;
    (void)on_key(sound, KV_OP_INCR, FATAL, 1);
    run(25000);
    for (uint32_t node = 1; node <= nodes; node++) {
        ck_assert_uint_eq(deaths[node], bugs[node] == SOUND ? 0 : 2);
        ck_assert(!replica(node)->is_quarantined);
        bugs[node] = SOUND;
    }
    expect_value(FATAL, "$1\r\n1\r\n");
    expect_value(KEPT, "$1\r\n1\r\n");
    end();
}
END_TEST

START_TEST(a_quarantined_replica_keeps_the_quorum)
{
    begin(3, _i);
    uint32_t buggy = group_leader_node(replica(1)), sound = buggy % 3 + 1, down = sound % 3 + 1;
    cluster_crash(cluster, down, SIM_KILL);
    bugs[buggy] = CRASHES;
    (void)on_key(sound, KV_OP_INCR, FATAL, 1);
    run(10000);
    uint64_t index = quarantine_index(replica(buggy));
    ck_assert_uint_ne(index, 0);
    for (int i = 0; i < 20; i++, run(300)) {
        ck_assert(group_leads(replica(sound)));
        ck_assert_int_eq(on_key(buggy, KV_OP_INCR, KEPT, 0), KV_OK);
    }
    ck_assert_int_eq(order(sound, "PROMISE", index), KV_CONFLICT);
    start(down);
    end();
    ck_assert_uint_eq(deaths[buggy], 2);
}
END_TEST

/* Nodes restart and lose power between the steps, with and without the bug. No replica may ever execute the entry. */
static void disturb(void)
{
    if (sim_below(sim, 3) != 0) return;
    restart(1 + (uint32_t)sim_below(sim, nodes), sim_below(sim, 2) == 0 ? SIM_KILL : SIM_POWER);
    run(sim_below(sim, 1500));
}

START_TEST(a_voided_entry_is_refused_everywhere)
{
    begin(_i < 2 ? 1 : 3, _i);
    uint64_t index = quarantine_all(CRASHES);
    ck_assert_int_eq(order(1, "VOID", index), KV_CONFLICT);
    for (uint32_t node = 1; node <= nodes; node++, disturb())
        while (order(node, "PROMISE", index) != KV_OK) run(100);
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = SOUND;
    run(3000);
    ck_assert_int_eq(retry(1, index), KV_CONFLICT);
    uint32_t told = _i % 4 == 3 ? 1 : nodes; /* the administrator is interrupted, and snapshots do the rest */
    for (uint32_t node = 1; node <= told; node++, disturb())
        while (order(node, "VOID", index) != KV_OK) run(100);
    for (uint32_t node = 1; node <= nodes; node++) restart(node, SIM_POWER);
    run(15000);
    ck_assert_int_eq(on_key(1, KV_OP_INCR, FATAL, 1), KV_VOIDED);
    ck_assert_int_eq(answer.applied, KV_APPLIED_NO);
    expect_value(FATAL, "_\r\n");
    expect_value(KEPT, "$1\r\n1\r\n");
    end();
}
END_TEST

static enum kv_err send_keyed_transaction(void)
{
    struct kv_slice key = kv_str(FATAL);
    struct kv_txn_command incr = {KV_OP_INCR, &key, 1};
    struct kv_buf bytes = {0};
    kv_txn_encode(&(struct kv_txn_body){.commands = &incr, .command_count = 1, .idempotency_key = kv_str("{k}once")},
                  &bytes);
    struct kv_slice args[] = {key, kv_buf_slice(&bytes)};
    enum kv_err err = ask(1, (struct kv_request){.op = KV_OP_TXN, .args = args, .arg_count = 2});
    kv_buf_free(&bytes);
    return err;
}

START_TEST(an_idempotency_key_remembers_the_refusal)
{
    begin(1, _i);
    bugs[1] = CRASHES;
    (void)send_keyed_transaction();
    run(2000);
    uint64_t index = quarantine_index(replica(1));
    ck_assert_int_eq(order(1, "PROMISE", index), KV_OK);
    ck_assert_int_eq(order(1, "VOID", index), KV_OK);
    run(1000);
    ck_assert_int_eq(send_keyed_transaction(), KV_VOIDED);
    ck_assert_int_eq(answer.applied, KV_APPLIED_NO);
    ck_assert_uint_eq(deaths[1], 2);
    end();
}
END_TEST

START_TEST(a_wiped_member_promises_too)
{
    begin(3, _i);
    uint64_t index = quarantine_all(CRASHES);
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_wipe(cluster, 3);
    start(3);
    run(5000);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(order(node, "PROMISE", index), KV_OK);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(order(node, "VOID", index), KV_OK);
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = SOUND;
    run(10000);
    expect_value(FATAL, "_\r\n");
    end();
}
END_TEST

/* The first kill leaves no note, the second names a batch, the third the entry. */
START_TEST(kills_from_outside_end_by_themselves)
{
    begin(1, _i);
    (void)quarantine_all(IS_KILLED);
    ck_assert_uint_eq(deaths[1], 3);
    run(30000);
    ck_assert_uint_eq(deaths[1], 4);
    bugs[1] = SOUND;
    run(25000);
    expect_value(FATAL, "$1\r\n1\r\n");
    end();
}
END_TEST

static bool is_ready_after(const char *backup_step)
{
    struct kv_slice args[] = {kv_str("0"), kv_str(backup_step), kv_str("1")};
    ck_assert_int_eq(ask(1, (struct kv_request){.op = KV_OP_KVBACKUP, .args = args, .arg_count = 3}), KV_OK);
    return strstr(answer.value, "\"ready\":true") != NULL;
}

START_TEST(a_backup_does_not_wait_for_a_quarantined_leader)
{
    begin(1, 0);
    uint64_t index = quarantine_all(CRASHES);
    for (int i = 0; i < 20 && !is_ready_after("PREPARE"); i++) run(50);
    ck_assert(is_ready_after("PREPARE"));
    ck_assert(is_ready_after("END"));
    bugs[1] = SOUND;
    ck_assert_int_eq(retry(1, index), KV_OK);
    end();
}
END_TEST

static void ignore_answer(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply;
}

static void start_unawaited(uint32_t node, struct kv_request body)
{
    struct request *r = request_make(cluster_worker(cluster, node));
    r->body = body;
    r->done = ignore_answer;
    request_start(r);
}

/* Behind another entry, a batch lists its reads, and apply looks them up. It leaves no record of its scripts. */
START_TEST(a_script_of_a_voided_batch_runs_when_it_is_resent)
{
    struct kv_slice args[] = {kv_str("return redis.call('incr', KEYS[1])"), kv_str("1"), kv_str(FATAL)};
    struct kv_slice kept = kv_str(KEPT);
    struct kv_request script = {.op = KV_OP_EVAL, .args = args, .arg_count = 3, .client = {7}, .sequence = 1};
    begin(3, 0);
    uint32_t leader = group_leader_node(replica(1));
    ck_assert_int_eq(ask(leader, script), KV_OK);
    uint64_t index = replica(leader)->applied + 2;
    script.sequence++;
    start_unawaited(leader, (struct kv_request){.op = KV_OP_INCR, .args = &kept, .arg_count = 1});
    while (log_last(store_log(replica(leader)->w->store), partition) < index - 1) step();
    start_unawaited(leader, script);
    while (log_last(store_log(replica(leader)->w->store), partition) < index) step();
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = CRASHES;
    run(9000);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_uint_eq(quarantine_index(replica(node)), index);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(order(node, "PROMISE", index), KV_OK);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(order(node, "VOID", index), KV_OK);
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = SOUND;
    run(5000);
    expect_value(KEPT, "$1\r\n2\r\n");
    expect_value(FATAL, "$1\r\n1\r\n");
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(ask(1, script), KV_OK);
        ck_assert_str_eq(answer.value, ":2\r\n");
    }
    end();
}
END_TEST

/* The leader ran a script over the entry's effects before it died. That batch is applied as it was logged. */
START_TEST(a_key_that_a_script_built_on_a_voided_entry_can_be_deleted)
{
    struct kv_slice script[] = {kv_str("return redis.call('sadd', KEYS[1], ARGV[1])"), kv_str("1"), kv_str(FATAL),
                                kv_str("a")};
    struct kv_slice add[] = {kv_str(FATAL), kv_str("b")};
    struct kv_request eval = {.op = KV_OP_EVAL, .args = script, .arg_count = 4};
    server_limits.pack_rows = 0; /* a pack stays whole, with the voided member in it */
    begin(3, 0);
    uint32_t leader = group_leader_node(replica(1));
    ck_assert_int_eq(ask(leader, eval), KV_OK);
    run(100);
    for (uint32_t node = 1; node <= nodes; node++) replica(node)->fetching = node != leader; /* as if rows were cold */
    ck_assert_int_eq(ask(leader, (struct kv_request){.op = KV_OP_SADD, .args = add, .arg_count = 2}), KV_OK);
    uint64_t index = replica(leader)->applied;
    script[3] = kv_str("c");
    ck_assert_int_eq(ask(leader, eval), KV_OK);
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = CRASHES;
    for (uint32_t node = 1; node <= nodes; node++) restart(node, SIM_KILL);
    run(9000);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_uint_eq(quarantine_index(replica(node)), index);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(order(node, "PROMISE", index), KV_OK);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert_int_eq(order(node, "VOID", index), KV_OK);
    for (uint32_t node = 1; node <= nodes; node++) bugs[node] = SOUND;
    run(5000);
    ck_assert_int_eq(on_key(1, KV_OP_SMEMBERS, FATAL, 0), KV_OK);
    ck_assert_str_eq(answer.value, "-ERR an element of this collection is missing\r\n");
    ck_assert_int_eq(on_key(1, KV_OP_DEL, FATAL, 0), KV_OK);
    ck_assert_int_eq(ask(1, eval), KV_OK);
    ck_assert_int_eq(on_key(1, KV_OP_SMEMBERS, FATAL, 0), KV_OK);
    ck_assert_str_eq(answer.value + 1, "1\r\n$1\r\nc\r\n");
    end();
    server_limits = server_limits_default;
}
END_TEST

START_TEST(entries_that_others_depend_on_cannot_be_voided)
{
    static const enum kv_op never[] = {KV_OP_TXCOMMIT, KV_OP_TXRESOLVE, KV_OP_SPLIT,   KV_OP_FREEZE,
                                       KV_OP_UNFREEZE, KV_OP_ABSORB,    KV_OP_VOID,    KV_OP_DESCRIBE,
                                       KV_OP_KSJOIN,   KV_OP_KSNODE,    KV_OP_TXABORT, KV_OP_CLOCKSTEP};
    for (size_t i = 0; i < sizeof never / sizeof never[0]; i++) ck_assert(!quarantine_may_void(never[i]));
    ck_assert(quarantine_may_void(KV_OP_TXN) && quarantine_may_void(KV_OP_TXLOCK));
}
END_TEST

START_TEST(a_full_list_forgets_only_what_a_checkpoint_covers)
{
    enum { FAR = 1000000 };
    begin(1, 0);
    struct worker *w = cluster_worker(cluster, 1);
    struct voids *v = &w->replicas->quarantine->voids;
    store_checkpoint(w->store, NULL);
    run(1000);
    ck_assert(voids_raise(v, (struct void_record){partition, VOID_VOIDED, 1}));
    for (uint64_t i = 1; i < VOIDS_MAX; i++)
        ck_assert(voids_raise(v, (struct void_record){partition, VOID_PROMISED, FAR + i}));
    ck_assert_int_eq(order(1, "PROMISE", FAR), KV_OK);
    ck_assert_int_eq(order(1, "PROMISE", FAR - 1), KV_TOO_BIG);
    ck_assert_int_eq(voids_state(v, partition, 1), VOID_NONE);
    for (uint64_t i = 0; i < VOIDS_MAX; i++) ck_assert_int_eq(voids_state(v, partition, FAR + i), VOID_PROMISED);
    end();
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("quarantine");
    TCase *c = tcase_create("quarantine");
    tcase_add_loop_test(c, other_partitions_are_served, 0, 4);
    tcase_add_test(c, a_quarantined_replica_without_a_leader_says_why_it_refuses);
    tcase_add_loop_test(c, a_sound_replica_mends_the_others, 0, 6);
    tcase_add_loop_test(c, a_quarantined_replica_keeps_the_quorum, 0, 2);
    tcase_add_loop_test(c, a_voided_entry_is_refused_everywhere, 0, 12);
    tcase_add_loop_test(c, an_idempotency_key_remembers_the_refusal, 0, 2);
    tcase_add_loop_test(c, a_wiped_member_promises_too, 0, 2);
    tcase_add_loop_test(c, kills_from_outside_end_by_themselves, 0, 2);
    tcase_add_test(c, a_backup_does_not_wait_for_a_quarantined_leader);
    tcase_add_test(c, a_script_of_a_voided_batch_runs_when_it_is_resent);
    tcase_add_test(c, a_key_that_a_script_built_on_a_voided_entry_can_be_deleted);
    tcase_add_test(c, entries_that_others_depend_on_cannot_be_voided);
    tcase_add_test(c, a_full_list_forgets_only_what_a_checkpoint_covers);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
