#include "server/control/databases.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/entry_rules.h"
#include "server/core/feature.h"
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
        else request_conclude(r, &failure);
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
    request_conclude(r, &(struct kv_reply){.applied = KV_APPLIED_YES, .value = kv_str(text), .node = r->w->node_id});
}

static void create_or_poll(struct request *r, const char *name)
{
    if (r->tries % POLLS_PER_ATTEMPT == 0) create(r, name);
    else poll_later(r);
}

static void ensure(struct request *r, uint64_t number, const char *name)
{
    const struct kv_keyspace *k = keyspaces_named(r->w, kv_str(name));
    if (number < 1 || number > KV_DATABASE_MAX) request_fail(r, KV_BAD_ARGUMENT, "DB index is out of range");
    else if (k != NULL) finish(r, k->id);
    else create_or_poll(r, name);
}

static bool is_use(const struct request *r, const char *use)
{
    return kv_slice_eq(r->body.args[1], kv_str(use));
}

static void refuse_right(struct request *r, const char *name)
{
    char why[96];
    (void)snprintf(why, sizeof why, "the user lacks the right %s on keyspace '%s'",
                   is_use(r, DATABASE_USE_WRITE) ? "write" : "read", name);
    request_refuse(r, KV_DENIED, why);
}

/* `number` is 0 for a name. */
static void look_up(struct request *r, uint32_t number, const char *name)
{
    if (!catalog_await(r)) return;
    const struct kv_keyspace *k =
        number != 0 ? keyspaces_of_database(r->w, number) : keyspaces_named(r->w, r->body.args[0]);
    bool writes = is_use(r, DATABASE_USE_WRITE);
    bool creates = writes || is_use(r, DATABASE_USE_READ);
    if (k != NULL) finish(r, k->id);
    else if (number == 0 || number > KV_DATABASE_MAX || is_use(r, DATABASE_USE_FIND)) finish(r, 0);
    else if (!request_may_use_database(r, number, writes)) refuse_right(r, name);
    else if (creates) create_or_poll(r, name);
    else finish(r, 0);
}

enum route_choice databases_route(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    (void)rule, (void)out;
    uint64_t number;
    char name[16];
    if (!kv_parse_u64(r->body.args[0], &number) || number > KV_DATABASE_NUMBER_MAX) number = 0;
    (void)snprintf(name, sizeof name, "db%u", (unsigned)number);
    if (r->body.arg_count == 1) ensure(r, number, name);
    else look_up(r, (uint32_t)number, name);
    return ROUTE_TAKEN;
}
