#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"

/* One line of the node's log for each administrative action, with who asked for it and how it ended. These lines are
 * exempt from the log's rate limit, except for operations that tools repeat many times a second. */

enum { ACTION_BYTES = 400, WORD_BYTES_MAX = 64 };

struct audit {
    struct worker_job job;
    struct request_observer observer;
    enum need_audit when;
    char user[KV_NAME_BYTES_MAX + 1], action[ACTION_BYTES];
    struct env_addr peer;
};

static bool is_plain(struct kv_slice word)
{
    for (size_t i = 0; i < word.size; i++)
        if (word.data[i] < ' ' || word.data[i] > '~' || word.data[i] == '"' || word.data[i] == '\\') return false;
    return word.size <= WORD_BYTES_MAX;
}

static void append_word(char action[ACTION_BYTES], struct kv_slice word)
{
    size_t used = strlen(action);
    const char *space = used == 0 ? "" : " ";
    if (word.size > 0 && word.data[0] == '$') (void)snprintf(action + used, ACTION_BYTES - used, "%s(password)", space);
    else if (word.size == 0 || !is_plain(word))
        (void)snprintf(action + used, ACTION_BYTES - used, "%s(%zu bytes)", space, word.size);
    else (void)snprintf(action + used, ACTION_BYTES - used, "%s%.*s", space, (int)word.size, (const char *)word.data);
}

static void write_line(struct worker *w, const struct audit *a, const char *result)
{
    static thread_local struct journal_site sampled;
    struct journal_site unlimited = {0};
    if (!journal_on(w->journal, JOURNAL_admin, JOURNAL_INFO)) return;
    journal_line(w->journal, a->when == AUDIT_SAMPLED ? &sampled : &unlimited, JOURNAL_admin, JOURNAL_INFO, "audit",
                 "user=%s peer=%s:%u action=\"%s\" result=%s", a->user, a->peer.host, a->peer.port, a->action, result);
}

static struct audit audit_make(struct audit_actor actor)
{
    struct audit a = {.peer = *actor.peer};
    memcpy(a.user, actor.caller->name, sizeof a.user);
    return a;
}

static void discard(struct worker_job *job)
{
    free(container_of(job, struct audit, job));
}

/* Any other word may be a password, even one that lacks its sign. */
static bool is_public_rule(struct kv_slice word)
{
    static const char *const keywords[] = {"on",          "off",         "nopass",        "reset",
                                           "resetpass",   "resetkeys",   "resetchannels", "allkeys",
                                           "allchannels", "allcommands", "nocommands",    "clearselectors"};
    for (size_t i = 0; i < sizeof keywords / sizeof keywords[0]; i++)
        if (acl_word_is(word, keywords[i])) return true;
    return word.size > 0 && memchr("+-~%&(", word.data[0], 6) != nullptr &&
           memchr(word.data, '>', word.size) == nullptr;
}

/* The arguments of a transaction are users' data, and stay out of the log. */
static void describe(struct audit *a, const struct request *r)
{
    const struct kv_request *q = &r->body;
    const struct kv_keyspace *k = keyspaces_find(r->w, q->keyspace == 0 ? KV_KEYSPACE_DEFAULT : q->keyspace);
    struct kv_slice name = kv_str(kv_op_info(q->op)->name);
    if (a->when == AUDIT_FLUSH) {
        append_word(a->action, kv_str(kv_op_info(r->command->flush)->name));
        if (k != NULL) append_word(a->action, k->name);
        append_word(a->action, kv_str("in"));
        append_word(a->action, name);
        return;
    }
    append_word(a->action, name);
    if (k != NULL && need_of(q).scope == NEED_DATA) append_word(a->action, k->name);
    bool has_rules = need_changes_users(q) && kv_slice_eq(q->args[0], kv_str(ACCESS_SET_USER));
    for (uint32_t i = 0; i < q->arg_count && i < ACTION_BYTES / 2; i++)
        append_word(a->action, has_rules && i >= 2 && !is_public_rule(q->args[i]) ? kv_str("$") : q->args[i]);
}

static void ended(struct request_observer *o, struct request *r, struct kv_reply *reply)
{
    struct audit *a = container_of(o, struct audit, observer);
    /* A client that is sent to the leader asks again there. */
    bool is_redirect = reply->err == KV_NOT_LEADER || reply->err == KV_WRONG_SHARD;
    bool has_flush = a->when == AUDIT_FLUSH && r->command->flush != KV_OP_NONE;
    if (has_flush) describe(a, r);
    if ((a->when != AUDIT_FLUSH || has_flush) && (!is_redirect || reply->applied != KV_APPLIED_NO))
        write_line(r->w, a, reply->applied == KV_APPLIED_MAYBE ? "UNCERTAIN" : kv_err_name(reply->err));
    worker_job_end(&a->job);
    free(a);
}

bool audit_request(struct request *r, struct audit_actor actor, enum need_audit when)
{
    struct audit made = audit_make(actor), *a = malloc(sizeof *a);
    made.when = when;
    if (when != AUDIT_FLUSH) describe(&made, r);
    if (a == NULL) {
        if (when == AUDIT_FLUSH) request_fail(r, KV_BUSY, "out of memory");
        else write_line(r->w, &made, "STARTED");
        return when != AUDIT_FLUSH;
    }
    *a = made;
    a->job.discard = discard;
    worker_job_begin(r->w, &a->job);
    request_observe(r, &a->observer, ended);
    return true;
}

void audit_words(struct worker *w, struct audit_actor actor, const struct kv_slice *words, uint32_t count)
{
    struct audit a = audit_make(actor);
    for (uint32_t i = 0; i < count; i++) append_word(a.action, words[i]);
    write_line(w, &a, "STARTED");
}

void audit_denial(struct worker *w, struct audit_actor actor, struct kv_slice action, const char *why)
{
    char name[ACTION_BYTES] = "";
    append_word(name, action);
    JOURNAL(w->journal, admin, WARN, "denied", "user=%s peer=%s:%u action=\"%s\" why=\"%s\"",
            actor.caller->kind == CALLER_NOBODY ? "-" : actor.caller->name, actor.peer->host, actor.peer->port, name,
            why);
}
