#include <stdio.h>
#include <stdlib.h>

#include "server/commands/txn/txn_plan.h"
#include "server/core/limits.h"
#include "tests/sim/workloads/ap_clients.h"
#include "tests/sim/workloads/command_batch.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/workloads/txn_locks.h"

/* Several clients run generated commands in every way on the same few keys, whose types and deadlines keep changing.
 * In some seeds they are also evicted. No model predicts their replies. Checked, beside the swarm's own checks that
 * no node stops and replicas are equal:
 * (1) The rows of a CP keyspace pass row_check.h, throughout the run.
 * (2) No reply says that an element is missing.
 * (3) No lock is left at the end, and the owners of an AP keyspace converge.
 * (4) No write of a pipeline overtakes a large command. */
enum {
    CLIENTS = 3,
    THINK_MS_MAX = 150,
    REPEATS_MAX = 24,
    ROW_CHECK_MS = 500,
    SAGAS_MAX = 12,
    RACE_ROUNDS = 24,
    BURSTS_MAX = 2,
    BURST_KEYS = 24,
    LIST_ELEMENTS = 6
};

struct client {
    struct clients *all;
    struct sim_event next;
    struct sim_redis *redis;
    bool is_inserting; /* send_insert() */
    bool has_burst; /* its rows are yet to be deleted */
};

struct clients {
    struct workload_context *x;
    struct kv_keyspace wanted;
    uint32_t keyspace;
    struct key_pool pool;
    struct grammar grammar;
    struct command_batch batch;
    struct client clients[CLIENTS];
    struct sim_event row_check;
    uint32_t sagas, bursts, inserts, race_rounds_left;
    bool evicts, is_stopped;
};

static bool is_read(enum kv_op op)
{
    return kv_op_is_redis(op) && txn_allows(op) && kv_op_info(op)->kind == KV_OP_KIND_R;
}

static bool is_redis_and_in_transactions(enum kv_op op)
{
    return kv_op_is_redis(op) && txn_allows(op);
}

static void pause_client(struct client *c, uint64_t ms)
{
    sim_after(c->all->x->sim, c->all->x->host, &c->next, KV_MS(ms));
}

static void check_insert(struct workload_context *x, struct kv_slice replies)
{
    char overtaken[16];
    (void)snprintf(overtaken, sizeof overtaken, ":%d\r\n", LIST_ELEMENTS + 2);
    for (int i = 0; i < LIST_ELEMENTS; i++) (void)reply_take(&replies);
    if (kv_slice_eq(reply_take(&replies), kv_str(overtaken)))
        workload_fail(x, "a push has overtaken the LINSERT before it");
}

static void on_reply(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    static const char missing[] = "an element of this collection is missing";
    struct client *c = context;
    struct workload_context *x = c->all->x;
    if (outcome == SIM_REDIS_REPLIED) {
        if (memmem(replies.data, replies.size, missing, strlen(missing)) != NULL) workload_fail(x, "%s", missing);
        if (c->is_inserting) check_insert(x, replies);
        x->checked++;
    }
    c->is_inserting = false;
    bool hurries = outcome == SIM_REDIS_REPLIED && c->all->race_rounds_left > 0;
    pause_client(c, hurries ? workload_below(x, 2) : 1 + workload_below(x, THINK_MS_MAX));
}

/* One client keeps giving a large collection another type, while the others read its elements without locks. */
static void send_race(struct client *c)
{
    static const struct {
        enum kv_op write, read;
        const char *write_form, *read_form;
    } types[] = {{KV_OP_ZADD, KV_OP_ZSCORE, "<base> (1 <seq>) (1 <seq>b)", "<base> <digit>"},
                 {KV_OP_SADD, KV_OP_SISMEMBER, "<base> (<seq>) (<seq>b)", "<base> <digit>"},
                 {KV_OP_HSET, KV_OP_HGET, "<base> (<seq> v)", "<base> <digit>"},
                 {KV_OP_RPUSH, KV_OP_LRANGE, "<base> (<seq>) (<seq>)", "<base> <i> <i>"}};
    enum { TYPES = sizeof types / sizeof types[0] };
    struct clients *all = c->all;
    struct command_batch *b = &all->batch;
    b->way = BATCH_MULTI;
    b->repeats = 0;
    if (c == all->clients) {
        uint64_t type = all->race_rounds_left-- % 2 == 0 ? 0 : 1 + workload_below(all->x, TYPES - 1);
        grammar_expand(&all->grammar, KV_OP_DEL, "<base>", &b->commands[0]);
        grammar_expand(&all->grammar, types[type].write, types[type].write_form, &b->commands[1]);
        b->count = 2;
    } else {
        for (b->count = 0; b->count < TYPES; b->count++)
            grammar_expand(&all->grammar, types[b->count].read, types[b->count].read_form, &b->commands[b->count]);
    }
    command_batch_send(b, all->x, c->redis);
}

/* A transaction that keeps adding an element and taking it out. Its effects stay small while its work grows, so it
 * passes the work limit at any step of a pop. */
static void send_churn(struct client *c)
{
    static const struct {
        enum kv_op add, pop;
        const char *add_form, *pop_form;
    } pairs[] = {{KV_OP_ZADD, KV_OP_BZPOPMIN, "<base>z 1", "<base>z 0"},
                 {KV_OP_ZADD, KV_OP_BZPOPMAX, "<base>z^90 1", "<base>z^90 0"}, /* a long key, so a large head */
                 {KV_OP_ZADD, KV_OP_BZMPOP, "<base>z 1", "0 1 <base>z MIN|MAX"},
                 {KV_OP_RPUSH, KV_OP_BLPOP, "<base>l", "<base>l 0"},
                 {KV_OP_SADD, KV_OP_SPOP, "<base>s", "<base>s"}};
    struct clients *all = c->all;
    struct command_batch *b = &all->batch;
    uint64_t pair = workload_below(all->x, sizeof pairs / sizeof pairs[0]);
    b->way = BATCH_MULTI;
    b->count = 2;
    b->repeats = (uint32_t)workload_below(all->x, REPEATS_MAX);
    char form[32]; /* the element's size decides at which step the limit is passed */
    (void)snprintf(form, sizeof form, "%s m^%u", pairs[pair].add_form, 1 + (unsigned)workload_below(all->x, 200));
    grammar_expand(&all->grammar, pairs[pair].add, form, &b->commands[0]);
    grammar_expand(&all->grammar, pairs[pair].pop, pairs[pair].pop_form, &b->commands[1]);
    command_batch_send(b, all->x, c->redis);
}

/* A transaction in one partition whose last command returns much at once. */
static void send_drain(struct client *c)
{
    struct clients *all = c->all;
    struct command_batch *b = &all->batch;
    b->way = BATCH_MULTI;
    b->count = 2;
    b->repeats = 0;
    char form[48];
    (void)snprintf(form, sizeof form, "<base>d {1 <seq>^%u}",
                   1 + (unsigned)workload_below(all->x, 3 * (uint64_t)server_limits.txn_reply_bytes));
    grammar_expand(&all->grammar, KV_OP_ZADD, form, &b->commands[0]);
    grammar_expand(&all->grammar, KV_OP_ZPOPMIN, "<base>d 5000", &b->commands[1]);
    command_batch_send(b, all->x, c->redis);
}

/* A pipeline of small commands that write large rows. The client's next call deletes them. */
static void send_burst(struct client *c)
{
    unsigned long long bits = 8 * cluster_config(c->all->x->cluster, 1)->value_max / 3;
    struct kv_buf text = {0};
    for (uint32_t i = 0; i < BURST_KEYS; i++) {
        if (c->has_burst) kv_buf_printf(&text, "DEL {t}burst%u\n", i);
        else if (i == 0) kv_buf_printf(&text, "SETBIT {t}burst0 %llu 1\n", bits);
        else kv_buf_printf(&text, "BITOP NOT {t}burst%u {t}burst0\n", i); /* zeros would not be stored */
    }
    c->all->bursts += !c->has_burst;
    c->has_burst = !c->has_burst;
    sim_redis_call_encoded(c->redis, kv_buf_slice(&text), BURST_KEYS);
    kv_buf_free(&text);
}

/* A pipeline that fills a new list, inserts in its middle, pushes again, and renames it. */
static void send_insert(struct client *c)
{
    struct kv_buf text = {0};
    uint32_t n = c->all->inserts++;
    for (int i = 0; i < LIST_ELEMENTS; i++) kv_buf_printf(&text, "RPUSH {t}list%u %0200d\n", n, i);
    kv_buf_printf(&text, "LINSERT {t}list%u BEFORE %0200d new\n", n, LIST_ELEMENTS / 2);
    kv_buf_printf(&text, "RPUSH {t}list%u last\nRENAME {t}list%u list\n", n, n);
    c->is_inserting = true;
    sim_redis_call_encoded(c->redis, kv_buf_slice(&text), LIST_ELEMENTS + 3);
    kv_buf_free(&text);
}

static enum batch_way draw_way(struct clients *all)
{
    static const enum batch_way ways[] = {BATCH_PLAIN, BATCH_PLAIN,  BATCH_PLAIN,  BATCH_MULTI,
                                          BATCH_MULTI, BATCH_SCRIPT, BATCH_SCRIPT, BATCH_WATCH};
    if (all->wanted.mode == KV_MODE_AP && workload_below(all->x, 10) != 0) return BATCH_PLAIN;
    if (all->sagas < SAGAS_MAX && workload_below(all->x, 30) == 0) return BATCH_SAGA;
    return ways[workload_below(all->x, sizeof ways / sizeof ways[0])];
}

static void send_generated(struct client *c)
{
    struct clients *all = c->all;
    struct command_batch *b = &all->batch;
    b->way = draw_way(all);
    b->count = 1 + (uint32_t)workload_below(all->x, BATCH_COMMANDS_MAX);
    b->repeats = b->way == BATCH_MULTI && workload_below(all->x, 8) == 0 ? (uint32_t)workload_below(all->x, 8) : 0;
    if (b->way == BATCH_SAGA) all->grammar.accepts = txn_allows;
    else if (b->way == BATCH_PLAIN || workload_below(all->x, 20) == 0) all->grammar.accepts = kv_op_is_redis;
    else all->grammar.accepts = workload_below(all->x, 5) == 0 ? is_read : is_redis_and_in_transactions;
    for (uint32_t i = 0; i < b->count; i++) grammar_next(&all->grammar, &b->commands[i]);
    if (b->way != BATCH_SAGA) {
        command_batch_send(b, all->x, c->redis);
        return;
    }
    all->sagas++;
    command_batch_open_saga(b, all->x, all->keyspace, kv_str("marker"));
    pause_client(c, 1);
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct clients *all = c->all;
    struct workload_context *x = all->x;
    if (all->is_stopped) return;
    if (all->keyspace == 0 && c == all->clients) all->keyspace = workload_keyspace(x, &all->wanted);
    if (all->keyspace == 0) {
        pause_client(c, 300);
        return;
    }
    if (workload_below(x, 40) == 0) sim_redis_reconnect(c->redis);
    if (all->race_rounds_left > 0) {
        send_race(c);
        return;
    }
    if (all->wanted.mode != KV_MODE_AP) {
        if (workload_below(x, 40) == 0)
            workload_reshape(x, all->keyspace, all->pool.keys[workload_below(x, all->pool.count)]);
        if (workload_below(x, 200) == 0) all->race_rounds_left = RACE_ROUNDS;
    }
    if (c->has_burst || (all->bursts < BURSTS_MAX && workload_below(x, 150) == 0)) {
        send_burst(c);
    } else if (server_limits.bulk_chunk_bytes < server_limits_default.bulk_chunk_bytes &&
               all->wanted.mode != KV_MODE_AP && workload_below(x, 6) == 0) {
        send_insert(c);
    } else if (server_limits.txn_work_bytes < server_limits_default.txn_work_bytes && workload_below(x, 3) == 0) {
        send_churn(c);
    } else if (server_limits.txn_reply_bytes < server_limits_default.txn_reply_bytes && workload_below(x, 20) == 0) {
        send_drain(c);
    } else {
        send_generated(c);
    }
}

static void check_rows(struct clients *all)
{
    if (all->keyspace != 0 && all->wanted.mode != KV_MODE_AP) workload_check_rows(all->x, all->keyspace);
}

static void row_check_due(struct sim_event *event)
{
    struct clients *all = container_of(event, struct clients, row_check);
    check_rows(all);
    if (!all->is_stopped) sim_after(all->x->sim, all->x->host, event, KV_MS(ROW_CHECK_MS));
    if (!all->evicts || all->is_stopped || all->keyspace == 0 || workload_below(all->x, 4) != 0) return;
    struct kv_slice budget = kv_str(workload_below(all->x, 2) == 0 ? "4096,lru" : "8192,lfu");
    workload_ask(all->x, KV_OP_KSSET, (struct kv_slice[]){all->wanted.name, kv_str("BUDGET"), budget}, 3);
}

static void *clients_start(struct workload_context *x)
{
    struct clients *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    all->wanted = key_pool_keyspace(x, "commands");
    if (workload_below(x, 6) == 0) {
        all->wanted.mode = KV_MODE_AP;
        all->wanted.sloppy = true;
        all->wanted.conflict = workload_below(x, 2) == 0 ? KV_CONFLICT_SIBLINGS : KV_CONFLICT_LWW;
    }
    all->evicts = all->wanted.mode != KV_MODE_AP && workload_below(x, 5) == 0;
    key_pool_draw(&all->pool, x, "");
    all->grammar = (struct grammar){.random = workload_below(x, UINT64_MAX),
                                    .keys = all->pool.keys,
                                    .key_count = all->pool.count,
                                    .family_length = 20U << workload_below(x, 3),
                                    .mistake_percent = 3};
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        *c = (struct client){.all = all, .next.fire = client_next};
        c->redis = sim_redis_create(x, "commands", on_reply, c);
        pause_client(c, 100);
    }
    all->row_check.fire = row_check_due;
    row_check_due(&all->row_check);
    return all;
}

static void clients_stop(void *state)
{
    ((struct clients *)state)->is_stopped = true;
}

static bool clients_are_idle(const void *state)
{
    const struct clients *all = state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        if (sim_redis_is_busy(all->clients[i].redis)) return false;
    if (all->wanted.mode != KV_MODE_AP) return cluster_lock_rows(all->x->cluster, all->keyspace) == 0;
    return ap_clients_are_idle(&(struct ap_clients){.x = all->x, .keyspace = all->keyspace});
}

static void clients_check(void *state)
{
    check_rows(state);
}

static void clients_destroy(void *state)
{
    struct clients *all = state;
    sim_cancel(all->x->sim, &all->row_check);
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        sim_cancel(all->x->sim, &c->next);
        sim_redis_destroy(c->redis);
    }
    command_batch_free(&all->batch);
    free(all);
}

const struct workload_plugin workload_commands = {.start = clients_start,
                                                  .stop = clients_stop,
                                                  .is_idle = clients_are_idle,
                                                  .check = clients_check,
                                                  .destroy = clients_destroy};
