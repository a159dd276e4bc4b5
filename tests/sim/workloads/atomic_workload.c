/* Clients write four keys together, in a hash keyspace that is split and merged meanwhile. Their reads and deletions
 * also name keys that do not exist, as many as it takes to pass the limits that the seed has shrunk. Checked:
 * (1) MGET, EXISTS, DEL and a SCAN inside MULTI find all four keys or none, and MGET finds one value.
 * (2) So neither DEL nor FLUSHDB leaves a part of an MSET, even if its outcome is unknown.
 * (3) While no wall clock jumps, a script's TIME is never earlier than the one stored in any of its keys.
 * (4) No lock is left at the end. */
#include <stdlib.h>

#include "server/core/feature.h"
#include "server/core/limits.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_redis.h"

enum { CLIENTS = 4, KEYS = 4, PADDING_MAX = 300 };
enum action { MSET, DEL, FLUSHDB, MGET, EXISTS, SCAN, STAMP, ACTIONS };
static const char *const names[ACTIONS] = {"MSET", "DEL", "FLUSHDB", "MGET", "EXISTS", "SCAN", "TIME"};

#define STAMP_SCRIPT                                                                                                   \
    "local t = redis.call('time') t = t[1] * 1000 + t[2] / 1000 local back = 0 for _, k in ipairs(ARGV) do "           \
    "back = math.max(back, (tonumber(redis.call('get', k)) or 0) - t) redis.call('set', k, string.format('%d', t)) "   \
    "end return back"

struct client {
    struct atomic *all;
    struct sim_event next;
    struct sim_redis *redis;
    enum action action;
};

struct atomic {
    struct workload_context *x;
    uint32_t keyspace, last_value;
    bool is_stopped;
    struct client clients[CLIENTS];
};

static bool has_one_value(struct kv_slice elements)
{
    struct resp_value first, other;
    bool is_same = resp_next(&elements, SIZE_MAX, &first) == KV_OK;
    for (int i = 1; i < KEYS && is_same; i++)
        is_same = resp_next(&elements, SIZE_MAX, &other) == KV_OK && first.is_null == other.is_null &&
                  (first.is_null || kv_slice_eq(first.text, other.text));
    return is_same;
}

/* The replies are those of MULTI, SCAN and EXEC. Only a page that ends the scan has seen all keys. */
static bool is_whole_page(struct kv_slice replies)
{
    struct resp_value v[6];
    for (int i = 0; i < 6; i++)
        if (resp_next(&replies, SIZE_MAX, &v[i]) != KV_OK || v[i].type == RESP_ERROR) return true;
    return !kv_slice_eq(v[4].text, kv_str("0")) || v[5].number == 0 || v[5].number == KEYS;
}

static bool is_right(const struct client *c, struct kv_slice replies)
{
    struct resp_value head;
    struct kv_slice rest = replies;
    if (resp_next(&rest, SIZE_MAX, &head) != KV_OK || head.type == RESP_ERROR) return true;
    c->all->x->checked++;
    if (c->action == MGET) return has_one_value(rest);
    if (c->action == SCAN) return is_whole_page(replies);
    if (c->action == STAMP) return head.number == 0 || !c->all->x->wall_is_sane;
    return head.type != RESP_INTEGER || head.number == 0 || head.number == KEYS;
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->all->x;
    if (outcome == SIM_REDIS_REPLIED && !is_right(c, replies))
        workload_fail(x, "%s returns %.*s", names[c->action], (int)replies.size, (const char *)replies.data);
    sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, 40)));
}

static void put_keys(struct client *c, struct kv_buf *text)
{
    struct workload_context *x = c->all->x;
    uint32_t padding_max = server_limits.txn_keys < PADDING_MAX ? 2 * server_limits.txn_keys : KEYS;
    for (int i = 0; i < KEYS; i++) kv_buf_printf(text, " key%d", i);
    for (uint64_t i = workload_below(x, padding_max); i > 0; i--) kv_buf_printf(text, " x%d", (int)i);
}

static void put_command(struct client *c, struct kv_buf *text)
{
    struct workload_context *x = c->all->x;
    if (c->action == SCAN) {
        kv_buf_append_text(text, "MULTI\nSCAN 0 MATCH key*\nEXEC");
    } else if (c->action == STAMP) { /* The script does not declare its second key. */
        int first = (int)workload_below(x, KEYS), second = (int)workload_below(x, KEYS);
        kv_buf_printf(text, "EVAL \"%s\" 1 time%d time%d time%d", STAMP_SCRIPT, first, first, second);
    } else {
        int width = 1 << workload_below(x, 9);
        kv_buf_append_text(text, names[c->action]);
        c->all->last_value++;
        for (int i = 0; i < KEYS && c->action == MSET; i++)
            kv_buf_printf(text, " key%d %0*u", i, width, c->all->last_value);
        if (c->action != MSET && c->action != FLUSHDB) put_keys(c, text);
    }
    kv_buf_append(text, "\n", sizeof "\n");
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct atomic *all = c->all;
    struct workload_context *x = all->x;
    const struct kv_keyspace wanted = {.name = kv_str("atomic"), .kind = KV_KEY_HASH, .partitions = 3};
    if (all->is_stopped) return;
    if (all->keyspace == 0 && c == all->clients) all->keyspace = workload_keyspace(x, &wanted);
    if (all->keyspace == 0) {
        sim_after(x->sim, x->host, &c->next, KV_MS(400));
        return;
    }
    if (workload_below(x, 100) == 0)
        workload_reshape(x, all->keyspace, kv_str(workload_below(x, 2) == 0 ? "key0" : "key1"));
    if (workload_below(x, 8) == 0) sim_redis_reconnect(c->redis);
    c->action = workload_below(x, 4) == 0 ? MSET : (enum action)workload_below(x, ACTIONS);
    if (c->action == FLUSHDB && workload_first_level(x) < FEATURE_LEVEL_TOP) c->action = DEL;
    struct kv_buf text = {};
    put_command(c, &text);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void *start(struct workload_context *x)
{
    struct atomic *all = calloc(1, sizeof *all);
    assert(all != nullptr);
    all->x = x;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        *c = (struct client){.all = all, .next.fire = client_next};
        c->redis = sim_redis_create(x, "atomic", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1));
    }
    return all;
}

static void stop(void *state)
{
    ((struct atomic *)state)->is_stopped = true;
}

static bool is_idle(const void *state)
{
    const struct atomic *all = state;
    for (const struct client *c = all->clients; c < all->clients + CLIENTS; c++)
        if (sim_redis_is_busy(c->redis)) return false;
    return cluster_lock_rows(all->x->cluster, all->keyspace) == 0;
}

static void check(void *state)
{
    const struct atomic *all = state;
    if (cluster_lock_rows(all->x->cluster, all->keyspace) > 0) workload_fail(all->x, "a lock is left");
}

static void destroy(void *state)
{
    struct atomic *all = state;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        sim_cancel(all->x->sim, &c->next);
        sim_redis_destroy(c->redis);
    }
    free(all);
}

const struct workload_plugin workload_atomic = {
    .start = start, .stop = stop, .is_idle = is_idle, .check = check, .destroy = destroy};
