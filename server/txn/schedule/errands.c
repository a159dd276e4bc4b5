#include <stdio.h>
#include <stdlib.h>

#include "server/request/subrequest.h"
#include "server/txn/schedule/scheduler.h"

/* An errand gets something that a transaction needs before it joins a batch. The transaction holds no lock meanwhile,
 * and keeps no batch waiting. */
enum { EVAL_ERRANDS_MAX = 32 }; /* Further scripts that bring their source run without being stored. */

static void errand_ended(struct transaction *t)
{
    t->errands.is_open = false;
    txn_note_news(t->member.w);
}

/* ---- scripts ---- */

static void script_prepared(struct script_errand *e)
{
    errand_ended(container_of(e, struct transaction, errands.script));
}

bool errands_prepare_scripts(struct transaction *t)
{
    const struct txn_plan *plan = &t->member.plan;
    struct scripts *scripts = t->member.w->txn->scripts;
    if (t->errands.is_open) return false;
    while (plan->finds_keys && t->errands.command < plan->body.command_count) {
        const struct kv_txn_command *c = &plan->body.commands[t->errands.command++];
        bool is_allowed = t->errands.count < EVAL_ERRANDS_MAX || kv_op_has(c->op, KV_CMD_BY_SHA | KV_CMD_BY_NAME);
        if (!is_allowed || !script_needs_errand(scripts, c)) continue;
        t->errands.count++;
        t->errands.is_open = true;
        t->errands.script.done = script_prepared;
        script_errand_start(&t->errands.script, scripts, c);
        return false;
    }
    return true;
}

/* ---- permissions for flushes, and questions (commands/txn/txn_listing.h) ---- */

static void take_listing(struct txn_member *m, const struct kv_reply *reply)
{
    char why[256];
    enum kv_err err = reply->err == KV_OK ? txn_listings_fill(&m->listings, reply->value) : reply->err;
    if (err == KV_CONDITION) err = KV_BAD_ARGUMENT; /* EXEC would take a refused flush for a failed WATCH. */
    if ((reply->err == KV_TOO_BIG || reply->err == KV_CONDITION) && reply->detail.size > 0)
        (void)snprintf(why, sizeof why, "%.*s", (int)reply->detail.size, (const char *)reply->detail.data);
    else
        (void)snprintf(why, sizeof why, "transaction asks for more than %s of answers",
                       limit_text(server_limits.txn_read_bytes).text);
    if (err == KV_TOO_BIG || reply->err == KV_CONDITION) txn_member_refuse(m, err, why);
    else if (err == KV_NO_MEMORY) txn_member_fail(m, (struct kv_reply){.err = KV_BUSY});
    else if (err != KV_OK)
        txn_member_fail(m, (struct kv_reply){.err = err, .phase = reply->phase, .detail = reply->detail});
}

static void listed(struct request *r, const struct kv_reply *reply)
{
    struct transaction *t = r->owner;
    if (t->member.request != NULL) take_listing(&t->member, reply);
    errand_ended(t);
}

bool errands_list_keys(struct transaction *t)
{
    struct txn_member *m = &t->member;
    const struct txn_listing *wanted = txn_listings_wanted(&m->listings);
    if (wanted == NULL) return true;
    m->needs_two_phases = true; /* Only in two phases does its plan have all keys that it uses. */
    if (wanted->flush != KV_OP_NONE && m->guest.is_guest) { /* Only the origin can write the audit log. */
        m->guest.verdict = TXN_GIVEN_UP;
        txn_note_news(m->w);
        return false;
    }
    if (wanted->flush != KV_OP_NONE && m->request->command != NULL) m->request->command->flush = wanted->flush;
    bool has_time = m->deadline_ns != 0 || txn_member_has_time(m);
    bool is_trial = wanted->flush != KV_OP_NONE;
    struct subrequest listing = {.op = is_trial ? wanted->flush : wanted->question.op,
                                 .args = wanted->question.args,
                                 .arg_count = wanted->question.arg_count,
                                 .done = listed,
                                 .owner = t};
    struct request *r = has_time ? subrequest_make(m->request, listing) : NULL;
    if (r == NULL) {
        if (has_time) txn_member_fail(m, TXN_BUSY("the node is over limit.queue"));
        else txn_member_refuse(m, KV_TIMEOUT, TXN_LACKING_TEXT);
        return false;
    }
    r->is_trial = is_trial;
    r->patient_ns = m->patient_ns; /* A forwarded transaction is patient although its request is not. */
    t->errands.is_open = true;
    request_start(r);
    return false;
}

/* ---- a plain command beyond the limits of transactions ---- */

/* The command leaves the scheduler and is planned again. Its successors wait meanwhile. */
bool errands_run_alone(struct transaction *t)
{
    struct txn_member *m = &t->member;
    m->runs_alone = m->runs_alone && txn_member_may_run_alone(m); /* It may have been sent away and resent since. */
    if (!m->runs_alone) return true;
    if (m->guest.is_guest) m->guest.verdict = TXN_GIVEN_UP;
    else request_retry(txn_member_detach(m), PLAN_OVER_BATCH);
    txn_note_news(m->w);
    return false;
}

/* ---- cold rows ---- */

/* While the store is cold, other threads fetch the rows of the declared keys before a one-phase batch reads them (R5).
 * A row that is missed here costs time but changes no result. */
struct warming {
    struct worker_job job;
    struct store_warm io;
    struct transaction *transaction; /* It is NULL once the transaction has ended. */
};

static void cancel_warming(struct transaction *t)
{
    if (t->errands.warming != NULL) t->errands.warming->transaction = NULL;
    t->errands.warming = NULL;
}

static void discard(struct worker_job *job)
{
    struct warming *x = container_of(job, struct warming, job);
    if (x->transaction != NULL) cancel_warming(x->transaction);
    free(x);
}

static void warmed(struct store_warm *io)
{
    struct warming *x = container_of(io, struct warming, io);
    if (x->transaction != NULL) txn_note_news(x->transaction->member.w);
    worker_job_end(&x->job);
    discard(&x->job);
}

void errands_warm(struct transaction *t)
{
    const struct txn_member *m = &t->member;
    struct warming *x = store_is_cold(m->w->store) && t->errands.warming == NULL ? malloc(sizeof *x) : NULL;
    if (x == NULL) return;
    *x = (struct warming){.job.discard = discard, .io.done = warmed, .transaction = t};
    for (uint32_t i = 0; i < m->plan.key_count; i++)
        store_warm_row(m->w->store, &x->io, &(struct store_row){.class = STORE_DATA, .key = m->plan.keys[i].key});
    if (x->io.pending == 0) {
        free(x);
        return;
    }
    t->errands.warming = x;
    worker_job_begin(m->w, &x->job);
}

void errands_free(struct transaction *t)
{
    cancel_warming(t);
    script_errand_free(&t->errands.script);
}
