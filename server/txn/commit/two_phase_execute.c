#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer_clock.h"
#include "server/commands/exec_setup.h"
#include "server/core/feature.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/state.h"
#include "server/txn/commit/two_phase.h"

enum {
    SHARED_MS_MAX = 20,        /* after that time, the remaining members of a batch are left for later */
    SHARED_EXECUTIONS_MAX = 6, /* after so many, it commits the members that are settled */
    MISS_ROUNDS_FREE = 6,      /* a member gets so many even if it has spent all its time in the queue */
    CONTENDED_MS = 2000        /* then a batch of this node finds out whether another still competes */
};

static enum kv_err take_item(struct coordinator *c, uint32_t i, struct txn_item item, uint64_t clock_ms)
{
    struct txn_driver *d = &c->driver;
    struct txn_item *asked = &d->slots[i].item;
    bool may_pass_over = (d->header.flags & TXN_STEP_TRY) != 0 || d->phase == TXN_VALIDATE;
    if (d->phase == TXN_VALIDATE) {
        if (kv_version_cmp(item.grant, asked->grant) == 0 || MUTANT(txn_read_unvalidated)) return KV_OK;
        item.grant = (struct kv_version){0};
    }
    if (d->phase != TXN_FETCH) asked->grant = item.grant;
    if (d->phase != TXN_FETCH && may_pass_over && txn_is_passed_over(item.grant)) c->has_passed_over = true;
    bool locks = d->phase == TXN_LOCK || d->phase == TXN_VOTE;
    struct txn_key *key = locks || d->phase == TXN_READ ? txn_plan_find(&c->space.plan, asked->key) : NULL;
    if (key != NULL) key->clock_ms = clock_ms;
    if (key != NULL && locks) {
        key->grant = item.grant;
        key->is_cut = item.is_cut;
    }
    if (d->phase == TXN_LOCK && !txn_has_votes(&d->header.id)) {
        d->header.id.grant = d->slots[0].item.grant;
        d->renews = true;
    }
    enum kv_err err = d->phase == TXN_VOTE ? txn_cache_drop_guess(&c->space.cache, asked->key) : KV_OK;
    return err == KV_OK ? txn_cache_add(&c->space.cache, item.data) : err;
}

/* The batch has met another node's locks. What its first and last member have in common is the likely cause. */
static void note_contention(const struct coordinator *c)
{
    struct txn_state *s = c->driver.w->txn;
    const struct kv_list *members = &c->batch.members;
    if (c->batch.is_mixed || members->next == members->previous) return;
    const struct txn_member *a = txn_member_at(members->next), *b = txn_member_at(members->previous);
    for (uint32_t i = 0; i < a->hash_count; i++) { /* from the lowest key on, so that the nodes agree */
        if (!txn_member_uses(b, a->hashes[i])) continue;
        s->contended_until_ns = worker_event_now_ns(a->w) + KV_MS(CONTENDED_MS);
        s->contended[a->hashes[i] % TXN_CONTENDED_KEYS].hash = a->hashes[i];
        s->contended[a->hashes[i] % TXN_CONTENDED_KEYS].until_ns = s->contended_until_ns;
        return;
    }
}

/* Takes the rest of the answer to a prepare, after the driver has taken the vote. A no brings the current rows. A yes
 * brings none, because the guessed rows were right. */
static enum kv_err take_prepared(struct coordinator *c, uint32_t vote, struct txn_answer answer)
{
    struct txn_driver *d = &c->driver;
    enum kv_err err = KV_OK;
    struct txn_item item;
    if (d->slots[vote].vote == TXN_VOTE_ABORTED) return KV_NOT_FOUND;
    if (txn_vote_is_yes(d->slots[vote].vote)) {
        for (uint32_t i = vote + 1; i < d->slot_count && !d->slots[i].is_vote; i++)
            txn_plan_find(&c->space.plan, d->slots[i].item.key)->clock_ms = answer.clock_ms;
        return KV_OK;
    }
    for (uint32_t i = vote + 1; i < vote + answer.count && err == KV_OK; i++)
        err = txn_item_next(&answer.items, &item) ? take_item(c, i, item, answer.clock_ms) : KV_MALFORMED;
    if (c->has_passed_over) note_contention(c);
    (void)coordinator_charge(c);
    return err;
}

enum kv_err coordinator_answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition)
{
    struct coordinator *c = coordinator_of(d);
    c->done_count = first + answer.count;
    if (d->phase == TXN_PREPARE) coordinator_extend_commit(c);
    if (d->phase > TXN_LOCK && d->phase != TXN_FETCH) return KV_OK;
    if (d->phase == TXN_READ || d->phase == TXN_LOCK || d->phase == TXN_VOTE) {
        /* Without locks each partition has judged expiry, and what it returned is alive at the earliest clock. */
        bool is_later = answer.clock_ms > c->latest_ms;
        if (c->answer_count == 0 || is_later == c->is_locking) c->latest_ms = answer.clock_ms;
        c->value_bytes_max = answer.value_bytes_max;
    }
    c->answer_count++;
    if (d->w->txn->stalled.count > 0) (void)kv_map_remove(&d->w->txn->stalled, partition);
    if (d->phase == TXN_VOTE) return take_prepared(c, first, answer);
    coordinator_extend_deadline(c);
    enum kv_err err = KV_OK;
    struct txn_item item;
    for (uint32_t i = first; i < first + answer.count && err == KV_OK; i++)
        err = txn_item_next(&answer.items, &item) ? take_item(c, i, item, answer.clock_ms) : KV_MALFORMED;
    if (d->phase == TXN_LOCK && (answer.items.size > 0 || c->has_passed_over)) note_contention(c);
    (void)coordinator_charge(c);
    return err;
}

/* Executions keep their clock unless a key's expiry tells the difference. Otherwise a script that names a key after
 * the time would need another key in each. */
static void set_clock(struct coordinator *c)
{
    bool may_stay = c->has_clock && c->clock_ms <= c->latest_ms &&
                    !txn_cache_has_expiry(&c->space.cache, c->clock_ms, c->latest_ms);
    if (!may_stay) c->clock_ms = c->latest_ms;
    c->has_clock = true;
}

/* Amid a clock reset, the latest clock may be far ahead of a key's own, and would delete it while it is alive. */
static bool would_expire_live_key(struct coordinator *c)
{
    struct exec_state *state = &c->space.cache.rows.state;
    for (uint32_t i = 0; i < c->space.plan.key_count; i++) {
        const struct txn_key *k = &c->space.plan.keys[i];
        struct kv_slice row;
        struct value v;
        if (k->grant.index == 0 || k->clock_ms + CLOCK_GROUPS_APART_MS >= c->clock_ms) continue;
        if (state->get(state, k->key, &row) != KV_OK) continue;
        value_peek(row, &v);
        if (v.expire_ms > k->clock_ms && v.expire_ms <= c->clock_ms) return true;
        if (value_has_due_fields(&v, c->clock_ms)) return true; /* a copy would hide them */
    }
    return false;
}

/* Otherwise each member would look at the rows of all keys again, to delete those that have expired early. */
static void align_clocks(struct coordinator *c)
{
    struct exec_state *state = &c->space.cache.rows.state;
    for (struct txn_key *k = c->space.plan.keys; k < c->space.plan.keys + c->space.plan.key_count; k++) {
        struct kv_slice row;
        struct value v = {0};
        if (k->grant.index == 0 || k->clock_ms >= c->clock_ms) continue;
        if (state->get(state, k->key, &row) == KV_OK) value_peek(row, &v);
        if (value_has_field_deadlines(&v)) continue; /* they go by the key's own clock */
        if (v.expire_ms <= k->clock_ms || v.expire_ms > c->clock_ms) k->clock_ms = c->clock_ms;
    }
}

void coordinator_drop_results(struct coordinator *c)
{
    kv_list_each(at, &c->batch.members)
    {
        txn_result_free(&txn_member_at(at)->result);
        txn_member_at(at)->is_settled = false;
    }
    txn_series_free(&c->series);
    kv_buf_free(&c->writes);
    events_release(&c->events);
    c->reply_bytes = 0;
    c->batch.has_lost_effects = false;
}

static void remove_ended_members(struct coordinator *c)
{
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request != NULL && request_is_orphan(m->request))
            txn_member_fail(m, (struct kv_reply){.err = KV_CLOSED});
        if (!txn_member_may_stay(m) || !txn_member_is_in_order(m, m->batch)) txn_batch_remove(m);
    }
    if (c->batch.has_lost_effects && !MUTANT(txn_batch_keeps_failed)) coordinator_drop_results(c);
}

static enum kv_err run(struct coordinator *c, struct txn_member *m, struct txn_series *series, struct exec *context)
{
    struct txn_plan plan = m->plan;
    if (c->is_locking || plan.finds_keys) { /* with their grants, and those that were found */
        plan.keys = c->space.plan.keys;
        plan.key_count = c->space.plan.key_count;
    }
    m->scripts.miss_count = m->listings.miss_count = &c->space.cache.miss_count;
    c->space.cache.found = &m->found;
    enum kv_err err = txn_member_run(m, &plan, series, context, c->lane);
    c->space.cache.found = NULL;
    return err;
}

/* After its execution, which may have been a guess. False: it is answered, or belongs in another batch. */
static bool judge(struct coordinator *c, struct txn_member *m, enum kv_err err, bool was_guess)
{
    if (!txn_member_may_stay(m)) return false;
    bool is_final = !was_guess && c->space.cache.miss_count == 0;
    bool wants_locks = !c->is_locking && !m->plan.is_read_only && (m->is_reader ? m->has_effects : m->found.size > 0);
    if (is_final || (wants_locks && m->has_effects))
        txn_habit_note_writes(&m->w->txn->pacing, m->habit, m->has_effects);
    bool keeps_missing = !is_final && !was_guess && ++m->miss_round_count > MISS_ROUNDS_FREE;
    if (keeps_missing && txn_member_may_run_alone(m)) { /* at its partition it fetches nothing */
        m->runs_alone = true;
    } else if (keeps_missing && m->deadline_ns == 0 && !txn_member_has_time(m)) {
        txn_member_refuse(m, KV_TIMEOUT, TXN_LACKING_TEXT);
    } else if (wants_locks || txn_listings_wanted(&m->listings) != NULL ||
               txn_listings_wanted_keys(&m->listings) != NULL) { /* a listing would wait for its locks */
        if (wants_locks) m->is_reader = false;
        txn_member_learn(m, kv_buf_slice(&m->found));
    } else if (err != KV_OK && is_final && c->space.cache.view != NULL) { /* The fault may be this node's alone. */
        m->conflict_count += TXN_CONFLICTS_MAX;
    } else if (err != KV_OK && (is_final || err == KV_NO_MEMORY)) {
        regroup_fail(c, m, err);
    } else if (is_final && txn_member_is_oversized(m)) {
        m->runs_alone = true;
    } else if (is_final && m->result.reply.err == KV_TOO_BIG && txn_member_may_read_in_parts(m)) {
        regroup_fail(c, m, KV_TOO_BIG);
    } else if (is_final && m->has_met_full_disk && m->result.script_added_data) {
        regroup_fail(c, m, KV_NO_SPACE);
    } else {
        return true;
    }
    return false;
}

static bool fits_commit(const struct coordinator *c, const struct exec *context, const struct txn_result *result)
{
    if (context->events != NULL && txn_series_recreates_key(&c->series, result)) return false;
    size_t write_bytes = c->series.effects.size_bytes + c->writes.size + result->effects.size_bytes;
    if (write_bytes > txn_budgeted_bytes(c->driver.w, c->driver.keyspace)) return false;
    return write_bytes <= server_limits.txn_write_bytes / 2 &&
           c->reply_bytes + result->value.size <= server_limits.txn_reply_bytes;
}

static enum kv_err settle(struct coordinator *c, struct txn_member *m, const struct exec_events *events)
{
    for (const struct overlay_change *change = m->result.effects.first; change != NULL; change = change->next)
        if (change->op.row.class == STORE_DATA && is_shared(c)) txn_change_put(&c->writes, &change->op);
    if (c->events.list.size < EVENTS_BYTES_MAX) kv_buf_append_slice(&c->events.list, kv_buf_slice(&events->list));
    c->reply_bytes += m->result.value.size;
    m->is_settled = true;
    if (c->writes.failed) return KV_NO_MEMORY;
    if (MUTANT(txn_batch_forgets_member) && m->in_batch.next != &c->batch.members &&
        m->in_batch.previous != &c->batch.members)
        return KV_OK;
    return txn_series_keep(&c->series, &m->result);
}

/* Members are settled in order. Those from the first miss on run only to find more misses, over effects that are then
 * dropped. Those that are left when nothing is missing go back to the scheduler. */
static enum kv_err run_members(struct coordinator *c, struct exec *context)
{
    struct txn_cache *cache = &c->space.cache;
    struct txn_series guesses;
    struct exec_events events = {0};
    bool is_guessing = false, has_settled = false, is_last_round = c->execution_count > SHARED_EXECUTIONS_MAX;
    bool is_enough = false;
    uint64_t until_ns = env_now_ns(c->driver.w->env) + KV_MS(SHARED_MS_MAX);
    enum kv_err err = KV_OK;
    txn_series_init(&guesses, &c->series.effects.state, c->series.effects.random);
    if (context->events != NULL) context->events = &events;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        has_settled |= m->is_settled;
        if (m->is_settled) continue;
        bool stays = txn_member_may_run(m);
        is_guessing |= m->is_late;
        if (stays && !is_enough)
            stays = judge(c, m, run(c, m, is_guessing ? &guesses : &c->series, context), is_guessing);
        is_guessing |= cache->miss_count > 0;
        if (!stays) txn_batch_remove(m);
        if (!stays || is_enough) continue;
        if (!is_guessing && has_settled && !fits_commit(c, context, &m->result)) is_enough = true;
        else if (!is_guessing) err = settle(c, m, &events);
        else if (at->next != &c->batch.members) err = txn_series_keep(&guesses, &m->result);
        has_settled |= m->is_settled;
        if (!m->is_settled) txn_result_free(&m->result);
        if (is_guessing && is_last_round && has_settled) txn_cache_forget_misses(cache);
        is_enough |= err != KV_OK || env_now_ns(c->driver.w->env) >= until_ns;
        is_enough |= is_guessing && (is_last_round || cache->miss_count > server_limits.txn_misses ||
                                     guesses.effects.size_bytes > server_limits.txn_write_bytes);
    }
    txn_series_free(&guesses);
    if (context->events != NULL) context->events = &c->events;
    events_release(&events);
    if (err != KV_OK || cache->miss_count > 0) return err;
    kv_list_each(at, &c->batch.members) if (!txn_member_at(at)->is_settled) txn_batch_remove(txn_member_at(at));
    return KV_OK;
}

enum kv_err coordinator_execute(struct coordinator *c)
{
    struct worker *w = c->driver.w;
    const struct kv_key_rule *rule = txn_rule(w, c->driver.keyspace);
    remove_ended_members(c);
    if (kv_list_is_empty(&c->batch.members)) return KV_OK;
    if (rule == NULL) return KV_NO_KEYSPACE;
    set_clock(c);
    if (would_expire_live_key(c)) {
        c->driver.failure = TXN_BUSY("the clocks of its partitions differ; next: kvctl clock reset");
        return KV_BUSY;
    }
    struct exec context = {0};
    const struct kv_keyspace *keyspace = keyspaces_find(w, c->driver.keyspace);
    exec_init(&context, &(struct exec_setup){.scope = EXEC_SCOPE_ALL_KEYS,
                                             .rule = rule,
                                             .feature = feature_level(w),
                                             .value_bytes_max = c->value_bytes_max,
                                             .clock_ms = c->clock_ms,
                                             .latest_ms = peer_clock_latest_ms(w),
                                             .dedup_retention_ms = c->clock_ms, /* it was sent only what is retained */
                                             .has_feed = keyspace != NULL && keyspace->feed_ms != 0,
                                             .state = &c->space.cache.rows.state,
                                             .place = EXEC_ABSENT,
                                             .range = EXEC_ABSENT,
                                             .locked = &c->space.plan,
                                             .events = changes_are_wanted(w, CHANGES_EVENTS) ? &c->events : EXEC_ABSENT,
                                             .unranked = &w->replicas->ranking.wanted,
                                             .uses = w->replicas->has_budgets ? w->replicas->uses : EXEC_ABSENT});
    if (c->executes_first) context.version = TXN_PENDING;
    txn_cache_forget_misses(&c->space.cache);
    c->execution_count++;
    c->batch.wait = (struct txn_wait){0}; /* its wait is over */
    kv_list_each(at, &c->batch.members) txn_member_at(at)->wait = c->batch.wait;
    if (is_shared(c)) align_clocks(c);
    return run_members(c, &context);
}
