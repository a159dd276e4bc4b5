#include <stdlib.h>

#include "tests/sim/workloads/workload_redis.h"

/* Connections whose pipelines arrive over time, so that faults fall between their commands. Each increments two
 * counters of its own. Another connection copies a list beside them, which is a large command where the seed has
 * shrunk that limit. Checked: the values that one pipeline gets for a counter rise, whatever errors lie between. */
enum { WRITERS = 3, COUNTERS = 2, DEPTH = 24, LIST_ELEMENTS = 16 };

struct client {
    struct order *o;
    struct sim_event next;
    struct sim_redis *redis;
    uint32_t id;
    uint8_t counters[DEPTH]; /* that each command of the open pipeline increments */
};

struct order {
    struct workload_context *x;
    struct client clients[WRITERS + 1]; /* the last one copies */
    uint32_t keyspace;
    bool is_stopped;
};

static void check_rising(const struct client *c, struct kv_slice replies)
{
    struct workload_context *x = c->o->x;
    int64_t last[COUNTERS] = {0};
    struct resp_value v;
    for (uint32_t i = 0; i < DEPTH && resp_next(&replies, SIZE_MAX, &v) == KV_OK; i++) {
        if (v.type == RESP_ERROR) continue;
        int64_t *before = &last[c->counters[i]];
        if (v.number <= *before)
            workload_fail(x, "command %u of writer %u got %lld after %lld", i, c->id, (long long)v.number,
                          (long long)*before);
        *before = v.number;
        x->checked++;
    }
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->o->x;
    if (outcome == SIM_REDIS_REPLIED && c->id < WRITERS) check_rising(c, replies);
    sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, c->id < WRITERS ? 20 : 1000)));
}

static void write_increments(struct client *c, struct kv_buf *out)
{
    for (uint32_t i = 0; i < DEPTH; i++) {
        c->counters[i] = (uint8_t)workload_below(c->o->x, COUNTERS);
        kv_buf_printf(out, "INCR %c%u\n", c->counters[i] == 0 ? 'a' : 'z', c->id);
    }
}

static void write_copy(struct kv_buf *out)
{
    kv_buf_printf(out, "DEL b\n");
    for (uint32_t i = 0; i < LIST_ELEMENTS; i++) kv_buf_printf(out, "RPUSH b %040u\n", i);
    kv_buf_printf(out, "COPY b y REPLACE\n");
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct order *o = c->o;
    struct kv_keyspace wanted = {.name = kv_str("order"), .kind = KV_KEY_RANGE, .partitions = 1};
    if (o->is_stopped) return;
    if (o->keyspace == 0 && c->id == WRITERS) o->keyspace = workload_keyspace(o->x, &wanted);
    if (o->keyspace == 0) {
        sim_after(o->x->sim, o->x->host, &c->next, KV_MS(400));
        return;
    }
    struct kv_buf text = {0};
    if (c->id < WRITERS) write_increments(c, &text);
    else write_copy(&text);
    kv_buf_append_u8(&text, 0);
    if (c->id == WRITERS) workload_reshape(o->x, o->keyspace, kv_str(workload_below(o->x, 2) == 0 ? "m" : "a1"));
    if (workload_below(o->x, 8) == 0) sim_redis_reconnect(c->redis);
    sim_redis_pace(c->redis, c->id < WRITERS ? KV_MS(1) << workload_below(o->x, 5) : 0);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void *order_start(struct workload_context *x)
{
    struct order *o = calloc(1, sizeof *o);
    assert(o != NULL);
    o->x = x;
    for (uint32_t i = 0; i <= WRITERS; i++) {
        struct client *c = &o->clients[i];
        *c = (struct client){.o = o, .id = i, .next.fire = client_next};
        c->redis = sim_redis_create(x, "order", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1));
    }
    return o;
}

static void order_stop(void *state)
{
    ((struct order *)state)->is_stopped = true;
}

static bool order_is_idle(const void *state)
{
    const struct order *o = state;
    for (uint32_t i = 0; i <= WRITERS; i++)
        if (sim_redis_is_busy(o->clients[i].redis)) return false;
    return true;
}

static void order_check(void *state)
{
    const struct order *o = state;
    if (o->keyspace != 0) workload_check_rows(o->x, o->keyspace);
}

static void order_destroy(void *state)
{
    struct order *o = state;
    for (uint32_t i = 0; i <= WRITERS; i++) {
        sim_cancel(o->x->sim, &o->clients[i].next);
        sim_redis_destroy(o->clients[i].redis);
    }
    free(o);
}

const struct workload_plugin workload_order = {
    .start = order_start, .stop = order_stop, .is_idle = order_is_idle, .check = order_check, .destroy = order_destroy};
