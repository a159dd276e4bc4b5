/* A healthy cluster under contention. No mix of readers, writers, scripts and large commands on hot keys may give an
 * error while its queue is shorter than the documented wait. */
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/core/limits.h"
#include "server/txn/schedule/scheduler.h"
#include "tests/unit/sim/batch/scripts.h"

#define FOUND  "redis.call('incr',KEYS[1]);return(redis.call('incr','k'))"
#define BOTH   "redis.call('incr',KEYS[1]);return(redis.call('incr',KEYS[2]))"
#define LOOKS  "return(redis.call('mget','a','k','z'))"
#define SINGLE "return(redis.call('incr',KEYS[1]))"

/* "a", "k" and "z" are hot, each in a partition of its own. "#" stands for the client's number, and "?" for a
 * random digit. The word "PAD" stands for so many bytes that the request shares no batch, and "WIDE" for so many keys
 * of the client's own, between "a" and "k". */
enum kind {
    PLAIN,
    GET,
    MGET,
    MSET,
    TRANSFER,
    SCRIPT,
    DECLARED,
    UNDECLARED,
    KEYLESS,
    PAIR,
    SCRIPT_PAIR,
    READER,
    PADDED,
    WIDE_HOT_FIRST,
    WIDE_HOT_LAST,
    HALF_DECLARED,
    LARGE,
    BESIDE_LARGE,
    KINDS
};
static const struct {
    const char *text;
    bool counts; /* it increments "k" */
} kinds[KINDS] = {
    [PLAIN] = {"INCR k", true},
    [GET] = {"GET k", false},
    [MGET] = {"MGET a k z", false},
    [MSET] = {"MSET a 1 z 1 m# 1", false},
    [TRANSFER] = {"TXN INCR a;INCR k;DECR z", true},
    [SCRIPT] = {"EVAL " SINGLE " 1 k", true},
    [DECLARED] = {"EVAL " BOTH " 2 b# k", true},
    [UNDECLARED] = {"EVAL " FOUND " 1 y#", true},
    [KEYLESS] = {"EVAL return(redis.call('incr','k')) 0", true},
    [PAIR] = {"TXN INCR d?;INCR w?", false},
    [SCRIPT_PAIR] = {"EVAL " BOTH " 2 d? w?", false},
    [READER] = {"EVAL_RO " LOOKS " 1 a", false},
    [PADDED] = {"EVAL " BOTH " 2 k z PAD", true},
    [WIDE_HOT_FIRST] = {"MGET a k z WIDE", false},
    [WIDE_HOT_LAST] = {"MGET k z WIDE", false},
    [HALF_DECLARED] = {"EVAL " FOUND " 2 a z", true},
    [LARGE] = {"ZUNIONSTORE c# 1 set", false},
    [BESIDE_LARGE] = {"TXN INCR k;ZINCRBY set 1 m0", true},
};

enum { CLIENTS_MAX = 250, SEEDS_QUICK = 4, SEEDS_MAX = 40 };
static struct client {
    struct answer answer;
    enum kind kind;
    uint64_t sent_ns;
    bool is_open;
} clients[CLIENTS_MAX];
static uint32_t client_count, done[KINDS];
static uint64_t slowest_ns[KINDS], draws;

static uint32_t client_number;

static void send_text(uint32_t node, const char *text, struct answer *a)
{
    static const uint8_t padding[TXN_SHARING_BYTES_MAX];
    struct kv_slice words[8 + TXN_SHARING_KEYS_MAX];
    char keys[TXN_SHARING_KEYS_MAX][16];
    uint32_t count = 0;
    if (strncmp(text, "TXN ", 4) == 0) {
        send_txn(node, text + 4, a);
        return;
    }
    do {
        words[count] = kv_slice(text, strcspn(text, " "));
        text += words[count++].size;
    } while (*text++ == ' ');
    if (kv_slice_eq(words[count - 1], kv_str("PAD"))) words[count - 1] = kv_slice(padding, sizeof padding);
    bool is_wide = kv_slice_eq(words[count - 1], kv_str("WIDE"));
    for (int i = 0; is_wide && i < TXN_SHARING_KEYS_MAX; i++) {
        (void)snprintf(keys[i], sizeof keys[i], "e%u-%d", client_number, i);
        words[i == 0 ? count - 1 : count++] = kv_str(keys[i]);
    }
    send_args(node, kv_op_find(words[0]), words + 1, count - 1, a);
}

static void send_next(uint32_t i)
{
    char text[200];
    const char *form = kinds[clients[i].kind].text, *mark = strchr(form, '#');
    if (mark == NULL) (void)snprintf(text, sizeof text, "%s", form);
    else (void)snprintf(text, sizeof text, "%.*s%u%s", (int)(mark - form), form, i, mark + 1);
    for (char *at; (at = strchr(text, '?')) != NULL;) *at = (char)('0' + kv_random_next(&draws) % 10);
    client_number = 1 + i;
    clients[i].sent_ns = sim_now_ns(sim);
    clients[i].is_open = true;
    send_text(1 + i % 3, text, &clients[i].answer);
    uint64_t place = 0;
    for (struct request *r;
         clients[i].kind == LARGE && (r = request_open_next(cluster_worker(cluster, 1 + i % 3), &place)) != NULL;)
        if (r->owner == &clients[i].answer)
            client_command_begin(r)->started_ns = env_now_ns(r->w->env); /* as a gateway does */
}

static void begin(uint64_t delay_ns)
{
    start_partitioned();
    server_limits.command_write_bytes = 512;
    server_limits.bulk_chunk_bytes = 400;
    for (int i = 0; i < 8; i++) {
        char command[32];
        (void)snprintf(command, sizeof command, "ZADD set 1 m%d", i);
        ask(1, command);
    }
    ask(1, "SET k 0");
    sim_net(sim, &(struct sim_net){.delay_min_ns = delay_ns, .delay_max_ns = delay_ns + delay_ns / 2});
    client_count = 0;
    memset(done, 0, sizeof done);
    memset(slowest_ns, 0, sizeof slowest_ns);
}

static void add(enum kind kind, uint32_t count)
{
    ck_assert_uint_le(client_count + count, CLIENTS_MAX);
    while (count-- > 0) clients[client_count++] = (struct client){.kind = kind};
}

static void take_answer(struct client *c)
{
    const char *reply = (const char *)c->answer.text.data;
    uint64_t took_ns = sim_now_ns(sim) - c->sent_ns;
    ck_assert_msg(c->answer.err == KV_OK && reply[0] != '-', "%s: %s after %d ms: %s", kinds[c->kind].text,
                  kv_err_name(c->answer.err), (int)(took_ns / KV_MS(1)), reply);
    if (took_ns > slowest_ns[c->kind]) slowest_ns[c->kind] = took_ns;
    done[c->kind]++;
    c->is_open = false;
}

/* Each client sends its next request at once. Every increment counts exactly once. */
static void run_clients(uint64_t duration_ns)
{
    uint64_t end_ns = sim_now_ns(sim) + duration_ns;
    for (bool is_open = true; is_open; run_for(KV_MS(1))) {
        ck_assert_uint_lt(sim_now_ns(sim), end_ns + KV_SECONDS(20));
        is_open = false;
        for (uint32_t i = 0; i < client_count; i++) {
            if (clients[i].is_open && clients[i].answer.done) take_answer(&clients[i]);
            if (!clients[i].is_open && sim_now_ns(sim) < end_ns) send_next(i);
            is_open |= clients[i].is_open;
        }
    }
    uint32_t total = 0;
    for (enum kind kind = 0; kind < KINDS; kind++) total += kinds[kind].counts ? done[kind] : 0;
    ck_assert_int_eq(strtol(ask(1, "INCRBY k 0") + 1, NULL, 10), total);
    for (uint32_t i = 0; i < client_count; i++) kv_buf_free(&clients[i].answer.text);
}

START_TEST(no_mix_gives_an_error)
{
    const char *first = getenv("TEST_SEED");
    draws = (first == NULL ? 1 : (uint64_t)strtoull(first, NULL, 10)) * SEEDS_MAX + (uint32_t)_i;
    begin(KV_MS(1) << kv_random_next(&draws) % 4);
    add(PLAIN, 3);
    for (enum kind kind = GET; kind < KINDS; kind++) {
        uint32_t draw = (uint32_t)(kv_random_next(&draws) % 3);
        add(kind, kind >= PADDED || kind == GET ? draw : 9 * draw);
    }
    run_clients(KV_SECONDS(3));
    finish_alike();
}
END_TEST

START_TEST(readers_that_need_locks_share_them)
{
    begin(KV_MS(2));
    add(MGET, 200);
    add(PLAIN, 12);
    run_clients(KV_SECONDS(2));
    ck_assert_uint_lt(slowest_ns[PLAIN], KV_MS(300));
    ck_assert_uint_lt(slowest_ns[MGET], KV_MS(600));
    ck_assert_uint_gt(crossed(), 0);
    finish_alike();
}
END_TEST

START_TEST(an_undeclared_key_starves_nobody)
{
    begin(KV_MS(2));
    add(UNDECLARED, 200);
    add(PLAIN, 3);
    run_clients(KV_SECONDS(1));
    ck_assert_uint_lt(slowest_ns[PLAIN], KV_MS(300));
    ck_assert_uint_lt(slowest_ns[UNDECLARED], KV_MS(600));
    finish_alike();
}
END_TEST

/* Two at a time, over slow links. Most of them wait at another node than their own. */
START_TEST(a_long_queue_is_as_patient_through_any_node)
{
    begin(KV_MS(10));
    server_limits.txn_batch_requests = 2;
    add(DECLARED, 90);
    run_clients(KV_SECONDS(10));
    ck_assert_uint_gt(slowest_ns[DECLARED], KV_SECONDS(3));
    finish_alike();
}
END_TEST

/* Those at its head still get their batch, and are not told to declare their keys. */
START_TEST(a_queue_is_cut_at_the_documented_wait)
{
    enum kind kind = _i == 0 ? HALF_DECLARED : DECLARED;
    begin(KV_MS(20));
    add(kind, 60);
    run_clients(KV_MS(500)); /* the nodes learn of the contention */
    server_limits.txn_batch_requests = 2;
    add(kind, 150);
    long total = strtol(ask(1, "INCRBY k 0") + 1, NULL, 10), refused = 0;
    for (uint32_t i = 0; i < client_count; i++) send_next(i);
    run_for(KV_MS(TXN_CONTENTION_MS - 200));
    for (uint32_t i = 0; i < client_count; i++) ck_assert(!clients[i].answer.done || clients[i].answer.err == KV_OK);
    run_for(KV_SECONDS(2));
    for (uint32_t i = 0; i < client_count; i++) {
        struct answer *a = &clients[i].answer;
        ck_assert_msg(a->done, "client %u still waits", i);
        ck_assert_msg(a->err == KV_OK || (a->err == KV_BUSY && a->applied == KV_APPLIED_NO), "%s", a->text.data);
        total += a->err == KV_OK;
        refused += a->err != KV_OK;
        kv_buf_free(&a->text);
    }
    ck_assert_int_gt(refused, 0);
    ck_assert_int_eq(strtol(ask(1, "INCRBY k 0") + 1, NULL, 10), total);
    finish_alike();
}
END_TEST

/* Its node goes on talking, so no link breaks. */
START_TEST(a_home_that_hangs_gets_the_documented_wait_and_one_attempt)
{
    begin(KV_MS(2));
    teach(SINGLE);
    uint32_t home = leader_of("k"), origin = home % 3 + 1;
    struct worker *w = cluster_worker(cluster, home);
    send_script(origin, KV_OP_EVAL, SINGLE, "k", &last);
    w->txn->pacing.lanes[TXN_LANE_CHEAP].rest_until_ns = UINT64_MAX;
    RUN_UNTIL(!kv_list_is_empty(&w->txn->scheduler->queue))
    struct transaction *guest = transaction_at(w->txn->scheduler->queue.next);
    guest->errands.is_open = true;                   /* nothing looks at it, */
    guest->member.request->deadline_ns = UINT64_MAX; /* or at its deadline */
    run_for(KV_MS(TXN_CONTENTION_MS + 500) + w->config->resp_deadline + script_run_limit_ns(w));
    ck_assert(last.done && last.err != KV_OK && last.applied == KV_APPLIED_MAYBE);
    finish_alike();
}
END_TEST

START_TEST(readers_of_many_keys_take_turns)
{
    enum kind kind = _i == 0 ? WIDE_HOT_FIRST : WIDE_HOT_LAST;
    begin(KV_MS(2));
    add(kind, 90);
    add(PLAIN, 6);
    run_clients(KV_SECONDS(1));
    ck_assert_uint_lt(slowest_ns[PLAIN], KV_MS(300));
    finish_alike();
}
END_TEST

START_TEST(overlapping_keys_keep_their_batches_large)
{
    begin(KV_MS(2));
    add(SCRIPT_PAIR, 200);
    run_clients(KV_SECONDS(2));
    ck_assert_uint_lt(slowest_ns[SCRIPT_PAIR], KV_MS(500));
    ck_assert_uint_gt(crossed(), 0);
    finish_alike();
}
END_TEST

START_TEST(those_that_share_no_batch_take_turns)
{
    begin(KV_MS(2));
    add(PADDED, 90);
    add(PLAIN, 3);
    run_clients(KV_SECONDS(1));
    ck_assert_uint_lt(slowest_ns[PLAIN], KV_MS(300));
    finish_alike();
}
END_TEST

START_TEST(an_outage_ends_the_whole_queue)
{
    begin(KV_MS(2));
    add(PADDED, 90);
    cluster_crash(cluster, 2, SIM_KILL);
    cluster_crash(cluster, 3, SIM_KILL);
    for (uint32_t i = 0; i < client_count; i += 3) send_next(i); /* those of node 1 */
    run_for(KV_MS(TXN_CONTENTION_MS));
    for (uint32_t i = 0; i < client_count; i += 3) {
        ck_assert(clients[i].answer.done && clients[i].answer.applied == KV_APPLIED_NO);
        kv_buf_free(&clients[i].answer.text);
    }
    server_limits = server_limits_default;
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("txn_contention");
    TCase *t = tcase_create("txn_contention");
    tcase_set_timeout(t, 120);
    share_start(t, partitioned_options);
    tcase_add_loop_test(t, no_mix_gives_an_error, 0, unit_sized(SEEDS_QUICK, SEEDS_MAX));
    tcase_add_test(t, readers_that_need_locks_share_them);
    tcase_add_test(t, an_undeclared_key_starves_nobody);
    tcase_add_test(t, a_long_queue_is_as_patient_through_any_node);
    tcase_add_loop_test(t, a_queue_is_cut_at_the_documented_wait, 0, 2);
    tcase_add_test(t, a_home_that_hangs_gets_the_documented_wait_and_one_attempt);
    tcase_add_loop_test(t, readers_of_many_keys_take_turns, 0, 2);
    tcase_add_test(t, overlapping_keys_keep_their_batches_large);
    tcase_add_test(t, those_that_share_no_batch_take_turns);
    tcase_add_test(t, an_outage_ends_the_whole_queue);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
