#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "server/core/feature.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_redis.h"

/* Clients that create keys, count them and flush them, all in transactions. A key named "?k.." is created only together
 * with an increment of the counter "n", and is never used again, so no lock on a key protects it from a listing.
 * In any serial order the counter equals the number of those keys, whichever transactions took effect. Checked:
 * (1) DBSIZE, KEYS and SCAN agree with the counter in MULTI, and so does KEYS in a script.
 * (2) So a flush never leaves half of another transaction.
 * (3) No lock is left at the end. */
enum { CLIENTS = 4, TEXT_BYTES = 256 };
enum kind { CREATE, FLUSH, BY_DBSIZE, BY_KEYS, BY_SCAN, BY_SCRIPT, KINDS };

/* The last reply of a count is an array that begins with the counter, which is null for 0. */
static const char *const commands[KINDS] = {
    [FLUSH] = "MULTI\nFLUSHDB\nEXEC\n",
    [BY_DBSIZE] = "MULTI\nINCRBY n 0\nDBSIZE\nEXEC\n",
    [BY_KEYS] = "MULTI\nGET n\nKEYS ?k*\nEXEC\n",
    [BY_SCAN] = "MULTI\nGET n\nSCAN 0 MATCH ?k* COUNT 100000\nEXEC\n",
    [BY_SCRIPT] = "EVAL \"local keys = redis.call('keys', '?k*') return {redis.call('get', 'n'), keys}\" 0\n"};

struct client {
    struct census *all;
    struct sim_event next;
    struct sim_redis *redis;
    enum kind kind;
};

struct census {
    struct workload_context *x;
    uint32_t keyspace, key_count;
    bool is_stopped;
    struct client clients[CLIENTS];
};

/* False: the transaction has failed, and says nothing. */
static bool read_count(enum kind kind, struct kv_slice replies, int64_t *counter, int64_t *keys)
{
    struct resp_value v = {0};
    while (v.type != RESP_ARRAY)
        if (resp_next(&replies, SIZE_MAX, &v) != KV_OK || v.type == RESP_ERROR) return false;
    if (v.is_null || resp_next(&replies, SIZE_MAX, &v) != KV_OK || v.type == RESP_ERROR) return false;
    *counter = v.type == RESP_INTEGER ? v.number : 0;
    if (v.type == RESP_BULK && !v.is_null) (void)kv_parse_i64(v.text, counter);
    for (int left = kind == BY_SCAN ? 3 : 1; left > 0; left--)
        if (resp_next(&replies, SIZE_MAX, &v) != KV_OK || v.type == RESP_ERROR) return false;
    *keys = v.number - (kind == BY_DBSIZE);
    return true;
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->all->x;
    int64_t counter, keys;
    if (outcome == SIM_REDIS_REPLIED && c->kind >= BY_DBSIZE && read_count(c->kind, replies, &counter, &keys)) {
        if (counter != keys)
            workload_fail(x, "%" PRId64 " keys, a counter of %" PRId64 ": %s", keys, counter, commands[c->kind]);
        x->checked++;
    }
    sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, 40)));
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct census *all = c->all;
    struct workload_context *x = all->x;
    struct kv_slice split = kv_str("m");
    struct kv_keyspace wanted = {
        .name = kv_str("census"), .kind = KV_KEY_RANGE, .partitions = 2, .splits = &split, .split_count = 1};
    char text[TEXT_BYTES];
    if (all->is_stopped) return;
    if (all->keyspace == 0 && c == all->clients) all->keyspace = workload_keyspace(x, &wanted);
    if (all->keyspace == 0) {
        sim_after(x->sim, x->host, &c->next, KV_MS(400));
        return;
    }
    if (workload_below(x, 100) == 0) workload_reshape(x, all->keyspace, kv_str(workload_below(x, 2) == 0 ? "m" : "x"));
    if (workload_below(x, 8) == 0) sim_redis_reconnect(c->redis);
    c->kind = workload_below(x, 2) == 0 ? CREATE : (enum kind)(FLUSH + workload_below(x, KINDS - FLUSH));
    char initial = "apz"[workload_below(x, 3)];
    (void)snprintf(text, sizeof text, "MULTI\nSET %ck%u 1\nINCR n\nEXEC\n", initial, all->key_count++);
    sim_redis_call(c->redis, c->kind == CREATE ? text : commands[c->kind]);
}

static void *census_start(struct workload_context *x)
{
    struct census *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        *c = (struct client){.all = all, .next.fire = client_next};
        c->redis = sim_redis_create(x, "census", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1));
    }
    return all;
}

static void census_stop(void *state)
{
    ((struct census *)state)->is_stopped = true;
}

static bool census_is_idle(const void *state)
{
    const struct census *all = state;
    for (const struct client *c = all->clients; c < all->clients + CLIENTS; c++)
        if (sim_redis_is_busy(c->redis)) return false;
    return cluster_lock_rows(all->x->cluster, all->keyspace) == 0;
}

static void census_check(void *state)
{
    const struct census *all = state;
    if (cluster_lock_rows(all->x->cluster, all->keyspace) > 0) workload_fail(all->x, "a lock is left");
}

static void census_destroy(void *state)
{
    struct census *all = state;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        sim_cancel(all->x->sim, &c->next);
        sim_redis_destroy(c->redis);
    }
    free(all);
}

const struct workload_plugin workload_census = {.start = census_start,
                                                .stop = census_stop,
                                                .is_idle = census_is_idle,
                                                .check = census_check,
                                                .destroy = census_destroy};
