#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/bootstrap.h"
#include "server/cluster/keyspaces.h"
#include "server/core/feature.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"

/* The one place where a client's command is allowed or refused.
 *
 * An empty node cannot know whether its cluster has passwords. Peers send the table before their first heartbeat, so
 * it does know once it has learned the feature level. Until then the requests of anonymous clients wait here. */

struct held {
    struct held *next;
    struct request *r; /* NULL: it has ended */
    const struct env_addr *peer;
    struct access_caller *caller;
    uint64_t deadline_ns;
};

static const char *explain(const struct worker *w, const struct access_caller *caller, const struct need *need,
                           bool hides_name)
{
    char *why = w->access->why;
    const char *user = caller->name, *right = access_right_text(need->right);
    const struct kv_keyspace *k = keyspaces_current(w, need->keyspace);
    struct kv_slice name = need->scope == NEED_NAMED ? need->name : k != NULL ? k->name : kv_str("");
    if (!access_is_current(w, caller))
        return caller->kind == CALLER_SAGA ? "the user who started it was removed"
                                           : "the connection is not authenticated, or its user was changed or removed";
    if (need->scope == NEED_MONITOR)
        (void)snprintf(why, ACCESS_WHY_BYTES,
                       "user '%s' may not see the cluster's status; next: kvctl user grant %s read '*'", user, user);
    else if (hides_name)
        (void)snprintf(why, ACCESS_WHY_BYTES, "user '%s' lacks the right %s on this keyspace", user, right);
    else if (!kv_name_is_valid(name))
        (void)snprintf(why, ACCESS_WHY_BYTES, "user '%s' lacks the right %s on all keyspaces ('*')", user, right);
    else
        (void)snprintf(why, ACCESS_WHY_BYTES, "user '%s' lacks the right %s on keyspace '%.*s'", user, right,
                       (int)name.size, (const char *)name.data);
    return why;
}

bool access_allows_on_node(const struct worker *w, struct access_caller *caller, enum access_right right)
{
    return access_allows(w, caller, ACCESS_CLUSTER, right) || caller_is_of_file(w, caller);
}

static bool is_allowed(const struct worker *w, struct access_caller *caller, const struct need *need)
{
    char name[KV_NAME_BYTES_MAX + 1] = ACCESS_ALL;
    switch (need->scope) {
    case NEED_SAGA: return false; /* saga_admit() asks for each step */
    case NEED_NOTHING: return access_is_current(w, caller);
    case NEED_MONITOR: return access_may_monitor(w, caller);
    case NEED_DATA:
    case NEED_KEYSPACE: return access_allows(w, caller, need->keyspace, need->right);
    case NEED_NODE: return access_allows_on_node(w, caller, need->right);
    case NEED_EVENTS: return access_allows(w, caller, ACCESS_CLUSTER, RIGHT_ADMIN) || access_may_add_events(w, caller);
    case NEED_NAMED:
        if (need->name.data != NULL && kv_name_is_valid(need->name))
            (void)snprintf(name, sizeof name, "%.*s", (int)need->name.size, (const char *)need->name.data);
        return caller_right_named(w, caller, name) >= need->right;
    }
    return false;
}

static struct kv_reply refusal_of(const struct worker *w, enum kv_err err, const char *why)
{
    return (struct kv_reply){.err = err, .applied = KV_APPLIED_NO, .node = w->node_id, .detail = kv_str(why)};
}

static void refuse(struct request *r, enum kv_err err, const char *why)
{
    struct kv_reply reply = refusal_of(r->w, err, why);
    request_finish(r, &reply);
}

static struct kv_slice op_name(enum kv_op op)
{
    const struct kv_op_info *info = kv_op_info(op);
    return kv_str(info == NULL ? "?" : info->name);
}

static struct kv_reply deny(struct worker *w, struct audit_actor actor, const struct need *need, struct kv_slice action)
{
    const struct kv_keyspace *k = need->scope == NEED_DATA ? keyspaces_current(w, need->keyspace) : NULL;
    if (need->scope == NEED_DATA && k == NULL)
        return keyspaces_is_gone(w, need->keyspace)
                   ? refusal_of(w, KV_NO_KEYSPACE, "it was dropped")
                   : refusal_of(w, KV_LOADING, "this node has not heard of the keyspace yet");
    if (caller_is_distrusted(w, actor.caller)) /* Another node may well admit the client. */
        return refusal_of(w, KV_UNAVAILABLE,
                          "this node has been cut off for longer than access.trust_time, and no longer trusts its copy "
                          "of the rights; next: ask another node, or use a key from this node's client.keys");
    audit_denial(w, actor, action, explain(w, actor.caller, need, false));
    /* The client may have given an id or a number, and learns no name that it may not list. */
    bool is_by_id = need->scope == NEED_DATA || need->scope == NEED_KEYSPACE;
    bool hides_name = is_by_id && need->keyspace != ACCESS_CLUSTER &&
                      keyspaces_first_id(w, need->keyspace) != KV_KEYSPACE_DEFAULT &&
                      !access_allows(w, actor.caller, need->keyspace, RIGHT_READ);
    return refusal_of(w, KV_DENIED, explain(w, actor.caller, need, hides_name));
}

bool admission_require(struct admission *a, const struct need *need, const struct kv_slice *action, bool counts)
{
    if (!is_allowed(a->w, a->actor.caller, need)) {
        *a->refusal = deny(a->w, a->actor, need, action != NULL ? *action : op_name(a->op));
        return false;
    }
    if (counts && need->scope == NEED_DATA && a->actor.caller->limit_count > 0) limits_collect(a);
    return true;
}

/* Which databases exist is known only later, so the request takes its client's rights on all sixteen along. */
static void note_database_rights(struct request *r, const struct access_caller *caller)
{
    for (uint32_t number = 0; number <= KV_DATABASE_MAX; number++) {
        char name[16] = "default";
        if (number != 0) (void)snprintf(name, sizeof name, "db%u", number);
        enum access_right right = caller_right_named(r->w, caller, name);
        r->command->denied.read |= (uint16_t)((right < RIGHT_READ) << number);
        r->command->denied.write |= (uint16_t)((right < RIGHT_WRITE) << number);
    }
}

static void admit(struct request *r, struct audit_actor actor, bool counts, bool is_judged)
{
    (void)client_command_begin(r);
    struct need need = need_of(&r->body);
    struct kv_reply refusal;
    struct admission a = {.w = r->w, .actor = actor, .op = r->body.op, .refusal = &refusal};
    if (kv_op_right(r->body.op) == KV_CMD_RIGHT_NODE) {
        refuse(r, KV_DENIED, "only a node asks that, for itself");
        return;
    }
    if (need.scope == NEED_SAGA) {
        if (saga_admit(r, actor)) return;
        need = (struct need){NEED_KEYSPACE, RIGHT_ADMIN, .keyspace = ACCESS_CLUSTER, .audit = AUDIT_ALWAYS};
    }
    /* Only a caller who may not write pays for decoding a transaction. */
    if (r->body.op == KV_OP_TXN && !is_allowed(r->w, actor.caller, &need) && need_is_read_only(&r->body))
        need.right = RIGHT_READ;
    if (!admission_require(&a, &need, NULL, counts) ||
        (!is_judged && !access_permits(r->w, actor.caller, actor.peer, &r->body, &refusal)) || !limits_charge(&a)) {
        request_finish(r, &refusal);
        return;
    }
    if (r->body.op == KV_OP_FLUSHALL || r->body.op == KV_OP_KVDATABASE) note_database_rights(r, actor.caller);
    if (kv_op_route(r->body.op) == KV_CMD_ROUTE_TXN) { /* the caller's last lookup was of its keyspace */
        r->command->rights.keyspace = (uint8_t)actor.caller->right;
        r->command->rights.cluster = (uint8_t)caller_right_named(r->w, actor.caller, ACCESS_ALL);
        r->command->ticket = access_ticket(r->w, actor.caller);
        r->command->peer = actor.peer;
    }
    if (!access_view_begin(r, actor.caller)) return;
    if (need.audit != AUDIT_NEVER && !audit_request(r, actor, need.audit)) return;
    if (r->body.op == KV_OP_TXN) owner_start(r, actor.caller);
    else if (need_changes_users(&r->body)) set_user_start(r, actor.caller);
    else request_start(r);
}

bool access_admit(struct worker *w, struct access_caller *caller, const struct env_addr *peer,
                  const struct access_demand *demands, uint32_t count, struct kv_reply *refusal)
{
    struct admission a = {.w = w, .actor = {caller, peer}, .refusal = refusal};
    for (const struct access_demand *d = demands; d < demands + count; d++) {
        assert(d->word_count > 0);
        struct need need = {NEED_DATA, d->right, .keyspace = d->keyspace};
        if (d->keyspace == ACCESS_CLUSTER) need.scope = d->is_about_node ? NEED_NODE : NEED_KEYSPACE;
        if (!admission_require(&a, &need, &d->words[0], d->counts)) return false;
    }
    if (!limits_charge(&a)) return false;
    for (const struct access_demand *d = demands; d < demands + count; d++)
        if (d->is_audited) audit_words(w, a.actor, d->words, d->word_count);
    return true;
}

/* ---- before the node knows its cluster ---- */

/* A stopping node ends the requests that are open. */
static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct held *)holder)->r = NULL;
}

static void hold(struct request *r, struct access_caller *caller, const struct env_addr *peer)
{
    struct access_state *a = r->w->access;
    if (!request_own(r)) return;
    struct held *h = malloc(sizeof *h);
    if (h == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    uint64_t wait_ns = r->body.deadline_ms != 0 ? KV_MS(r->body.deadline_ms) : r->w->config->resp_deadline;
    *h = (struct held){.r = r, .caller = caller, .peer = peer};
    h->deadline_ns = env_now_ns(r->w->env) + wait_ns;
    request_update_deadline(r, DEADLINE_WAIVED);
    request_suspend(r, h, abandon);
    *(a->held == NULL ? &a->held : a->held_end) = h;
    a->held_end = &h->next;
}

void admit_tick(struct access_state *a, uint64_t now_ns)
{
    bool is_known = feature_is_known(a->w);
    while (a->held != NULL && (is_known || a->held->r == NULL || a->held->deadline_ns <= now_ns)) {
        struct held h = *a->held;
        if (h.r != NULL) request_resume(h.r, a->held);
        free(a->held);
        a->held = h.next;
        if (h.r == NULL) continue;
        /* The gateway did not have the rules when the request arrived, so they are checked now. */
        if (is_known) admit(h.r, (struct audit_actor){h.caller, h.peer}, true, false);
        else refuse(h.r, KV_NO_LEADER, bootstrap_advice(a->w));
    }
}

void admit_free(struct access_state *a)
{
    for (struct held *next; a->held != NULL; a->held = next) {
        next = a->held->next;
        free(a->held);
    }
}

void access_start(struct request *r, struct access_caller *caller, const struct env_addr *peer)
{
    struct worker *w = r->w;
    bool counts = !caller->is_counted, is_judged = caller->is_judged || caller->is_always_judged;
    caller->is_counted = caller->is_judged = false;
    if (caller->kind == CALLER_NODE) {
        request_start(r);
    } else if (caller->kind == CALLER_ANONYMOUS && !feature_is_known(w) && need_of(&r->body).scope != NEED_MONITOR) {
        hold(r, caller, peer);
    } else {
        if (w->access->held != NULL && feature_is_known(w)) admit_tick(w->access, 0); /* they came first */
        admit(r, (struct audit_actor){caller, peer}, counts, is_judged);
    }
}
