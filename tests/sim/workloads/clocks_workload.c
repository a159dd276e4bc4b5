#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/cluster_impl.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/workloads/workload_redis.h"

/* Wrong wall clocks. In seeds whose wall clocks jump by seconds anyway, one node's is also a day ahead or behind for a
 * while, through its restarts. At times all clocks are set together, to true time or a few seconds ahead, and
 * partitions are reset. Checked:
 * (1) No group clock is ever far ahead of true time.
 * (2) A key with an hour to live stays, whether its deadline is relative or absolute.
 * (3) A key that was seen to have expired never returns.
 * Half of the keys are fields of a few hashes instead. They are also read in transactions across partitions. */
enum {
    KEYS_MAX = 1024,
    RECENT_KEYS = 48,
    HASHES = 5,
    AHEAD_MS = 8000,
    HOUR_MS = 3600 * 1000,
    LEAD_MS_MAX = 10 * 60 * 1000
};
static const int64_t DAY_NS = INT64_C(86400000000000);

enum key_state { KEY_UNSURE, KEY_LASTING, KEY_BRIEF, KEY_EXPIRED };

struct clocks {
    struct workload_context *x;
    struct sim_redis *client;
    struct sim_event next_call, next_fault;
    uint32_t keyspace, wrong_node; /* 0: none may be wrong */
    int64_t error_ns;              /* of its clock now */
    enum key_state keys[KEYS_MAX], written;
    uint32_t key_count, key;
    uint32_t unread; /* keys below this await their final read */
    bool is_stopped, is_writing, is_in_multi;
};

static uint64_t true_ms(const struct clocks *c)
{
    return env_wall_ms(sim_host_env(c->x->host));
}

/* ---- faults ---- */

static void set_error(struct clocks *c, int64_t error_ns)
{
    if (c->wrong_node == 0) return;
    sim_host_wall_jump(cluster_host(c->x->cluster, c->wrong_node), error_ns - c->error_ns);
    c->error_ns = error_ns;
}

static void set_all_clocks(struct clocks *c, uint64_t ahead_ms)
{
    for (uint32_t node = 1; node <= cluster_size(c->x->cluster); node++) {
        struct sim_host *host = cluster_host(c->x->cluster, node);
        int64_t error_ns = node == c->wrong_node ? c->error_ns : 0;
        sim_host_wall_set(host, (int64_t)KV_MS(ahead_ms) + error_ns);
    }
}

static void visit_group(struct clocks *c, uint32_t node, const struct group *g, bool may_reset)
{
    char id[16];
    if (g->clock_ms > true_ms(c) + LEAD_MS_MAX)
        workload_fail(c->x, "node %u: the clock of partition %u is %" PRIu64 " s ahead", node, g->id,
                      (g->clock_ms - true_ms(c)) / 1000);
    if (!may_reset || !group_leads(g) || workload_below(c->x, 4) != 0) return;
    struct kv_slice args[] = {kv_slice(id, (size_t)snprintf(id, sizeof id, "%u", g->id)), kv_str("RESET")};
    node_ask(node_of(c->x->cluster, node), KV_OP_KVCLOCK, KV_KEYSPACE_DEFAULT, args, 2);
}

static void visit_groups(struct clocks *c, bool may_reset)
{
    for (uint32_t i = 1; i <= cluster_size(c->x->cluster); i++) {
        const struct node *d = node_of(c->x->cluster, i);
        if (!cluster_is_member(c->x->cluster, d->id) || !cluster_up(c->x->cluster, d->id)) continue;
        uint32_t cursor = 0;
        uint64_t id;
        for (void *g; kv_map_next(&d->worker->groups, &cursor, &id, &g);) visit_group(c, d->id, g, may_reset);
    }
}

static void strike(struct sim_event *event)
{
    struct clocks *c = container_of(event, struct clocks, next_fault);
    if (workload_below(c->x, 8) == 0) set_error(c, ((int64_t)workload_below(c->x, 3) - 1) * DAY_NS);
    if (workload_below(c->x, 6) == 0) set_all_clocks(c, workload_below(c->x, 2) * AHEAD_MS);
    visit_groups(c, true);
    sim_after(c->x->sim, c->x->host, &c->next_fault, KV_MS(1 + workload_below(c->x, 400)));
}

/* ---- keys ---- */

static void was_read(struct clocks *c, bool exists)
{
    enum key_state *state = &c->keys[c->key];
    c->x->checked++;
    if (*state == KEY_LASTING && !exists) workload_fail(c->x, "key %u is gone, with an hour to live", c->key);
    if (*state == KEY_EXPIRED && exists) workload_fail(c->x, "key %u had expired, and is back", c->key);
    if (*state == KEY_BRIEF && !exists) *state = KEY_EXPIRED;
    if (c->unread > 0) c->unread--;
}

static void call_done(void *context, enum sim_redis_outcome outcome, struct kv_slice reply)
{
    struct clocks *c = context;
    for (int i = 0; c->is_in_multi && outcome == SIM_REDIS_REPLIED && i < 3; i++) (void)reply_take(&reply);
    bool is_answered = outcome == SIM_REDIS_REPLIED && reply.data[0] != '-';
    if (is_answered && c->is_in_multi) is_answered = reply.size > 4 && memcmp(reply.data, "*2\r\n:", 5) == 0;
    if (is_answered && c->is_writing) c->keys[c->key] = c->written;
    else if (is_answered) was_read(c, reply.data[c->is_in_multi ? 5 : 1] == '1');
    if (c->unread == 0 && workload_below(c->x, 10) == 0) sim_redis_reconnect(c->client);
    sim_after(c->x->sim, c->x->host, &c->next_call, KV_MS(1 + workload_below(c->x, c->unread > 0 ? 1 : 40)));
}

static void plan_write(struct clocks *c, char *text, size_t size)
{
    uint64_t kind = workload_below(c->x, 4);
    uint64_t ms = kind == 0 ? true_ms(c) + HOUR_MS : kind == 1 ? HOUR_MS : 1 + workload_below(c->x, 1000);
    c->key = c->key_count++;
    c->written = kind < 2 ? KEY_LASTING : KEY_BRIEF;
    const char *form = kind == 0 ? "PXAT" : "PX";
    if (c->key % 2 == 0) (void)snprintf(text, size, "SET k%u v %s %" PRIu64 "\n", c->key, form, ms);
    else (void)snprintf(text, size, "HSETEX h%u %s %" PRIu64 " FIELDS 1 %u v\n", c->key % HASHES, form, ms, c->key);
}

static void plan_read(struct clocks *c, char *text, size_t size)
{
    uint32_t hash = c->key % HASHES, way = (uint32_t)workload_below(c->x, 4);
    c->is_in_multi = c->key % 2 == 1 && way < 2 && c->unread == 0;
    if (c->key % 2 == 0) (void)snprintf(text, size, "EXISTS k%u\n", c->key);
    else if (!c->is_in_multi) (void)snprintf(text, size, "HEXISTS h%u %u\n", hash, c->key);
    else
        (void)snprintf(text, size, "MULTI\nHEXISTS h%u %u\n%s other%u\nEXEC\n", hash, c->key,
                       way == 0 ? "INCR" : "EXISTS", (uint32_t)workload_below(c->x, 4));
}

static void call(struct sim_event *event)
{
    struct clocks *c = container_of(event, struct clocks, next_call);
    char text[80];
    if (c->is_stopped && c->unread == 0) return;
    struct kv_keyspace wanted = {.name = kv_str("clocks"), .kind = KV_KEY_HASH, .partitions = 2};
    if (c->keyspace == 0) c->keyspace = workload_keyspace(c->x, &wanted);
    if (c->keyspace == 0) {
        sim_after(c->x->sim, c->x->host, &c->next_call, KV_MS(400));
        return;
    }
    if (workload_below(c->x, 80) == 0) workload_reshape(c->x, c->keyspace, kv_str(c->key % 2 == 0 ? "k1" : "k2"));
    c->is_in_multi = false;
    c->is_writing = c->unread == 0 && c->key_count < KEYS_MAX && (c->key_count == 0 || workload_below(c->x, 3) == 0);
    if (c->is_writing) {
        plan_write(c, text, sizeof text);
    } else {
        uint32_t recent = c->key_count < RECENT_KEYS ? c->key_count : RECENT_KEYS;
        c->key = c->unread > 0 ? c->unread - 1 : c->key_count - 1 - (uint32_t)workload_below(c->x, recent);
        plan_read(c, text, sizeof text);
    }
    sim_redis_call(c->client, text);
}

static void *clocks_start(struct workload_context *x)
{
    struct clocks *c = calloc(1, sizeof *c);
    assert(c != NULL);
    *c = (struct clocks){.x = x, .next_call.fire = call, .next_fault.fire = strike};
    c->client = sim_redis_create(x, "clocks", call_done, c);
    if (x->wall_is_sane) return c;
    /* A lone node that restarts cannot know. */
    if (cluster_size(x->cluster) >= 3 && cluster_is_member(x->cluster, 3))
        c->wrong_node = 1 + (uint32_t)workload_below(x, 3);
    sim_after(x->sim, x->host, &c->next_call, KV_MS(100));
    sim_after(x->sim, x->host, &c->next_fault, KV_MS(100));
    return c;
}

static void clocks_stop(void *state)
{
    struct clocks *c = state;
    c->is_stopped = true;
    sim_cancel(c->x->sim, &c->next_fault); /* the wrong clock stays wrong through the last restart */
}

static bool clocks_are_idle(const void *state)
{
    const struct clocks *c = state;
    return !sim_redis_is_busy(c->client) && c->unread == 0;
}

static void clocks_read_back(void *state)
{
    struct clocks *c = state;
    c->unread = c->key_count;
    sim_after(c->x->sim, c->x->host, &c->next_call, KV_MS(1));
}

static void clocks_check(void *state)
{
    visit_groups(state, false);
}

static void clocks_destroy(void *state)
{
    struct clocks *c = state;
    sim_cancel(c->x->sim, &c->next_call);
    sim_redis_destroy(c->client);
    free(c);
}

const struct workload_plugin workload_clocks = {.start = clocks_start,
                                                .stop = clocks_stop,
                                                .is_idle = clocks_are_idle,
                                                .read_back = clocks_read_back,
                                                .check = clocks_check,
                                                .destroy = clocks_destroy};
