/* A saga over three partitions, with a crash after every log entry that it writes. */
#include <inttypes.h>

#include "client/wire/saga.h"
#include "server/control/jobs.h"
#include "server/control/state.h"
#include "server/replica/group/group.h"
#include "server/request/state.h"
#include "tests/unit/sim/transactions.h"

enum { STEPS = 3 };

/* Step i appends its letter to a and z; its compensation appends the capital. */
static void encode_step(char letter, bool fails, struct kv_buf *out)
{
    struct kv_slice a[] = {kv_str("a"), kv_slice(&letter, 1)}, z[] = {kv_str("z"), kv_slice(&letter, 1)};
    struct kv_txn_command commands[] = {{KV_OP_APPEND, a, 2}, {KV_OP_APPEND, z, 2}};
    struct kv_txn_condition gate = {.test = KV_TXN_EXISTS, .key = kv_str("never")};
    kv_txn_encode(
        &(struct kv_txn_body){.conditions = &gate, .condition_count = fails, .commands = commands, .command_count = 2},
        out);
}

static struct kv_job job_answered(void)
{
    struct kv_slice value = kv_buf_slice(&last.text);
    struct resp_value v;
    struct kv_arena arena = {0};
    struct kv_job j = {0};
    if (last.err == KV_OK && resp_next(&value, SIZE_MAX, &v) == KV_OK)
        ck_assert_int_eq(kv_job_decode(v.text, &arena, &j), KV_OK);
    kv_arena_free(&arena);
    return j; /* only its numbers are valid */
}

static uint64_t open_saga(bool last_step_fails)
{
    struct kv_saga saga = {.step_count = STEPS};
    struct kv_buf actions[STEPS] = {0}, compensations[STEPS] = {0}, steps = {0}, bytes = {0};
    for (int i = 0; i < STEPS; i++) {
        encode_step((char)('a' + i), last_step_fails && i == STEPS - 1, &actions[i]);
        encode_step((char)('A' + i), false, &compensations[i]);
        saga.steps[i] = (struct kv_saga_step){kv_str("step"), defaults.keyspace, kv_buf_slice(&actions[i]),
                                              kv_buf_slice(&compensations[i])};
    }
    kv_saga_encode(&saga, &steps);
    kv_job_encode(&(struct kv_job){.kind = KV_JOB_SAGA, .saga = kv_buf_slice(&steps)}, &bytes);
    ask_args(1, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("saga"), kv_buf_slice(&bytes)}, 2);
    ck_assert_int_eq(last.err, KV_OK);
    for (int i = 0; i < STEPS; i++) {
        kv_buf_free(&actions[i]);
        kv_buf_free(&compensations[i]);
    }
    kv_buf_free(&steps);
    kv_buf_free(&bytes);
    return job_answered().id;
}

static struct kv_job ask_job(const char *op, uint64_t id, const char *rest)
{
    char command[64];
    (void)snprintf(command, sizeof command, "%s %" PRIu64 "%s", op, id, rest);
    ask(1, command);
    return job_answered();
}

static struct kv_job await_end(uint64_t id)
{
    struct kv_job j;
    RUN_UNTIL((j = ask_job("JOBSHOW", id, "")).state >= KV_JOB_DONE)
    RUN_UNTIL(lock_rows() == 0)
    return j;
}

/* The entries that the partitions' leaders have applied. */
static uint64_t entries(void)
{
    uint64_t sum = 0, id;
    void *group;
    for (uint32_t node = 1; node <= 3; node++)
        for (uint32_t cursor = 0; kv_map_next(&cluster_worker(cluster, node)->groups, &cursor, &id, &group);)
            if (group_leads(group)) sum += ((struct group *)group)->applied;
    return sum;
}

/* False: the saga has stopped writing before that many entries. */
static bool run_entries(uint64_t count)
{
    uint64_t wanted = entries() + count, end_ns = sim_now_ns(sim) + KV_MS(500);
    while (entries() < wanted && sim_now_ns(sim) < end_ns) ck_assert(sim_step(sim));
    return entries() >= wanted;
}

static void expect_journals(const char *letters)
{
    char one[32] = "_\r\n", both[80];
    if (letters[0] != '\0') (void)snprintf(one, sizeof one, "$%zu\r\n%s\r\n", strlen(letters), letters);
    (void)snprintf(both, sizeof both, "*2\r\n%s%s", one, one);
    ck_assert_str_eq(ask(1, "MGET a z"), both);
    ask(1, "DEL a z");
    run_for(KV_MS(100));
}

static void crash_after_every_entry(bool fails, bool all_nodes)
{
    start_partitioned();
    defaults.deadline_ms = 10000;
    for (uint32_t node = 1; node <= 3; node++) /* Each restart would make the log segments larger, and read them. */
        node_of(cluster, node)->config.storage_segment_max = cluster_config(cluster, node)->storage_segment;
    uint64_t count = 0;
    for (bool has_more = true; has_more; count++) {
        uint64_t id = open_saga(fails);
        has_more = run_entries(count);
        uint32_t runner = map_leader(map_get(cluster_worker(cluster, 1), KV_PARTITION_SYSTEM));
        for (uint32_t node = 1; node <= 3; node++)
            if (all_nodes || node == runner) cluster_crash(cluster, node, SIM_POWER);
        if (!all_nodes) run_for(KV_SECONDS(2));
        for (uint32_t node = 1; node <= 3; node++)
            if (!cluster_up(cluster, node)) ck_assert(cluster_start(cluster, node));
        ck_assert_int_eq(await_end(id).state, fails ? KV_JOB_FAILED : KV_JOB_DONE);
        settle();
        expect_journals(fails ? "abBA" : "abc");
    }
    ck_assert_uint_gt(count, 15);
    finish();
}

START_TEST(all_steps_are_done_once)
{
    crash_after_every_entry(false, false);
}
END_TEST

START_TEST(done_steps_are_compensated_once)
{
    crash_after_every_entry(true, true);
}
END_TEST

START_TEST(a_cancellation_races_each_step)
{
    static const char *const journals[] = {"", "aA", "abBA"};
    start_partitioned();
    uint32_t outcomes = 0;
    for (uint64_t count = 0; (outcomes & 1U << STEPS) == 0; count++) {
        uint64_t id = open_saga(false);
        (void)run_entries(count);
        (void)ask_job("JOBSET", id, " cancel");
        struct kv_job j = await_end(id);
        uint32_t ran = j.state == KV_JOB_DONE ? STEPS : j.result - (j.result > 0);
        expect_journals(ran == STEPS ? "abc" : journals[ran]);
        outcomes |= 1U << ran;
    }
    ck_assert_uint_eq(outcomes, (2U << STEPS) - 1);
    finish();
}
END_TEST

/* The transaction of a step that the node has sent and that is not answered yet; NULL: none. */
static struct request *step_under_way(uint32_t node)
{
    const struct worker *w = cluster_worker(cluster, node);
    const struct open_requests *open = &w->routing->open;
    for (uint64_t place = open->head; place < open->tail; place++) {
        struct request *r = open->at[place & (open->room - 1)];
        if (r != NULL && r->owner == w->control->placements && r->body.op == KV_OP_TXN) return r;
    }
    return NULL;
}

static void withhold_reply(struct request *r, const struct kv_reply *reply)
{
    (void)r;
    ck_assert_int_eq(reply->err, KV_OK);
}

static void await_step(uint32_t node, uint32_t index)
{
    uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(10);
    uint32_t count;
    while (step_under_way(node) == NULL || jobs_listed(cluster_worker(cluster, node), &count)->done != index)
        ck_assert_msg(sim_step(sim) && sim_now_ns(sim) < end_ns, "node %u does not send step %u", node, index);
}

/* The reply to the first step arrives in the node's next term, while the last step, which fails, is under way. */
START_TEST(a_reply_of_an_earlier_term_decides_no_later_step)
{
    struct answer unfinished = {0};
    start_partitioned();
    uint32_t node = cluster_coordinator(cluster), second = node % 3 + 1, third = second % 3 + 1;
    uint64_t id = open_saga(true);
    await_step(node, 0);
    struct request late = *step_under_way(node);
    step_under_way(node)->done = withhold_reply;
    run_for(KV_MS(20));
    cluster_crash(cluster, second, SIM_KILL);
    cluster_crash(cluster, third, SIM_KILL);
    /* With the longest log, it alone can win the next election. */
    send_args(node, KV_OP_JOBSET, (struct kv_slice[]){kv_str("999"), kv_str("cancel")}, 2, &unfinished);
    run_for(KV_SECONDS(3));
    ck_assert(cluster_start(cluster, second));
    await_step(node, STEPS - 1);
    late.done(&late, &(struct kv_reply){.err = KV_OK});
    jobs_tick(late.w, env_now_ns(late.w->env));
    ck_assert(cluster_start(cluster, third));
    ck_assert_int_eq(await_end(id).state, KV_JOB_FAILED);
    expect_journals("abBA");
    wait_for(&unfinished);
    kv_buf_free(&unfinished.text);
    finish();
}
END_TEST

/* A backup may have a row that is behind the data. Here the data has all later steps. */
START_TEST(a_restored_saga_repeats_no_step)
{
    start_partitioned();
    for (int fails = 0; fails <= 1; fails++) {
        uint64_t id = open_saga(fails);
        struct kv_buf row = {0};
        struct resp_value v;
        ck_assert_int_lt(ask_job("JOBSHOW", id, "").state, KV_JOB_DONE);
        ck_assert_int_eq(resp_next(&(struct kv_slice){last.text.data, last.text.size}, SIZE_MAX, &v), KV_OK);
        kv_buf_append_slice(&row, v.text);
        enum kv_job_state end = await_end(id).state;
        ask_args(1, KV_OP_SAGARESTORE, (struct kv_slice[]){kv_str("add"), kv_buf_slice(&row)}, 2);
        ck_assert_uint_eq(job_answered().id, id + 1);
        ck_assert_int_eq(await_end(id + 1).state, end);
        expect_journals(fails ? "abBA" : "abc");
        kv_buf_free(&row);
    }
    finish();
}
END_TEST

SHARED_START_MAIN("saga", partitioned_options, all_steps_are_done_once, done_steps_are_compensated_once,
                  a_cancellation_races_each_step, a_reply_of_an_earlier_term_decides_no_later_step,
                  a_restored_saga_repeats_no_step)
