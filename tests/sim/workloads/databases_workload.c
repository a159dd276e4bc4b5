#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/workloads/workload_redis.h"

/* Database 1. In each round a writer pipelines FLUSHDB and SETs of new keys, beside splits and merges.
 * Visitors connect anew for every read, so they meet nodes that are just starting. Checked:
 * (1) SELECT 1 never fails (workload_redis.c).
 * (2) The SETs behind a flush survive it, and every node finds them until the next flush is sent.
 * (3) The keys of the round before are gone. */
enum { VISITORS = 2, KEYS = 8 };

struct client {
    struct databases *d;
    struct sim_event next;
    struct sim_redis *redis;
    uint32_t round; /* of the open call */
    bool is_reading, expects_keys;
};

struct databases {
    struct workload_context *x;
    struct client clients[1 + VISITORS]; /* the first one writes */
    uint32_t keyspace, round;
    bool is_written, was_written; /* all commands of this round, and of the one before, were acknowledged */
    bool may_flush_late;          /* a flush had an unknown outcome, and may delete the keys of a later round */
    bool is_stopped;
};

static bool is_writer(const struct client *c)
{
    return c == &c->d->clients[0];
}

static void take_writes(struct databases *d, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct resp_value v;
    d->may_flush_late |= outcome == SIM_REDIS_UNKNOWN;
    d->is_written = outcome == SIM_REDIS_REPLIED;
    for (uint32_t i = 0; d->is_written && resp_next(&replies, SIZE_MAX, &v) == KV_OK; i++) {
        d->may_flush_late |= i == 0 && sim_redis_is_uncertain(&v);
        d->is_written = v.type != RESP_ERROR;
    }
}

static void check_reads(const struct client *c, struct kv_slice replies)
{
    struct databases *d = c->d;
    struct resp_value now, before;
    if (!c->expects_keys || c->round != d->round) return;
    if (resp_next(&replies, SIZE_MAX, &now) != KV_OK || resp_next(&replies, SIZE_MAX, &before) != KV_OK) return;
    if (now.type == RESP_INTEGER && now.number != KEYS && !d->may_flush_late)
        workload_fail(d->x, "%lld of the %d keys that were set behind flush %u exist", (long long)now.number, KEYS,
                      d->round);
    if (before.type == RESP_INTEGER && before.number != 0 && d->was_written)
        workload_fail(d->x, "%lld keys have survived flush %u", (long long)before.number, d->round);
    d->x->checked++;
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->d->x;
    if (!c->is_reading) take_writes(c->d, outcome, replies);
    else if (outcome == SIM_REDIS_REPLIED) check_reads(c, replies);
    bool rests = !is_writer(c) || !c->d->is_written || workload_below(x, 8) == 0;
    sim_after(x->sim, x->host, &c->next, KV_MS(1 + (rests ? workload_below(x, 200) : 0)));
}

static void put_exists(struct kv_buf *out, uint32_t round)
{
    kv_buf_printf(out, "EXISTS");
    for (uint32_t i = 0; i < KEYS; i++) kv_buf_printf(out, " k%u.%u", round, i);
    kv_buf_printf(out, "\n");
}

static bool find_keyspace(struct databases *d)
{
    if (d->keyspace == 0) d->keyspace = workload_keyspace(d->x, &(struct kv_keyspace){.name = kv_str("db1")});
    return d->keyspace != 0;
}

/* Its first use creates it with three replicas, but faults and checks count on as many as `default` has. */
static bool may_connect(struct databases *d)
{
    return cluster_config(d->x->cluster, 1)->cluster_replicas == KV_REPLICAS_DEFAULT || find_keyspace(d);
}

/* The boundary is at a key of the coming round, which thus lies in the part that the flush reaches last. */
static void reshape(struct databases *d)
{
    char key[32];
    (void)snprintf(key, sizeof key, "k%u.0", d->round);
    if (find_keyspace(d)) workload_reshape(d->x, d->keyspace, kv_str(key));
}

static void put_round(struct databases *d, struct kv_buf *out)
{
    d->round++;
    d->was_written = d->is_written;
    d->is_written = false;
    if (d->was_written && workload_below(d->x, 4) == 0) reshape(d);
    kv_buf_printf(out, "FLUSHDB\n");
    for (uint32_t i = 0; i < KEYS; i++) kv_buf_printf(out, "SET k%u.%u 1\n", d->round, i);
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct databases *d = c->d;
    struct kv_buf text = {0};
    if (d->is_stopped) return;
    if (!may_connect(d)) {
        sim_after(d->x->sim, d->x->host, &c->next, KV_MS(400));
        return;
    }
    c->is_reading = !is_writer(c) || !c->is_reading;
    if (c->is_reading) {
        put_exists(&text, d->round);
        put_exists(&text, d->round - 1);
    } else {
        put_round(d, &text);
    }
    c->round = d->round;
    c->expects_keys = d->is_written;
    kv_buf_append_u8(&text, 0);
    if (!is_writer(c) || workload_below(d->x, 16) == 0) sim_redis_reconnect(c->redis);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void *databases_start(struct workload_context *x)
{
    struct databases *d = calloc(1, sizeof *d);
    assert(d != NULL);
    d->x = x;
    for (struct client *c = d->clients; c <= d->clients + VISITORS; c++) {
        *c = (struct client){.d = d, .next.fire = client_next};
        c->redis = sim_redis_create(x, "1", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, 2000)));
    }
    return d;
}

static void databases_stop(void *state)
{
    ((struct databases *)state)->is_stopped = true;
}

static bool databases_is_idle(const void *state)
{
    const struct databases *d = state;
    for (uint32_t i = 0; i <= VISITORS; i++)
        if (sim_redis_is_busy(d->clients[i].redis)) return false;
    return true;
}

static void databases_check(void *state)
{
    const struct databases *d = state;
    if (d->keyspace != 0) workload_check_rows(d->x, d->keyspace);
}

static void databases_destroy(void *state)
{
    struct databases *d = state;
    for (uint32_t i = 0; i <= VISITORS; i++) {
        sim_cancel(d->x->sim, &d->clients[i].next);
        sim_redis_destroy(d->clients[i].redis);
    }
    free(d);
}

const struct workload_plugin workload_databases = {.start = databases_start,
                                                   .stop = databases_stop,
                                                   .is_idle = databases_is_idle,
                                                   .check = databases_check,
                                                   .destroy = databases_destroy};
