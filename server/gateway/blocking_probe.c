#include "server/gateway/blocking_probe.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/gateway/blocking_command.h"

/* Keys are read one at a time, which takes no locks. An element that arrives behind the probe wakes the client. */
enum { SINGLE_KEYS_MAX = 16 }; /* more lists or sorted sets are probed by one EXISTS */

enum verdict {
    PROBE_GOES_ON,
    PROBE_EMPTY,
    PROBE_POP /* there is an element, or an error for the command itself to report */
};

struct probe {
    struct worker_job job;
    struct request *pop; /* NULL: it has ended */
    struct blocking_command command;
    uint32_t next;  /* of the keys */
    char after[48]; /* "(id": the last entry that the group got of that stream; "": not read yet */
    enum verdict verdict;
    bool is_open, is_starting; /* of its read */
};

static void probe_run(struct probe *p);

static void discard(struct worker_job *j)
{
    free(container_of(j, struct probe, job));
}

static struct request *detach(struct probe *p)
{
    struct request *r = p->pop;
    p->pop = NULL;
    r->children = NULL;
    r->state = REQUEST_NEW;
    r->deadline_ns = worker_event_now_ns(r->w) + r->w->config->resp_deadline;
    return r;
}

static void abandon(struct request *r)
{
    (void)detach(r->children);
}

static uint32_t batch_size(const struct probe *p)
{
    return !p->command.in_group && p->command.keys.count > SINGLE_KEYS_MAX ? p->command.keys.count : 1;
}

/* The reply of XINFO GROUPS is an array of flat maps. False: the group is not in it. */
static bool take_last_delivered(struct probe *p, struct kv_slice reply)
{
    struct resp_value label, value;
    bool is_ours = false;
    while (resp_next(&reply, SIZE_MAX, &label) == KV_OK) {
        if (label.type != RESP_BULK || resp_next(&reply, SIZE_MAX, &value) != KV_OK) continue;
        if (kv_slice_eq(label.text, kv_str("name"))) is_ours = kv_slice_eq(value.text, p->command.group);
        if (!is_ours || !kv_slice_eq(label.text, kv_str("last-delivered-id"))) continue;
        (void)snprintf(p->after, sizeof p->after, "(%.*s", (int)value.text.size, (const char *)value.text.data);
        return true;
    }
    return false;
}

static enum verdict judge(struct probe *p, struct kv_slice reply)
{
    struct resp_value count;
    if (p->command.in_group && p->after[0] == '\0') return take_last_delivered(p, reply) ? PROBE_GOES_ON : PROBE_POP;
    if (resp_next(&reply, SIZE_MAX, &count) != KV_OK || count.type == RESP_ERROR || count.number > 0) return PROBE_POP;
    p->after[0] = '\0';
    p->next += batch_size(p);
    return p->next < p->command.keys.count ? PROBE_GOES_ON : PROBE_EMPTY;
}

static void read_done(struct request *read, const struct kv_reply *reply)
{
    struct probe *p = read->owner;
    p->is_open = false;
    if (p->pop != NULL && (reply->err == KV_OK || (reply->value.size > 0 && reply->value.data[0] == '-'))) {
        p->verdict = judge(p, reply->value);
    } else if (p->pop != NULL) {
        struct kv_reply failure = *reply;
        failure.applied = KV_APPLIED_NO;
        request_finish(detach(p), &failure);
    }
    if (!p->is_starting) probe_run(p);
}

static void read_start(struct probe *p)
{
    struct request *read = request_make(p->pop->w);
    if (read == NULL) {
        request_fail(detach(p), KV_BUSY, "the node is over limit.queue");
        return;
    }
    const struct kv_slice *key = &p->pop->body.args[p->command.keys.first + p->next];
    struct kv_slice groups[] = {kv_str("GROUPS"), *key};
    struct kv_slice range[] = {*key, kv_str(p->after), kv_str("+"), kv_str("COUNT"), kv_str("1")};
    if (!p->command.in_group)
        read->body = (struct kv_request){.op = KV_OP_EXISTS, .args = key, .arg_count = batch_size(p)};
    else if (p->after[0] == '\0') read->body = (struct kv_request){.op = KV_OP_XINFO, .args = groups, .arg_count = 2};
    else read->body = (struct kv_request){.op = KV_OP_XRANGE, .args = range, .arg_count = 5};
    read->body.keyspace = p->pop->body.keyspace;
    read->internal = true;
    read->done = read_done;
    read->owner = p;
    p->is_open = p->is_starting = true;
    request_start(read);
    p->is_starting = false;
}

/* A loop, since a read may be answered at once. */
static void probe_run(struct probe *p)
{
    while (!p->is_open && p->pop != NULL && p->verdict == PROBE_GOES_ON) read_start(p);
    if (p->is_open) return;
    if (p->pop != NULL && p->verdict == PROBE_POP) request_reroute(detach(p));
    else if (p->pop != NULL) request_finish(detach(p), &(struct kv_reply){.value = kv_str("*-1\r\n")});
    worker_job_end(&p->job);
    free(p);
}

/* XREADGROUP with an id does not wait, and an AP keyspace refuses all of these commands. */
static bool answers_at_once(const struct request *r, const struct blocking_command *command)
{
    return command->reads_history || keyspaces_is_ap(r->w, r->body.keyspace);
}

/* False: the request needs no probe. */
static bool probe_start(struct request *r)
{
    r->is_probed = true;
    if (!request_own(r)) return true;
    struct blocking_command command = blocking_command_parse(&r->body);
    if (answers_at_once(r, &command)) return false;
    struct probe *p = malloc(sizeof *p);
    if (p == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return true;
    }
    *p = (struct probe){.job.discard = discard, .pop = r, .command = command};
    worker_job_begin(r->w, &p->job);
    r->state = REQUEST_FANNED;
    r->children = p;
    r->abandon = abandon;
    r->deadline_ns = UINT64_MAX; /* each read has its own */
    probe_run(p);
    return true;
}

bool blocking_probe(struct request *r)
{
    if (r->needs_client && !r->is_probed && probe_start(r)) return true;
    if (!request_is_orphan(r)) return false;
    request_fail(r, KV_CLOSED, "the connection is closing");
    return true;
}
