#include "server/protocol/admin/quarantine_command.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "server/replica/group/quarantine.h"
#include "server/request/node_command.h"

struct saving {
    struct worker_job job;
    struct disk_request io;
    struct worker *w;
    struct disk *disk;
    struct request *request; /* NULL: it has ended */
    struct void_record record;
    enum kv_err err;
    struct voids voids;
};

static void finish(struct request *r)
{
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_str("$2\r\nOK\r\n")};
    request_finish(r, &reply);
}

static void saving_discard(struct worker_job *j)
{
    free(container_of(j, struct saving, job));
}

static void saving_abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct saving *)holder)->request = NULL;
}

static void saving_run(struct disk_request *io)
{
    struct saving *s = container_of(io, struct saving, io);
    s->err = voids_write(&s->voids, s->disk);
}

static void saving_done(struct disk_request *io, enum kv_err err)
{
    struct saving *s = container_of(io, struct saving, io);
    struct quarantine *q = s->w->replicas->quarantine;
    struct group *g = worker_group(s->w, s->record.group);
    if (err == KV_OK) err = s->err;
    q->is_saving = false;
    if (err == KV_OK) {
        q->voids = s->voids;
        JOURNAL(s->w->journal, raft, WARN, s->record.state == VOID_VOIDED ? "void-decided" : "void-promised",
                "group=%u index=%" PRIu64, s->record.group, s->record.index);
        if (s->record.state == VOID_VOIDED && g != NULL && quarantine_index(g) == s->record.index)
            quarantine_release(g);
    }
    if (s->request != NULL) {
        request_resume(s->request, s);
        if (err == KV_OK) finish(s->request);
        else request_fail(s->request, err, "cannot write the file `voided`");
    }
    worker_turn(s->w);
    worker_job_end(&s->job);
    free(s);
}

static void forget_checkpointed(const struct worker *w, struct voids *v)
{
    for (uint32_t i = v->count; i-- > 0;) {
        const struct group *g = worker_group(w, v->at[i].group);
        if (g != NULL && g->checkpointed >= v->at[i].index) v->at[i] = v->at[--v->count];
    }
}

/* A promise binds from now on. The decision counts only once it is durable. */
static void save(struct request *r, struct void_record record)
{
    struct worker *w = r->w;
    struct quarantine *q = w->replicas->quarantine;
    if (!request_own(r)) return;
    struct saving *s = q->is_saving ? NULL : calloc(1, sizeof *s);
    if (s == NULL) {
        request_fail(r, KV_BUSY, "another step is being saved");
        return;
    }
    if (q->voids.count == VOIDS_MAX) forget_checkpointed(w, &q->voids);
    if (!voids_raise(&q->voids, (struct void_record){record.group, VOID_PROMISED, record.index})) {
        request_fail(r, KV_TOO_BIG, "this node keeps 1024 voided entries already");
        free(s);
        return;
    }
    s->job.discard = saving_discard;
    s->io = (struct disk_request){.run = saving_run, .done = saving_done, .lane = DISK_LANE_FILES};
    s->w = w;
    s->disk = w->o.disk;
    s->request = r;
    s->record = record;
    s->voids = q->voids;
    (void)voids_raise(&s->voids, record);
    q->is_saving = true;
    request_suspend(r, s, saving_abandon);
    worker_job_begin(w, &s->job);
    s->disk->ops->work(s->disk, &s->io);
}

/* The store also knows replicas that are not open, and those that a merge has absorbed. */
static bool has_passed(const struct worker *w, uint32_t group, uint64_t index)
{
    struct store_group stored;
    if (!store_group_get(w->store, group, &stored)) return false;
    return stored.applied >= index || stored.owed_index >= index || stored.absorbed != 0;
}

static void promise(struct request *r, uint32_t group, uint64_t index, bool only_checks)
{
    const struct group *g = worker_group(r->w, group);
    bool is_voided = voids_state(&r->w->replicas->quarantine->voids, group, index) == VOID_VOIDED;
    if (!is_voided && has_passed(r->w, group, index))
        request_fail(r, KV_CONFLICT,
                     "its replica has applied the entry; next: wait until the others are rebuilt from it");
    else if (g != NULL && g->installing) request_fail(r, KV_BUSY, "its replica installs a snapshot");
    else if (g != NULL && quarantine_index(g) == index && !quarantine_may_void((enum kv_op)g->quarantined_op))
        request_fail(r, KV_BAD_ARGUMENT, "only a client's entry can be voided; next: kvctl partition retry");
    else if (only_checks) finish(r);
    else save(r, (struct void_record){group, VOID_PROMISED, index});
}

static void retry(struct request *r, struct group *g, uint64_t index)
{
    if (g == NULL || quarantine_index(g) != index) {
        request_fail(r, KV_BAD_ARGUMENT, "no replica here is quarantined at that entry");
    } else if (voids_state(&r->w->replicas->quarantine->voids, g->id, index) == VOID_PROMISED) {
        request_fail(r, KV_CONFLICT, "it has promised to void the entry; next: kvctl partition void");
    } else {
        quarantine_release(g);
        finish(r);
    }
}

void quarantine_command_start(struct request *r)
{
    struct kv_slice step = r->body.args[1];
    uint64_t group, index;
    bool retries = kv_slice_eq(step, kv_str("RETRY")), checks = kv_slice_eq(step, kv_str("CHECK"));
    bool promises = kv_slice_eq(step, kv_str("PROMISE")), voids = kv_slice_eq(step, kv_str("VOID"));
    bool parses = kv_parse_u64(r->body.args[2], &group) && group <= INT32_MAX && kv_parse_u64(r->body.args[3], &index);
    if (!parses || index == 0 || !(retries || checks || promises || voids)) {
        request_fail(r, KV_BAD_ARGUMENT, "KVQUARANTINE 0 RETRY|CHECK|PROMISE|VOID partition index");
        return;
    }
    if (!request_check_reserved(r)) return;
    if (retries) retry(r, worker_group(r->w, (uint32_t)group), index);
    else if (!voids) promise(r, (uint32_t)group, index, checks);
    else if (voids_state(&r->w->replicas->quarantine->voids, (uint32_t)group, index) == VOID_NONE)
        request_fail(r, KV_CONFLICT, "this node has made no promise");
    else save(r, (struct void_record){(uint32_t)group, VOID_VOIDED, index});
}
