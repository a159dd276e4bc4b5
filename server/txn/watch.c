#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/core/feature.h"
#include "server/core/limits.h"
#include "server/request/subrequest.h"
#include "server/txn/commit/member.h"
#include "server/txn/txn.h"

/* TXWATCH returns for each key a condition that holds until the key is written or expires. That takes one read, which
 * brings the key's version, or its token if it is missing (missing_keys.h). Below level 7 a missing key gets a
 * placeholder instead, by a log entry (TXMARK).
 *
 * The condition also fails once a field of the key has expired. So fields that have expired before are removed first,
 * as they would abort the transaction for no reason. */
struct watch {
    struct worker_job job;
    struct request *request; /* NULL: answered */
    uint32_t open;
    struct kv_txn_condition conditions[];
};

static void discard(struct worker_job *job)
{
    free(container_of(job, struct watch, job));
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct watch *)holder)->request = NULL;
}

static void reply_with(struct watch *watch, struct kv_reply reply)
{
    struct request *r = watch->request;
    watch->request = NULL;
    request_resume(r, watch);
    request_finish(r, &reply);
}

static void reply_conditions(struct watch *watch)
{
    struct kv_buf value = {0};
    uint32_t count = watch->request->body.arg_count;
    resp_put_array(&value, 3 * (size_t)count);
    for (uint32_t i = 0; i < count; i++) {
        resp_put_integer(&value, watch->conditions[i].test);
        resp_put_integer(&value, watch->conditions[i].version.epoch);
        resp_put_integer(&value, (int64_t)watch->conditions[i].version.index);
    }
    reply_with(watch,
               value.failed ? (struct kv_reply){.err = KV_BUSY} : (struct kv_reply){.value = kv_buf_slice(&value)});
    kv_buf_free(&value);
}

static void release(struct watch *watch)
{
    if (--watch->open > 0) return;
    if (watch->request != NULL) reply_conditions(watch);
    worker_job_end(&watch->job);
    free(watch);
}

static void ask(struct watch *watch, enum kv_op op, uint32_t key);

static void take(struct watch *watch, const struct request *asked, struct kv_reply reply)
{
    uint32_t key = (uint32_t)asked->owner_id;
    bool exists = kv_slice_eq(reply.value, kv_str(":1\r\n"));
    bool is_removal = asked->is_write && !kv_op_has(asked->body.op, KV_CMD_ADDS);
    bool has_due_fields = reply.err == KV_OK && kv_slice_eq(reply.value, kv_str(":2\r\n"));
    bool has_removed = watch->conditions[key].test == KV_TXN_EXISTS;
    exists |= has_due_fields;
    if (is_removal) { /* if it failed, the transaction is only more likely to abort */
        watch->conditions[key].test = KV_TXN_EXISTS;
        ask(watch, KV_OP_TXPEEK, key);
    } else if (has_due_fields && !has_removed) {
        ask(watch, KV_OP_KVEXPIRE, key);
    } else if (reply.err != KV_OK || (!exists && !kv_slice_eq(reply.value, kv_str(":0\r\n")))) {
        if (reply.err == KV_OK) reply.err = KV_BAD_ARGUMENT; /* the value is a Redis error */
        reply.applied = KV_APPLIED_NO;
        reply_with(watch, reply);
    } else if (!exists && !asked->is_write && feature_level(asked->w) < FEATURE_LEVEL_TOP) {
        ask(watch, KV_OP_TXMARK, key);
    } else {
        watch->conditions[key].test = exists ? KV_TXN_VERSION : KV_TXN_PLACEHOLDER;
        watch->conditions[key].version = reply.version;
    }
}

static void answered(struct request *asked, const struct kv_reply *reply)
{
    struct watch *watch = asked->owner;
    if (watch->request != NULL) take(watch, asked, *reply);
    release(watch);
}

static void ask(struct watch *watch, enum kv_op op, uint32_t key)
{
    const struct kv_request *parent = &watch->request->body;
    struct subrequest s = {.op = op,
                           .args = &parent->args[key],
                           .arg_count = 1,
                           .deadline_ns = parent->deadline_ms != 0 ? watch->request->deadline_ns : 0,
                           .done = answered,
                           .owner = watch,
                           .owner_id = key};
    struct request *r = subrequest_make(watch->request, s);
    if (r == NULL) {
        reply_with(watch, (struct kv_reply){.err = KV_BUSY, .detail = kv_str("the node is over limit.queue")});
        return;
    }
    watch->open++;
    request_start(r);
}

void txn_watch_start(struct request *r)
{
    uint32_t count = r->body.arg_count;
    if (count > server_limits.txn_keys) {
        txn_refuse(r, KV_TOO_BIG, "more keys than a transaction can have");
        return;
    }
    if (!request_own(r)) return;
    struct watch *watch = calloc(1, sizeof *watch + count * sizeof watch->conditions[0]);
    if (watch == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    watch->job.discard = discard;
    watch->request = r;
    watch->open = 1;
    worker_job_begin(r->w, &watch->job);
    request_suspend(r, watch, abandon);
    for (uint32_t i = 0; i < count && watch->request != NULL; i++) ask(watch, KV_OP_TXPEEK, i);
    release(watch);
}
