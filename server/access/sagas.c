#include <stdlib.h>

#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "server/access/access_impl.h"
#include "server/request/request.h"

/* A saga is a job that holds users' keys and values. Starting one needs the right write on the keyspace of every step,
 * and seeing one the right read there. What kind of job JOBSHOW names is known only from its reply. */

struct job_view {
    struct job_view *next;
    struct request *r;
    struct access_caller *caller;
    void (*done)(struct request *r, const struct kv_reply *reply);
};

/* False: it is no saga. Else *keyspace is the first one on which the caller lacks the right, or the last step's. */
static bool saga_keyspace(const struct worker *w, struct access_caller *caller, struct kv_slice encoded,
                          enum access_right right, uint32_t *keyspace)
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
        if (!access_allows(w, caller, *keyspace, right)) break;
    }
    kv_arena_free(&arena);
    return is_saga;
}

struct need saga_need(const struct worker *w, struct access_caller *caller, const struct kv_request *q)
{
    struct need need = {.scope = NEED_DATA, .right = RIGHT_WRITE};
    if (saga_keyspace(w, caller, q->args[1], RIGHT_WRITE, &need.keyspace) && need.keyspace != ACCESS_CLUSTER)
        return need;
    return (struct need){NEED_KEYSPACE, RIGHT_ADMIN, .keyspace = ACCESS_CLUSTER, .audit = AUDIT_ALWAYS};
}

static bool may_see(const struct worker *w, struct access_caller *caller, struct kv_slice value)
{
    struct resp_value job;
    uint32_t keyspace;
    if (resp_next(&value, SIZE_MAX, &job) != KV_OK || job.type != RESP_BULK) return true; /* an error */
    if (!saga_keyspace(w, caller, job.text, RIGHT_READ, &keyspace)) return access_may_monitor(w, caller);
    return access_allows(w, caller, keyspace, RIGHT_READ);
}

static void shown(struct request *r, const struct kv_reply *reply)
{
    struct job_view **link = &r->w->access->job_views;
    while ((*link)->r != r) link = &(*link)->next;
    struct job_view *view = *link;
    *link = view->next;
    struct kv_reply refusal = {.id = reply->id,
                               .err = KV_DENIED,
                               .node = r->w->node_id,
                               .detail = kv_str("the user lacks the right read on the keyspaces of that job")};
    bool is_allowed = reply->value.size == 0 || may_see(r->w, view->caller, reply->value);
    r->done = view->done;
    free(view);
    r->done(r, is_allowed ? reply : &refusal);
}

bool job_view_begin(struct request *r, struct access_caller *caller)
{
    struct access_state *a = r->w->access;
    struct job_view *view = malloc(sizeof *view);
    if (view == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return false;
    }
    *view = (struct job_view){.next = a->job_views, .r = r, .caller = caller, .done = r->done};
    a->job_views = view;
    r->done = shown;
    return true;
}

void job_views_free(struct access_state *a)
{
    for (struct job_view *next; a->job_views != NULL; a->job_views = next) {
        next = a->job_views->next;
        free(a->job_views);
    }
}
