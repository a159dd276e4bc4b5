#include <assert.h>

#include "client/wire/saga.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"

/* A saga is a job that holds users' keys and values. Starting one needs the right write on the keyspace of every step,
 * and so does each step when it is due. The user's rules are checked at the same times. A compensation runs even after
 * its user is gone, when the keys that a script reaches could not be checked. So with rules it must hold no script. */

static const struct env_addr no_peer = {"-", 0};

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
        if (!admission_require(a, &need, NULL, true) ||
            !rules_permit_transaction(a, keyspace, saga->steps[i].action, true) ||
            !rules_permit_transaction(a, keyspace, saga->steps[i].compensation, false))
            return false;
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

const char *access_saga_step(struct worker *w, struct kv_slice user, const struct kv_saga_step *step)
{
    struct access_caller caller = {.kind = CALLER_SAGA};
    struct kv_slice action = kv_str("saga step");
    struct kv_reply refusal;
    if (user.size == 0) return NULL;
    assert(user.size < sizeof caller.name);
    memcpy(caller.name, user.data, user.size);
    struct admission a = {.w = w, .actor = {&caller, &no_peer}, .refusal = &refusal};
    struct need need = {NEED_KEYSPACE, RIGHT_WRITE, .keyspace = step->keyspace};
    bool is_allowed = admission_require(&a, &need, &action, false) &&
                      rules_permit_transaction(&a, step->keyspace, step->action, true);
    return is_allowed ? NULL : (const char *)refusal.detail.data;
}

void access_saga_start(struct request *r, const struct kv_job *saga)
{
    struct kv_slice user = saga->before;
    struct access_caller caller = {.kind = CALLER_SAGA, .name = "-"};
    assert(user.size < sizeof caller.name);
    if (user.size > 0) memcpy(caller.name, user.data, user.size);
    bool compensates = saga->result != 0;
    client_command_begin(r)->ticket = compensates ? 0 : access_ticket(r->w, &caller);
    r->command->peer = &no_peer;
    if (audit_request(r, (struct audit_actor){&caller, &no_peer}, AUDIT_FLUSH)) request_start(r);
}
