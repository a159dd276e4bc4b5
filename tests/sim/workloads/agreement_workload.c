#include <stdio.h>
#include <stdlib.h>

#include "server/commands/txn/txn_plan.h"
#include "server/core/node.h"
#include "tests/sim/commands/model.h"
#include "tests/sim/workloads/command_batch.h"
#include "tests/sim/workloads/txn_locks.h"

/* One client runs generated commands plainly, in MULTI, in scripts and in sagas, while its keyspace splits and merges.
 * A model runs each plainly, unless the cluster refused it. A blocking pop that times out in an outage counts as
 * refused. Checked:
 * (1) Every reply is the model's. So the ways to run a command agree, and a refusal changes nothing.
 * (2) After a refusal, and after the final restart, the keys hold what the model holds.
 * (3) The rows pass row_check.h, and no lock is left.
 * Commands whose outcome is unknown may take effect at any time, so the client then goes on with new keys. It
 * does so too if replies differ after an upgrade, since partitions reach the new feature level one by one. */
enum { THINK_MS_MAX = 60, SAGAS_MAX = 12, SAGA_POLLS = 20, SAGA_POLL_MS = 50, TAG_BYTES = 16 };

struct agreement {
    struct workload_context *x;
    struct kv_keyspace wanted;
    uint32_t keyspace;
    struct sim_event next;
    struct sim_redis *redis;
    struct key_pool pool;
    struct grammar grammar;
    struct command_batch batch;
    struct model model;
    char tag[TAG_BYTES], marker[TAG_BYTES];
    uint32_t generation, sagas;
    uint32_t polls_left;  /* for the end of the saga that runs `batch` */
    uint32_t audits_left; /* keys of the pool that are yet to be read whole */
    uint64_t put_off;     /* workload_attempts_put_off() when `batch` was sent */
    bool is_stopped;
};

static bool is_modelled(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_LUA) && kv_op_route(op) != KV_CMD_ROUTE_FAN_OUT;
}

static void take_new_keys(struct agreement *a)
{
    (void)snprintf(a->tag, sizeof a->tag, "#%u#", a->generation++);
    key_pool_draw(&a->pool, a->x, a->tag);
    a->grammar.key_count = a->pool.count;
    a->polls_left = a->audits_left = 0;
    model_clear(&a->model);
}

static bool is_upgraded(struct agreement *a)
{
    for (uint32_t node = 1; node <= cluster_size(a->x->cluster); node++) {
        const struct worker *w = cluster_worker(a->x->cluster, node);
        if (w != NULL && w->feature_level > a->model.feature) a->model.feature = w->feature_level;
    }
    return a->model.feature > workload_first_level(a->x);
}

/* ---- replies ---- */

static bool is_unknown(struct kv_slice reply)
{
    return reply_is_error_with(reply, "UNCERTAIN") || reply_is_error_with(reply, "(applied: yes)");
}

/* The stream commands that it sends have no BLOCK. */
static bool timed_out_in_outage(const struct agreement *a, enum kv_op op, struct kv_slice reply)
{
    return a->batch.way == BATCH_PLAIN && kv_op_has(op, KV_CMD_BLOCKS) && kv_op_group(op) != KV_CMD_GROUP_STREAM &&
           kv_slice_eq(reply, kv_str("*-1\r\n")) && workload_attempts_put_off(a->x) != a->put_off;
}

static void follow_commands(struct agreement *a, struct kv_slice replies)
{
    struct kv_slice rest = replies;
    for (uint32_t i = 0; i < a->batch.count; i++) {
        if (!is_unknown(reply_take(&rest))) continue;
        take_new_keys(a);
        return;
    }
    for (uint32_t i = 0; i < a->batch.count; i++) {
        struct kv_slice reply = reply_take(&replies);
        const struct grammar_command *c = &a->batch.commands[i];
        if (timed_out_in_outage(a, c->op, reply)) {
            a->audits_left = a->pool.count;
        } else if (!model_follow(&a->model, c, reply)) {
            if (is_upgraded(a)) take_new_keys(a);
            else workload_fail(a->x, "%s", a->model.why);
            return;
        }
        if (reply_is_error_with(reply, "(applied: no)")) a->audits_left = a->pool.count;
        a->x->checked++;
    }
}

static void follow_transaction(struct agreement *a, struct kv_slice replies)
{
    struct kv_slice last;
    struct resp_value header;
    do last = reply_take(&replies);
    while (replies.size > 0);
    if (is_unknown(last)) take_new_keys(a);
    else if (resp_next(&last, SIZE_MAX, &header) == KV_OK && header.type == RESP_ARRAY && !header.is_null)
        follow_commands(a, last);
    else a->audits_left = a->pool.count;
}

/* A saga's replies are not kept, but it is done only if every command succeeded. */
static void follow_saga(struct agreement *a, struct kv_slice marker_reply)
{
    bool is_done = kv_slice_eq(marker_reply, kv_str("$4\r\ndone\r\n"));
    if (!is_done && !kv_slice_eq(marker_reply, kv_str("$6\r\nundone\r\n"))) {
        if (--a->polls_left == 0) take_new_keys(a);
        return;
    }
    struct kv_buf reply = {0};
    for (const struct grammar_command *c = a->batch.commands; is_done && c < a->batch.commands + a->batch.count; c++) {
        kv_buf_clear(&reply);
        bool fails = !model_run_unlimited(&a->model, c, &reply) || reply_is_error_with(kv_buf_slice(&reply), "");
        if (fails && !is_upgraded(a))
            workload_fail(a->x, "a saga is done although its %s fails", kv_op_info(c->op)->name);
    }
    kv_buf_free(&reply);
    a->polls_left = 0;
    a->audits_left = a->pool.count;
    a->x->checked++;
}

static void pause_client(struct agreement *a, uint64_t ms)
{
    sim_after(a->x->sim, a->x->host, &a->next, KV_MS(ms));
}

static bool has_writes(const struct command_batch *b)
{
    for (uint32_t i = 0; i < b->count; i++)
        if (kv_op_info(b->commands[i].op)->kind == KV_OP_KIND_W) return true;
    return false;
}

static void on_reply(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct agreement *a = context;
    if (a->polls_left > 0) follow_saga(a, replies);
    else if (outcome == SIM_REDIS_UNKNOWN && has_writes(&a->batch)) take_new_keys(a);
    else if (outcome == SIM_REDIS_REPLIED && a->batch.way == BATCH_PLAIN) follow_commands(a, replies);
    else if (outcome == SIM_REDIS_REPLIED) follow_transaction(a, replies);
    bool waits = a->polls_left > 0 || outcome != SIM_REDIS_REPLIED;
    pause_client(a, waits ? SAGA_POLL_MS : 1 + workload_below(a->x, THINK_MS_MAX));
}

/* ---- requests ---- */

static void audit_key(struct agreement *a, struct kv_slice key, struct grammar_command *out)
{
    static const struct {
        const char *type;
        enum kv_op op;
        const char *form;
    } reads[] = {{"+list\r\n", KV_OP_LRANGE, "<k> 0 -1"},  {"+set\r\n", KV_OP_SMEMBERS, "<k>"},
                 {"+hash\r\n", KV_OP_HGETALL, "<k>"},      {"+zset\r\n", KV_OP_ZRANGE, "<k> 0 -1 WITHSCORES"},
                 {"+stream\r\n", KV_OP_XRANGE, "<k> - +"}, {NULL, KV_OP_GET, "<k>"}};
    struct kv_buf type = {0};
    size_t i = 0;
    (void)model_run(&a->model, KV_OP_TYPE, &key, 1, &type);
    while (reads[i].type != NULL && !kv_slice_eq(kv_buf_slice(&type), kv_str(reads[i].type))) i++;
    grammar_expand(&(struct grammar){.keys = &key, .key_count = 1}, reads[i].op, reads[i].form, out);
    kv_buf_free(&type);
}

static void plan_audit(struct agreement *a)
{
    struct command_batch *b = &a->batch;
    b->way = BATCH_PLAIN;
    for (b->count = 0; b->count < BATCH_COMMANDS_MAX && a->audits_left > 0; b->count++)
        audit_key(a, a->pool.keys[--a->audits_left], &b->commands[b->count]);
}

/* A mistake may put any word in the place of a key. */
static bool has_own_keys(const struct agreement *a, const struct grammar_command *c)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    for (uint32_t i = 0; i < keys.count; i++)
        if (memmem(kv_keys_at(&keys, i).data, kv_keys_at(&keys, i).size, a->tag, strlen(a->tag)) == NULL) return false;
    return true;
}

/* Arguments are checked by the rules of the highest level on some ways, and by those of the entry on others. */
static bool suits_level(const struct agreement *a, const struct grammar_command *c)
{
    struct kv_buf error = {0};
    bool suits = a->model.feature == COMMAND_FEATURE ||
                 (kv_op_feature(c->op) <= a->model.feature &&
                  exec_check(c->op, c->args, c->arg_count, UINT32_MAX, &error) == KV_OK);
    kv_buf_free(&error);
    return suits;
}

/* Adds and removes runs of one sorted set's members and reads it in between, so that reads skip deleted rows. */
static void plan_churn(struct agreement *a)
{
    enum { MEMBERS = 60 };
    char name[TAG_BYTES + 8], form[MEMBERS * 8 + 8];
    (void)snprintf(name, sizeof name, "churn%s", a->tag);
    struct kv_slice key = kv_str(name);
    struct grammar g = {.random = workload_below(a->x, UINT64_MAX), .keys = &key, .key_count = 1};
    struct command_batch *b = &a->batch;
    for (b->count = 0; b->count < BATCH_COMMANDS_MAX; b->count += 2) {
        bool adds = grammar_below(&g, 2) == 0;
        uint32_t first = grammar_below(&g, MEMBERS / 2), end = first + 1 + grammar_below(&g, MEMBERS / 2);
        size_t size = (size_t)snprintf(form, sizeof form, "<k>");
        for (uint32_t m = first; m < end; m += grammar_below(&g, 8) == 0 ? 2U : 1U)
            size += (size_t)(adds ? snprintf(form + size, sizeof form - size, " %u m%u", m, m)
                                  : snprintf(form + size, sizeof form - size, " m%u", m));
        grammar_expand(&g, adds ? KV_OP_ZADD : KV_OP_ZREM, form, &b->commands[b->count]);
        grammar_expand(&g, KV_OP_ZRANGE, "<k> 0 -1 [REV]", &b->commands[b->count + 1]);
    }
}

static void plan_commands(struct agreement *a)
{
    struct command_batch *b = &a->batch;
    bool is_saga = a->sagas < SAGAS_MAX && workload_below(a->x, 25) == 0;
    b->way = is_saga ? BATCH_SAGA : (enum batch_way)workload_below(a->x, BATCH_SAGA);
    b->count = 1 + (uint32_t)workload_below(a->x, BATCH_COMMANDS_MAX);
    if (workload_below(a->x, 5) == 0) {
        plan_churn(a);
        return;
    }
    for (struct grammar_command *c = b->commands; c < b->commands + b->count; c++) {
        do grammar_next(&a->grammar, c);
        while (!has_own_keys(a, c) || !suits_level(a, c));
    }
}

static void poll_saga(struct agreement *a)
{
    char command[TAG_BYTES + 8];
    (void)snprintf(command, sizeof command, "GET %s\n", a->marker);
    sim_redis_call(a->redis, command);
}

static void open_saga(struct agreement *a)
{
    (void)snprintf(a->marker, sizeof a->marker, "marker%u", a->sagas++);
    command_batch_open_saga(&a->batch, a->x, a->keyspace, kv_str(a->marker));
    a->polls_left = SAGA_POLLS;
    pause_client(a, SAGA_POLL_MS);
}

static void client_next(struct sim_event *event)
{
    struct agreement *a = container_of(event, struct agreement, next);
    struct workload_context *x = a->x;
    if (a->polls_left > 0) {
        poll_saga(a);
        return;
    }
    if (a->is_stopped && a->audits_left == 0) return;
    if (a->keyspace == 0) {
        a->keyspace = workload_keyspace(x, &a->wanted);
        pause_client(a, 300);
        return;
    }
    if (workload_below(x, 40) == 0) sim_redis_reconnect(a->redis);
    if (workload_below(x, 40) == 0) workload_reshape(x, a->keyspace, a->pool.keys[workload_below(x, a->pool.count)]);
    if (workload_below(x, 60) == 0) workload_check_rows(x, a->keyspace);
    if (a->audits_left > 0) plan_audit(a);
    else plan_commands(a);
    a->put_off = workload_attempts_put_off(x);
    if (a->batch.way == BATCH_SAGA) open_saga(a);
    else command_batch_send(&a->batch, x, a->redis);
}

static void *agreement_start(struct workload_context *x)
{
    struct agreement *a = calloc(1, sizeof *a);
    assert(a != NULL);
    a->x = x;
    a->wanted = key_pool_keyspace(x, "agreement");
    a->next.fire = client_next;
    a->redis = sim_redis_create(x, "agreement", on_reply, a);
    a->grammar = (struct grammar){.random = workload_below(x, UINT64_MAX),
                                  .keys = a->pool.keys,
                                  .family_length = 20U << workload_below(x, 3),
                                  .mistake_percent = 3,
                                  .is_repeatable = true,
                                  .accepts = is_modelled};
    model_init(&a->model, a->wanted.kind);
    a->model.feature = workload_first_level(x);
    take_new_keys(a);
    pause_client(a, 100);
    return a;
}

static void agreement_stop(void *state)
{
    ((struct agreement *)state)->is_stopped = true;
}

static bool agreement_is_idle(const void *state)
{
    const struct agreement *a = state;
    return !sim_redis_is_busy(a->redis) && a->polls_left == 0 && a->audits_left == 0 &&
           cluster_lock_rows(a->x->cluster, a->keyspace) == 0;
}

static void agreement_read_back(void *state)
{
    struct agreement *a = state;
    if (a->keyspace == 0) return;
    sim_redis_reconnect(a->redis);
    a->audits_left = a->pool.count;
    pause_client(a, 1);
}

static void agreement_check(void *state)
{
    struct agreement *a = state;
    if (a->keyspace != 0) workload_check_rows(a->x, a->keyspace);
}

static void agreement_destroy(void *state)
{
    struct agreement *a = state;
    sim_cancel(a->x->sim, &a->next);
    sim_redis_destroy(a->redis);
    command_batch_free(&a->batch);
    model_clear(&a->model);
    free(a);
}

const struct workload_plugin workload_agreement = {.start = agreement_start,
                                                   .stop = agreement_stop,
                                                   .is_idle = agreement_is_idle,
                                                   .read_back = agreement_read_back,
                                                   .check = agreement_check,
                                                   .destroy = agreement_destroy};
