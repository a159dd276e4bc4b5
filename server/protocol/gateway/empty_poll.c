#include "server/protocol/gateway/empty_poll.h"

#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/protocol/resp/gate_resp.h"
#include "server/request/subrequest.h"

struct empty_poll {
    struct worker_job job;
    struct request *pop; /* NULL: it has ended */
};

static struct kv_keys keys_of(const struct request *r)
{
    return kv_op_key_args(kv_op_info(r->body.op), r->body.args, r->body.arg_count);
}

bool pop_spans_partitions(const struct request *r)
{
    struct kv_keys keys = keys_of(r);
    if (keys.count < 2 || keyspaces_is_ap(r->w, r->body.keyspace)) return false;
    const struct kv_key_rule *rule = &kv_key_rule_default;
    if (r->body.keyspace != KV_KEYSPACE_DEFAULT) {
        const struct kv_keyspace *k = keyspaces_find(r->w, r->body.keyspace);
        if (k == NULL) return false;
        rule = &k->rule;
    }
    struct partition *previous = NULL, *p = NULL;
    bool spans = false;
    for (uint32_t i = 0; i < keys.count; i++, previous = p) {
        if (request_partition_of(r->w, rule, kv_keys_at(&keys, i), &p) != KV_OK) return false;
        spans |= previous != NULL && p != previous;
    }
    return spans;
}

static void discard(struct worker_job *j)
{
    free(container_of(j, struct empty_poll, job));
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct empty_poll *)holder)->pop = NULL;
}

/* A pop may succeed where the read was refused, but not during an outage. */
static void read_done(struct request *read, const struct kv_reply *reply)
{
    struct empty_poll *p = read->owner;
    struct request *r = p->pop;
    if (r != NULL) request_abandon(r, p);
    worker_job_end(&p->job);
    free(p);
    if (r == NULL) return;
    struct kv_reply null = {.value = kv_str(kv_op_has(r->body.op, KV_CMD_MOVES) ? "_\r\n" : "*-1\r\n")};
    if (reply->err == KV_OK && kv_slice_eq(reply->value, kv_str(":0\r\n"))) request_conclude(r, &null);
    else if (resp_is_outage(reply->err)) request_fail(r, reply->err, NULL);
    else request_reroute(r);
}

bool empty_poll_start(struct request *r)
{
    if (!request_own(r)) return true;
    struct empty_poll *p = malloc(sizeof *p);
    struct kv_keys keys = keys_of(r);
    struct subrequest exists = {.op = KV_OP_EXISTS,
                                .args = &r->body.args[keys.first],
                                .arg_count = kv_op_has(r->body.op, KV_CMD_MOVES) ? 1 : keys.count,
                                .done = read_done,
                                .owner = p};
    struct request *read = p == NULL ? NULL : subrequest_make(r, exists);
    if (read == NULL) {
        free(p);
        return false;
    }
    *p = (struct empty_poll){.job.discard = discard, .pop = r};
    worker_job_begin(r->w, &p->job);
    r->phase = KV_PHASE_READ;
    request_suspend(r, p, abandon);
    read->internal = true;
    read->patient_ns = 0; /* The read does not wait for a failover. */
    if (request_own(read)) request_start(read);
    return true;
}
