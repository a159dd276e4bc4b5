#include "server/control/databases.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/request/request.h"

enum { POLL_MS = 10, POLLS_PER_ATTEMPT = 100 };

struct creation {
    struct worker_job job;
    struct request *asker; /* NULL: gave up waiting */
    char name[16];
    struct kv_buf wanted;
    struct kv_slice args[2];
};

static void poll_later(struct request *r)
{
    r->tries++;
    r->partition = UINT32_MAX;
    request_park(r, KV_MS(POLL_MS));
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    struct creation *c = holder;
    c->asker = NULL;
}

static void creation_free(struct creation *c)
{
    if (c != NULL) kv_buf_free(&c->wanted);
    free(c);
}

static void discard(struct worker_job *j)
{
    creation_free(container_of(j, struct creation, job));
}

/* A first refusal usually means that another connection was faster. If the keyspace still does not appear, the refusal
 * of the second attempt is passed on. */
static void created(struct request *child, const struct kv_reply *reply)
{
    struct creation *c = child->owner;
    struct request *r = c->asker;
    if (r != NULL) {
        struct kv_reply failure = *reply;
        request_resume(r, c);
        if (reply->err == KV_OK || (reply->err == KV_CONDITION && r->tries == 0)) poll_later(r);
        else request_finish(r, &failure);
    }
    worker_job_end(&c->job);
    creation_free(c);
}

static void create(struct request *r, const char *name)
{
    if (!request_own(r)) return;
    struct creation *c = calloc(1, sizeof *c);
    if (c != NULL) {
        (void)snprintf(c->name, sizeof c->name, "%s", name);
        kv_keyspace_encode(&(struct kv_keyspace){.name = kv_str(name), .kind = KV_KEY_HASH}, &c->wanted);
    }
    struct request *child = c == NULL || c->wanted.failed ? NULL : request_make(r->w);
    if (child == NULL) {
        creation_free(c);
        request_fail(r, KV_BUSY, NULL);
        return;
    }
    c->job.discard = discard;
    worker_job_begin(r->w, &c->job);
    c->asker = r;
    c->args[0] = kv_str(c->name);
    c->args[1] = kv_buf_slice(&c->wanted);
    request_suspend(r, c, abandon);
    child->done = created;
    child->owner = c;
    child->internal = true;
    child->body = (struct kv_request){.op = KV_OP_KSCREATE, .args = c->args, .arg_count = 2};
    request_start(child);
}

static void finish(struct request *r, uint32_t keyspace)
{
    char text[16];
    (void)snprintf(text, sizeof text, ":%u\r\n", keyspace);
    request_finish(r, &(struct kv_reply){.applied = KV_APPLIED_YES, .value = kv_str(text), .node = r->w->node_id});
}

enum route_choice databases_route(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    (void)rule, (void)out;
    uint64_t number;
    char name[16];
    if (!kv_parse_u64(r->body.args[0], &number) || number < 1 || number > KV_DATABASE_MAX) {
        request_fail(r, KV_BAD_ARGUMENT, "DB index is out of range");
        return ROUTE_TAKEN;
    }
    (void)snprintf(name, sizeof name, "db%u", (unsigned)number);
    const struct kv_keyspace *k = keyspaces_named(r->w, kv_str(name));
    if (k != NULL) finish(r, k->id);
    else if (r->tries % POLLS_PER_ATTEMPT == 0) create(r, name);
    else poll_later(r);
    return ROUTE_TAKEN;
}
