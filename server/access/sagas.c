#include <assert.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "server/access/access_impl.h"
#include "server/request/request.h"

/* A saga is a job that holds users' keys and values. Starting one needs the right write on the keyspace of every step,
 * and so does each step when it is due. Seeing one needs the right read there. What kind of job JOBSHOW names is known
 * only from its reply. */

/* ---- running ---- */

/* The job names its user, in place of whatever the client put there. A key from a file has none. */
static void start_as(struct request *r, const struct access_caller *caller, struct kv_job *job)
{
    struct kv_buf bytes = {0};
    assert(r->memory == NULL); /* its arguments are still borrowed */
    job->before = kv_str(caller_is_user(r->w, caller) ? caller->name : "");
    kv_job_encode(job, &bytes);
    struct kv_slice args[] = {r->body.args[0], kv_buf_slice(&bytes)};
    r->body.args = args;
    if (bytes.failed) request_fail(r, KV_BUSY, "out of memory");
    else request_start(r);
    kv_buf_free(&bytes);
}

static bool admit_steps(struct admission *a, const struct kv_saga *saga)
{
    for (uint32_t i = 0; i < saga->step_count; i++) {
        uint32_t keyspace = saga->steps[i].keyspace;
        struct need need = {keyspace == ACCESS_CLUSTER ? NEED_KEYSPACE : NEED_DATA, RIGHT_WRITE, .keyspace = keyspace};
        if (!admission_require(a, &need, NULL, true)) return false;
    }
    return limits_charge(a);
}

bool saga_admit(struct request *r, struct audit_actor actor)
{
    struct kv_arena arena;
    struct kv_job job;
    struct kv_saga saga;
    struct kv_reply refusal;
    struct admission a = {.w = r->w, .actor = actor, .op = r->body.op, .refusal = &refusal};
    kv_arena_init(&arena, KV_REQUEST_ARENA_BYTES);
    bool is_saga = kv_job_decode(r->body.args[1], &arena, &job) == KV_OK && job.kind == KV_JOB_SAGA &&
                   kv_saga_decode(job.saga, &arena, &saga) == KV_OK;
    if (is_saga && admit_steps(&a, &saga)) start_as(r, actor.caller, &job);
    else if (is_saga) request_finish(r, &refusal);
    kv_arena_free(&arena);
    return is_saga;
}

const char *access_saga_step(struct worker *w, struct kv_slice user, uint32_t keyspace)
{
    static const struct env_addr no_peer = {"-", 0};
    struct access_caller caller = {.kind = CALLER_SAGA};
    struct kv_slice action = kv_str("saga step");
    struct kv_reply refusal;
    if (user.size == 0) return NULL;
    assert(user.size < sizeof caller.name);
    memcpy(caller.name, user.data, user.size);
    struct admission a = {.w = w, .actor = {&caller, &no_peer}, .refusal = &refusal};
    struct need need = {NEED_KEYSPACE, RIGHT_WRITE, .keyspace = keyspace};
    return admission_require(&a, &need, &action, false) ? NULL : (const char *)refusal.detail.data;
}

/* ---- looking ---- */

struct job_view {
    struct worker_job job;
    struct request_observer observer;
    struct access_caller *caller;
};

/* False: it is no saga. Else *keyspace is the first one that the caller may not read, or the last step's. */
static bool saga_keyspace(const struct worker *w, struct access_caller *caller, struct kv_slice encoded,
                          uint32_t *keyspace)
{
    struct kv_arena arena;
    struct kv_job job;
    struct kv_saga saga;
    kv_arena_init(&arena, KV_REQUEST_ARENA_BYTES);
    bool is_job = kv_job_decode(encoded, &arena, &job) == KV_OK, is_saga = !is_job || job.kind == KV_JOB_SAGA;
    *keyspace = ACCESS_CLUSTER; /* for one that does not parse */
    bool has_steps = is_job && is_saga && kv_saga_decode(job.saga, &arena, &saga) == KV_OK;
    for (uint32_t i = 0; has_steps && i < saga.step_count; i++) {
        *keyspace = saga.steps[i].keyspace;
        if (!access_allows(w, caller, *keyspace, RIGHT_READ)) break;
    }
    kv_arena_free(&arena);
    return is_saga;
}

static bool may_see(const struct worker *w, struct access_caller *caller, struct kv_slice value)
{
    struct resp_value job;
    uint32_t keyspace;
    if (resp_next(&value, SIZE_MAX, &job) != KV_OK || job.type != RESP_BULK) return true; /* an error */
    if (!saga_keyspace(w, caller, job.text, &keyspace)) return access_may_monitor(w, caller);
    return access_allows(w, caller, keyspace, RIGHT_READ);
}

static void discard(struct worker_job *job)
{
    free(container_of(job, struct job_view, job));
}

static void shown(struct request_observer *o, struct request *r, struct kv_reply *reply)
{
    struct job_view *view = container_of(o, struct job_view, observer);
    struct kv_reply refusal = {.id = reply->id,
                               .err = KV_DENIED,
                               .node = r->w->node_id,
                               .detail = kv_str("the user lacks the right read on the keyspaces of that job")};
    if (reply->value.size > 0 && !may_see(r->w, view->caller, reply->value)) *reply = refusal;
    worker_job_end(&view->job);
    free(view);
}

bool job_view_begin(struct request *r, struct access_caller *caller)
{
    struct job_view *view = malloc(sizeof *view);
    if (view == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return false;
    }
    *view = (struct job_view){.job.discard = discard, .caller = caller};
    worker_job_begin(r->w, &view->job);
    request_observe(r, &view->observer, shown);
    return true;
}
