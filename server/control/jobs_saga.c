#include <inttypes.h>
#include <stdio.h>

#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/txn/txn_plan.h"
#include "server/control/jobs_impl.h"
#include "server/core/feature.h"
#include "server/replica/group/group.h"
#include "server/request/access/access.h"
#include "server/request/request.h"

/* Runs sagas (client/wire/saga.h). The job's row says which transaction comes next. The runner sends it, and records
 * its outcome in the row under the next revision. Invariants:
 * (1) The transaction of a revision has an idempotency key of its own. Whoever sends it, and however late, it has one
 *     outcome, so a new runner simply sends it again.
 * (2) A transaction counts as failed only once that failure is recorded under its key, or it can never run.
 * (3) A step is sent only while the saga's user may write its keyspace. Compensations need no right, or a revocation
 *     would leave the saga half done. */
enum { TRIES = 3, TRY_PAUSE_MS = 200 }; /* of a compensation, before the saga is stuck */

static bool is_compensating(const struct kv_job *j)
{
    return j->result != 0;
}

static void put_failure(struct kv_slice value, enum kv_err err, char *out, size_t size)
{
    struct resp_value v = {0};
    if (err == KV_ROLLED_BACK) (void)resp_next(&value, SIZE_MAX, &v); /* the array's header */
    (void)resp_next(&value, SIZE_MAX, &v);
    int64_t number = v.number + 1;
    if (err == KV_CONDITION) (void)snprintf(out, size, "condition %" PRId64 " does not hold", number);
    else if (resp_next(&value, SIZE_MAX, &v) != KV_OK || v.type != RESP_ERROR)
        (void)snprintf(out, size, "operation %" PRId64 " failed", number);
    else (void)snprintf(out, size, "operation %" PRId64 ": %.*s", number, (int)v.text.size, (const char *)v.text.data);
}

static void outcome_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    (void)jobs;
    struct saga_run *s = &run->saga;
    bool is_refused = reply->err == KV_TOO_BIG || reply->err == KV_BAD_ARGUMENT || reply->err == KV_KEY_REUSED ||
                      reply->err == KV_VOIDED;
    if (reply->err == KV_OK) {
        s->outcome = SAGA_APPLIED;
    } else if (reply->err == KV_CONDITION || reply->err == KV_ROLLED_BACK) {
        s->outcome = SAGA_FAILED;
        if (!s->closes) put_failure(reply->value, reply->err, s->failure, sizeof s->failure);
    } else if (!is_refused) {
        return;
    } else if (s->closes) {
        s->outcome = SAGA_FAILED; /* its first key is invalid */
    } else {
        s->closes = true; /* an earlier sending may have met other data */
        memcpy(s->failure, run->note, sizeof s->failure);
    }
    run->again_ns = 0;
}

/* To close a revision, the runner sends a condition that cannot hold under the same key. The reply is the outcome of
 * the real transaction if that came first, and otherwise a failure that keeps it from ever running (2). */
static void send_transaction(struct jobs *jobs, struct run *run, const struct kv_job *j, uint32_t keyspace,
                             struct kv_slice transaction)
{
    struct kv_txn_body body;
    if (kv_txn_decode(transaction, &jobs->arena, &body) != KV_OK) return; /* checked when it was opened: memory */
    struct kv_txn_condition never = {.key = kv_txn_first_key(&body), .version = {UINT32_MAX, UINT64_MAX}};
    if (run->saga.closes) body = (struct kv_txn_body){.conditions = &never, .condition_count = 1};
    char key[80], text[KV_SAGA_ORIGIN_BYTES];
    struct kv_slice origin = kv_saga_origin(j, text);
    (void)snprintf(key, sizeof key, "%.*s/%" PRIu64, (int)origin.size, (const char *)origin.data, j->revision);
    body.flags = KV_TXN_ROLLBACK;
    body.idempotency_key = body.fingerprint = kv_str(key);
    body.retention_ms = KV_TXN_RETENTION_MS_MAX;
    struct kv_buf bytes = {0};
    kv_txn_encode(&body, &bytes);
    struct kv_slice args[] = {never.key, kv_buf_slice(&bytes)};
    if (!bytes.failed)
        jobs_ask(
            jobs, run,
            &(struct jobs_ask){
                .op = KV_OP_TXN, .args = args, .arg_count = 2, .keyspace = keyspace, .take = outcome_take, .saga = j});
    kv_buf_free(&bytes);
}

static void record(struct jobs *jobs, struct run *run, const struct kv_job *j, const struct kv_saga_step *step)
{
    char text[KV_JOB_TEXT_BYTES_MAX + KV_NAME_BYTES_MAX + 16];
    (void)snprintf(text, sizeof text, "%s %.*s: %s", is_compensating(j) ? "undo" : "step", (int)step->name.size,
                   (const char *)step->name.data, run->saga.failure);
    struct kv_job next = *j;
    next.revision++;
    next.fence = run->fence;
    next.state = KV_JOB_RUNNING;
    next.error = KV_OK;
    next.note = kv_str("");
    if (run->saga.outcome == SAGA_APPLIED) {
        next.done = is_compensating(j) ? j->done - 1 : j->done + 1;
    } else if (!is_compensating(j)) {
        next.result = (uint32_t)j->done + 1;
        next.reason = kv_str(text);
    } else {
        next.error = KV_CONDITION;
        next.note = kv_str(text);
        if (run->saga.failures + 1 >= TRIES) next.state = KV_JOB_PAUSED;
    }
    if (next.done == next.total) next.state = KV_JOB_DONE;
    if (is_compensating(&next) && next.done == 0) {
        next.state = j->state == KV_JOB_CANCELLING ? KV_JOB_CANCELLED : KV_JOB_FAILED;
        next.error = KV_CONDITION;
        next.note = next.reason;
    }
    if (next.state != KV_JOB_RUNNING)
        JOURNAL(jobs->w->journal, main, INFO, "saga", "job=%" PRIu64 " state=%s", j->id, kv_saga_state_text(&next));
    jobs_say(jobs, run, &next);
}

static void begin_revision(struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    bool goes_on = j->error != KV_OK && run->saga.outcome == SAGA_FAILED && run->saga.failures + 1 < TRIES;
    uint32_t failures = goes_on ? run->saga.failures + 1 : 0;
    run->saga = (struct saga_run){.revision = j->revision, .failures = failures};
    run->again_ns = now_ns + KV_MS(TRY_PAUSE_MS) * failures;
}

void jobs_drive_saga(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    struct saga_run *s = &run->saga;
    struct kv_saga saga;
    if (s->revision != j->revision) begin_revision(run, j, now_ns);
    if (j->state == KV_JOB_PAUSED || now_ns < run->again_ns) return;
    if (kv_saga_decode(j->saga, &jobs->arena, &saga) != KV_OK) return;
    assert(is_compensating(j) ? j->done > 0 && j->done <= saga.step_count : j->done < saga.step_count);
    const struct kv_saga_step *step = &saga.steps[is_compensating(j) ? j->done - 1 : j->done];
    uint32_t keyspace = keyspaces_current_id(jobs->w, step->keyspace);
    bool is_dropped = keyspaces_is_gone(jobs->w, keyspace);
    if (is_compensating(j)) {
        if (is_dropped || step->compensation.size == 0) s->outcome = SAGA_APPLIED; /* nothing to undo */
    } else if (is_dropped && s->outcome == SAGA_UNKNOWN) {
        s->outcome = SAGA_FAILED;
        (void)snprintf(s->failure, sizeof s->failure, "its keyspace was dropped");
    } else if (j->state == KV_JOB_CANCELLING && s->outcome == SAGA_UNKNOWN && !s->closes) {
        s->closes = true;
        (void)snprintf(s->failure, sizeof s->failure, "cancelled");
    } else if (s->outcome == SAGA_UNKNOWN && !s->closes && !run->asks) {
        const char *why = access_saga_step(jobs->w, j->before, step);
        s->closes = why != NULL; /* an earlier sending may still be under way */
        if (why != NULL) (void)snprintf(s->failure, sizeof s->failure, "%s", why);
    }
    if (s->outcome != SAGA_UNKNOWN) {
        record(jobs, run, j, step);
        return;
    }
    if (run->err != KV_OK && j->error == KV_OK) jobs_step(jobs, run, j, j->done, j->total, "steps", run->note);
    if (!run->asks) send_transaction(jobs, run, j, keyspace, is_compensating(j) ? step->compensation : step->action);
}

/* ---- admission ---- */

static enum kv_err check_transaction(const struct worker *w, const struct kv_keyspace *k, struct kv_slice transaction,
                                     char *why, size_t size)
{
    struct kv_arena arena = {0};
    struct kv_txn_body body = {0};
    struct txn_plan plan;
    (void)kv_txn_decode(transaction, &arena, &body); /* the plan says what is wrong */
    struct kv_slice args[] = {kv_txn_first_key(&body), transaction};
    enum kv_err err = txn_plan_make(&plan, &k->rule, &(struct kv_txn_command){KV_OP_TXN, args, 2});
    (void)snprintf(why, size, "%s", plan.error);
    if (err == KV_OK && plan.feature > feature_level(w)) {
        (void)snprintf(why, size, "%s", FEATURE_REFUSAL);
        err = KV_VERSION;
    }
    txn_plan_free(&plan);
    kv_arena_free(&arena);
    return err == KV_NO_MEMORY ? KV_BUSY : err;
}

static enum kv_err check_step(const struct worker *w, const struct kv_saga_step *step, char *why, size_t size)
{
    const struct kv_keyspace *k = keyspaces_current(w, step->keyspace);
    if (k == NULL || k->mode == KV_MODE_AP) {
        (void)snprintf(why, size, k == NULL ? "its keyspace does not exist" : "an AP keyspace has no transactions");
        return KV_BAD_ARGUMENT;
    }
    enum kv_err err = check_transaction(w, k, step->action, why, size);
    return err != KV_OK || step->compensation.size == 0 ? err : check_transaction(w, k, step->compensation, why, size);
}

/* The leader of partition 0 knows all keyspaces, so it refuses a bad step before the first one runs. */
static bool refuse_steps(struct request *r, struct kv_arena *arena)
{
    const struct group *g = worker_group(r->w, KV_PARTITION_SYSTEM);
    struct kv_job j;
    struct kv_saga saga;
    if (g == NULL || !group_leads(g)) return false;
    if (!group_has_caught_up(g)) {
        request_park(r, KV_MS(10));
        return true;
    }
    if (kv_job_decode(r->body.args[1], arena, &j) != KV_OK || kv_saga_decode(j.saga, arena, &saga) != KV_OK)
        return false; /* the command refuses it */
    for (const struct kv_saga_step *step = saga.steps; step < saga.steps + saga.step_count; step++) {
        char why[JOBS_NOTE_BYTES], text[sizeof why + KV_NAME_BYTES_MAX + 16];
        enum kv_err err = check_step(r->w, step, why, sizeof why);
        if (err == KV_OK) continue;
        (void)snprintf(text, sizeof text, "step %.*s: %s", (int)step->name.size, (const char *)step->name.data, why);
        request_fail(r, err, text);
        return true;
    }
    return false;
}

bool jobs_refuse_saga(struct request *r)
{
    if (!kv_slice_eq(r->body.args[0], kv_str(kv_job_kind_text(KV_JOB_SAGA)))) return false;
    struct kv_arena arena = {0};
    bool is_taken = refuse_steps(r, &arena);
    kv_arena_free(&arena);
    return is_taken;
}
