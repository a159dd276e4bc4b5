#include "server/txn/commit/member.h"

#include <inttypes.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/cluster/map.h"
#include "server/commands/events.h"
#include "server/replica/group/group.h"
#include "server/txn/script/lend.h"

enum { LAST_WAIT_MS = 100 }; /* A shorter wait could only replace an error by a vaguer one. */

/* A member that is too large to share a batch still gets hashes of its first keys, to take turns with other batches. */
static bool hash_keys(struct txn_member *m)
{
    uint32_t count = m->plan.key_count < TXN_SHARING_KEYS_MAX ? m->plan.key_count : TXN_SHARING_KEYS_MAX;
    if (m->request_bytes > TXN_SHARING_BYTES_MAX || count < m->plan.key_count || m->plan.is_flush) m->share_max = 1;
    m->hash_count = 0;
    if (count == 0) return true;
    m->hashes = kv_arena_alloc(&m->plan.memory, count * sizeof *m->hashes);
    if (m->hashes == NULL) return false;
    for (; m->hash_count < count; m->hash_count++)
        m->hashes[m->hash_count] = kv_hash64(m->plan.keys[m->hash_count].key, 0);
    return true;
}

bool txn_member_init(struct txn_member *m, struct request *r, enum kv_key_kind kind, struct txn_plan *plan)
{
    m->w = r->w;
    m->request = r;
    m->op = m->guest.is_guest ? m->guest.header.op : r->body.op;
    m->kind = kind;
    m->plan = *plan;
    m->plan.scripts = &m->scripts.runner;
    m->plan.listings = &m->listings;
    m->habit = txn_habit_name(plan);
    m->seed = worker_random(r->w);
    m->plan.is_logged_read = m->guest.is_guest ? m->guest.header.is_logged : plan_is_logged_read(r->reason);
    m->plan.is_read_only &= !m->plan.is_logged_read;
    m->plan.must_keep_reply = r->body.sequence != 0; /* A Redis command at its origin has no sequence number yet. */
    m->is_reader = m->plan.is_read_only;
    m->share_max = server_limits.txn_batch_requests;
    for (uint32_t i = 0; i < r->body.arg_count; i++) m->request_bytes += sizeof *r->body.args + r->body.args[i].size;

    bool is_patient = m->guest.is_guest ? m->guest.header.is_patient : r->body.deadline_ms == 0;
    if (is_patient && !m->guest.is_guest) request_update_deadline(r, DEADLINE_WAIVED);
    request_update_deadline(r, DEADLINE_KEY_USED);
    if (!is_patient) m->deadline_ns = r->deadline_ns;
    if (!m->guest.is_guest) request_update_deadline(r, DEADLINE_DELEGATED);
    m->expiry_ns = r->deadline_ns;
    m->patient_ns = m->guest.is_guest && is_patient && !r->body.roams ? worker_event_now_ns(r->w) : r->patient_ns;
    txn_member_begin_wait(m);
    return hash_keys(m);
}

void txn_member_free(struct txn_member *m)
{
    kv_buf_free(&m->found);
    txn_result_free(&m->result);
    script_session_free(&m->scripts);
    txn_listings_free(&m->listings);
    txn_plan_free(&m->plan);
}

size_t txn_member_bytes(const struct txn_member *m)
{
    return sizeof *m + m->plan.memory.size + txn_listings_bytes(&m->listings) + m->found.size +
           m->result.effects.size_bytes + m->result.value.size + budget_buffer_bytes(&m->scripts.runner.messages);
}

bool txn_member_uses(const struct txn_member *m, uint64_t hash)
{
    for (uint32_t i = 0; i < m->hash_count; i++)
        if (m->hashes[i] == hash) return true;
    return false;
}

enum txn_lane txn_member_lane(const struct txn_member *m)
{
    return txn_habit_of(&m->w->txn->pacing, m->habit, &m->plan).is_slow ? TXN_LANE_SLOW : TXN_LANE_CHEAP;
}

const uint8_t *txn_member_record(const struct txn_member *m, uint8_t sub[STORE_SUB_BYTES])
{
    const struct kv_request *body = &m->request->body;
    if (body->sequence == 0 || m->plan.is_read_only || m->plan.first_key.size == 0) return NULL;
    struct command sequence = {.sequence = body->sequence};
    memcpy(sequence.client, body->client, sizeof sequence.client);
    command_sub(&sequence, sub);
    return sub;
}

void txn_member_learn(struct txn_member *m, struct kv_slice items)
{
    if (m->request == NULL || items.size == 0) return;
    enum kv_err err = txn_plan_extend(&m->plan, items);
    if (err != KV_OK && err != KV_NO_MEMORY) txn_member_refuse(m, err, m->plan.error);
    else if (err != KV_OK || !hash_keys(m)) txn_member_fail(m, TXN_BUSY("out of memory"));
}

/* ---- time ---- */

uint64_t txn_attempt_ns(const struct worker *w)
{
    return w->config->resp_deadline + script_run_limit_ns(w);
}

void txn_member_begin_wait(struct txn_member *m)
{
    uint64_t now_ns = worker_event_now_ns(m->w), wait_ns = m->w->config->resp_deadline;
    if (wait_ns < KV_MS(TXN_CONTENTION_MS)) wait_ns = KV_MS(TXN_CONTENTION_MS);
    m->wait_end_ns = m->deadline_ns != 0 ? m->deadline_ns : now_ns + wait_ns;
    /* An origin sends what is left of the wait, and the time for one attempt. */
    if (!m->guest.header.is_patient || m->wait_end_ns + txn_attempt_ns(m->w) <= m->expiry_ns) return;
    m->wait_end_ns = m->expiry_ns > now_ns + txn_attempt_ns(m->w) ? m->expiry_ns - txn_attempt_ns(m->w) : now_ns;
}

bool txn_member_has_time(const struct txn_member *m)
{
    return worker_event_now_ns(m->w) + KV_MS(LAST_WAIT_MS) < m->wait_end_ns ||
           (!m->guest.is_guest && patience_lasts(m->w, NULL, m->patient_ns));
}

void txn_member_end_wait(struct txn_member *m)
{
    assert(m->batch == NULL);
    if (m->guest.is_guest) {
        m->guest.verdict = TXN_GIVEN_UP;
        txn_note_news(m->w);
    } else if (m->wait.kind == TXN_WAIT_PARTITION) {
        txn_member_fail(m, (struct kv_reply){.err = KV_UNAVAILABLE, .partition = txn_hashed_partition(m->wait.hash)});
    } else {
        txn_member_fail(m, TXN_BUSY("other transactions kept its keys for too long; next: kvctl txn list"));
    }
}

bool txn_member_end_if_lost(struct txn_member *m, const struct partition *p)
{
    if (!reach_is_lost(m->w, p)) return false;
    struct kv_reply failure = {
        .err = KV_NO_LEADER, .phase = KV_PHASE_WAIT_LEADER, .partition = p->id, .detail = kv_str(REACH_NO_MAJORITY)};
    if (m->guest.is_guest) m->guest.verdict = TXN_GIVEN_UP; /* Its origin may reach the partition. */
    else txn_member_fail(m, failure);
    txn_note_news(m->w);
    return true;
}

/* The keys are sorted, so the search leaps over those of one partition. */
const struct partition *txn_leaderless_partition(const struct worker *w, const struct txn_plan *plan)
{
    const struct partition *found = nullptr;
    for (uint32_t i = 0, leap; i < plan->key_count; i += leap) {
        const struct partition *p = request_partition(w, plan->keys[i].key);
        for (leap = 1; i + 2 * leap < plan->key_count && request_partition(w, plan->keys[i + 2 * leap].key) == p;)
            leap *= 2;
        if (p != nullptr && !map_is_led(w, p) && (found == nullptr || reach_is_lost(w, p))) found = p;
    }
    return found;
}

/* ---- executing ---- */

size_t txn_budgeted_bytes(const struct worker *w, uint32_t keyspace)
{
    return w->replicas->has_budgets ? w->hooks->budgets.batch_bytes(w, keyspace) : SIZE_MAX;
}

static bool has_sources(const struct txn_member *m)
{
    struct scripts *scripts = m->w->txn->scripts;
    if (!script_borrow(scripts, m->request->body.args[TXN_RUN_SOURCES])) return false;
    for (uint32_t i = 0; i < m->plan.body.command_count; i++)
        if (!script_is_at_hand(scripts, &m->plan.body.commands[i])) return false;
    return true;
}

bool txn_member_may_run(struct txn_member *m)
{
    if (txn_member_may_stay(m) && request_may_be_forgotten(m->request))
        txn_member_fail(m, (struct kv_reply){.err = KV_TIMEOUT, .detail = kv_str(REQUEST_FORGOTTEN_WHY)});
    if (m->guest.is_guest && txn_member_may_stay(m) && !has_sources(m)) m->guest.verdict = TXN_NO_SOURCE;
    return txn_member_may_stay(m) && txn_member_is_in_order(m, m->batch);
}

/* A guest has a sequence number only because it was forwarded. If it writes nothing, and no other sending of it and no
 * follower is under way, it needs no record. */
static bool needs_no_record(const struct txn_member *m)
{
    const struct overlay_change *change = m->result.effects.first;
    if (!m->guest.header.is_sole || order_has_successor(m->request) || m->plan.idempotency_key.size > 0) return false;
    while (change != NULL && change->op.row.class == STORE_DEDUP) change = change->next;
    return change == NULL && m->result.effects.first != NULL;
}

bool txn_member_shows_versions(const struct txn_member *m)
{
    const struct kv_txn_body *body = &m->plan.body;
    if ((body->flags & KV_TXN_VERSIONS) != 0) return true;
    if ((body->flags & KV_TXN_BARE) != 0) return !kv_op_is_script(body->commands[0].op);
    for (uint32_t i = 0; i < body->command_count; i++)
        if (!kv_op_is_redis(body->commands[i].op)) return true;
    return false;
}

enum kv_err txn_member_run(struct txn_member *m, const struct txn_plan *plan, struct exec *context, enum txn_lane lane)
{
    struct worker *w = m->w;
    uint8_t sub[STORE_SUB_BYTES];
    const uint8_t *record = txn_member_record(m, sub);
    assert(txn_member_is_in_order(m, m->batch));
    if (MUTANT(logged_read_unrecorded) && m->plan.is_logged_read) record = NULL;
    if (MUTANT(batch_without_record) && !m->needs_two_phases) record = NULL;
    context->seed = m->seed;
    txn_result_free(&m->result);
    script_session_restart(&m->scripts);
    uint64_t began_ns = env_now_ns(w->env);
    struct txn_plan over_budget;
    if (w->replicas->has_budgets && !plan->is_read_only && w->hooks->budgets.is_spent(w, context->rule->keyspace)) {
        over_budget = *plan;
        over_budget.is_over_budget = true;
        plan = &over_budget;
    }
    events_clear(context->events);
    enum kv_err err = txn_execute(plan, context, record, &m->result);
    uint64_t now_ns = env_now_ns(w->env);
    txn_pacing_spent(&w->txn->pacing, lane, m->habit, began_ns, now_ns);
    if (now_ns - began_ns > KV_MS(1)) worker_clock_forget(w);
    m->has_paused_node |= now_ns - began_ns > w->config->raft_election;

    if (txn_listings_wanted_keys(&m->listings) != NULL) m->share_max = 1; /* A listing runs in a batch alone. */
    m->is_unrecorded = needs_no_record(m);
    if (m->is_unrecorded) overlay_clear(&m->result.effects);
    m->has_effects = m->result.effects.first != NULL;
    if (m->scripts.has_crashed) txn_member_refuse(m, KV_BAD_ARGUMENT, SCRIPT_CRASHED);
    else if (m->scripts.needs_origin || (m->guest.is_guest && m->result.is_unrecordable))
        m->guest.verdict = TXN_GIVEN_UP;
    else if (m->guest.is_guest && !m->guest.header.has_audience && script_session_messages(&m->scripts).size > 0)
        m->guest.verdict = TXN_NO_AUDIENCE;
    return err;
}

/* ---- answering ---- */

struct request *txn_member_detach(struct txn_member *m)
{
    struct request *r = m->request;
    request_resume(r, m);
    m->request = NULL;
    txn_note_news(m->w);
    return r;
}

/* The reply to a TXRUN carries the transaction's error inside its value, so that routing does not act on that error. */
static void answer_origin(struct txn_member *m, struct kv_reply reply, struct txn_run_answer answer)
{
    struct kv_buf bytes = {0};
    txn_run_answer_put(&answer, &bytes);
    struct request *r = txn_member_detach(m);
    reply.err = KV_OK;
    reply.node = m->w->node_id;
    reply.value = kv_buf_slice(&bytes);
    if (reply.applied != KV_APPLIED_NO) request_doubt(r);
    if (bytes.failed) request_fail(r, KV_BUSY, "out of memory");
    else request_conclude(r, &reply);
    kv_buf_free(&bytes);
}

void txn_member_succeed(struct txn_member *m, struct kv_reply reply)
{
    const struct kv_reply *result = &m->result.reply;
    assert(m->is_settled);
    if (!m->guest.is_guest && result->err == KV_OK) script_session_publish(&m->scripts, m->request);
    if (m->request == NULL) return;
    reply.err = result->err;
    reply.applied = KV_APPLIED_YES;
    reply.node = m->w->node_id;
    reply.value = result->value;
    reply.version = result->version;
    reply.expire_ms = result->expire_ms;
    if (result->detail.size > 0) reply.detail = result->detail;
    if (!m->guest.is_guest) {
        struct client_command *command = m->request->command;
        if (command != NULL) {
            if (!m->result.has_flushed) command->flush = KV_OP_NONE; /* Only an earlier execution got there. */
            command->read_undeclared = m->plan.finds_keys && !m->result.kept_to_declared;
        }
        request_conclude(txn_member_detach(m), &reply);
        return;
    }
    struct txn_run_answer answer = {TXN_DONE, reply.err, .value = reply.value};
    if (reply.err == KV_OK) answer.messages = script_session_messages(&m->scripts);
    answer.kept_to_declared = m->result.kept_to_declared;
    if (m->is_unrecorded) order_note_unrecorded(m->request);
    answer_origin(m, reply, answer);
}

void txn_member_fail(struct txn_member *m, struct kv_reply failure)
{
    assert(failure.err != KV_OK);
    failure.applied = m->request->is_write ? request_applied(m->request) : KV_APPLIED_NO;
    failure.node = m->w->node_id;
    if (m->guest.is_guest)
        answer_origin(m, failure, (struct txn_run_answer){.err = failure.err, .value = failure.value});
    else request_conclude(txn_member_detach(m), &failure);
}

void txn_member_evict(struct txn_member *m)
{
    request_update_deadline(m->request, DEADLINE_GIVEN_UP);
    txn_member_fail(m, TXN_BUSY(REQUEST_EVICTED_WHY));
}

static struct kv_reply refusal(const struct request *r, enum kv_err err, const char *why, struct kv_buf *text)
{
    if (!request_may_have_applied(r)) resp_put_error(text, "ERR %s%s", why, r->is_write ? " (applied: no)" : "");
    return (struct kv_reply){.err = err,
                             .applied = request_applied(r),
                             .phase = KV_PHASE_PARSE,
                             .node = r->w->node_id,
                             .value = kv_buf_slice(text),
                             .detail = kv_str(why)};
}

void txn_member_refuse(struct txn_member *m, enum kv_err err, const char *why)
{
    struct kv_buf text = {0};
    txn_member_fail(m, refusal(m->request, err, why, &text));
    kv_buf_free(&text);
}

void txn_refuse(struct request *r, enum kv_err err, const char *why)
{
    struct kv_buf text = {0};
    struct kv_reply reply = refusal(r, err, why, &text);
    request_conclude(r, &reply);
    kv_buf_free(&text);
}

void txn_member_return(struct txn_member *m)
{
    struct txn_run_answer answer = {.verdict = m->guest.verdict};
    assert(m->guest.is_guest && m->guest.verdict != TXN_DONE && m->batch == NULL);
    answer_origin(m, (struct kv_reply){.applied = KV_APPLIED_NO, .phase = KV_PHASE_PROPOSE}, answer);
}

void txn_note_eviction(struct worker *w, size_t bytes)
{
    w->budget.transactions_refused++;
    JOURNAL(w->journal, client, WARN, "transaction-evicted", "bytes=%zu limit=%" PRIu64 " reason=limit.client_memory",
            bytes, w->budget.limit_bytes);
}
