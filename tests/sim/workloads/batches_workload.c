#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/map.h"
#include "client/kv_client.h"
#include "client/wire/txn.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_redis.h"

/* Pipelines of scripts increment one counter, beside plain writes and transactions across partitions on the same key.
 * Some scripts also increment a counter in another partition, declared or not, and some only read. Checked:
 * (1) No two increments of a counter return the same value, and each reply is at least what was known when it was sent.
 * (2) A counter is never above the number of increments that may have been applied.
 * (3) The replies of a pipeline do not fall.
 * (4) No script runs twice: each increments a key of its own.
 * (5) A version of the counter stands for one value.
 * (6) In a pipeline of MSETs and DELs of two new keys, which splits may separate, each DEL finds what came before. */
enum { PIPELINERS = 6, VERSIONERS = 2, DEPTH_MAX = 5, NEAR = 0, FAR = 1, COUNTERS = 2 };
enum { READERS = 2 }; /* the first pipeliners never write, so they go on asking a leader that is cut off */

static const char SCRIPT[] = "if ARGV[1] == 'read' then return {tonumber(redis.call('get', KEYS[1]) or 0)} end "
                             "return {redis.call('incr', KEYS[1]), redis.call('incr', 'c:' .. ARGV[2]),"
                             "        ARGV[1] == 'far' and redis.call('incr', 'x') or nil}";

enum action { SCRIPT_NEAR, SCRIPT_FAR, SCRIPT_ACROSS, SCRIPT_READ, SCRIPT_READ_ONLY, PLAIN, LOCKING, FILL, EMPTY };

struct counter {
    int64_t known, possible;
    struct kv_map returned; /* by increments */
};

struct client {
    struct counting *all;
    struct sim_event next;
    enum action actions[DEPTH_MAX];
    uint32_t count;
    int64_t floors[COUNTERS], previous;
    int64_t filled; /* (6): how many of the keys exist; -1: not known */
    bool is_busy;

    struct sim_redis *redis; /* NULL: it is a versioner, and uses libkv */
    struct kv_call call;
    struct kv_slice args[2];
    struct kv_buf body;
};

struct counting {
    struct workload_context *x;
    struct kv_client *native;
    uint32_t keyspace, serial;
    struct client clients[PIPELINERS + VERSIONERS];
    struct counter counters[COUNTERS];
    struct kv_map value_of_version;
    bool is_stopped, wants_audit;
};

/* ---- checks ---- */

static void check_value(struct client *c, int which, int64_t value, bool is_increment)
{
    struct workload_context *x = c->all->x;
    struct counter *counter = &c->all->counters[which];
    int64_t least = c->floors[which] + is_increment;
    if (value < least || value > counter->possible)
        workload_fail(x, "counter %d is %" PRId64 ", not %" PRId64 " to %" PRId64, which, value, least,
                      counter->possible);
    if (is_increment && kv_map_get(&counter->returned, (uint64_t)value) != NULL)
        workload_fail(x, "two increments of counter %d returned %" PRId64, which, value);
    if (is_increment && !kv_map_put(&counter->returned, (uint64_t)value, counter)) abort();
    if (which == NEAR && value < c->previous + is_increment)
        workload_fail(x, "a pipeline got %" PRId64 " after %" PRId64, value, c->previous);
    if (which == NEAR) c->previous = value;
    if (value > counter->known) counter->known = value;
    x->checked++;
}

static void count_possible(struct counting *all, enum action action, int sign)
{
    if (action == FILL || action == EMPTY) return;
    if (action != SCRIPT_READ && action != SCRIPT_READ_ONLY) all->counters[NEAR].possible += sign;
    if (action == SCRIPT_FAR || action == SCRIPT_ACROSS || action == LOCKING) all->counters[FAR].possible += sign;
}

static struct resp_value next_value(struct kv_slice *replies)
{
    struct resp_value v = {.type = RESP_ERROR};
    (void)resp_next(replies, SIZE_MAX, &v);
    return v;
}

static void check_script(struct client *c, enum action action, struct kv_slice *replies)
{
    bool is_far = action == SCRIPT_FAR || action == SCRIPT_ACROSS, writes = is_far || action == SCRIPT_NEAR;
    check_value(c, NEAR, next_value(replies).number, writes);
    if (writes && next_value(replies).number != 1) workload_fail(c->all->x, "a script has run twice");
    if (is_far) check_value(c, FAR, next_value(replies).number, true);
    if (action == SCRIPT_READ_ONLY) c->all->wants_audit = false;
}

static void check_fill(struct client *c, enum action action, struct resp_value v)
{
    if (v.type == RESP_ERROR) c->filled = -1;
    if (c->filled < 0) return;
    if (action == EMPTY && v.number != c->filled)
        workload_fail(c->all->x, "a pipelined DEL found %" PRId64 " keys, not %" PRId64, v.number, c->filled);
    c->filled = action == FILL ? 2 : 0;
    c->all->x->checked++;
}

static void check_reply(struct client *c, enum action action, struct kv_slice *replies)
{
    for (int skipped = 0; action == LOCKING && skipped < 3; skipped++) (void)next_value(replies);
    struct resp_value v = next_value(replies);
    if (action == FILL || action == EMPTY) {
        check_fill(c, action, v);
    } else if (v.type == RESP_ERROR) {
        if (memmem(v.text.data, v.text.size, "applied: no", 11) != NULL) count_possible(c->all, action, -1);
    } else if (action == PLAIN) {
        check_value(c, NEAR, v.number, true);
    } else if (action == LOCKING) {
        for (int which = NEAR; which <= FAR; which++) check_value(c, which, next_value(replies).number, true);
    } else {
        check_script(c, action, replies);
    }
}

static void pause_client(struct client *c, uint64_t ms)
{
    c->is_busy = false;
    sim_after(c->all->x->sim, c->all->x->host, &c->next, KV_MS(ms));
}

/* All clients begin together now and then, and work without a pause for a while, so that they meet. */
static void pause_to_meet(struct client *c)
{
    enum { PERIOD_MS = 250, BURST_MS = 40 };
    uint64_t phase_ms = sim_now_ns(c->all->x->sim) / KV_MS(1) % PERIOD_MS;
    pause_client(c, (phase_ms < BURST_MS ? 0 : PERIOD_MS - phase_ms) + workload_below(c->all->x, 4));
}

/* ---- pipelines ---- */

static void pipeline_done(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    for (uint32_t i = 0; i < c->count; i++) {
        if (outcome == SIM_REDIS_REPLIED) check_reply(c, c->actions[i], &replies);
        if (outcome == SIM_REDIS_NOT_SENT) count_possible(c->all, c->actions[i], -1);
    }
    pause_to_meet(c);
}

static uint32_t put_action(struct counting *all, enum action action, struct kv_buf *out)
{
    static const char *const modes[] = {"near", "far", "far", "read", "read"};
    if (action == PLAIN || action == LOCKING) {
        kv_buf_append_text(out, action == PLAIN ? "INCR c\r\n" : "MULTI\r\nINCR c\r\nINCR x\r\nEXEC\r\n");
        return action == PLAIN ? 1 : 4;
    }
    if (action == FILL || action == EMPTY) {
        const char *value = action == FILL ? " v" : "";
        kv_buf_printf(out, "%s c:0f%" PRIu32 "%s c:9f%" PRIu32 "%s\r\n", action == FILL ? "MSET" : "DEL", all->serial,
                      value, all->serial, value);
        return 1;
    }
    char serial[16];
    (void)snprintf(serial, sizeof serial, "%" PRIu32, ++all->serial);
    bool is_across = action == SCRIPT_ACROSS;
    const char *words[] = {action == SCRIPT_READ_ONLY ? "EVAL_RO" : "EVAL",
                           SCRIPT,
                           is_across ? "2" : "1",
                           "c",
                           "x",
                           modes[action],
                           serial};
    resp_put_array(out, 6 + is_across);
    for (size_t i = 0; i < 7; i++)
        if (i != 4 || is_across) resp_put_bulk(out, kv_str(words[i]));
    return 1;
}

static void send_pipeline(struct client *c)
{
    static const enum action mix[] = {SCRIPT_NEAR, SCRIPT_NEAR, SCRIPT_NEAR, SCRIPT_NEAR, SCRIPT_NEAR,
                                      SCRIPT_NEAR, SCRIPT_READ, SCRIPT_READ, SCRIPT_FAR,  SCRIPT_ACROSS};
    struct counting *all = c->all;
    uint64_t choice = c < all->clients + READERS ? 0 : workload_below(all->x, 11);
    uint32_t command_count = 0;
    c->count = choice < 5 ? 1 : 1 + (uint32_t)workload_below(all->x, DEPTH_MAX);
    kv_buf_clear(&c->body);
    c->filled = 0;
    all->serial++;
    for (uint32_t i = 0; i < c->count; i++) {
        if (choice < 2) c->actions[i] = SCRIPT_READ_ONLY;
        else if (choice < 5) c->actions[i] = choice == 2 ? LOCKING : PLAIN;
        else if (choice == 10) c->actions[i] = workload_below(all->x, 2) == 0 ? FILL : EMPTY;
        else if (choice > 7 && i < 2) c->actions[i] = SCRIPT_ACROSS; /* rivals, whose pipelines follow them home */
        else c->actions[i] = mix[workload_below(all->x, sizeof mix / sizeof mix[0])];
        count_possible(all, c->actions[i], 1);
        command_count += put_action(all, c->actions[i], &c->body);
    }
    if (workload_below(all->x, 40) == 0) sim_redis_reconnect(c->redis);
    sim_redis_call_encoded(c->redis, kv_buf_slice(&c->body), command_count);
}

/* ---- versions ---- */

static void check_version(struct client *c, struct kv_slice reply)
{
    for (int skipped = 0; skipped < 2; skipped++) (void)next_value(&reply);
    if (next_value(&reply).type != RESP_ARRAY) return;
    check_script(c, SCRIPT_NEAR, &reply);
    for (int skipped = 0; skipped < 3; skipped++) (void)next_value(&reply);
    uint64_t version = kv_hash64(next_value(&reply).text, 0);
    uintptr_t value = (uintptr_t)c->previous, earlier = (uintptr_t)kv_map_get(&c->all->value_of_version, version);
    if (earlier != 0) workload_fail(c->all->x, "one version holds %" PRIuPTR " and %" PRIuPTR, earlier, value);
    if (value != 0 && !kv_map_put(&c->all->value_of_version, version, (void *)value)) abort();
}

static void versioned_done(struct kv_call *call)
{
    struct client *c = call->context;
    if (call->result.err == KV_OK && call->result.value.size > 0) check_version(c, call->result.value);
    else if (call->result.applied == KV_APPLIED_NO) count_possible(c->all, SCRIPT_NEAR, -1);
    pause_to_meet(c);
}

static void send_versioned(struct client *c)
{
    char serial[16];
    (void)snprintf(serial, sizeof serial, "%" PRIu32, ++c->all->serial);
    struct kv_slice words[] = {kv_str(SCRIPT), kv_str("1"), kv_str("c"), kv_str("near"), kv_str(serial)};
    struct kv_txn_command commands[] = {{KV_OP_EVAL, words, 5}, {KV_OP_GET, words + 2, 1}};
    kv_buf_clear(&c->body);
    kv_txn_encode(&(struct kv_txn_body){.commands = commands, .command_count = 2, .flags = KV_TXN_VERSIONS}, &c->body);
    c->args[0] = kv_str("c");
    c->args[1] = kv_buf_slice(&c->body);
    c->call = (struct kv_call){.op = KV_OP_TXN, .args = c->args, .arg_count = 2, .done = versioned_done, .context = c};
    count_possible(c->all, SCRIPT_NEAR, 1);
    kv_client_call(c->all->native, &c->call);
}

/* ---- the workload ---- */

static bool connect_all(struct counting *all)
{
    struct kv_slice split = kv_str("g");
    struct kv_keyspace wanted = {
        .name = kv_str("batches"), .kind = KV_KEY_RANGE, .partitions = 2, .splits = &split, .split_count = 1};
    all->keyspace = workload_keyspace(all->x, &wanted);
    if (all->keyspace == 0) return false;
    struct kv_client_options o = {.env = sim_host_env(all->x->host), .keyspace = all->keyspace, .timeout_ms = 3000};
    for (; o.seed_count < cluster_size(all->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(all->x->cluster, &o.identity);
    return kv_client_create(&o, &all->native) == KV_OK;
}

static void client_next(struct sim_event *event)
{
    static const char *const boundaries[] = {"b", "c", "c:5", "d", "g"};
    struct client *c = container_of(event, struct client, next);
    struct counting *all = c->all;
    if (all->is_stopped && (!all->wants_audit || c != all->clients)) return;
    if (all->native == NULL && !connect_all(all)) {
        pause_client(c, 400);
        return;
    }
    if (workload_below(all->x, 100) == 0)
        workload_reshape(all->x, all->keyspace, kv_str(boundaries[workload_below(all->x, 5)]));
    for (int which = NEAR; which <= FAR; which++) c->floors[which] = all->counters[which].known;
    c->previous = 0;
    c->is_busy = true;
    if (c->redis != NULL) send_pipeline(c);
    else send_versioned(c);
}

static void *counting_start(struct workload_context *x)
{
    struct counting *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    for (uint32_t i = 0; i < PIPELINERS + VERSIONERS; i++) {
        struct client *c = &all->clients[i];
        *c = (struct client){.all = all, .next.fire = client_next};
        if (i < PIPELINERS) c->redis = sim_redis_create(x, "batches", pipeline_done, c);
        pause_client(c, 70 * (uint64_t)i);
    }
    return all;
}

static void counting_stop(void *state)
{
    ((struct counting *)state)->is_stopped = true;
}

static bool counting_is_idle(const void *state)
{
    const struct counting *all = state;
    for (uint32_t i = 0; i < PIPELINERS + VERSIONERS; i++)
        if (all->clients[i].is_busy) return false;
    return !all->wants_audit && cluster_lock_rows(all->x->cluster, all->keyspace) == 0;
}

static void counting_read_back(void *state)
{
    struct counting *all = state;
    all->wants_audit = all->native != NULL;
    pause_client(all->clients, 1);
}

static void counting_check(void *state)
{
    const struct counting *all = state;
    if (cluster_lock_rows(all->x->cluster, all->keyspace) > 0) workload_fail(all->x, "a lock is left");
}

static void native_closed(void *context)
{
    ((struct counting *)context)->native = NULL;
}

static void counting_destroy(void *state)
{
    struct counting *all = state;
    for (struct client *c = all->clients; c < all->clients + PIPELINERS + VERSIONERS; c++) {
        if (c->redis != NULL) sim_redis_destroy(c->redis);
        else if (c->is_busy) kv_client_cancel(all->native, &c->call);
        sim_cancel(all->x->sim, &c->next);
        kv_buf_free(&c->body);
    }
    if (all->native != NULL) kv_client_close(all->native, native_closed, all);
    while (all->native != NULL && sim_step(all->x->sim)) continue;
    for (int which = NEAR; which <= FAR; which++) kv_map_free(&all->counters[which].returned);
    kv_map_free(&all->value_of_version);
    free(all);
}

const struct workload_plugin workload_batches = {.start = counting_start,
                                                 .stop = counting_stop,
                                                 .is_idle = counting_is_idle,
                                                 .read_back = counting_read_back,
                                                 .check = counting_check,
                                                 .destroy = counting_destroy};
