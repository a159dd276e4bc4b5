#include "server/cluster/net/peer.h"
#include "server/commands/txn/txn_batch.h"
#include "server/txn/commit/coordinator.h"
#include "server/txn/locks/locks.h"
#include "server/txn/locks/turns.h"

/* A batch that has executed without locks sends each participant what it has read there, together with its effects.
 * The participant validates the reads when it applies that entry. A sole participant then applies the effects at once
 * (commands/txn/txn_batch.h). Several participants lock the keys, and vote (commands/txn/txn_vote.h).
 * No member leaves from the prepare on, until the batch has certainly failed. */
constexpr size_t PREPARES_BYTES_MAX = 1 << 20;
constexpr uint64_t WITHDRAW_MS = 200; /* The first round of withdrawals waits this long. The wait then doubles. */
constexpr uint32_t WITHDRAW_DOUBLINGS_MAX = 4;

/* ---- one participant ---- */

struct group *one_phase_group(struct worker *w, uint32_t id)
{
    struct group *g = worker_group(w, id);
    if (g == nullptr || g->role != RAFT_LEADER || !group_is_running(g) || g->is_quarantined || w->poisoned)
        return nullptr;
    return group_is_frozen_for(g, KV_OP_TXBATCH) ? nullptr : g;
}

const struct kv_key_rule *one_phase_rule(const struct group *g)
{
    return g->rule.kind == KV_KEY_LIST ? txn_rule(g->w, g->descriptor.keyspace) : &g->rule;
}

void one_phase_refuse(struct request *r)
{
    request_fail(r, KV_DENIED, "only the leader of a partition asks that, for itself");
}

void one_phase_confirm(struct group *g, struct exec *, const struct kv_slice *, struct kv_reply *reply)
{
    *reply = (struct kv_reply){.index = g->applied, .phase = KV_PHASE_READ};
}

struct lock_turns *prepare_turns(const struct coordinator *c)
{
    const struct group *g = c->leader != nullptr ? c->leader : worker_group(c->driver.w, c->batch.group);
    return g != nullptr && g->life == c->leader_life && g->locks != nullptr ? g->locks->turns : nullptr;
}

/* The entry names its own index, so it cannot wait for room in the keyspace's budget. Its members wait instead. */
static void propose_entry(struct coordinator *c, struct request *r, struct kv_slice reads)
{
    struct txn_batch_header header = {.version = c->version, .clock_ms = c->clock_ms};
    uint8_t bytes[TXN_BATCH_HEADER_BYTES];
    kv_list_each(at, &c->batch.members) header.adds_data |= txn_member_added_data(txn_member_at(at));
    txn_batch_header_put(&header, bytes);
    struct kv_slice args[TXN_BATCH_ARGS] = {[TXN_BATCH_HEADER] = kv_slice(bytes, sizeof bytes),
                                            [TXN_BATCH_READS] = reads,
                                            [TXN_BATCH_EFFECTS] = kv_buf_slice(&c->writes)};
    if (!c->events.list.failed && reads.size + c->writes.size + c->events.list.size <= TXN_ENTRY_BYTES_MAX)
        args[TXN_BATCH_EVENTS] = kv_buf_slice(&c->events.list);
    r->body.op = KV_OP_TXBATCH;
    r->body.args = args;
    r->body.arg_count = TXN_BATCH_ARGS;
    r->is_write = true;
    r->phase = KV_PHASE_PROPOSE;
    prepare_turns(c)->awaits_room = group_lacks_room(c->leader, r);
    if (prepare_turns(c)->awaits_room) request_fail(r, KV_THROTTLED, nullptr);
    else (void)group_propose_write(c->leader, r);
}

/* A batch without effects needs no entry. It confirms, as a read does, that this replica still leads. */
static enum commit_event send_entry(struct coordinator *c, struct kv_slice reads)
{
    struct worker *w = c->driver.w;
    if (!group_is_running(c->leader)) return coordinator_fail(c, KV_NOT_LEADER);
    if (reads.size + c->writes.size > TXN_ENTRY_BYTES_MAX)
        return coordinator_fail(c, reads.size > 0 ? KV_CONFLICT : KV_TOO_BIG);
    assert(!prepare_turns(c)->is_running);
    uint64_t deadline_ns = txn_batch_begin_commit(&c->batch, txn_attempt_ns(w));
    c->driver.patient_ns = c->batch.patient_ns;
    prepare_turns(c)->is_running = true;
    budget_charge(&w->budget, &c->account, c->reply_bytes);
    struct request *r = txn_driver_begin_entry(&c->driver);
    if (r == nullptr) return ON_NONE;
    r->body.hops = 1; /* The request counts as forwarded, so it fails rather than go to another leader. */
    r->partition = c->batch.group;
    request_set_timeout(r, deadline_left_ns(deadline_ns, worker_event_now_ns(w)));
    kv_list_each(at, &c->batch.members) r->body.wants_receipt |= txn_member_at(at)->request->body.wants_receipt;
    if (c->writes.size > 0 || c->needs_clock) propose_entry(c, r, reads);
    else group_read_warm(c->leader, r);
    return ON_NONE;
}

/* The reads need no validation if the execution has seen the entry just before its own. */
static enum commit_event prepare_one(struct coordinator *c)
{
    struct kv_buf reads = {0};
    for (const struct overlay_change *w = c->effects.first; !c->keeps_writes && w != nullptr; w = w->next)
        txn_change_put(&c->writes, &w->op);
    if (c->is_contested && (c->writes.size > 0 || c->needs_clock)) txn_read_set_encode(&c->space.reads, &reads);
    enum commit_event event =
        reads.failed || c->writes.failed ? coordinator_fail(c, KV_NO_MEMORY) : send_entry(c, kv_buf_slice(&reads));
    kv_buf_free(&reads);
    txn_read_set_free(&c->space.reads);
    execute_drop_effects(c);
    c->leader = nullptr;
    return event;
}

static enum commit_event entry_ended(struct coordinator *c, enum kv_err err)
{
    struct lock_turns *turns = prepare_turns(c);
    assert(c->driver.phase == TXN_ENTRY && c->leader == nullptr);
    if (turns != nullptr) turns->is_running = false;
    if (turns != nullptr && err == KV_OK) turns->committed_ns = worker_event_now_ns(c->driver.w);
    if (turns != nullptr && err != KV_OK) turns_note_failure(turns, false);
    if (err == KV_CONFLICT) JOURNAL(c->driver.w->journal, raft, DEBUG, "batch-conflict", "group=%u", c->batch.group);
    return err == KV_OK ? ON_OK : c->driver.is_in_doubt ? ON_IN_DOUBT : ON_FAILED;
}

/* ---- several participants ---- */

static enum commit_event prepare_several(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    struct txn_workspace *s = &c->space;
    txn_cache_forget_misses(&s->cache);
    gather_name_attempt(c);
    d->header.id.grant = TXN_PENDING;
    d->header.flags |= TXN_STEP_TRY;
    if (!txn_workspace_make_votes(s)) return ON_UNFIT;
    gather_ask_records(c);
    txn_workspace_propose(s, (struct txn_ballot){.clock_ms = c->clock_ms, .value_bytes_max = c->value_bytes_max});
    if (coordinator_attach_effects(c) != KV_OK || s->needs_prepare || s->data_bytes > PREPARES_BYTES_MAX)
        return ON_UNFIT;
    if (!coordinator_pin_for_commit(c)) return coordinator_fail(c, KV_BUSY);

    c->answer_count = 0;
    c->has_passed_over = false;
    gather_count_attempt(c);
    txn_driver_begin(d, TXN_VOTE, 0, d->slot_count);
    d->renews = c->has_asked_locks = true;
    coordinator_extend_deadline(c); /* A shared batch gives up on a slow partition before its members' time is over. */
    uint64_t patience_ns = d->deadline_ns;
    c->batch.is_committing = true;
    coordinator_extend_deadline(c);
    c->commit_deadline_ns = d->deadline_ns;
    if (patience_ns < d->deadline_ns) d->deadline_ns = patience_ns;
    return MUTANT(txn_reply_before_commit) ? do_reply(c) : ON_NONE;
}

enum commit_event do_prepare(struct coordinator *c)
{
    assert(!c->has_asked_locks && c->space.cache.miss_count == 0);
    return c->machine.mode == COMMIT_ONE_PHASE ? prepare_one(c) : prepare_several(c);
}

/* The plan keeps the keys that scripts have found. */
enum commit_event do_drop_guesses(struct coordinator *c)
{
    assert(!c->has_asked_locks);
    execute_drop_results(c);
    txn_workspace_drop_slots(&c->space);
    txn_cache_clear(&c->space.cache);
    txn_read_set_free(&c->space.reads);
    c->space.plan.error[0] = 0;
    c->has_passed_over = false;
    c->execution_count = c->answer_count = 0;
    return txn_batch_is_open(&c->batch) ? ON_NONE : coordinator_fail(c, KV_TIMEOUT);
}

/* A yes brings no rows, because the guess was right. So the row is copied from the local replica, if that still has the
 * header which was voted on. */
static bool keep_guessed_row(struct txn_workspace *s, struct txn_view *view, struct kv_slice key)
{
    const struct txn_basis *voted = &txn_read_set_find(&s->reads, key)->basis;
    struct kv_slice row;
    if (!voted->exists || overlay_change_of(&s->cache.rows, &(struct store_row){.class = STORE_DATA, .key = key}))
        return true;
    return txn_view_load(view, key, &row) && row.size > 0 && memcmp(row.data, voted->header, VALUE_HEADER_BYTES) == 0 &&
           txn_cache_put(&s->cache, key, row) == KV_OK;
}

/* After a no, the batch goes on as if it had taken its locks by DO_LOCK. */
enum commit_event do_keep_locks(struct coordinator *c)
{
    struct txn_workspace *s = &c->space;
    struct txn_view view;
    bool has_rows = true;
    assert(!c->batch.is_committing && txn_driver_outcome(&c->driver) != TXN_OUTCOME_IN_DOUBT);
    txn_workspace_drop_data(s);
    c->has_clock = c->latest_ms <= c->clock_ms + TXN_CLOCK_SLACK_MS;
    txn_view_init(&view, c->driver.w, s->cache.kind, s->cache.rows.random);
    for (struct txn_key *k = s->plan.keys; k < s->plan.keys + s->plan.key_count; k++) {
        k->grant = c->driver.slots[k->slot].item.grant;
        if (txn_is_passed_over(k->grant)) c->has_passed_over = true;
        else has_rows = has_rows && keep_guessed_row(s, &view, k->key);
    }
    txn_view_free(&view);
    txn_read_set_free(&s->reads);
    enum kv_err err = has_rows ? regroup_passed_over(c) : KV_CONFLICT;
    return err == KV_OK ? ON_NONE : coordinator_fail(c, err);
}

/* One withdrawal is enough, so the first round asks only the partitions that have just answered. From then on a yes
 * counts only if a withdrawal returns it, since a withdrawal that is not answered may have been applied. */
enum commit_event do_withdraw(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    bool is_first = c->withdraw_count == 0, asks_heard = false;
    assert(c->batch.is_committing && is_first == (d->phase == TXN_VOTE));
    if (is_first) {
        c->vote_failure = d->reply;
        c->vote_failure.err = c->err;
        c->vote_failure.detail = kv_arena_copy(&c->space.plan.memory, d->reply.detail);
        if (c->vote_failure.detail.data == nullptr) c->vote_failure.detail.size = 0;
        coordinator_extend_deadline(c);
        c->commit_deadline_ns = d->deadline_ns;
    }
    for (uint32_t i = 0; is_first && i < d->slot_count; i++) asks_heard |= d->slots[i].vote == TXN_VOTE_YES;
    uint32_t doublings = c->withdraw_count < WITHDRAW_DOUBLINGS_MAX ? c->withdraw_count : WITHDRAW_DOUBLINGS_MAX;
    c->withdraw_count++;
    txn_driver_begin(d, TXN_WITHDRAW, 0, d->slot_count);
    d->deadline_ns = worker_event_now_ns(d->w) + peers_allow_distance(d->w, KV_MS(WITHDRAW_MS << doublings));
    for (uint32_t i = 0; is_first && i < d->slot_count; i++) {
        if (asks_heard && d->slots[i].vote != TXN_VOTE_YES) txn_driver_skip(d, i);
        if (!MUTANT(txn_withdrawn_vote_counts)) d->slots[i].vote = TXN_VOTE_MISSING;
    }
    return ON_NONE;
}

static bool may_withdraw_again(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    const struct txn_slot *unheard = d->slots;
    if (err != KV_OK && (!txn_error_is_transient(err) || (err == KV_NO_LEADER && d->roams))) return false;
    while (!unheard->is_vote || unheard->vote != TXN_VOTE_MISSING) unheard++;
    return worker_event_now_ns(d->w) < c->commit_deadline_ns ||
           patience_lasts(d->w, request_partition(d->w, unheard->item.key), c->batch.patient_ns);
}

enum commit_event prepare_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    assert(c->batch.is_committing);
    if (c->machine.mode == COMMIT_ONE_PHASE) return entry_ended(c, err);
    enum txn_outcome outcome = txn_driver_outcome(d);
    if (outcome == TXN_OUTCOME_COMMITTED) return ON_OK;
    /* Recovery may have committed so long ago that a partition has taken a repeated step for the first. */
    if (d->heard_clock_ms > c->clock_ms + TXN_OUTCOME_MS) {
        c->err = KV_TIMEOUT;
        return ON_IN_DOUBT;
    }
    if (outcome == TXN_OUTCOME_IN_DOUBT && (d->phase == TXN_VOTE || may_withdraw_again(c, err))) return ON_UNANSWERED;
    if (d->phase == TXN_WITHDRAW) {
        d->reply = c->vote_failure;
        c->err = d->reply.err;
    }
    if (outcome == TXN_OUTCOME_IN_DOUBT) return ON_IN_DOUBT;
    /* Only this coordinator could still commit the batch, so it makes no difference whether the primary is known. */
    txn_batch_end_commit(&c->batch);
    execute_drop_results(c);
    coordinator_pin(c, false);
    return c->err == KV_OK ? ON_CONFLICT : gather_ended(c, c->err);
}
