#include "server/txn/commit/two_phase.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/net/peer.h"
#include "server/txn/commit/forget.h"
#include "server/txn/commit/receipt.h"

/* To the partitions a batch is one transaction. Its coordinator keeps nothing durable: if it dies, recovery.c finishes
 * its work.
 *
 *   READ -> execute -> VALIDATE -> reply                  readers
 *   execute -> VOTE -> reply -> RESOLVE -> FORGET         writers whose guesses hold (two_phase_vote.c)
 *               |
 *   LOCK -------'-> execute -> COMMIT -> reply -> RESOLVE -> FORGET
 *     '----------------'---------'-> ABORT                the members regroup
 *
 * A batch that cannot execute first begins with LOCK. Without known contention it locks the primary's partition and
 * then tries all others at once. Otherwise it waits for each partition in key order.
 * An execution that lacks elements is repeated after a FETCH. One that meets new keys is
 * repeated after they are read or locked; such locks are out of order, and so do not wait.
 * Effects that are too many for one log entry go into their keys' locks by a PREPARE, and the commit carries none.
 * A member that lists keys has them listed before all this, and checked right after its execution (listing.h).
 * While the outcome of a commit is unknown, it releases no lock. Until then limit.client_memory may evict it. */
enum {
    TTL_MS = 1000, /* of a member's first locks; it grows with each attempt */
    TTL_MS_MAX = 3000,
    MIXED_PATIENCE_MS = 300, /* how long a step may take before the members that do not need it go on without it */
    SHARED_PATIENCE_MS = 1000,
    YIELDS_MAX = 2 /* then a member keeps its locks while it waits for a large command */
};

static bool has_flag(const struct txn_driver *d, enum txn_step_flag flag)
{
    return (d->header.flags & flag) != 0;
}

static bool is_open(const struct coordinator *c)
{
    return txn_batch_first_open(&c->batch) != NULL;
}

/* ---- memory and time ---- */

static void evict(struct budget_account *a, size_t bytes)
{
    struct coordinator *c = container_of(a, struct coordinator, account);
    assert(!c->batch.is_committing && !c->is_evicted);
    c->is_evicted = true;
    coordinator_drop_results(c);
    txn_cache_clear(&c->space.cache);
    txn_driver_wake(&c->driver);
    if (!is_shared(c)) txn_note_eviction(c->driver.w, bytes);
}

static void pin(struct coordinator *c)
{
    budget_set_pinned(&c->driver.w->budget, &c->account, true);
}

bool coordinator_charge(struct coordinator *c)
{
    bool has_members = is_open(c);
    if (!has_members || c->is_evicted) txn_cache_clear(&c->space.cache);
    if (!has_members) pin(c);
    size_t bytes = sizeof *c + txn_workspace_bytes(&c->space) + c->series.effects.size_bytes + c->writes.size;
    kv_list_each(at, &c->batch.members) bytes += txn_member_bytes(txn_member_at(at));
    budget_charge(&c->driver.w->budget, &c->account, c->is_evicted && has_members ? 0 : bytes);
    return !c->is_evicted;
}

/* The last chance to refuse it. False: it is evicted. */
static bool pin_for_commit(struct coordinator *c)
{
    struct budget *budget = &c->driver.w->budget;
    if (!coordinator_charge(c)) return false;
    if (budget_may_pin(budget, &c->account)) {
        pin(c);
        return true;
    }
    size_t bytes = c->account.bytes;
    budget_charge(budget, &c->account, 0);
    evict(&c->account, bytes);
    return false;
}

static uint64_t step_ns(const struct coordinator *c)
{
    return c->driver.w->config->resp_deadline + KV_MS(c->driver.slot_count / KEYS_PER_MILLISECOND);
}

void coordinator_extend_deadline(struct coordinator *c)
{
    struct worker *w = c->driver.w;
    uint64_t now_ns = worker_event_now_ns(w), wait_ns = step_ns(c), last_ns = 0;
    uint64_t patience_ns = peers_allow_distance(w, KV_MS(c->batch.is_mixed ? MIXED_PATIENCE_MS : SHARED_PATIENCE_MS));
    if (is_shared(c) && c->batch.wait.kind == TXN_WAIT_NONE && patience_ns < wait_ns) wait_ns = patience_ns;
    kv_list_each(at, &c->batch.members)
    {
        const struct txn_member *m = txn_member_at(at);
        uint64_t own_ns = m->deadline_ns != 0 ? m->deadline_ns : now_ns + wait_ns;
        if (m->request != NULL && own_ns > last_ns) last_ns = own_ns;
    }
    if (is_shared(c) && last_ns > now_ns + wait_ns) last_ns = now_ns + wait_ns;
    if (last_ns != 0) c->driver.deadline_ns = last_ns;
    c->batch.progress_ns = now_ns;
}

void coordinator_extend_commit(struct coordinator *c)
{
    c->driver.deadline_ns = txn_batch_begin_commit(&c->batch, step_ns(c));
    c->driver.patient_ns = c->batch.patient_ns;
}

/* ---- ends ---- */

static void stop_mixing(struct coordinator *c)
{
    if (c->mixing_count == 0) return;
    c->driver.w->txn->mixing_count[c->batch.is_reader] -= c->mixing_count;
    c->mixing_count = 0;
    txn_note_news(c->driver.w);
}

static void end_listing(struct coordinator *c)
{
    listing_end(c->listing);
    c->listing = NULL;
}

static void let_members_go(struct coordinator *c)
{
    end_listing(c);
    coordinator_drop_results(c);
    txn_batch_dissolve(&c->batch);
    (void)coordinator_charge(c);
}

/* After regroup_*(). */
static void abort_batch(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    bool is_first_round = d->phase == TXN_LOCK && !has_flag(d, TXN_STEP_NO_WAIT);
    enum txn_ending ending = c->withdraw_count > 0 ? TXN_ENDING_WITHDRAWAL : TXN_ENDING_FAILED;
    txn_batch_count_ending(&c->batch, d->phase == TXN_COMMIT ? TXN_ENDING_RECOVERY : ending);
    txn_workspace_drop_data(&c->space); /* the abort may take long */
    kv_list_remove(&c->turn);
    let_members_go(c);
    stop_mixing(c);
    bool has_locks = c->is_locking && !c->executes_first;
    txn_driver_begin_cleanup(d, TXN_ABORT, 0, !has_locks ? 0 : is_first_round ? d->sent_end : d->slot_count);
}

static void give_up(struct coordinator *c, enum kv_err err)
{
    pin(c); /* a reply may charge the budget */
    if (err == KV_CONFLICT || err == KV_NOT_FOUND) regroup_after_conflict(c);
    else regroup_after_error(c, err);
    abort_batch(c);
}

/* The id and the times are those of the batch. A script may have used any key of it. */
static void write_receipt(const struct coordinator *c, const struct txn_member *m, struct kv_buf *out)
{
    const struct txn_plan *plan = m->plan.finds_keys ? &c->space.plan : &m->plan;
    struct txn_receipt receipt = {.attempts = m->attempt_count};
    memcpy(receipt.phase_ns, c->phase_ns, sizeof receipt.phase_ns);
    for (uint32_t i = 0; i < plan->key_count; i++) txn_receipt_add(&receipt, txn_partition_id(m->w, plan->keys[i].key));
    txn_receipt_json(&receipt, &c->driver.header.id, out);
}

static void meter_member(const struct txn_member *m)
{
    const struct partition *p = m->plan.first_key.size > 0 ? request_partition(m->w, m->plan.first_key) : nullptr;
    if (p == nullptr) return;
    meter_count(m->w, (struct meter_partition){.id = p->id, .keyspace = p->keyspace, .range_epoch = p->range_epoch},
                m->plan.first_key, m->has_effects);
}

/* A Redis command gets no version if a later member may have written the key under the same one. */
static struct kv_version version_of(const struct coordinator *c, const struct txn_member *m)
{
    if (c->batch.overlaps && kv_op_is_redis(m->op)) return (struct kv_version){0};
    if (m->result.version_key.size == 0) return m->result.reply.version;
    return c->driver.slots[txn_plan_find(&c->space.plan, m->result.version_key)->slot].item.grant;
}

static void succeed(struct coordinator *c)
{
    assert(!c->is_evicted);
    pin(c);
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        struct kv_buf receipt = {0};
        struct kv_reply reply = {.phase = m->plan.is_read_only ? KV_PHASE_READ : KV_PHASE_APPLY};
        if (m->plan.first_key.size > 0) reply.partition = txn_partition_id(m->w, m->plan.first_key);
        meter_member(m);
        if ((m->plan.body.flags & KV_TXN_RECEIPT) != 0) write_receipt(c, m, &receipt);
        reply.detail = kv_buf_slice(&receipt);
        load_count_coordinated(m->w, m->kind, &m->plan, m->result.found);
        m->result.reply.version = version_of(c, m);
        txn_member_succeed(m, reply);
        kv_buf_free(&receipt);
    }
    let_members_go(c);
}

/* ---- from execution to commit ---- */

static void lock_new_keys(struct coordinator *c, uint32_t first)
{
    struct txn_driver *d = &c->driver;
    kv_list_each(at, &c->batch.members)
    {
        if (txn_member_at(at)->is_late) c->has_clock = false; /* these steps bring a clock for it */
        txn_member_at(at)->is_late = false;
    }
    d->header.flags = (d->header.flags & ~(uint32_t)(TXN_STEP_TRY | TXN_STEP_YIELDS)) | TXN_STEP_NO_WAIT;
    txn_driver_begin(d, TXN_LOCK, first, d->slot_count);
}

/* Asks for what the last execution lacked: new keys, else elements. In a shared batch's first round elements come
 * before keys, since they often name more keys, and cost no log entry. */
static enum kv_err fetch_missed(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    const struct txn_cache *cache = &c->space.cache;
    uint32_t known = d->slot_count;
    bool elements_first = is_shared(c) && c->execution_count == 1 && cache->missed_wants.size > 0;
    bool has_keys = cache->missed_keys.size > 0 && !elements_first;
    enum kv_err err = has_keys ? txn_workspace_add_missed_keys(&c->space) : txn_workspace_attach_wants(&c->space);
    if (err != KV_OK) return err;
    if (!coordinator_charge(c)) return KV_BUSY;
    coordinator_extend_deadline(c);
    if (!has_keys) txn_driver_begin(d, TXN_FETCH, 0, d->slot_count);
    else if (c->is_locking) lock_new_keys(c, known);
    else txn_driver_begin(d, TXN_READ, known, d->slot_count);
    return KV_OK;
}

enum kv_err coordinator_attach_effects(struct coordinator *c)
{
    const struct kv_key_rule *rule = txn_rule(c->driver.w, c->driver.keyspace);
    enum kv_err err = txn_workspace_attach_effects(&c->space, &c->series.effects, kv_buf_slice(&c->writes));
    if (err == KV_OK) err = txn_workspace_attach_events(&c->space, rule, kv_buf_slice(&c->events.list));
    events_release(&c->events);
    kv_buf_free(&c->writes);
    return err;
}

static enum kv_err commit(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    txn_workspace_note_bases(&c->space);
    txn_cache_clear(&c->space.cache);
    enum kv_err err = coordinator_attach_effects(c);
    if (err != KV_OK) return err;
    if (!pin_for_commit(c)) return KV_BUSY;
    if (c->space.needs_prepare) txn_driver_begin(d, TXN_PREPARE, 0, d->slot_count);
    else txn_driver_begin(d, TXN_COMMIT, 0, 1); /* also without effects: it proves that the locks were still held */
    coordinator_extend_commit(c);
    if (MUTANT(txn_reply_before_commit)) succeed(c);
    return KV_OK;
}

static void wake_next_in_lane(struct coordinator *c)
{
    struct kv_list *turns = &c->driver.w->txn->pacing.lanes[c->lane].turns;
    if (!kv_list_is_empty(turns)) txn_driver_wake(&container_of(turns->next, struct coordinator, turn)->driver);
}

/* False: phase_ended() comes again later. */
static bool take_turn(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    if (!kv_list_is_linked(&c->turn)) {
        c->lane = TXN_LANE_CHEAP;
        kv_list_each(at, &c->batch.members)
        {
            const struct txn_member *m = txn_member_at(at);
            if (!m->is_settled && txn_member_lane(m) == TXN_LANE_SLOW) c->lane = TXN_LANE_SLOW;
        }
    }
    if (!txn_pacing_admits(&d->w->txn->pacing, c->lane, &c->turn, c->phase_started_ns)) {
        coordinator_extend_deadline(c);
        txn_driver_defer(d, c->phase_started_ns + 1);
        return false;
    }
    wake_next_in_lane(c);
    return true;
}

/* All members are settled. */
static enum kv_err commit_or_validate(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    if (c->is_locking) return commit(c);
    txn_cache_clear(&c->space.cache);
    if (!coordinator_charge(c)) return KV_BUSY;
    coordinator_extend_deadline(c);
    /* If every key is unlocked and unchanged in a second round, the first saw the state between the two. */
    bool is_snapshot = c->execution_count == 1 && d->phase == TXN_READ && d->is_instant;
    c->validates = d->has_guessed || (c->answer_count > 1 && !is_snapshot);
    txn_driver_begin(d, TXN_VALIDATE, 0, c->validates ? d->slot_count : 0);
    return KV_OK;
}

static enum kv_err begin_locking(struct coordinator *c);

/* Drops the execution over guesses, and begins the lock step. The plan keeps the keys that scripts have found. */
static enum kv_err lock_first_after_all(struct coordinator *c)
{
    coordinator_drop_results(c);
    txn_workspace_drop_slots(&c->space);
    txn_cache_clear(&c->space.cache);
    if (!is_open(c)) return KV_TIMEOUT;
    c->space.plan.error[0] = 0;
    c->executes_first = c->driver.must_guess = c->has_clock = c->has_passed_over = false;
    c->execution_count = c->answer_count = 0;
    enum kv_err err = begin_locking(c);
    coordinator_extend_deadline(c);
    if (err == KV_OK) (void)coordinator_charge(c);
    return err;
}

static enum kv_err execute_first(struct coordinator *c)
{
    pin(c); /* The execution may answer members, which charges the budget. */
    bool has_prepares = vote_execute(c);
    budget_set_pinned(&c->driver.w->budget, &c->account, false);
    if (!has_prepares) return lock_first_after_all(c);
    if (!pin_for_commit(c)) return KV_BUSY;
    vote_begin(c);
    if (MUTANT(txn_reply_before_commit)) succeed(c);
    return KV_OK;
}

static enum kv_err go_on_with_rows(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    if (!is_open(c)) return KV_TIMEOUT;
    if (txn_cache_resume_fetch(&c->space.cache)) return fetch_missed(c);
    if (!take_turn(c)) return KV_OK;
    if (c->executes_first) return execute_first(c);
    pin(c); /* it may answer members, which charges the budget */
    enum kv_err err = txn_has_votes(&d->header.id) ? vote_execute_again(c) : coordinator_execute(c);
    budget_set_pinned(&d->w->budget, &c->account, false);
    if (err != KV_OK || !is_open(c)) return err != KV_OK ? err : KV_TIMEOUT;
    if (c->space.cache.miss_count > 0) return fetch_missed(c);
    if (c->listing == NULL) return commit_or_validate(c);
    listing_check(c->listing);
    txn_driver_begin(d, TXN_PARTITION_CHECK, 0, 0);
    return KV_OK;
}

static bool has_waited_for_lock(const struct txn_driver *d, enum kv_err err)
{
    bool is_in_lock_queue = d->awaited.hash != 0 || (is_taking_locks(d) && d->failure.phase == KV_PHASE_PROPOSE);
    return err == KV_BUSY && d->failure.err == KV_BUSY && is_in_lock_queue;
}

/* Its step has kept its place in the lock queue. */
static void wait_on_or_abort(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    bool is_in_order = !has_flag(d, TXN_STEP_NO_WAIT) && (!has_flag(d, TXN_STEP_TRY) || d->header.id.grant.index == 0);
    if (regroup_after_lock_wait(c) && c->is_locking && is_in_order) {
        coordinator_extend_deadline(c);
        txn_driver_begin(d, TXN_LOCK, c->done_count, d->slot_count);
    } else {
        abort_batch(c);
    }
}

/* Goes on after READ, LOCK, FETCH and VALIDATE, and after a VOTE that has not committed. */
static void gathering_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (c->is_evicted) err = KV_BUSY;
    if (err == KV_OK && c->has_passed_over && !c->executes_first) { /* a script could reach a key that is not locked */
        if (c->batch.finds_keys) err = KV_CONFLICT;
        else regroup_passed_over(c);
    }
    c->has_passed_over = false;
    if (has_waited_for_lock(d, err)) {
        wait_on_or_abort(c);
    } else if (err == KV_OK && d->phase == TXN_VALIDATE) {
        txn_batch_count_ending(&c->batch, TXN_ENDING_READS);
        succeed(c);
        txn_driver_end(d);
    } else {
        if (err == KV_OK) err = go_on_with_rows(c);
        else if (err == KV_TOO_BIG && c->executes_first) err = lock_first_after_all(c);
        if (err != KV_OK) give_up(c, err);
    }
}

/* No commit has been sent, so after a failure the outcome is known. */
static void prepare_ended(struct coordinator *c, enum kv_err err)
{
    if (err != KV_OK) {
        txn_batch_end_commit(&c->batch);
        give_up(c, err);
        return;
    }
    txn_workspace_drop_data(&c->space);
    txn_driver_begin(&c->driver, TXN_COMMIT, 0, 1);
    coordinator_extend_commit(c);
}

static void leave_to_recovery(struct coordinator *c, enum kv_err err, bool is_in_doubt)
{
    txn_batch_count_ending(&c->batch, TXN_ENDING_RECOVERY);
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request == NULL) continue;
        if (is_in_doubt && !m->plan.is_read_only) request_doubt(m->request);
        regroup_fail(c, m, err);
    }
    let_members_go(c);
    txn_driver_end(&c->driver);
}

static void committed(struct coordinator *c)
{
    txn_batch_count_ending(&c->batch, c->driver.phase == TXN_COMMIT ? TXN_ENDING_LOCKS : TXN_ENDING_VOTES);
    txn_workspace_keep_recent(&c->space, c->clock_ms);
    succeed(c);
}

static void commit_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (err == KV_OK) {
        committed(c);
        bool keeps_record = c->done_count < d->slot_count || txn_has_votes(&d->header.id);
        if (keeps_record) txn_driver_begin_cleanup(d, TXN_RESOLVE, c->done_count, d->slot_count);
        else txn_driver_end(d);
    } else if (err == KV_NOT_FOUND || MUTANT(txn_batch_repeats_doubt)) { /* recovery aborted it first */
        txn_batch_end_commit(&c->batch);
        give_up(c, KV_NOT_FOUND);
    } else {
        leave_to_recovery(c, err, d->is_in_doubt);
    }
}

/* Decides after VOTE and WITHDRAW whether the batch has committed, goes on with its locks, or is still in doubt. */
static void votes_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    enum txn_outcome outcome = txn_driver_outcome(d);
    if (outcome == TXN_OUTCOME_COMMITTED) {
        committed(c);
        txn_workspace_drop_data(&c->space);
        d->header.flags = TXN_STEP_BY_VOTES;
        txn_driver_begin_cleanup(d, TXN_RESOLVE, 0, d->slot_count);
        return;
    }
    /* Recovery may have committed so long ago that a partition has taken a repeated step for the first. */
    if (d->heard_clock_ms > c->clock_ms + TXN_OUTCOME_MS) {
        leave_to_recovery(c, KV_TIMEOUT, true);
        return;
    }
    if (outcome == TXN_OUTCOME_IN_DOUBT && vote_withdraw(c, err)) return;
    if (d->phase == TXN_WITHDRAW) {
        d->failure = c->vote_failure;
        err = d->failure.err;
    }
    if (outcome == TXN_OUTCOME_IN_DOUBT) {
        leave_to_recovery(c, err, true);
        return;
    }
    txn_batch_end_commit(&c->batch);
    coordinator_drop_results(c);
    budget_set_pinned(&d->w->budget, &c->account, false);
    if (err == KV_OK) vote_go_on_locked(c);
    gathering_ended(c, err);
}

static void begin_forget(struct coordinator *c)
{
    stop_mixing(c); /* only now, which gives the clients of its members time to come back */
    if (txn_has_votes(&c->driver.header.id)) {
        txn_forget_votes(&c->driver);
        txn_driver_end(&c->driver);
        return;
    }
    txn_driver_begin_cleanup(&c->driver, TXN_FORGET, 0, 1);
    if (txn_workspace_has_own_primary(&c->space)) txn_driver_linger(&c->driver); /* nobody waits for that key */
}

static enum kv_err begin_gathering(struct coordinator *c);

/* After the keys have been listed, and after the check. The listing's own driver sends those steps. */
static void listing_ended(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    enum kv_err err = c->is_evicted ? KV_BUSY : is_open(c) ? KV_OK : KV_TIMEOUT;
    if (err == KV_OK && listing_is_pending(c->listing)) return;
    if (err == KV_OK) {
        d->failure = listing_result(c->listing);
        err = d->failure.err;
    }
    if (err == KV_TOO_BIG)
        (void)snprintf(c->space.plan.error, sizeof c->space.plan.error, "%.*s", (int)d->failure.detail.size,
                       (const char *)d->failure.detail.data);
    if (err == KV_OK && d->phase == TXN_PARTITION_LOCK) {
        err = begin_gathering(c);
    } else if (err == KV_OK) {
        end_listing(c);
        err = commit_or_validate(c);
    }
    if (err != KV_OK) give_up(c, err);
}

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    struct coordinator *c = coordinator_of(d);
    uint64_t now_ns = env_now_ns(d->w->env);
    bool is_gathering = d->phase <= TXN_LOCK || d->phase == TXN_FETCH;
    bool has_sent = d->phase == TXN_VALIDATE ? c->validates : !c->executes_first || d->slot_count > 0;
    if (has_sent) c->phase_ns[d->phase == TXN_VOTE ? TXN_PREPARE : d->phase] += now_ns - c->phase_started_ns + 1;
    c->phase_started_ns = now_ns;
    if (c->batch.is_committing && (d->phase == TXN_VOTE || d->phase == TXN_WITHDRAW)) votes_ended(c, err);
    else if (is_gathering) gathering_ended(c, err);
    else if (d->phase == TXN_PARTITION_LOCK || d->phase == TXN_PARTITION_CHECK) listing_ended(c);
    else if (d->phase == TXN_PREPARE) prepare_ended(c, err);
    else if (d->phase == TXN_COMMIT) commit_ended(c, err);
    else if (d->phase == TXN_RESOLVE && err == KV_OK) begin_forget(c);
    else txn_driver_end(d);
}

/* ---- beginning ---- */

/* Steps may be under way. The members of an evicted batch do not wait for them. */
static void woken(struct txn_driver *d)
{
    struct coordinator *c = coordinator_of(d);
    if (!is_shared(c) && d->awaited.hash != 0) c->batch.wait = (struct txn_wait){TXN_WAIT_LOCK, d->awaited.hash};
    if (!c->is_evicted || !is_open(c)) return;
    pin(c);
    regroup_after_error(c, KV_BUSY);
    let_members_go(c);
}

static void destroy(struct txn_driver *d)
{
    struct coordinator *c = coordinator_of(d);
    d->w->txn->mixing_count[c->batch.is_reader] -= c->mixing_count;
    if (c->mixing_count > 0) d->w->txn->has_news = true;
    kv_list_remove(&c->turn);
    budget_charge(&d->w->budget, &c->account, 0);
    coordinator_drop_results(c);
    txn_workspace_free(&c->space);
    free(c);
}

struct txn_batch *two_phase_make(struct worker *w)
{
    static const struct txn_driver_ops ops = {
        .answered = coordinator_answered, .phase_ended = phase_ended, .destroy = destroy, .woken = woken};
    struct coordinator *c = calloc(1, sizeof *c);
    if (c == NULL) return NULL;
    c->driver = (struct txn_driver){.ops = &ops, .w = w, .roams = true};
    c->account.evict = evict;
    txn_batch_init(&c->batch, w);
    return &c->batch;
}

void two_phase_discard(struct txn_batch *b)
{
    assert(!b->is_started && kv_list_is_empty(&b->members));
    free(container_of(b, struct coordinator, batch));
}

static enum kv_err gather_keys(struct coordinator *c)
{
    uint32_t key_count = 0;
    kv_list_each(at, &c->batch.members) key_count += txn_member_at(at)->plan.key_count;
    enum kv_err err = txn_workspace_reserve(&c->space, key_count);
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (err == KV_OK) err = txn_workspace_add_plan(&c->space, &m->plan);
        c->driver.roams &= m->request->body.roams;
    }
    if (err == KV_OK) txn_workspace_sort(&c->space);
    return err;
}

/* Counts up to three. */
static uint32_t count_partitions(const struct coordinator *c)
{
    const struct txn_plan *plan = &c->space.plan;
    const struct partition *previous = NULL;
    uint32_t count = 0;
    for (uint32_t i = 0; i < plan->key_count && count < 3; i++) {
        const struct partition *p = request_partition(c->driver.w, plan->keys[i].key);
        count += p != previous;
        previous = p;
    }
    return count;
}

static bool may_add_data(const struct txn_member *m)
{
    return m->plan.adds_data || (m->plan.script_may_add_data && !m->has_met_full_disk);
}

/* A batch that waits for a large command asks for that key first, so that it holds nothing meanwhile. */
static uint32_t first_key(const struct coordinator *c)
{
    const struct txn_plan *plan = &c->space.plan;
    for (uint32_t i = 0; c->batch.wait.kind == TXN_WAIT_LONG_LOCK && i < plan->key_count; i++)
        if (kv_hash64(plan->keys[i].key, 0) == c->batch.wait.hash) return i;
    return 0;
}

void coordinator_name_attempt(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    d->header = (struct txn_step){.node = d->w->node_id};
    d->header.id.nonce[0] = worker_random(d->w);
    d->header.id.nonce[1] = worker_random(d->w);
    const struct txn_id *of_partitions = listing_lock_id(c->listing);
    if (of_partitions != NULL) d->header.id = *of_partitions;
    kv_list_each(at, &c->batch.members)
    {
        const struct txn_member *m = txn_member_at(at);
        if (may_add_data(m)) d->header.flags |= TXN_STEP_ADDS_DATA;
        if (kv_op_has(m->op, KV_CMD_LARGE)) d->header.flags |= TXN_STEP_MAY_BE_LARGE;
    }
}

void coordinator_count_attempt(struct coordinator *c)
{
    uint32_t *ttl_ms = &c->driver.header.ttl_ms;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (TTL_MS * ++m->attempt_count > *ttl_ms) *ttl_ms = TTL_MS * m->attempt_count;
    }
    if (*ttl_ms > TTL_MS_MAX) *ttl_ms = TTL_MS_MAX;
}

void coordinator_ask_records(struct coordinator *c)
{
    kv_list_each(at, &c->batch.members)
    {
        uint8_t sub[STORE_SUB_BYTES];
        const struct txn_member *m = txn_member_at(at);
        if (m->request != NULL) txn_workspace_ask_records(&c->space, &m->plan, txn_member_record(m, sub));
    }
}

static enum kv_err begin_locking(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    const struct txn_batch *b = &c->batch;
    const struct txn_id *of_partitions = listing_lock_id(c->listing);
    bool yields = true;
    coordinator_name_attempt(c);
    coordinator_count_attempt(c);
    kv_list_each(at, &b->members) yields &= txn_member_at(at)->yield_count < YIELDS_MAX;
    uint32_t first = first_key(c), partitions = count_partitions(c); /* with two, key order is just as fast */
    d->waits_first = !b->is_mixed;
    d->phase = TXN_LOCK;
    if (of_partitions != NULL) d->header.flags |= TXN_STEP_NO_WAIT; /* all writers are waiting for it */
    else if (b->is_mixed || first > 0 || (!b->is_contended && partitions > 2)) d->header.flags |= TXN_STEP_TRY;
    else if (yields) d->header.flags |= TXN_STEP_YIELDS;

    enum kv_err err = txn_workspace_make_slots(&c->space, first, is_shared(c) || partitions > 1);
    if (err == KV_OK) coordinator_ask_records(c);
    if (err == KV_OK) err = txn_workspace_attach_asked(&c->space);
    if (err == KV_OK) txn_driver_begin(d, TXN_LOCK, 0, d->slot_count);
    return err;
}

static enum kv_err begin_reading(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    d->header.flags = is_shared(c) && c->batch.wait.kind == TXN_WAIT_NONE ? TXN_STEP_TRY : 0;
    d->may_guess = count_partitions(c) > 1;
    kv_list_each(at, &c->batch.members)
    {
        const struct txn_member *m = txn_member_at(at); /* others may use the clock, which no token checks */
        d->may_guess &= kv_op_route(m->op) == KV_CMD_ROUTE_KEYS && m->conflict_count == 0;
    }
    enum kv_err err = txn_workspace_make_slots(&c->space, 0, false);
    if (err == KV_OK) txn_driver_begin(d, TXN_READ, 0, d->slot_count);
    return err;
}

static enum kv_err begin_gathering(struct coordinator *c)
{
    enum kv_err err = vote_is_worth_trying(c) ? vote_begin_reading(c)
                      : c->is_locking         ? begin_locking(c)
                                              : begin_reading(c);
    coordinator_extend_deadline(c);
    if (err == KV_OK) (void)coordinator_charge(c);
    return err;
}

static enum kv_err begin_listing(struct coordinator *c, struct txn_member *m)
{
    c->listing = listing_begin(m, &c->driver);
    if (c->listing == NULL) return KV_NO_MEMORY;
    txn_driver_begin(&c->driver, TXN_PARTITION_LOCK, 0, 0);
    coordinator_extend_deadline(c);
    (void)coordinator_charge(c);
    return KV_OK;
}

void two_phase_start(struct txn_batch *b)
{
    struct coordinator *c = container_of(b, struct coordinator, batch);
    struct worker *w = b->w;
    struct txn_member *first = txn_member_at(b->members.next);
    b->is_started = true;
    if (!b->finds_keys && b->share_max > 1 && b->wait.kind == TXN_WAIT_NONE && (b->is_mixed || !b->overlaps))
        c->mixing_count = b->member_count;
    w->txn->mixing_count[b->is_reader] += c->mixing_count;
    c->driver.keyspace = b->keyspace;
    txn_workspace_init(&c->space, &c->driver, first->kind);
    c->space.cache.rows.random = first->seed;
    txn_series_init(&c->series, &c->space.cache.rows.state, first->seed);
    c->phase_started_ns = worker_event_now_ns(w);
    c->latest_ms = worker_event_wall_ms(w); /* these two serve a script that has no key */
    c->value_bytes_max = (uint32_t)w->config->value_max;
    enum kv_err err = gather_keys(c);
    c->is_locking = !b->is_reader && c->space.plan.key_count > 0;
    bool lists_keys = txn_listings_wanted_keys(&first->listings) != NULL;
    if (err == KV_OK) err = lists_keys ? begin_listing(c, first) : begin_gathering(c);
    if (err != KV_OK) give_up(c, err);
}

/* It executes over what is locked, and its other keys are found as a script's are. Idempotency records are not. */
bool two_phase_takes_late(const struct txn_batch *b, const struct txn_member *m)
{
    const struct coordinator *c = container_of(b, struct coordinator, batch);
    const struct txn_driver *d = &c->driver;
    if (!b->finds_keys || d->phase != TXN_LOCK || c->execution_count > 0 || c->is_evicted) return false;
    if (d->err != KV_OK || !is_open(c) || b->wait.kind != TXN_WAIT_NONE) return false;
    bool has_records = m->request->body.sequence != 0 || m->plan.idempotency_key.size > 0;
    return (!has_records || MUTANT(txn_late_member_unrecorded)) &&
           (!may_add_data(m) || has_flag(d, TXN_STEP_ADDS_DATA));
}

void two_phase_add_late(struct txn_batch *b, struct txn_member *m)
{
    struct coordinator *c = container_of(b, struct coordinator, batch);
    txn_batch_add(b, m);
    m->is_late = c->driver.sent_end == c->driver.slot_count;
    (void)coordinator_charge(c);
}
