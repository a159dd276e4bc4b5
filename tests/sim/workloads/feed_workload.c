#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/kv_watch.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "server/commands/entry_rules.h"
#include "server/commands/types/pieces.h"
#include "server/core/limits.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_plugin.h"

/* Counters are incremented, alone and in transactions, and deleted, while their keyspace splits and merges. Consumers
 * follow its feed. They often drop the rest of a batch and resume from the text of their cursor, on any node. Checked:
 * (1) No gap and no repeat: each put of a key is one more than the last, and only a key that exists is deleted.
 * (2) The versions of a key rise.
 * (3) A consumer that has caught up has seen every increment acknowledged before it asked.
 * (4) At the end it has seen no more increments than may have happened, and replaying them gives the stored values.
 * (5) Some counters count by their length, and so grow into pieces. Only then may an event lack the value, and from
 *     ENTRY_BRIEF_EVENTS on it must. */
enum { KEYS = 8, FIRST_LONG_KEY = 6, STEP_BYTES_MAX = 6000, WRITERS = 3, CONSUMERS = 3, ACTORS = WRITERS + CONSUMERS };
static const char *const names[KEYS] = {"a", "b", "c", "d", "e", "f", "g", "h"};

struct counter { /* as a consumer has replayed it */
    int64_t value, puts;
    int64_t puts_owed; /* acknowledged when the consumer asked */
    struct kv_version version;
};

struct actor {
    struct run *run;
    struct sim_event next;
    struct kv_call call;
    struct kv_slice args[4];
    struct kv_buf bytes;
    bool is_busy;
    uint32_t touched[2], touched_count; /* a writer's: the keys it increments */
    bool is_consumer, catches_up, owes_final;
    struct kv_batch batch;
    struct counter counters[KEYS];
};

struct run {
    struct workload_context *x;
    struct kv_client *client;
    enum kv_key_kind kind;
    uint32_t keyspace;
    struct actor actors[ACTORS];
    struct kv_slice keys[KEYS];
    struct kv_slice step; /* An increment appends this to a key from FIRST_LONG_KEY on. */
    char step_bytes[STEP_BYTES_MAX];
    uint32_t first_piece_bytes;
    int64_t acknowledged[KEYS], uncertain[KEYS];
    uint32_t cursors; /* consumers that have one: writing begins when all do */
    bool is_stopped;
};

static void pause_actor(struct actor *a, uint64_t ms_max)
{
    struct workload_context *x = a->run->x;
    sim_after(x->sim, x->host, &a->next, KV_MS(1 + workload_below(x, ms_max)));
}

/* ---- consumers ---- */

/* Returns the count of a put to a long key, whose last count was `before`. Pieces regain their default size in the
 * middle of a run, so a string between the two sizes may have either form. */
static int64_t long_count(const struct run *run, const struct kv_event *e, int64_t before)
{
    size_t size = (size_t)(before + 1) * run->step.size;
    bool must_be_brief =
        pieces_are_due(size) && run->kind == KV_KEY_HASH && workload_first_level(run->x) >= ENTRY_BRIEF_EVENTS;
    if (e->has_value ? must_be_brief : size <= run->first_piece_bytes)
        workload_fail(run->x, "the event of a string of %zu bytes %s the value", size, e->has_value ? "has" : "lacks");
    return e->has_value ? (int64_t)(e->value.size / run->step.size) : before + 1;
}

static void replay(struct actor *a, const struct kv_event *e)
{
    struct workload_context *x = a->run->x;
    int key = e->key.size == 1 ? e->key.data[0] - 'a' : -1;
    if (key < 0 || key >= KEYS) {
        workload_fail(x, "an event of a key that nobody wrote");
        return;
    }
    struct counter *c = &a->counters[key];
    int64_t value = 0;
    if (e->type == KV_EVENT_PUT && key >= FIRST_LONG_KEY) value = long_count(a->run, e, c->value);
    else if (e->type == KV_EVENT_PUT) (void)kv_parse_i64(e->value, &value);
    bool follows = e->type == KV_EVENT_PUT ? value == c->value + 1 : e->type == KV_EVENT_DELETE && c->value > 0;
    if (!follows)
        workload_fail(x, "key %s: %s %" PRId64 " follows %" PRId64, names[key], kv_event_type_text(e->type), value,
                      c->value);
    if (kv_version_cmp(e->version, c->version) < 0) workload_fail(x, "key %s: its version fell", names[key]);
    c->value = value;
    c->version = e->version;
    c->puts += e->type == KV_EVENT_PUT;
    x->checked++;
}

static void check_caught_up(struct actor *a)
{
    const struct run *run = a->run;
    for (uint32_t i = 0; i < KEYS; i++) {
        const struct counter *c = &a->counters[i];
        if (c->puts < c->puts_owed || (a->owes_final && c->puts > run->acknowledged[i] + run->uncertain[i]))
            workload_fail(run->x, "key %s: %" PRId64 " puts seen, %" PRId64 " acknowledged, %" PRId64 " uncertain",
                          names[i], c->puts, c->puts_owed, run->uncertain[i]);
    }
    a->owes_final = false;
}

static void consumed(struct actor *a, const struct kv_result *r)
{
    struct workload_context *x = a->run->x;
    bool has_cursor = a->batch.cursor.count > 0;
    if (r->err == KV_CURSOR_EXPIRED || r->err == KV_BAD_ARGUMENT || (r->err == KV_NO_FEED && has_cursor))
        workload_fail(x, "a watch failed: %s", r->text);
    if (r->err != KV_OK) return;
    enum kv_err err = kv_batch_take(&a->batch, r->value);
    for (struct kv_event e; err == KV_OK && (err = kv_batch_next(&a->batch, &e)) == KV_OK;) {
        replay(a, &e);
        if (workload_below(x, 32) == 0) return;
    }
    if (err != KV_NOT_FOUND) workload_fail(x, "a batch does not parse");
    else if (!has_cursor) a->run->cursors++;
    else if (a->catches_up && a->batch.has_caught_up) check_caught_up(a);
}

static void plan_watch(struct actor *a)
{
    struct run *run = a->run;
    a->catches_up = a->owes_final || workload_below(run->x, 4) == 0;
    for (uint32_t i = 0; i < KEYS; i++) a->counters[i].puts_owed = run->acknowledged[i];
    if (a->batch.cursor.count > 0) kv_cursor_encode(&a->batch.cursor, &a->bytes);
    a->args[0] = kv_buf_slice(&a->bytes);
    a->args[1] = kv_str("");
    a->args[2] = kv_str("300");
    a->args[3] = kv_str(a->catches_up ? "2" : "0");
    a->call = (struct kv_call){.op = KV_OP_KVWATCH, .arg_count = 4};
    if (workload_below(run->x, 2) == 0) {
        uint32_t node = 1 + (uint32_t)workload_below(run->x, cluster_size(run->x->cluster));
        if (cluster_has_role(run->x->cluster, node, KV_NODE_GATEWAY)) a->call.node = node;
    }
    a->call.timeout_ms = 1000;
}

/* ---- writers ---- */

static struct kv_txn_command increment_of(const struct run *run, uint32_t key, struct kv_slice args[2])
{
    args[0] = run->keys[key];
    args[1] = run->step;
    if (key >= FIRST_LONG_KEY) return (struct kv_txn_command){KV_OP_APPEND, args, 2};
    return (struct kv_txn_command){KV_OP_INCR, args, 1};
}

static void plan_write(struct actor *a)
{
    struct run *run = a->run;
    a->touched[0] = (uint32_t)workload_below(run->x, KEYS);
    a->touched[1] = (a->touched[0] + 1 + (uint32_t)workload_below(run->x, KEYS - 1)) % KEYS;
    struct kv_txn_command commands[] = {increment_of(run, a->touched[0], a->args),
                                        increment_of(run, a->touched[1], a->args + 2)};
    uint64_t drawn = workload_below(run->x, 10);
    a->touched_count = drawn == 0 ? 0 : 1 + (drawn < 3);
    a->call = (struct kv_call){.op = commands[0].op, .arg_count = commands[0].arg_count};
    if (a->touched_count == 0) a->call = (struct kv_call){.op = KV_OP_DEL, .arg_count = 1};
    if (a->touched_count < 2) return;
    struct kv_txn_body body = {.commands = commands, .command_count = 2};
    kv_txn_encode(&body, &a->bytes);
    a->args[0] = kv_txn_first_key(&body);
    a->args[1] = kv_buf_slice(&a->bytes);
    a->call = (struct kv_call){.op = KV_OP_TXN, .arg_count = 2};
}

static void call_done(struct kv_call *call)
{
    struct actor *a = call->context;
    struct run *run = a->run;
    a->is_busy = false;
    if (a->is_consumer) consumed(a, &call->result);
    struct kv_slice replies = call->result.value;
    struct resp_value reply;
    if (call->op == KV_OP_TXN) (void)resp_next(&replies, SIZE_MAX, &reply);
    for (uint32_t i = 0; i < a->touched_count; i++) {
        /* A transaction goes on after an append that exceeds limit.value. */
        bool is_refused = resp_next(&replies, SIZE_MAX, &reply) == KV_OK && reply.type == RESP_ERROR;
        if (call->result.err == KV_OK) run->acknowledged[a->touched[i]] += !is_refused;
        else if (call->result.applied != KV_APPLIED_NO) run->uncertain[a->touched[i]]++;
    }
    bool lags = a == &run->actors[ACTORS - 1] && !run->is_stopped; /* so that it meets segments closed long ago */
    pause_actor(a, lags ? 3000 : 80);
}

static bool open_run(struct run *run)
{
    struct kv_slice split = kv_str("d");
    struct kv_keyspace wanted = {.name = kv_str("feed"), .kind = run->kind, .partitions = 2};
    wanted.feed_ms = UINT64_C(365) * 24 * 3600 * 1000;
    wanted.splits = &split;
    wanted.split_count = run->kind == KV_KEY_RANGE;
    run->keyspace = workload_keyspace(run->x, &wanted);
    if (run->keyspace == 0) return false;
    struct kv_client_options o = {.env = sim_host_env(run->x->host), .keyspace = run->keyspace, .timeout_ms = 3000};
    for (; o.seed_count < cluster_size(run->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(run->x->cluster, &o.identity);
    return kv_client_create(&o, &run->client) == KV_OK;
}

static void actor_next(struct sim_event *event)
{
    struct actor *a = container_of(event, struct actor, next);
    struct run *run = a->run;
    if (run->is_stopped && !a->owes_final) return;
    if ((run->client == NULL && !open_run(run)) || (!a->is_consumer && run->cursors < CONSUMERS)) {
        pause_actor(a, 800);
        return;
    }
    if (!a->is_consumer && workload_below(run->x, 30) == 0)
        workload_reshape(run->x, run->keyspace, run->keys[workload_below(run->x, KEYS)]);
    kv_buf_clear(&a->bytes);
    if (a->is_consumer) plan_watch(a);
    else plan_write(a);
    a->call.args = a->args;
    a->call.done = call_done;
    a->call.context = a;
    a->is_busy = true;
    kv_client_call(run->client, &a->call);
}

/* ---- the run ---- */

static void *feed_start(struct workload_context *x)
{
    struct run *run = calloc(1, sizeof *run);
    assert(run != NULL);
    run->x = x;
    run->kind = workload_below(x, 2) == 0 ? KV_KEY_RANGE : KV_KEY_HASH;
    uint32_t piece_bytes = server_limits.string_piece_bytes;
    run->first_piece_bytes = piece_bytes;
    memset(run->step_bytes, 'x', sizeof run->step_bytes);
    run->step = kv_slice(run->step_bytes, piece_bytes < STEP_BYTES_MAX ? piece_bytes : STEP_BYTES_MAX);
    for (uint32_t i = 0; i < KEYS; i++) run->keys[i] = kv_str(names[i]);
    for (uint32_t i = 0; i < ACTORS; i++) {
        run->actors[i] = (struct actor){.run = run, .is_consumer = i >= WRITERS, .next.fire = actor_next};
        pause_actor(&run->actors[i], 500);
    }
    return run;
}

static void feed_stop(void *state)
{
    ((struct run *)state)->is_stopped = true;
}

static bool feed_is_idle(const void *state)
{
    const struct run *run = state;
    for (uint32_t i = 0; i < ACTORS; i++)
        if (run->actors[i].is_busy || run->actors[i].owes_final) return false;
    return cluster_lock_rows(run->x->cluster, run->keyspace) == 0;
}

static void feed_read_back(void *state)
{
    struct run *run = state;
    for (uint32_t i = WRITERS; i < ACTORS && run->cursors == CONSUMERS; i++) {
        run->actors[i].owes_final = true;
        sim_cancel(run->x->sim, &run->actors[i].next);
        pause_actor(&run->actors[i], 1);
    }
}

static void feed_check(void *state)
{
    struct run *run = state;
    for (uint32_t i = WRITERS; i < ACTORS && run->cursors == CONSUMERS; i++)
        for (uint32_t key = 0; key < KEYS; key++) {
            struct kv_buf text = {};
            int64_t value = run->actors[i].counters[key].value;
            if (key < FIRST_LONG_KEY) kv_buf_printf(&text, "%" PRId64, value);
            for (int64_t n = 0; key >= FIRST_LONG_KEY && n < value; n++) kv_buf_append_slice(&text, run->step);
            kv_buf_append_u8(&text, '\0');
            workload_check_replicas(run->x, run->keyspace, names[key], value == 0 ? NULL : (const char *)text.data);
            kv_buf_free(&text);
        }
}

static void client_closed(void *context)
{
    ((struct run *)context)->client = NULL;
}

static void feed_destroy(void *state)
{
    struct run *run = state;
    for (struct actor *a = run->actors; a < run->actors + ACTORS; a++) {
        sim_cancel(run->x->sim, &a->next);
        if (a->is_busy) kv_client_cancel(run->client, &a->call);
        kv_buf_free(&a->bytes);
        kv_batch_free(&a->batch);
    }
    if (run->client != NULL) kv_client_close(run->client, client_closed, run);
    while (run->client != NULL && sim_step(run->x->sim)) continue;
    free(run);
}

const struct workload_plugin workload_feed = {.start = feed_start,
                                              .stop = feed_stop,
                                              .is_idle = feed_is_idle,
                                              .read_back = feed_read_back,
                                              .check = feed_check,
                                              .destroy = feed_destroy};
