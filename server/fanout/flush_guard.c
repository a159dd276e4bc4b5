#include "server/fanout/flush_guard.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/wire/database.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/request/request.h"
#include "server/request/subrequest.h"

enum { DETAIL_BYTES = 256 };

struct id_list {
    uint32_t ids[KV_DATABASE_MAX + 1], count;
};

/* A FLUSHALL of several databases: DBSIZE in each of `spared`, and then FLUSHDB in each of `doomed`. */
struct flush_all {
    struct worker_job job;
    struct request *parent; /* NULL: abandoned */
    struct id_list spared, doomed;
    const char *why_spared;
    uint64_t deadline_ns; /* that the client chose; 0: each part has its own */
    uint32_t open;
    bool may_have_deleted;
    enum kv_err err;
    char detail[DETAIL_BYTES];
};

static bool refuse_protected(struct request *r, const struct kv_keyspace *k)
{
    char why[DETAIL_BYTES];
    if (k == NULL || !k->is_protected) return false;
    (void)snprintf(why, sizeof why, EXEC_PROTECTED_FORMAT, (int)k->name.size, (const char *)k->name.data,
                   (int)k->name.size, (const char *)k->name.data);
    request_fail(r, KV_CONDITION, why);
    return true;
}

static void succeed(struct request *r)
{
    struct kv_slice value = kv_str(r->is_trial ? ":0\r\n" : "+OK\r\n");
    request_conclude(r, &(struct kv_reply){.applied = KV_APPLIED_YES, .value = value, .node = r->w->node_id});
}

/* ---- the parts of a FLUSHALL ---- */

static void discard(struct worker_job *job)
{
    free(container_of(job, struct flush_all, job));
}

static void abandon(struct request *r, void *holder)
{
    struct flush_all *f = holder;
    f->parent = NULL;
    request_doubt(r); /* its parts go on */
}

static void note_failure(struct flush_all *f, enum kv_err err, struct kv_slice detail)
{
    if (f->err != KV_OK) return;
    f->err = err;
    if (detail.size > 0) (void)snprintf(f->detail, sizeof f->detail, "%.*s", (int)detail.size, detail.data);
}

static void finish(struct flush_all *f)
{
    struct request *r = f->parent;
    if (r != NULL) {
        request_resume(r, f);
        if (f->may_have_deleted) request_doubt(r);
        if (f->err == KV_OK) succeed(r);
        else request_fail(r, f->err, f->detail[0] != '\0' ? f->detail : NULL);
    }
    worker_job_end(&f->job);
    discard(&f->job);
}

static void advance(struct flush_all *f);

static void part_done(struct request *part, const struct kv_reply *reply)
{
    struct flush_all *f = part->owner;
    if (part->is_write) f->may_have_deleted |= reply->err == KV_OK || reply->applied != KV_APPLIED_NO;
    if (reply->err != KV_OK && reply->err != KV_NO_KEYSPACE) note_failure(f, reply->err, reply->detail);
    if (reply->err == KV_OK && !part->is_write && !kv_slice_eq(reply->value, kv_str(":0\r\n")))
        note_failure(f, KV_CONDITION, kv_str(f->why_spared));
    if (--f->open == 0) advance(f);
}

static void part_send(struct flush_all *f, enum kv_op op, uint32_t keyspace)
{
    struct subrequest s = {
        .op = op, .deadline_ns = f->deadline_ns, .shares_key = kv_op_writes(op), .done = part_done, .owner = f};
    struct request *part = subrequest_make(f->parent, s);
    if (part == NULL) {
        note_failure(f, KV_BUSY, kv_str("the node is over limit.queue"));
        return;
    }
    part->body.keyspace = keyspace;
    part->catalog = CATALOG_CHECKED;
    f->open++;
    request_start(part);
}

/* Sends the next of the two rounds, or finishes. */
static void advance(struct flush_all *f)
{
    while (f->parent != NULL && f->err == KV_OK && f->spared.count + f->doomed.count > 0) {
        bool counts = f->spared.count > 0;
        struct id_list *round = counts ? &f->spared : &f->doomed;
        f->open = 1; /* a part may end inside the call */
        while (round->count > 0) part_send(f, counts ? KV_OP_DBSIZE : KV_OP_FLUSHDB, round->ids[--round->count]);
        if (--f->open > 0) return;
    }
    finish(f);
}

/* ---- choosing them ---- */

/* NULL: FLUSHALL flushes it. */
static const char *why_spared(const struct request *r, const struct kv_keyspace *other)
{
    if (r->is_trial)
        return "another database has keys, which a transaction or script cannot delete; next: FLUSHDB, or FLUSHALL "
               "outside it";
    if (!keyspaces_default(r->w)->allows_flushall)
        return "another database has keys, which FLUSHALL spared before kvd 0.4.0; next: FLUSHDB, or kvctl keyspace "
               "alter default --flushall allow";
    return other->mode == KV_MODE_AP ? "another database has keys in an AP keyspace, which cannot be flushed" : NULL;
}

/* False: the request has been refused. */
static bool add_other(struct flush_all *f, struct request *r, const struct kv_keyspace *other)
{
    const char *why = why_spared(r, other);
    if (why != NULL) {
        f->spared.ids[f->spared.count++] = other->id;
        f->why_spared = why;
        return true;
    }
    if (!request_may_use_database(r, kv_database_number(other->name), true)) {
        request_refuse(r, KV_DENIED, "FLUSHALL needs the right write on every database; next: FLUSHDB");
        return false;
    }
    f->doomed.ids[f->doomed.count++] = other->id;
    return !refuse_protected(r, other);
}

/* False: there is no other database. */
static bool flush_all(struct request *r)
{
    struct flush_all plan = {.job.discard = discard, .parent = r};
    for (uint32_t number = 0; number <= KV_DATABASE_MAX; number++) {
        const struct kv_keyspace *k = keyspaces_of_database(r->w, number);
        if (k != NULL && k->id != r->body.keyspace && kv_is_plain_database(k) && !add_other(&plan, r, k)) return true;
    }
    if (plan.spared.count + plan.doomed.count == 0) return false;
    if (!r->is_trial) plan.doomed.ids[plan.doomed.count++] = r->body.keyspace;
    if (!request_own(r)) return true;
    struct flush_all *f = malloc(sizeof *f);
    if (f == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return true;
    }
    *f = plan;
    f->deadline_ns = r->body.deadline_ms != 0 ? r->deadline_ns : 0;
    request_update_deadline(r, DEADLINE_WAIVED); /* its parts always answer in time */
    worker_job_begin(r->w, &f->job);
    request_suspend(r, f, abandon);
    advance(f);
    return true;
}

/* ---- any flush ---- */

static uint32_t keyspace_of(const struct kv_request *q)
{
    bool names_key = kv_op_route(q->op) == KV_CMD_ROUTE_ENCODED && q->arg_count > 0 && q->args[0].size >= 4;
    return names_key ? kv_key_keyspace(q->args[0]) : q->keyspace;
}

/* (1). False: the request waits, or has been refused. */
static bool knows_protection(struct request *r)
{
    if (r->catalog == CATALOG_CHECKED || r->body.hops > 0) return true;
    if (keyspaces_is_ap(r->w, r->body.keyspace)) return true; /* no flush runs there */
    return catalog_await(r);
}

static bool guard(struct request *r, bool is_flushall)
{
    struct worker *w = r->w;
    if (!keyspaces_are_known(w)) {
        request_absent(r);
        return true;
    }
    if (!knows_protection(r)) return true;
    const struct kv_keyspace *own = keyspaces_find(w, r->body.keyspace);
    if (own == NULL) return false; /* the router waits for it, or refuses */
    if (refuse_protected(r, own) || refuse_protected(r, keyspaces_find(w, keyspace_of(&r->body)))) return true;
    /* The cluster port has database 0 alone, and each node flushes its share. */
    bool is_of_all = is_flushall && !r->body.led_only && kv_is_plain_database(own);
    if (is_of_all && own->mode != KV_MODE_AP && (!catalog_await(r) || flush_all(r))) return true;
    if (!r->is_trial) return false;
    succeed(r);
    return true;
}

bool flush_guard(struct request *r)
{
    return guard(r, false);
}

bool flush_guard_all(struct request *r)
{
    return guard(r, true);
}
