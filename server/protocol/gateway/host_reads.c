#include <stdlib.h>

#include "server/commands/logged_read.h"
#include "server/core/feature.h"
#include "server/protocol/gateway/host_impl.h"
#include "server/replica/group/state.h"

/* A logged read (kv_request.is_logged) can fail where an ordinary one would not: on a full disk, in a standby, or if
 * its reply was lost. It is then repeated as an ordinary read, unless it might see a later write of its connection.
 * (1) The repeats start once all other requests of the connection have ended, so they overtake no write.
 * (2) The connection starts nothing else until they have ended. */
struct failed_read {
    struct failed_read *next;
    struct kv_request body;
    void *memory; /* of its arguments */
    struct kv_reply failure;
    char detail[160];
};

bool host_may_log_reads(struct gate *g)
{
    return !host_worker(g)->replicas->has_full;
}

/* A write that outlasts an election may take effect after the reads behind it, which must then be repeated. */
bool host_owner_has_others(const struct request *r)
{
    struct conn *c = r->owner;
    if (r->body.is_logged) return c->gate.pending > 1;
    if (c->gate.pending - c->logged.count > 1) return true;
    c->logged.doubted_end = c->logged.end;
    return false;
}

static bool has_failed(const struct conn *c, const struct request *r, const struct kv_reply *reply)
{
    if (r->owner_id < c->logged.doubted_end) return true;
    return reply->err == KV_OK ? reply->value.size == 0 : reply->applied != KV_APPLIED_YES;
}

static void keep_failure(struct failed_read *f, const struct kv_reply *reply)
{
    static const char lost[] = "the reply was lost with a leader, and a later write of the pipeline may have run";
    struct kv_slice detail = reply->err == KV_OK ? kv_str(lost) : reply->detail;
    if (detail.size > sizeof f->detail) detail.size = sizeof f->detail;
    if (detail.size > 0) memcpy(f->detail, detail.data, detail.size);
    f->failure = (struct kv_reply){.id = reply->id,
                                   .err = reply->err == KV_OK ? KV_UNAVAILABLE : reply->err,
                                   .phase = reply->phase,
                                   .partition = reply->partition,
                                   .node = reply->node,
                                   .leader = reply->leader,
                                   .detail = kv_slice(f->detail, detail.size)};
}

bool host_reads_keep(struct conn *c, struct request *r, const struct kv_reply *reply)
{
    struct kv_txn_command read = {r->body.op, r->body.args, r->body.arg_count};
    /* Without memory of its own it was refused at once, for its rights or its arguments. */
    bool is_kept = !c->dead && r->memory != NULL && has_failed(c, r, reply);
    struct failed_read *f = is_kept ? malloc(sizeof *f) : NULL;
    if (f == NULL) {
        if (is_kept) c->gate.closing = true; /* the reply may be wrong */
        c->logged.count--;
        return false;
    }
    if (r->stands && !r->body.is_pipelined) (void)logged_read_parse(r->body.args, r->body.arg_count, &read);
    f->body = (struct kv_request){
        .id = r->owner_id, .op = read.op, .args = read.args, .arg_count = read.arg_count, .keyspace = r->body.keyspace};
    f->memory = r->memory;
    r->memory = NULL;
    keep_failure(f, reply);
    f->next = c->logged.failed;
    c->logged.failed = f;
    c->logged.failed_count++;
    c->logged.is_repeating = true; /* (2) */
    conn_set_dirty(c);
    return true;
}

static struct failed_read *take(struct conn *c)
{
    struct failed_read *f = c->logged.failed;
    c->logged.failed = f->next;
    c->logged.count--;
    c->logged.failed_count--;
    host_uncount(c);
    return f;
}

static void failed_read_free(struct failed_read *f)
{
    free(f->memory);
    free(f);
}

void host_reads_repeat(struct conn *c)
{
    if (c->gate.pending > c->logged.failed_count) return; /* (1) */
    while (c->logged.failed != NULL) {
        struct failed_read *f = take(c);
        bool is_overtaken = f->body.id < c->logged.written_end && !MUTANT(logged_read_overtaken);
        c->gate.caller.is_counted = !is_overtaken; /* towards its user's rate */
        if (is_overtaken) host_reply(c, &f->failure);
        else host_resubmit(&c->gate, &f->body);
        failed_read_free(f);
    }
}

void host_reads_drop(struct conn *c)
{
    while (c->logged.failed != NULL) failed_read_free(take(c));
}
