#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_plugin.h"

/* Scripts and LMOVE pass tokens between lists in several partitions. The scripts find their keys only while they run,
 * and the lists are too long to come with their locks. Checked:
 * (1) Every audit finds each token in exactly one list.
 * (2) A script takes effect once if acknowledged, at most once if uncertain, and else never.
 * (3) No lock is left at the end. */
enum { MOVERS = 3, LISTS = 4, TOKENS = 300 };
static const char *const lists[LISTS] = {"b", "e", "h", "j"}, *const counters[MOVERS] = {"a#", "f#", "k#"};

#define LIST_NAMES "local lists = {'b', 'e', 'h', 'j'} "
/* A script that fails keeps its writes. Under a small limit the first push fails, so none may come before it. */
static const char MOVE[] = LIST_NAMES "if redis.call('exists', 'filled') == 0 then"
                                      "  for i = 1, 300 do redis.call('rpush', lists[i % 4 + 1], i) end"
                                      "  redis.call('set', 'filled', 1) "
                                      "end "
                                      "local count = redis.call('incr', KEYS[1]) "
                                      "local token = redis.call('lpop', lists[math.random(4)]) "
                                      "if token then redis.call('rpush', lists[(token + count) % 4 + 1], token) end "
                                      "return count";
static const char AUDIT[] = LIST_NAMES "local seen, distinct, total = {}, 0, 0 "
                                       "for _, list in ipairs(lists) do"
                                       "  for _, token in ipairs(redis.call('lrange', list, 0, -1)) do"
                                       "    distinct, total = distinct + (seen[token] and 0 or 1), total + 1"
                                       "    seen[token] = true"
                                       "  end "
                                       "end "
                                       "local count = tonumber(redis.call('get', KEYS[1]) or 0) "
                                       "return {redis.call('exists', 'filled'), distinct, total, count}";

struct mover {
    struct movers *all;
    struct sim_event next;
    struct kv_call call;
    struct kv_slice args[4];
    int64_t acknowledged, uncertain;
    bool is_busy, wants_final_audit;
};

struct movers {
    struct workload_context *x;
    struct kv_client *client;
    uint32_t keyspace;
    struct mover movers[MOVERS];
    bool is_stopped;
};

static int64_t next_number(struct kv_slice *reply)
{
    struct resp_value v = {.number = -1};
    (void)resp_next(reply, SIZE_MAX, &v);
    return v.number;
}

static void check_count(const struct mover *m, int64_t count)
{
    if (count < m->acknowledged || count > m->acknowledged + m->uncertain)
        workload_fail(m->all->x, "%" PRId64 " scripts ran: %" PRId64 " acknowledged, %" PRId64 " uncertain", count,
                      m->acknowledged, m->uncertain);
    m->all->x->checked++;
}

static void audited(struct mover *m, struct kv_slice reply)
{
    (void)next_number(&reply);
    int64_t expected = next_number(&reply) * TOKENS, distinct = next_number(&reply), total = next_number(&reply);
    if (distinct != expected || total != expected)
        workload_fail(m->all->x, "the lists hold %" PRId64 " tokens, %" PRId64 " distinct", total, distinct);
    check_count(m, next_number(&reply));
    m->wants_final_audit = false;
}

static void pause_mover(struct mover *m, uint64_t ms)
{
    sim_after(m->all->x->sim, m->all->x->host, &m->next, KV_MS(ms));
}

static void call_done(struct kv_call *call)
{
    struct mover *m = call->context;
    struct kv_result result = call->result;
    m->is_busy = false;
    bool is_over_limit = strstr(result.text, " more than ") != NULL;
    if ((result.err == KV_BAD_ARGUMENT && !is_over_limit) || result.err == KV_WRONG_TYPE)
        workload_fail(m->all->x, "%s", result.text);
    if (call->op == KV_OP_EVAL_RO && result.err == KV_OK) audited(m, result.value);
    if (call->op == KV_OP_EVAL && result.err == KV_OK) {
        m->acknowledged++;
        check_count(m, next_number(&result.value));
    } else if (call->op == KV_OP_EVAL && result.applied != KV_APPLIED_NO) {
        m->uncertain++;
    }
    pause_mover(m, 1 + workload_below(m->all->x, 150));
}

static bool connect_all(struct movers *all)
{
    struct kv_slice splits[] = {kv_str("d"), kv_str("g")};
    struct kv_keyspace wanted = {
        .name = kv_str("scripts"), .kind = KV_KEY_RANGE, .partitions = 3, .splits = splits, .split_count = 2};
    all->keyspace = workload_keyspace(all->x, &wanted);
    if (all->keyspace == 0) return false;
    struct kv_client_options o = {.env = sim_host_env(all->x->host), .keyspace = all->keyspace, .timeout_ms = 3000};
    for (; o.seed_count < cluster_size(all->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(all->x->cluster, &o.identity);
    return kv_client_create(&o, &all->client) == KV_OK;
}

static struct kv_slice any_list(struct movers *all)
{
    return kv_str(lists[workload_below(all->x, LISTS)]);
}

static void mover_next(struct sim_event *event)
{
    struct mover *m = container_of(event, struct mover, next);
    struct movers *all = m->all;
    if (all->is_stopped && !m->wants_final_audit) return;
    if (all->client == NULL && !connect_all(all)) {
        pause_mover(m, 400);
        return;
    }
    if (workload_below(all->x, 30) == 0) workload_reshape(all->x, all->keyspace, any_list(all));
    uint64_t choice = all->is_stopped ? 0 : workload_below(all->x, 4);
    m->call = (struct kv_call){.op = choice == 0 ? KV_OP_EVAL_RO : KV_OP_EVAL, .args = m->args, .arg_count = 3};
    m->args[0] = kv_str(choice == 0 ? AUDIT : MOVE);
    m->args[1] = kv_str("1");
    m->args[2] = kv_str(counters[m - all->movers]);
    if (choice == 1) {
        m->call = (struct kv_call){.op = KV_OP_LMOVE, .args = m->args, .arg_count = 4};
        m->args[0] = any_list(all);
        m->args[1] = any_list(all);
        m->args[2] = kv_str("RIGHT");
        m->args[3] = kv_str("LEFT");
    }
    m->call.done = call_done;
    m->call.context = m;
    m->is_busy = true;
    kv_client_call(all->client, &m->call);
}

static void *movers_start(struct workload_context *x)
{
    struct movers *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    for (uint32_t i = 0; i < MOVERS; i++) {
        all->movers[i] = (struct mover){.all = all, .next.fire = mover_next};
        pause_mover(&all->movers[i], 100 * (uint64_t)i);
    }
    return all;
}

static void movers_stop(void *state)
{
    ((struct movers *)state)->is_stopped = true;
}

static bool movers_are_idle(const void *state)
{
    const struct movers *all = state;
    for (uint32_t i = 0; i < MOVERS; i++)
        if (all->movers[i].is_busy || all->movers[i].wants_final_audit) return false;
    return cluster_lock_rows(all->x->cluster, all->keyspace) == 0;
}

static void movers_read_back(void *state)
{
    struct movers *all = state;
    for (struct mover *m = all->movers; m < all->movers + MOVERS && all->client != NULL; m++) {
        m->wants_final_audit = true;
        pause_mover(m, 1);
    }
}

static void movers_check(void *state)
{
    const struct movers *all = state;
    if (cluster_lock_rows(all->x->cluster, all->keyspace) > 0) workload_fail(all->x, "a lock is left");
}

static void client_closed(void *context)
{
    ((struct movers *)context)->client = NULL;
}

static void movers_destroy(void *state)
{
    struct movers *all = state;
    for (struct mover *m = all->movers; m < all->movers + MOVERS; m++) {
        sim_cancel(all->x->sim, &m->next);
        if (m->is_busy) kv_client_cancel(all->client, &m->call);
    }
    if (all->client != NULL) kv_client_close(all->client, client_closed, all);
    while (all->client != NULL && sim_step(all->x->sim)) continue;
    free(all);
}

const struct workload_plugin workload_scripts = {.start = movers_start,
                                                 .stop = movers_stop,
                                                 .is_idle = movers_are_idle,
                                                 .read_back = movers_read_back,
                                                 .check = movers_check,
                                                 .destroy = movers_destroy};
