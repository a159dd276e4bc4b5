#include "server/txn/commit/large.h"

#include <inttypes.h>
#include <stdlib.h>

#include "server/commands/bulk/chunks.h"
#include "server/commands/bulk/staging.h"
#include "server/commands/full_disk.h"
#include "server/replica/group/state.h"
#include "server/txn/commit/coordinator.h"

/* A large command is a batch of one member, which executes a chunk at a time and stages the rows of each chunk. This
 * file supplies its steps up to the commit (commands/bulk/staging.h).
 *
 * A reservation stops the writes of its whole partition, and an ordinary lock the reads of its key. So the command
 * makes its locks long ones, which reads pass, as soon as it has them all or has to wait for another. It does not start
 * again after an abort, since writes that were pipelined behind it may have gone on by then. */
constexpr uint32_t TTL_MS = 3000;
constexpr uint64_t STEP_MS = 10000; /* A TXSTAGE may wait for a checkpoint. */
constexpr uint32_t RUNS_IN_A_ROW =
    4; /* Local fetches are answered at once, so after that the event loop gets a turn. */

struct large {
    struct txn_member member; /* The command's plan is that of the workspace. */
    struct chunks chunks;
    struct kv_buf refusal; /* The ordinary path has given this reply. */
    uint32_t run_count, chunk_count;
    uint64_t started_ns, deadline_ns; /* The deadline is that of the whole command. */
};

size_t large_bytes(const struct large *l)
{
    return chunks_bytes(&l->chunks);
}

void large_free(struct large *l)
{
    if (l == nullptr) return;
    chunks_free(&l->chunks);
    kv_buf_free(&l->refusal);
    txn_member_free(&l->member);
    free(l);
}

static enum commit_event fail(struct coordinator *c, enum kv_err err, const char *why)
{
    c->driver.reply = (struct kv_reply){.err = err, .phase = KV_PHASE_APPLY, .detail = kv_str(why)};
    return coordinator_fail(c, err);
}

static void begin_step_time(struct coordinator *c)
{
    struct txn_member *m = &c->large->member;
    uint64_t step_ns = m->w->config->resp_deadline > KV_MS(STEP_MS) ? m->w->config->resp_deadline : KV_MS(STEP_MS);
    uint64_t left_ns = deadline_left_ns(c->large->deadline_ns, worker_event_now_ns(m->w));
    request_set_timeout(m->request, step_ns < left_ns ? step_ns : left_ns);
    m->deadline_ns = c->driver.deadline_ns = m->request->deadline_ns;
    request_update_deadline(m->request, DEADLINE_DELEGATED);
    m->expiry_ns = m->request->deadline_ns;
}

/* ---- locking ---- */

static enum commit_event lock_rest(struct coordinator *c)
{
    txn_workspace_drop_data(&c->space);
    gather_ask_records(c);
    enum kv_err err = txn_workspace_attach_asked(&c->space);
    if (err != KV_OK) return coordinator_fail(c, err);
    txn_driver_begin(&c->driver, TXN_LOCK, c->done_count, c->driver.slot_count);
    return ON_NONE;
}

/* A TXSTAGE without rows makes the first `count` locks long ones, and ends a reservation. */
static enum commit_event mark_locks(struct coordinator *c, uint32_t count, uint32_t flags)
{
    txn_workspace_drop_data(&c->space);
    c->driver.header.flags = (c->driver.header.flags & ~(uint32_t)TXN_STEP_YIELDS) | flags;
    txn_driver_begin(&c->driver, TXN_STAGE, 0, count);
    return ON_NONE;
}

/* The command may hold only its reservation. */
static enum commit_event yield(struct coordinator *c)
{
    assert(c->driver.header.id.grant.index != 0);
    c->driver.slots[0].item.grant = c->driver.header.id.grant;
    return mark_locks(c, c->done_count > 0 ? c->done_count : 1, 0);
}

/* Runs once all keys are locked. A full keyspace refuses the command here, and its leaders may refuse any chunk. */
static enum commit_event admit(struct coordinator *c)
{
    struct txn_member *m = &c->large->member;
    const struct kv_txn_command *command = &c->space.plan.body.commands[0];
    struct exec context = {0};
    uint8_t sub[STORE_SUB_BYTES];
    assert(c->done_count == c->driver.slot_count);
    c->clock_ms = c->latest_ms;
    if (!execute_context(c, &context)) return fail(c, KV_NO_KEYSPACE, "it was dropped");
    if (txn_member_record(m, sub) != nullptr && !MUTANT(bulk_retry_runs_again) &&
        chunks_find_record(&c->large->chunks, &context, sub, &m->result.reply)) {
        m->is_settled = true; /* An earlier attempt has committed, so this one only has to unlock. */
        (void)do_reply(c);
        return coordinator_fail(c, KV_CLOSED);
    }
    bool needs_budget = command_needs_budget(command->op, command->args, command->arg_count);
    if (needs_budget && m->w->replicas->has_budgets && m->w->hooks->budgets.is_spent(m->w, c->driver.keyspace))
        return coordinator_fail(c, KV_OVER_BUDGET);
    return mark_locks(c, c->driver.slot_count, needs_budget ? TXN_STEP_NEEDS_BUDGET : 0);
}

enum kv_err large_take_rows(struct coordinator *c, uint32_t slot, struct kv_slice changes)
{
    if (c->driver.phase == TXN_FETCH) {
        chunks_take(&c->large->chunks, slot, changes);
        return KV_OK;
    }
    c->driver.header.flags |= TXN_STEP_YIELDS;
    for (struct store_op op; txn_change_next(&changes, &op);)
        if (op.row.class != STORE_ELEMENTS && overlay_apply(&c->large->chunks.rows, &op) == nullptr)
            return KV_NO_MEMORY;
    return KV_OK;
}

/* ---- chunks ---- */

/* Gives the slots the data of their keys. Returns one more than the last slot that has any, and sets the first. */
static uint32_t attach_data(struct coordinator *c, uint32_t *first)
{
    uint32_t end = 0;
    assert(c->driver.slot_count == c->space.plan.key_count);
    for (uint32_t i = 0; i < c->driver.slot_count; i++) {
        struct kv_slice data = c->driver.slots[i].item.data = kv_buf_slice(&c->large->chunks.keys[i].data);
        if (data.size > 0 && end == 0) *first = i;
        if (data.size > 0) end = i + 1;
    }
    return end;
}

static enum commit_event send_data(struct coordinator *c, enum txn_phase phase)
{
    uint32_t first = 0, end = attach_data(c, &first);
    if (end == 0) return ON_OK;
    if (phase == TXN_STAGE) c->large->chunk_count++;
    if (phase == TXN_STAGE) c->large->run_count = 0;
    txn_driver_begin(&c->driver, phase, first, end);
    return ON_NONE;
}

static enum commit_event stage(struct coordinator *c)
{
    return send_data(c, TXN_STAGE);
}

static enum commit_event fetch(struct coordinator *c)
{
    return chunks_want(&c->large->chunks) ? send_data(c, TXN_FETCH) : ON_OK;
}

static enum commit_event run_chunk(struct coordinator *c)
{
    struct large *l = c->large;
    struct exec context = {0};
    uint8_t sub[STORE_SUB_BYTES];
    assert(l->member.request != nullptr); /* The plan borrows the request's arguments. */
    if (++l->run_count % (RUNS_IN_A_ROW + 1) == 0) {
        txn_driver_defer(&c->driver, worker_event_now_ns(c->driver.w) + 1);
        return ON_NONE;
    }
    if (!execute_context(c, &context)) return fail(c, KV_NO_KEYSPACE, "it was dropped");
    l->chunks.record_ms = c->latest_ms;
    enum chunks_outcome outcome = chunks_run(&l->chunks, &context, txn_member_record(&l->member, sub));
    if (!coordinator_charge(c)) return coordinator_fail(c, KV_BUSY);
    switch (outcome) {
    case CHUNKS_PAUSED: return ON_UNFIT;
    case CHUNKS_DONE: return ON_OK;
    case CHUNKS_UNDIVIDED: return fail(c, KV_TOO_BIG, "this form of the command cannot run in chunks");
    case CHUNKS_CORRUPT: return fail(c, KV_CORRUPT, "an element fails its checksum");
    case CHUNKS_NO_MEMORY: break;
    }
    return coordinator_fail(c, KV_NO_MEMORY);
}

/* ---- the end ---- */

/* From this step on, reads wait for the locks again. */
static enum commit_event seal(struct coordinator *c)
{
    return mark_locks(c, c->driver.slot_count, TXN_STEP_ENDS);
}

/* The command takes effect when its locks end, so what it has read must still be alive then. */
static enum commit_event attach(struct coordinator *c)
{
    struct large *l = c->large;
    struct exec_state *state = &l->chunks.rows.state;
    assert((c->driver.header.flags & TXN_STEP_ENDS) != 0);
    for (uint32_t i = 0; i < c->space.plan.key_count; i++) {
        const struct txn_key *k = &c->space.plan.keys[i];
        bool is_read = l->chunks.keys[i].is_source || !l->chunks.keys[i].is_target;
        struct kv_slice row;
        struct value v = {0};
        if (is_read && state->get(state, k->key, &row) == KV_OK) value_peek(row, &v);
        if (v.expire_ms > k->clock_ms && v.expire_ms <= c->latest_ms)
            return fail(c, KV_BUSY, "one of its keys expired while it ran");
    }
    if (!coordinator_pin_for_commit(c)) return coordinator_fail(c, KV_BUSY);
    (void)attach_data(c, &(uint32_t){0});
    l->member.result.reply = (struct kv_reply){.value = kv_buf_slice(&l->chunks.reply)};
    l->member.is_settled = true;
    return ON_NONE;
}

static enum commit_event reply(struct coordinator *c)
{
    struct large *l = c->large;
    JOURNAL(c->driver.w->journal, client, INFO, "large-command", "command=%s chunks=%u ms=%" PRIu64,
            kv_op_info(l->member.op)->name, l->chunk_count,
            (worker_event_now_ns(c->driver.w) - l->started_ns) / KV_MS(1));
    (void)do_reply(c);
    kv_buf_free(&l->chunks.reply);
    (void)coordinator_charge(c);
    return ON_NONE;
}

static enum commit_event refuse(struct coordinator *c)
{
    struct txn_member *m = &c->large->member;
    struct kv_reply failure = c->driver.reply.err == c->err ? c->driver.reply : (struct kv_reply){.err = c->err};
    if (c->err == KV_NOT_FOUND) failure = TXN_BUSY("it lost its locks");
    if (c->err == KV_NO_MEMORY) failure.detail = kv_str(REQUEST_MEMORY_WHY);
    coordinator_pin(c, true);
    txn_batch_end_commit(&c->batch);
    if (m->request != nullptr && c->err == KV_TOO_BIG && !request_may_have_applied(m->request))
        failure.value = kv_buf_slice(&c->large->refusal);
    if (m->request != nullptr && c->is_evicted) txn_member_evict(m);
    else if (m->request != nullptr) txn_member_fail(m, failure);
    coordinator_release(c);
    return ON_NONE;
}

static enum commit_event unlock(struct coordinator *c)
{
    chunks_free(&c->large->chunks);
    return do_abort(c);
}

commit_action_fn *const large_actions[COMMIT_ACTION_COUNT] = {
    [DO_LOCK] = lock_rest,    [DO_LOCK_AGAIN] = lock_rest, [DO_YIELD] = yield,    [DO_ADMIT] = admit,
    [DO_EXECUTE] = run_chunk, [DO_STAGE] = stage,          [DO_FETCH] = fetch,    [DO_SEAL] = seal,
    [DO_ATTACH] = attach,     [DO_REPLY] = reply,          [DO_REGROUP] = refuse, [DO_ABORT] = unlock};

enum commit_event large_step_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    const struct request *r = c->large->member.request;
    if (r == nullptr || request_is_orphan(r)) return fail(c, KV_CLOSED, "the connection is closing");
    if (c->is_evicted) return coordinator_fail(c, KV_BUSY);
    begin_step_time(c);
    if (err == KV_OK) return c->machine.state == COMMIT_EXECUTING ? ON_RESUMED : ON_OK;
    if (c->machine.state != COMMIT_LOCKING) return ON_FAILED;
    bool has_time = worker_event_now_ns(d->w) + KV_MS(DEADLINE_GRACE_MS) < c->large->deadline_ns;
    if (err == KV_CONFLICT && d->header.id.grant.index != 0) return ON_CONFLICT;
    if (err != KV_BUSY || d->reply.phase != KV_PHASE_PROPOSE || !has_time) return ON_FAILED;
    if (d->slots[0].item.grant.index == 0) d->renews = false; /* A reservation must not last for a long wait. */
    return ON_QUEUED;
}

/* ---- the beginning ---- */

static void abandon(struct request *r, void *holder)
{
    struct txn_member *m = holder;
    if (m->batch->is_committing) request_doubt(r);
    (void)txn_member_detach(m);
}

/* Returns false if memory is short, or if the command is no transaction of the keys that it names. */
static bool plan_command(struct coordinator *c, struct request *r, const struct kv_key_rule *rule)
{
    struct txn_plan *plan = &c->space.plan;
    const struct kv_txn_command command = {r->body.op, r->body.args, r->body.arg_count};
    struct large *l = c->large = calloc(1, sizeof *c->large);
    txn_workspace_init(&c->space, &c->driver, rule->kind);
    if (l == nullptr || txn_plan_make(plan, rule, &command) != KV_OK || plan->finds_keys) return false;
    if (txn_workspace_make_slots(&c->space, 0, false) != KV_OK || !chunks_init(&l->chunks, plan, rule->kind))
        return false;
    l->chunks.reply_bytes_max = r->w->config->output_max - r->w->config->output_max / 16;
    l->member = (struct txn_member){.w = r->w, .request = r, .op = r->body.op, .plan.first_key = plan->first_key};
    l->started_ns = worker_event_now_ns(r->w);
    l->deadline_ns = l->started_ns + KV_MS(KV_REPEAT_MS_MAX); /* A repeated commit must still be remembered. */
    if (r->body.deadline_ms != 0 && r->deadline_ns < l->deadline_ns) l->deadline_ns = r->deadline_ns;
    return true;
}

bool large_take(struct request *r, const struct kv_reply *refusal)
{
    struct worker *w = r->w;
    const struct kv_key_rule *rule = txn_rule(w, r->body.keyspace);
    assert(r->plan == PLAN_LARGE);
    if (rule == nullptr) return false;
    if (!request_own(r)) return true;
    struct txn_batch *b = txn_batch_make(w);
    if (b == nullptr) return false;
    struct coordinator *c = coordinator_of(b);
    struct txn_driver *d = &c->driver;
    if (!plan_command(c, r, rule)) {
        txn_batch_discard(b);
        return false;
    }
    d->keyspace = r->body.keyspace;
    d->roams = r->body.roams;
    gather_name_attempt(c);
    d->header.ttl_ms = TTL_MS;
    d->renews = refusal->version.index != 0; /* It has a reservation. Followers may be busy with the refused entry. */
    if (d->renews) d->header.id = staging_reservation_id(d->slots[0].item.key, refusal->version);
    d->header.flags = (c->space.plan.adds_data ? TXN_STEP_ADDS_DATA : 0) | (d->renews ? TXN_STEP_YIELDS : 0);
    kv_buf_append_slice(&c->large->refusal, refusal->value);
    c->machine.mode = COMMIT_LARGE;
    txn_batch_add(b, &c->large->member);
    b->is_started = c->has_asked_locks = true;
    request_suspend(r, &c->large->member, abandon);
    begin_step_time(c);
    coordinator_run(c, ON_OK);
    return true;
}
