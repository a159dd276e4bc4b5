#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "tests/sim/workloads/workload_plugin.h"

/* Sagas over two keyspaces. Step i of a saga appends its letter to the saga's journal in its keyspace, and to a copy in
 * another partition; its compensation appends the capital. Some sagas have a step that fails, some are cancelled, and
 * some have a compensation that fails until the client mends its cause and retries. Checked, on every replica: the
 * journals hold all steps, or the done steps and then their compensations in reverse, each exactly once.
 *
 * Some sagas have a user of their own, who loses its right while they run; no step may begin after that. Some get a
 * twin with the same idempotency key in a third keyspace, which must be a saga of its own. */
enum { CLIENTS = 2, SAGAS_MAX = 24, STEPS = 4, KEYSPACES = 2, NAME_BYTES = 24 };

struct saga {
    uint64_t id;          /* 0: not known to be open yet */
    uint32_t failing;     /* the step that fails; STEPS: none */
    uint32_t done_before; /* once it has ended: the steps that ran */
    bool sticks, cancels, has_ended;
    bool gives_up, is_abandoned; /* it is cancelled when stuck; its first step stays done */
    enum { HAS_NO_USER, ADDS_USER, OPENS_AS_USER, REVOKES, IS_REVOKED } user;
    uint64_t steps_max; /* that may run, given the revocation */
    bool wants_twin;
};

struct client {
    struct sagas *all;
    struct sim_event next;
    struct kv_call call;
    struct kv_buf bytes;
    struct kv_slice args[6];
    char text[NAME_BYTES];
    struct saga *saga; /* NULL: none is open */
    enum { SHOWS, MENDS, RETRIES } wants;
    bool is_busy;
    bool asks_twin; /* the open call is for the twin */
};

struct sagas {
    struct workload_context *x;
    struct kv_client *kv;
    uint32_t keyspaces[KEYSPACES + 1]; /* the last is for twins */
    struct client clients[CLIENTS];
    struct saga sagas[SAGAS_MAX];
    uint32_t count;
    bool is_stopped;
};

static struct kv_slice key_of(const struct sagas *all, const struct saga *s, char prefix, char out[NAME_BYTES])
{
    return kv_slice(out, (size_t)snprintf(out, NAME_BYTES, "%c%td", prefix, s - all->sagas));
}

static void encode_step(const struct sagas *all, const struct saga *s, uint32_t step, bool undoes, struct kv_buf *out)
{
    char names[3][NAME_BYTES], letter = (char)((undoes ? 'A' : 'a') + step);
    struct kv_slice journal[] = {key_of(all, s, 'a', names[0]), kv_slice(&letter, 1)};
    struct kv_slice copy[] = {key_of(all, s, 'z', names[1]), kv_slice(&letter, 1)};
    struct kv_txn_command commands[] = {{KV_OP_APPEND, journal, 2}, {KV_OP_APPEND, copy, 2}};
    struct kv_txn_condition gate = {.test = KV_TXN_EXISTS, .key = key_of(all, s, undoes ? 'g' : 'n', names[2])};
    bool is_gated = undoes ? s->sticks && step == 0 : step == s->failing;
    struct kv_txn_body body = {
        .conditions = &gate, .condition_count = is_gated, .commands = commands, .command_count = 2};
    kv_txn_encode(&body, out);
}

static void ask_open(struct client *c)
{
    struct kv_saga saga = {.step_count = STEPS};
    struct kv_buf parts[2 * STEPS + 1] = {0};
    for (size_t i = 0; i < STEPS; i++) {
        encode_step(c->all, c->saga, (uint32_t)i, false, &parts[2 * i]);
        encode_step(c->all, c->saga, (uint32_t)i, true, &parts[2 * i + 1]);
        saga.steps[i] = (struct kv_saga_step){kv_str("step"), c->all->keyspaces[i % KEYSPACES],
                                              kv_buf_slice(&parts[2 * i]), kv_buf_slice(&parts[2 * i + 1])};
    }
    if (c->asks_twin) {
        saga.step_count = 1;
        saga.steps[0].keyspace = c->all->keyspaces[KEYSPACES];
    }
    struct kv_buf *steps = &parts[sizeof parts / sizeof parts[0] - 1];
    kv_saga_encode(&saga, steps);
    struct kv_job j = {.kind = KV_JOB_SAGA, .key = key_of(c->all, c->saga, 'k', c->text), .saga = kv_buf_slice(steps)};
    char user[NAME_BYTES];
    if (c->saga->user >= OPENS_AS_USER) j.before = key_of(c->all, c->saga, 's', user);
    kv_buf_clear(&c->bytes);
    kv_job_encode(&j, &c->bytes);
    for (struct kv_buf *part = parts; part <= steps; part++) kv_buf_free(part);
    c->args[0] = kv_str("saga");
    c->args[1] = kv_buf_slice(&c->bytes);
    c->call = (struct kv_call){.op = KV_OP_JOBOPEN, .arg_count = 2};
}

static void ask_edit(struct client *c)
{
    bool adds = c->saga->user == ADDS_USER;
    uint32_t count = 0;
    c->args[count++] = kv_str(adds ? "add" : "revoke");
    c->args[count++] = key_of(c->all, c->saga, 's', c->text);
    if (adds) c->args[count++] = kv_str("-"); /* no password */
    if (adds) c->args[count++] = kv_str("-"); /* no key */
    c->args[count++] = kv_str("write");
    c->args[count++] = kv_str("*");
    c->call = (struct kv_call){.op = KV_OP_ACCESSEDIT, .arg_count = count};
}

static void take_edit(struct saga *s, enum kv_err err)
{
    if (s->user == ADDS_USER && (err == KV_OK || err == KV_CONDITION)) s->user = OPENS_AS_USER;
    else if (s->user == REVOKES && (err == KV_OK || err == KV_NOT_FOUND)) s->user = IS_REVOKED;
}

static void take_twin(struct client *c, const struct kv_result *result, struct kv_arena *arena)
{
    struct kv_job j;
    c->asks_twin = false;
    c->all->x->checked++;
    if (result->err == KV_KEY_REUSED) workload_fail(c->all->x, "a key holds beyond its keyspaces");
    if (result->err == KV_OK && kv_job_decode(result->value, arena, &j) == KV_OK && j.id == c->saga->id)
        workload_fail(c->all->x, "saga %" PRIu64 " was taken for its twin", j.id);
}

static void ask_next(struct client *c)
{
    struct saga *s = c->saga;
    c->args[0] = kv_slice(c->text, (size_t)snprintf(c->text, sizeof c->text, "%" PRIu64, s->id));
    c->args[1] = kv_str(s->cancels ? "cancel" : "resume");
    c->call = (struct kv_call){.op = KV_OP_JOBSET, .arg_count = 2};
    if (s->id == 0) {
        c->args[0] = kv_str("saga");
        c->call = (struct kv_call){.op = KV_OP_JOBLIST, .arg_count = 1};
    } else if (s->cancels) {
        s->cancels = false;
    } else if (c->wants == MENDS) {
        c->args[0] = key_of(c->all, s, 'g', c->text);
        c->call.op = KV_OP_SET;
    } else if (c->wants == SHOWS) {
        c->call = (struct kv_call){.op = KV_OP_JOBSHOW, .arg_count = 1};
    }
}

static void take_job(struct client *c, const struct kv_job *j)
{
    struct saga *s = c->saga;
    bool has_user = j->before.size > 0;
    if (s->id == 0) s->steps_max = has_user && j->result == 0 ? j->done + 1 : STEPS; /* one may be under way */
    s->id = j->id;
    if (kv_saga_is_stuck(j)) {
        if (!s->sticks) workload_fail(c->all->x, "saga %" PRIu64 " is stuck without a cause", j->id);
        if (s->gives_up) s->cancels = true;
        else c->wants = MENDS;
    }
    if (!kv_job_has_ended(j)) return;
    s->has_ended = true;
    s->is_abandoned = kv_saga_is_abandoned(j);
    if (s->is_abandoned && (!s->sticks || j->done != 1))
        workload_fail(c->all->x, "saga %" PRIu64 " was abandoned with %" PRIu64 " steps done", j->id, j->done);
    s->done_before = j->state == KV_JOB_DONE ? STEPS : j->result - (j->result > 0);
    bool was_cancelled = j->state == KV_JOB_CANCELLED || kv_slice_eq(j->reason, kv_str("step step: cancelled"));
    bool was_refused = has_user && j->reason.size > 0 && memmem(j->reason.data, j->reason.size, "lacks", 5) != NULL;
    if (s->done_before > s->steps_max)
        workload_fail(c->all->x, "saga %" PRIu64 " ran a step after its user's revocation", j->id);
    if (was_cancelled || was_refused ? s->done_before > s->failing : s->done_before != s->failing)
        workload_fail(c->all->x, "saga %" PRIu64 " ran %u steps, not %u", j->id, s->done_before, s->failing);
    c->saga = NULL;
}

/* Its idempotency key is its user's, so the client finds it in the list. */
static void take_list(struct client *c, struct kv_slice list, struct kv_arena *arena)
{
    struct resp_value v;
    struct kv_job j;
    char user[NAME_BYTES];
    while (c->saga != NULL && resp_next(&list, SIZE_MAX, &v) == KV_OK)
        if (v.type == RESP_BULK && kv_job_decode(v.text, arena, &j) == KV_OK &&
            kv_slice_eq(j.before, key_of(c->all, c->saga, 's', user)))
            take_job(c, &j);
}

static void pause_client(struct client *c, uint64_t ms)
{
    sim_after(c->all->x->sim, c->all->x->host, &c->next, KV_MS(ms));
}

static void call_done(struct kv_call *call)
{
    struct client *c = call->context;
    struct kv_arena arena = {0};
    struct kv_job j;
    c->is_busy = false;
    c->wants = call->op == KV_OP_SET && call->result.err == KV_OK ? RETRIES : SHOWS;
    if (call->result.err == KV_KEY_REUSED && !c->asks_twin)
        workload_fail(c->all->x, "the same saga was taken for another");
    if (c->asks_twin) take_twin(c, &call->result, &arena);
    else if (call->op == KV_OP_ACCESSEDIT) take_edit(c->saga, call->result.err);
    else if (call->op == KV_OP_JOBLIST && call->result.err == KV_OK) take_list(c, call->result.value, &arena);
    else if (call->op != KV_OP_SET && call->result.err == KV_OK &&
             kv_job_decode(call->result.value, &arena, &j) == KV_OK)
        take_job(c, &j);
    kv_arena_free(&arena);
    pause_client(c, 1 + workload_below(c->all->x, 150));
}

static bool connect_all(struct sagas *all)
{
    struct kv_slice split = kv_str("m");
    static const char *const names[KEYSPACES + 1] = {"saga0", "saga1", "saga2"};
    for (uint32_t i = 0; i <= KEYSPACES; i++) {
        struct kv_keyspace wanted = {.name = kv_str(names[i]), .kind = KV_KEY_RANGE};
        wanted.splits = &split;
        wanted.split_count = i == 1; /* one keyspace needs two-phase commit, the others do not */
        wanted.partitions = wanted.split_count + 1;
        if (all->keyspaces[i] == 0) all->keyspaces[i] = workload_keyspace(all->x, &wanted);
        if (all->keyspaces[i] == 0) return false;
    }
    struct kv_client_options o = {.env = sim_host_env(all->x->host), .keyspace = all->keyspaces[0], .timeout_ms = 2000};
    for (; o.seed_count < cluster_size(all->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(all->x->cluster, &o.identity);
    return kv_client_create(&o, &all->kv) == KV_OK;
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct sagas *all = c->all;
    if (c->saga == NULL && (all->is_stopped || all->count == SAGAS_MAX)) return;
    if (all->kv == NULL && !connect_all(all)) {
        pause_client(c, 400);
        return;
    }
    if (c->saga == NULL) {
        c->saga = &all->sagas[all->count++];
        c->saga->failing = workload_below(all->x, 3) == 0 ? STEPS : (uint32_t)workload_below(all->x, STEPS);
        c->saga->sticks = workload_below(all->x, 5) == 0;
        c->saga->gives_up = workload_below(all->x, 2) == 0;
        c->saga->cancels = workload_below(all->x, 5) == 0;
        c->saga->user = workload_below(all->x, 3) == 0 ? ADDS_USER : HAS_NO_USER;
        c->saga->wants_twin = workload_below(all->x, 3) == 0;
    }
    if (c->saga->user >= OPENS_AS_USER && c->saga->id == 0) { /* as a gateway would, until it is seen */
        ask_open(c);
        workload_ask(all->x, KV_OP_JOBOPEN, c->args, 2);
    }
    if (c->saga->user == OPENS_AS_USER) {
        c->saga->user = REVOKES;
        pause_client(c, 1 + workload_below(all->x, 60));
        return;
    }
    if (workload_below(all->x, 40) == 0) workload_reshape(all->x, all->keyspaces[1], kv_str("z"));
    c->asks_twin = c->saga->id != 0 && c->saga->wants_twin;
    if (c->asks_twin) c->saga->wants_twin = false;
    if (c->saga->user == ADDS_USER || c->saga->user == REVOKES) ask_edit(c);
    else if (c->asks_twin || (c->saga->id == 0 && c->saga->user == HAS_NO_USER)) ask_open(c);
    else ask_next(c);
    c->call.args = c->args;
    c->call.done = call_done;
    c->call.context = c;
    c->is_busy = true;
    kv_client_call(all->kv, &c->call);
}

static void *sagas_start(struct workload_context *x)
{
    struct sagas *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        all->clients[i] = (struct client){.all = all, .next.fire = client_next};
        pause_client(&all->clients[i], 100 * (uint64_t)i);
    }
    return all;
}

static void sagas_stop(void *state)
{
    ((struct sagas *)state)->is_stopped = true;
}

static bool sagas_are_idle(const void *state)
{
    const struct sagas *all = state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        if (all->clients[i].saga != NULL) return false;
    return true;
}

static void check_journals(struct sagas *all, const struct saga *s, uint32_t keyspace)
{
    char expected[2 * STEPS + 1] = "", key[NAME_BYTES];
    size_t size = 0;
    for (uint32_t i = keyspace; i < s->done_before; i += KEYSPACES) expected[size++] = (char)('a' + i);
    size_t kept = s->is_abandoned && keyspace == 0;
    for (size_t i = size; i > kept && s->done_before < STEPS; i--)
        expected[size++] = (char)(expected[i - 1] - 'a' + 'A');
    for (const char *prefix = "az"; *prefix != '\0'; prefix++) {
        (void)key_of(all, s, *prefix, key);
        workload_check_replicas(all->x, all->keyspaces[keyspace], key, size == 0 ? NULL : expected);
        all->x->checked++;
    }
}

static void sagas_check(void *state)
{
    struct sagas *all = state;
    for (const struct saga *s = all->sagas; s < all->sagas + all->count; s++) {
        assert(s->has_ended);
        for (uint32_t keyspace = 0; keyspace < KEYSPACES; keyspace++) check_journals(all, s, keyspace);
    }
}

static void client_closed(void *context)
{
    ((struct sagas *)context)->kv = NULL;
}

static void sagas_destroy(void *state)
{
    struct sagas *all = state;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        sim_cancel(all->x->sim, &c->next);
        if (c->is_busy) kv_client_cancel(all->kv, &c->call);
        kv_buf_free(&c->bytes);
    }
    if (all->kv != NULL) kv_client_close(all->kv, client_closed, all);
    while (all->kv != NULL && sim_step(all->x->sim)) continue;
    free(all);
}

const struct workload_plugin workload_saga = {.start = sagas_start,
                                              .stop = sagas_stop,
                                              .is_idle = sagas_are_idle,
                                              .check = sagas_check,
                                              .destroy = sagas_destroy};
