#include "client/base/hash.h"
#include "server/cluster/map.h"
#include "server/txn/commit/coordinator.h"
#include "server/txn/locks/turns.h"

/* A batch that fails before its commit has had no effect. Its members return to the scheduler, and this file notes in
 * each of them how it should run next:
 *
 * (1) If a key was locked or has changed, the members add the keys that they found to their plans, and lock first.
 * (2) If a lock or a partition was slow, the members that need it wait for it together, and the others go on.
 * (3) After any other error, the members run in batches of half the size, until the member at fault is alone.
 *
 * So a member gets an error only because of its own keys, or when it has run alone. */
constexpr uint64_t STALL_MS = 3000; /* For this long, new members wait apart for a partition that did not answer. */
constexpr uint64_t RETRY_MS = 5;
constexpr uint32_t CONFLICTS_TO_HOLD_ALL = 2; /* After that, the leader holds back every write for the next batch. */

void regroup_fail(struct coordinator *c, struct txn_member *m, enum kv_err err)
{
    const struct txn_driver *d = &c->driver;
    const char *why = c->space.plan.error;
    if (c->is_evicted) {
        txn_member_evict(m);
    } else if (err == KV_TOO_BIG && txn_member_may_run_alone(m)) {
        m->runs_alone = true;
    } else if (err == KV_TOO_BIG && txn_member_may_read_in_parts(m)) {
        request_retry(txn_member_detach(m), PLAN_OUTGROWN);
    } else if (err == KV_TOO_BIG || why[0] != 0) {
        txn_member_refuse(m, err, why[0] != 0 ? why : TXN_CACHE_TOO_BIG);
    } else if (err == KV_NO_MEMORY) {
        txn_member_fail(m, (struct kv_reply){.err = err, .detail = kv_str(REQUEST_MEMORY_WHY)});
    } else {
        txn_member_fail(m, d->reply.err == err ? d->reply : (struct kv_reply){.err = err});
    }
}

/* Returns the member's first key that a step has asked for and not been granted, or NULL if there is none. */
static const struct txn_key *missing_key(const struct coordinator *c, const struct txn_member *m)
{
    const struct txn_driver *d = &c->driver;
    bool has_asked_all = d->phase == TXN_VALIDATE || d->phase == TXN_WITHDRAW;
    for (uint32_t i = 0; i < m->plan.key_count; i++) {
        const struct txn_key *k = txn_plan_find(&c->space.plan, m->plan.keys[i].key);
        bool was_asked = k != NULL && k->slot < d->slot_count && (k->slot < d->sent_end || has_asked_all);
        if (was_asked && txn_is_passed_over(d->slots[k->slot].item.grant)) return k;
    }
    return NULL;
}

static void count_conflict(struct txn_member *m, uint32_t count)
{
    m->conflict_count += count;
    m->wait = (struct txn_wait){0};
    if (m->conflict_count >= TXN_CONFLICTS_MAX) m->is_reader = false;
}

static void regroup_after_conflict(struct coordinator *c)
{
    struct txn_awaited awaited = c->driver.awaited;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        txn_member_learn(m, kv_buf_slice(&m->found));
        count_conflict(m, c->machine.mode != COMMIT_READ_ONLY ? TXN_CONFLICTS_MAX : 1);
        if (!awaited.is_long || (is_shared(c) && !txn_member_uses(m, awaited.hash))) continue;
        m->wait = (struct txn_wait){TXN_WAIT_LONG_LOCK, awaited.hash};
        m->yield_count++;
    }
}

enum kv_err regroup_passed_over(struct coordinator *c)
{
    if (!c->has_passed_over) return KV_OK;
    c->has_passed_over = false;
    if (c->batch.finds_keys) return KV_CONFLICT; /* A script could reach a key that is not locked. */
    bool is_mild = c->batch.is_mixed || c->machine.mode == COMMIT_READ_ONLY;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        const struct txn_key *k = MUTANT(txn_batch_ignores_conflict) ? NULL : missing_key(c, m);
        if (k != NULL && c->driver.phase == TXN_READ) m->wait = (struct txn_wait){TXN_WAIT_LOCK, kv_hash64(k->key, 0)};
        else if (k != NULL) count_conflict(m, is_mild ? 1 : TXN_CONFLICTS_MAX);
        if (k != NULL || !txn_member_is_in_order(m, m->batch)) txn_batch_remove(m);
    }
    return KV_OK;
}

/* Returns the lock that the member waits for. If the leader has not named the locked key, every member that needs the
 * same partition counts as waiting. */
static struct txn_wait lock_wait_of(const struct coordinator *c, const struct txn_member *m)
{
    uint64_t hash = c->driver.awaited.hash;
    if (hash != 0) return txn_member_uses(m, hash) ? (struct txn_wait){TXN_WAIT_LOCK, hash} : (struct txn_wait){0};
    const struct txn_key *k = missing_key(c, m);
    if (k == NULL) return (struct txn_wait){0};
    return (struct txn_wait){TXN_WAIT_LOCK, txn_partition_hash(txn_partition_id(m->w, k->key))};
}

bool regroup_after_lock_wait(struct coordinator *c)
{
    struct txn_wait common = {0};
    bool is_common = true, has_patience = c->driver.w->config->resp_deadline >= KV_MS(DEADLINE_GRACE_MS);
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        txn_member_learn(m, kv_buf_slice(&m->found));
        if (m->request == NULL) continue;
        m->wait = lock_wait_of(c, m);
        if (m->wait.kind != TXN_WAIT_NONE) common = m->wait;
    }
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request == NULL) continue;
        if (m->wait.kind == TXN_WAIT_NONE && common.kind != TXN_WAIT_NONE) {
            is_common = false;
        } else if (!txn_member_has_time(m) || (!has_patience && m->deadline_ns == 0)) {
            regroup_fail(c, m, KV_BUSY);
        } else {
            m->conflict_count += TXN_CONFLICTS_MAX;
            m->is_reader = false; /* Only a request for a lock keeps its place in the lock queue. */
        }
    }
    c->batch.wait = common;
    txn_note_news(c->driver.w); /* The batch now holds back only the transactions that need that key. */
    return is_common && txn_batch_is_open(&c->batch);
}

static void wait_for_partition(struct coordinator *c, struct txn_member *m, uint32_t partition, enum kv_err err)
{
    struct txn_state *s = c->driver.w->txn;
    bool is_cut_off = c->driver.roams && err == KV_NO_LEADER;
    bool has_waited = (c->batch.wait.kind != TXN_WAIT_NONE || !is_shared(c)) &&
                      !patience_lasts(m->w, map_get(m->w, partition), m->patient_ns);
    if (err == KV_UNAVAILABLE || err == KV_NO_LEADER) {
        (void)kv_map_put(&s->stalled, partition, s);
        s->stalled_until_ns = worker_event_now_ns(m->w) + KV_MS(STALL_MS);
    }
    m->wait = (struct txn_wait){TXN_WAIT_PARTITION, txn_partition_hash(partition)};
    if (is_cut_off || (m->deadline_ns != 0 ? !txn_member_has_time(m) : has_waited)) {
        c->driver.reply.partition = partition;
        regroup_fail(c, m, err);
    }
}

static bool may_go_on_without_adding(const struct coordinator *c, const struct txn_member *m, enum kv_err err)
{
    return disk_error_is_shortage(err) && txn_phase_locks(c->driver.phase) && m->plan.script_may_add_data &&
           !m->plan.adds_data && !m->has_met_full_disk;
}

static void regroup_after_error(struct coordinator *c, enum kv_err err)
{
    const struct txn_driver *d = &c->driver;
    bool is_transient = txn_error_is_transient(err) && !c->is_evicted;
    bool is_stall = is_transient && (d->phase == TXN_READ || txn_phase_locks(d->phase));
    bool has_culprit = false;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (is_stall && is_shared(c)) txn_member_learn(m, kv_buf_slice(&m->found));
        has_culprit |= is_stall && m->request != NULL && missing_key(c, m) != NULL;
    }
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request == NULL) continue;
        const struct txn_key *k = has_culprit ? missing_key(c, m) : NULL;
        m->wait = (struct txn_wait){0};
        if (k != NULL) wait_for_partition(c, m, txn_partition_id(m->w, k->key), err);
        else if (has_culprit) continue;
        else if (is_shared(c)) m->share_max = c->batch.member_count / 2;
        else if (may_go_on_without_adding(c, m, err)) m->has_met_full_disk = true;
        else if (!is_transient || !patience_lasts(m->w, NULL, m->patient_ns)) regroup_fail(c, m, err);
    }
}

static bool is_to_blame(const struct txn_member *m, enum kv_err err)
{
    return disk_error_is_shortage(err) ? txn_member_added_data(m) : m->has_effects;
}

/* After the leader has refused the entry, the members that caused the refusal fail, and the others run again. If no
 * member caused it, all of them fail. */
static void regroup_after_one_phase(struct coordinator *c, enum kv_err err, bool was_sent)
{
    struct lock_turns *turns = prepare_turns(c);
    bool has_culprit = false;
    assert(!c->driver.is_in_doubt);
    kv_list_each(at, &c->batch.members) has_culprit |= is_to_blame(txn_member_at(at), err);
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request == NULL || err == KV_THROTTLED) continue;
        if (err == KV_CONFLICT) {
            m->needs_two_phases |= ++m->conflict_count > TXN_CONFLICTS_MAX;
            if (turns != NULL) turns_note_failure(turns, m->conflict_count >= CONFLICTS_TO_HOLD_ALL);
        } else if (err == KV_NOT_LEADER || err == KV_WRONG_SHARD) {
            m->retry_ns = worker_event_now_ns(m->w) + KV_MS(RETRY_MS);
        } else if (!was_sent) {
            m->needs_two_phases = true;
        } else if (!has_culprit || is_to_blame(m, err)) {
            txn_member_fail(m, c->driver.reply);
        }
    }
}

/* A pause of this node renews the wait of its requests (request/patience.h). A member that has caused the pause, and
 * may have lost its locks by it, would thus pause the node again and again. */
static void end_patience_after_pause(struct coordinator *c)
{
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (!m->has_paused_node || m->request == nullptr) continue;
        m->patient_ns = m->request->patient_ns = 0;
        if (c->err == KV_NOT_FOUND && !txn_member_has_time(m))
            txn_member_fail(m, TXN_BUSY("it ran for so long that it lost its locks; next: divide it"));
    }
}

enum commit_event do_regroup(struct coordinator *c)
{
    bool was_sent = c->batch.is_committing;
    assert(c->err != KV_OK);
    coordinator_pin(c, true); /* A reply may charge the budget. */
    if (was_sent) txn_batch_end_commit(&c->batch);
    end_patience_after_pause(c);
    if (c->machine.mode == COMMIT_ONE_PHASE) regroup_after_one_phase(c, c->err, was_sent);
    else if (c->err == KV_CONFLICT || c->err == KV_NOT_FOUND) regroup_after_conflict(c);
    else regroup_after_error(c, c->err);
    /* A batch without members cannot be evicted, so clients would be closed to make room for its unsent effects. */
    if (c->machine.state == COMMIT_ABORTING) txn_workspace_drop_data(&c->space);
    coordinator_release(c);
    return ON_NONE;
}
