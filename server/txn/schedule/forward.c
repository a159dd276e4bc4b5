#include <stdlib.h>

#include "server/pubsub/pubsub.h"
#include "server/request/access/access.h"
#include "server/request/subrequest.h"
#include "server/txn/schedule/scheduler.h"
#include "server/txn/script/lend.h"

/* The origin keeps a transaction's request, and sends TXRUN (commit/message.h) to its home, like any forwarded write.
 * (1) The sending is a further call of the request's command (request/client_command.h), in its order.
 * (2) If a sending may have been applied, all later attempts use its sequence number.
 * (3) A sending gets the rest of the transaction's wait, and time for one attempt. Without a leader to send it to, it
 *     gets only the latter. */
enum { SENT_BYTES_MAX = 8 << 20, AUDIENCE_BYTES_MAX = 16 << 10 };

static uint64_t *publisher_of(const struct txn_member *m)
{
    return &m->w->txn->scheduler->publishers[m->habit % TXN_PUBLISHERS];
}

/* ---- answers ---- */

static void finish(struct txn_member *m, struct kv_reply reply)
{
    struct request *r = txn_member_detach(m);
    if (reply.applied != KV_APPLIED_YES && request_may_have_applied(r)) reply.applied = KV_APPLIED_MAYBE;
    if (reply.applied == KV_APPLIED_MAYBE && m->plan.is_read_only) reply.applied = KV_APPLIED_NO;
    if (reply.applied == KV_APPLIED_MAYBE) reply.value = kv_slice(NULL, 0); /* Its text may say "applied: no". */
    request_conclude(r, &reply);
}

static void take_answer(struct transaction *t, struct kv_reply reply)
{
    struct txn_member *m = &t->member;
    struct txn_run_answer answer;
    if (reply.err == KV_OK && !txn_run_answer_parse(reply.value, &answer))
        reply = (struct kv_reply){.err = KV_MALFORMED, .applied = KV_APPLIED_MAYBE};
    if (reply.err != KV_OK) {
        if (MUTANT(txn_home_runs_twice)) m->request->body.sequence = 0;
        else finish(m, reply);
        return;
    }
    bool stays = answer.verdict > TXN_NO_AUDIENCE;
    switch (answer.verdict) {
    case TXN_DONE:
        script_publish(m->w->txn->scripts, m->request, answer.messages);
        reply.err = answer.err;
        reply.value = answer.value;
        if (m->request->command != NULL)
            m->request->command->read_undeclared = m->plan.finds_keys && !answer.kept_to_declared;
        finish(m, reply);
        break;
    case TXN_NO_SOURCE:
        stays = t->sending.lends;
        t->sending.lends = true;
        break;
    case TXN_NO_AUDIENCE:
        t->sending.publishes = true;
        *publisher_of(m) = m->habit;
        break;
    case TXN_GIVEN_UP:
        if (m->deadline_ns == 0 && txn_member_is_first(m) && !txn_member_has_time(m)) txn_member_end_wait(m);
        break;
    }
    if (stays) t->is_homebound = m->needs_two_phases = true;
}

static void answered(struct request *sent, const struct kv_reply *reply)
{
    struct transaction *t = sent->owner;
    struct request *r = t->member.request;
    if (r != NULL && t->sending.was_resent && !t->member.plan.is_read_only &&
        !MUTANT(batch_forgets_sequence)) { /* (2) */
        memcpy(r->body.client, sent->body.client, sizeof r->body.client);
        r->body.sequence = sent->body.sequence;
        r->body.first_sent_s = sent->body.first_sent_s != 0 ? sent->body.first_sent_s : sent->attempted_wall_s;
        request_doubt(r);
    }
    t->sending.request = NULL;
    if (r != NULL) take_answer(t, *reply);
    home_return(t);
}

void forward_abandon(struct transaction *t)
{
    struct request *sent = t->sending.request;
    client_command_end_call(sent);
    request_update_deadline(sent, DEADLINE_GIVEN_UP);
}

void forward_note_routing(struct request *r)
{
    struct txn_run_header header;
    if (r->done != answered || !request_may_have_applied(r) ||
        !txn_run_header_parse(r->body.args[TXN_RUN_HEADER], &header))
        return;
    ((struct transaction *)r->owner)->sending.was_resent = true;
    header.is_sole = false;
    size_t offset = (size_t)(r->body.args[TXN_RUN_HEADER].data - (const uint8_t *)r->memory);
    txn_run_header_put(&header, (uint8_t *)r->memory + offset);
}

void forward_tick(struct txn_scheduler *s, uint64_t now_ns)
{
    uint64_t passed_ns = now_ns - s->ticked_ns < KV_MS(10 * NODE_TICK_MS) ? now_ns - s->ticked_ns : KV_MS(NODE_TICK_MS);
    s->ticked_ns = now_ns;
    kv_list_each(at, &s->away)
    {
        struct transaction *t = transaction_at(at);
        struct request *sent = t->sending.request;
        if (sent->state != REQUEST_PARKED || t->member.deadline_ns != 0) continue;
        t->sending.leaderless_ns += passed_ns;
        if (t->sending.leaderless_ns >= txn_attempt_ns(s->w) && !request_is_patient_still(sent))
            request_update_deadline(sent, DEADLINE_GIVEN_UP); /* (3) */
    }
}

/* ---- sending ---- */

/* Appends the sources that the home may lack. Returns false if this node lacks one too, or if they are too large. */
static bool gather_sources(struct transaction *t, struct kv_buf *out)
{
    const struct txn_member *m = &t->member;
    struct scripts *scripts = m->w->txn->scripts;
    bool calls_function = false;
    for (uint32_t i = 0; i < m->plan.body.command_count && m->request_bytes + out->size <= SENT_BYTES_MAX; i++) {
        const struct kv_txn_command *c = &m->plan.body.commands[i];
        script_learn(scripts, c);
        if (!script_is_at_hand(scripts, c)) return false;
        if (t->sending.lends) script_lend(scripts, c, out);
        calls_function |= kv_op_has(c->op, KV_CMD_BY_NAME);
    }
    if (calls_function) script_lend_libraries(scripts, t->sending.lends, out);
    return !out->failed && m->request_bytes + out->size <= SENT_BYTES_MAX;
}

/* The header lists this node's subscriptions if the script is known to publish, or if there are none. Returns false if
 * the script needs a list that is too large. */
static bool make_header(struct transaction *t, struct kv_buf *out)
{
    const struct txn_member *m = &t->member;
    const struct kv_request *body = &m->request->body;
    size_t audience_max = t->sending.publishes || *publisher_of(m) == m->habit ? AUDIENCE_BYTES_MAX : 0;
    struct txn_run_header header = {.op = m->op,
                                    .is_sole = body->sequence == 0 && !order_has_successor(m->request),
                                    .is_across = t->sending.home.is_across,
                                    .is_patient = m->deadline_ns == 0,
                                    .is_pipelined = plan_is_pipelined(m->request->reason),
                                    .is_logged = plan_is_logged_read(m->request->reason)};
    header.ticket = request_client(m->request)->ticket;
    header.access_version = header.ticket != 0 ? access_version(m->w) : 0;
    kv_buf_append(out, (uint8_t[TXN_RUN_HEADER_BYTES]){0}, TXN_RUN_HEADER_BYTES);
    header.has_audience = pubsub_audience(m->w, body->keyspace, audience_max, out);
    if (out->failed) return false;
    txn_run_header_put(&header, out->data);
    return header.has_audience || audience_max == 0;
}

static uint64_t timeout_of(const struct txn_member *m)
{
    uint64_t now_ns = worker_event_now_ns(m->w);
    uint64_t own_ns = deadline_left_ns(m->wait_end_ns, now_ns) + txn_attempt_ns(m->w); /* (3) */
    uint64_t left_ns = deadline_left_ns(m->expiry_ns - KV_MS(DEADLINE_GRACE_MS), now_ns);
    return m->deadline_ns == 0 && own_ns < left_ns ? own_ns : left_ns;
}

static void start_sending(struct transaction *t, struct request *sent)
{
    sent->body.wants_receipt = t->member.request->body.wants_receipt;
    request_set_timeout(sent, timeout_of(&t->member));
    sent->is_write = sent->internal = true;
    sent->phase = KV_PHASE_ROUTE;
    t->stage = STAGE_AWAY;
    t->sending.request = sent;
    t->sending.was_resent = false;
    t->sending.leaderless_ns = 0;
    kv_list_append(&sent->w->txn->scheduler->away, &t->in_stage);
    client_command_begin_call(t->member.request, sent);
    if (request_own(sent)) request_reroute(sent);
    if (t->stage == STAGE_AWAY && sent->state == REQUEST_FORWARDED) request_update_deadline(sent, DEADLINE_SENT_HOME);
}

bool forward_send(struct transaction *t, struct txn_home home)
{
    struct request *r = t->member.request, *sent = NULL;
    struct kv_buf header = {0}, sources = {0};
    assert(r->memory != NULL && r->body.hops == 0);
    t->sending.home = home;
    t->sending.home.key = kv_arena_copy(&t->member.plan.memory, home.key); /* Its predecessor may own the key. */
    if (t->sending.home.key.data == NULL) return false;
    struct kv_slice *args = malloc((TXN_RUN_OWN + r->body.arg_count) * sizeof *args);
    struct subrequest run = {.op = KV_OP_TXRUN,
                             .args = args,
                             .arg_count = TXN_RUN_OWN + r->body.arg_count,
                             .shares_key = true,
                             .done = answered,
                             .owner = t};
    if (args != NULL && make_header(t, &header) && gather_sources(t, &sources)) sent = subrequest_make(r, run);
    if (sent != NULL) {
        args[TXN_RUN_KEY] = home.key;
        args[TXN_RUN_HEADER] = kv_buf_slice(&header);
        args[TXN_RUN_SOURCES] = kv_buf_slice(&sources);
        memcpy(args + TXN_RUN_OWN, r->body.args, r->body.arg_count * sizeof *args);
        start_sending(t, sent);
    }
    free(args);
    kv_buf_free(&header);
    kv_buf_free(&sources);
    return sent != NULL;
}
