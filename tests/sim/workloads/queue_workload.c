#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "server/core/limits.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_plugin.h"

/* A job queue on collections in several partitions, over libkv. A producer pushes job numbers onto a list. A consumer
 * moves the oldest to a second list, and finishes it in a transaction that takes it from there, adds it to a sorted
 * set and logs it in a stream. Checked:
 * (1) No job is delivered twice, and none whose push was refused.
 * (2) Jobs whose pushes were acknowledged one after the other reach each consumer in that order.
 * (3) In the end an acknowledged job is in exactly one place and no further back than its replies said, and the stream
 *     has one entry for each finished job.
 * (4) Only a shrunken limit rolls a transaction back, and its job then stays in the second list. LREM can exceed
 *     one, and without KV_TXN_ROLLBACK the other commands would still take effect. */
enum { PRODUCERS = 2, CLIENTS = PRODUCERS + 2, JOBS_MAX = 4096, NO_JOB = -1 };
enum place { NOWHERE, WAITING, ACTIVE, FINISHED, LOG };
static const char *const names[] = {[WAITING] = "a", [ACTIVE] = "ab", [FINISHED] = "m", [LOG] = "t"};

struct job {
    enum place known; /* the furthest that a reply has confirmed */
    uint32_t producer;
    bool is_acknowledged, is_refused, is_rolled_back, is_found;
};

struct client {
    struct queue *queue;
    uint32_t number;
    struct sim_event next;
    struct kv_call call;
    struct kv_buf transaction;
    struct kv_slice args[2];
    char digits[21];
    int64_t job;             /* being pushed or finished */
    int64_t last[PRODUCERS]; /* the last acknowledged job of each that this consumer got */
    bool is_busy;
};

struct queue {
    struct workload_context *x;
    struct kv_client *client;
    uint32_t keyspace;
    struct client clients[CLIENTS];
    struct job jobs[JOBS_MAX];
    int64_t job_count;
    bool is_stopped, wants_audit;
};

static struct kv_slice key_of(enum place place)
{
    return kv_str(names[place]);
}

static struct resp_value take(struct kv_slice *reply)
{
    struct resp_value v = {.type = RESP_ERROR};
    (void)resp_next(reply, SIZE_MAX, &v);
    return v;
}

/* NULL: the seed has failed. */
static struct job *job_named(struct queue *q, struct resp_value v)
{
    int64_t number;
    q->x->checked++;
    if (kv_parse_i64(v.text, &number) && number >= 0 && number < q->job_count && !q->jobs[number].is_refused)
        return &q->jobs[number];
    workload_fail(q->x, "'%.*s' is no job that was pushed", (int)v.text.size,
                  v.text.size == 0 ? "" : (const char *)v.text.data);
    return NULL;
}

static void pushed(struct client *c, const struct kv_result *result)
{
    struct job *job = &c->queue->jobs[c->job];
    job->is_acknowledged = result->err == KV_OK;
    job->is_refused = result->err != KV_OK && result->applied == KV_APPLIED_NO;
    if (job->is_refused && job->known != NOWHERE) workload_fail(c->queue->x, "refused job %s was delivered", c->digits);
    if (job->is_acknowledged && job->known == NOWHERE) job->known = WAITING;
}

static void delivered(struct client *c, struct kv_slice reply)
{
    struct queue *q = c->queue;
    struct resp_value v = take(&reply);
    struct job *job = v.is_null ? NULL : job_named(q, v);
    if (job == NULL) return;
    c->job = job - q->jobs;
    if (job->known > WAITING) workload_fail(q->x, "job %d was delivered twice", (int)c->job);
    job->known = ACTIVE;
    if (!job->is_acknowledged) return;
    if (c->job < c->last[job->producer]) workload_fail(q->x, "job %d was overtaken", (int)c->job);
    c->last[job->producer] = c->job;
}

static void rolled_back(struct client *c, struct kv_slice reply)
{
    (void)take(&reply);
    int64_t command = take(&reply).number;
    bool is_shrunken = memcmp(&server_limits, &server_limits_default, sizeof server_limits) != 0;
    if (!is_shrunken || (!reply_is_error_with(reply, "more than") && !reply_is_error_with(reply, "limit exceeded")))
        workload_fail(c->queue->x, "job %s: command %d failed, and not for a shrunken limit", c->digits, (int)command);
    c->queue->jobs[c->job].is_rolled_back = true;
}

static void finished(struct client *c, const struct kv_result *result)
{
    struct kv_slice reply = result->value;
    if (result->err == KV_OK) {
        (void)take(&reply);
        int64_t removed = take(&reply).number, added = take(&reply).number;
        if (removed != 1 || added != 1)
            workload_fail(c->queue->x, "job %s: removed %d, added %d", c->digits, (int)removed, (int)added);
        c->queue->jobs[c->job].known = FINISHED;
    }
    if (result->err == KV_ROLLED_BACK) rolled_back(c, reply);
    if (result->err == KV_OK || result->err == KV_ROLLED_BACK || result->applied != KV_APPLIED_NO) c->job = NO_JOB;
}

static void audited(struct queue *q, struct kv_slice reply)
{
    int64_t count = 0;
    (void)take(&reply);
    for (enum place place = WAITING; place <= FINISHED; place++) {
        count = take(&reply).number;
        for (int64_t i = 0; i < count; i++) {
            struct job *job = job_named(q, take(&reply));
            if (job == NULL) return;
            if (job->is_found || place < job->known)
                workload_fail(q->x, "job %d is in '%s' again", (int)(job - q->jobs), names[place]);
            if (job->is_rolled_back && place == FINISHED)
                workload_fail(q->x, "job %d was rolled back, and is finished", (int)(job - q->jobs));
            job->is_found = true;
        }
    }
    int64_t logged = take(&reply).number;
    if (logged != count) workload_fail(q->x, "%d jobs are finished and %d logged", (int)count, (int)logged);
    for (int64_t i = 0; i < q->job_count; i++)
        if (q->jobs[i].known != NOWHERE && !q->jobs[i].is_found) workload_fail(q->x, "job %d is lost", (int)i);
    q->wants_audit = false;
}

static void pause_client(struct client *c, uint64_t ms)
{
    sim_after(c->queue->x->sim, c->queue->x->host, &c->next, KV_MS(ms));
}

static void call_done(struct kv_call *call)
{
    struct client *c = call->context;
    bool is_ok = call->result.err == KV_OK;
    c->is_busy = false;
    if (c->queue->wants_audit) {
        if (is_ok) audited(c->queue, call->result.value);
    } else if (call->op == KV_OP_LPUSH) pushed(c, &call->result);
    else if (call->op == KV_OP_TXN) finished(c, &call->result);
    else if (is_ok) delivered(c, call->result.value);
    pause_client(c, 1 + workload_below(c->queue->x, c->number < PRODUCERS ? 160 : 60));
}

static enum kv_op plan_transaction(struct client *c, const struct kv_txn_command *commands, uint32_t count)
{
    struct kv_txn_body body = {.commands = commands, .command_count = count, .flags = KV_TXN_ROLLBACK};
    kv_buf_clear(&c->transaction);
    kv_txn_encode(&body, &c->transaction);
    c->args[0] = kv_txn_first_key(&body);
    c->args[1] = kv_buf_slice(&c->transaction);
    return KV_OP_TXN;
}

static enum kv_op plan_audit(struct client *c)
{
    struct kv_slice all[][3] = {{key_of(WAITING), kv_str("0"), kv_str("-1")},
                                {key_of(ACTIVE), kv_str("0"), kv_str("-1")},
                                {key_of(FINISHED), kv_str("0"), kv_str("-1")},
                                {key_of(LOG)}};
    struct kv_txn_command commands[] = {
        {KV_OP_LRANGE, all[0], 3}, {KV_OP_LRANGE, all[1], 3}, {KV_OP_ZRANGE, all[2], 3}, {KV_OP_XLEN, all[3], 1}};
    return plan_transaction(c, commands, 4);
}

static enum kv_op plan(struct client *c)
{
    struct queue *q = c->queue;
    if (q->wants_audit) return plan_audit(c);
    if (c->number < PRODUCERS) {
        c->job = q->job_count++;
        q->jobs[c->job].producer = c->number;
    }
    struct kv_slice job = kv_slice(c->digits, (size_t)snprintf(c->digits, sizeof c->digits, "%d", (int)c->job));
    c->args[0] = key_of(WAITING);
    c->args[1] = c->number < PRODUCERS ? job : key_of(ACTIVE);
    if (c->number < PRODUCERS) return KV_OP_LPUSH;
    if (c->job == NO_JOB) return KV_OP_RPOPLPUSH;
    struct kv_slice removal[] = {key_of(ACTIVE), kv_str("1"), job}, addition[] = {key_of(FINISHED), job, job};
    struct kv_slice entry[] = {key_of(LOG), kv_str("*"), kv_str("job"), job};
    struct kv_txn_command commands[] = {{KV_OP_LREM, removal, 3}, {KV_OP_ZADD, addition, 3}, {KV_OP_XADD, entry, 4}};
    return plan_transaction(c, commands, 3);
}

static bool open_queue(struct queue *q)
{
    struct kv_slice split = key_of(FINISHED);
    struct kv_keyspace wanted = {
        .name = kv_str("queue"), .kind = KV_KEY_RANGE, .partitions = 2, .splits = &split, .split_count = 1};
    q->keyspace = workload_keyspace(q->x, &wanted);
    if (q->keyspace == 0) return false;
    struct kv_client_options o = {.env = sim_host_env(q->x->host), .keyspace = q->keyspace, .timeout_ms = 3000};
    for (; o.seed_count < cluster_size(q->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(q->x->cluster, &o.identity);
    return kv_client_create(&o, &q->client) == KV_OK;
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct queue *q = c->queue;
    if (q->wants_audit ? c->number != 0 : q->is_stopped || q->job_count == JOBS_MAX) return;
    if (q->client == NULL && !open_queue(q)) {
        pause_client(c, 400);
        return;
    }
    if (workload_below(q->x, 40) == 0)
        workload_reshape(q->x, q->keyspace, key_of((enum place)(WAITING + workload_below(q->x, LOG))));
    c->call = (struct kv_call){.op = plan(c), .args = c->args, .arg_count = 2, .done = call_done, .context = c};
    c->is_busy = true;
    kv_client_call(q->client, &c->call);
}

static void *queue_start(struct workload_context *x)
{
    struct queue *q = calloc(1, sizeof *q);
    assert(q != NULL);
    q->x = x;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        q->clients[i] = (struct client){.queue = q, .number = i, .next.fire = client_next, .job = NO_JOB};
        pause_client(&q->clients[i], 100 * (uint64_t)i);
    }
    return q;
}

static void queue_stop(void *state)
{
    ((struct queue *)state)->is_stopped = true;
}

static bool queue_is_idle(const void *state)
{
    const struct queue *q = state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        if (q->clients[i].is_busy) return false;
    return !q->wants_audit && cluster_lock_rows(q->x->cluster, q->keyspace) == 0;
}

static void queue_read_back(void *state)
{
    struct queue *q = state;
    q->wants_audit = q->client != NULL;
    pause_client(&q->clients[0], 1);
}

static void queue_check(void *state)
{
    const struct queue *q = state;
    if (q->wants_audit) workload_fail(q->x, "the final read did not succeed");
}

static void client_closed(void *context)
{
    ((struct queue *)context)->client = NULL;
}

static void queue_destroy(void *state)
{
    struct queue *q = state;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        sim_cancel(q->x->sim, &q->clients[i].next);
        if (q->clients[i].is_busy) kv_client_cancel(q->client, &q->clients[i].call);
        kv_buf_free(&q->clients[i].transaction);
    }
    if (q->client != NULL) kv_client_close(q->client, client_closed, q);
    while (q->client != NULL && sim_step(q->x->sim)) continue;
    free(q);
}

const struct workload_plugin workload_queue = {.start = queue_start,
                                               .stop = queue_stop,
                                               .is_idle = queue_is_idle,
                                               .read_back = queue_read_back,
                                               .check = queue_check,
                                               .destroy = queue_destroy};
