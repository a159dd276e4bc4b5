#include "server/replica/group/execute.h"
#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer_clock.h"
#include "server/commands/exec_setup.h"
#include "server/core/feature.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/state.h"
#include "server/txn/commit/coordinator.h"
#include "server/txn/locks/turns.h"

/* The members execute in order. Each sees the effects and the dedup records of those that were settled before it, and
 * has its own reply, limits and events. A member that is not settled leaves no trace. A batch without locks or fetched
 * rows executes over a view of this node's replicas (view.h), and any other batch over its cache (cache.h). */
constexpr uint64_t ONE_PHASE_MS_MAX = 5; /* After this time or the next, the remaining members are left for later. */
constexpr uint64_t SHARED_MS_MAX = 20;
constexpr uint32_t SHARED_EXECUTIONS_MAX = 6; /* After that, a batch commits the settled members. */
constexpr uint32_t MISS_ROUNDS_FREE = 6; /* A member gets that many even if it has spent all its time in the queue. */

/* This is one pass over the members. */
struct round {
    struct coordinator *c;
    struct txn_view *view; /* It is nullptr if the members read through the cache. */
    struct exec context;
    struct exec_events events; /* These are the events of the member that has run last. */
    struct overlay guesses;    /* From the first miss on, members run over these effects only to find more misses. */
    bool is_guessing, has_settled;
};

static bool is_one_phase(const struct coordinator *c)
{
    return c->machine.mode == COMMIT_ONE_PHASE;
}

void execute_drop_effects(struct coordinator *c)
{
    overlay_clear(&c->effects);
    kv_buf_free(&c->writes);
    events_release(&c->events);
}

void execute_drop_results(struct coordinator *c)
{
    kv_list_each(at, &c->batch.members)
    {
        txn_result_free(&txn_member_at(at)->result);
        txn_member_at(at)->is_settled = false;
    }
    execute_drop_effects(c);
    c->reply_bytes = 0;
    c->batch.has_lost_effects = false;
}

/* The rule is that of the whole keyspace. A partition's own rule lacks the labels of other partitions. */
bool execute_context(struct coordinator *c, struct exec *out)
{
    struct worker *w = c->driver.w;
    const struct descriptor *d = is_one_phase(c) ? &c->leader->descriptor : nullptr;
    const struct kv_key_rule *rule = d != nullptr ? one_phase_rule(c->leader) : txn_rule(w, c->driver.keyspace);
    const struct kv_keyspace *k = d != nullptr || c->large != nullptr ? nullptr : keyspaces_find(w, c->driver.keyspace);
    if (rule == nullptr) return false;
    exec_init(out, &(struct exec_setup){.scope = EXEC_SCOPE_ALL_KEYS,
                                        .rule = rule,
                                        .feature = feature_level(w),
                                        .value_bytes_max = c->value_bytes_max,
                                        .clock_ms = c->clock_ms,
                                        .latest_ms = peer_clock_latest_ms(w),
                                        /* Other participants send only the records that they still retain. */
                                        .dedup_retention_ms = d != nullptr ? d->dedup_retention_ms : c->clock_ms,
                                        .has_feed = d != nullptr ? d->feed_ms != 0 : k != nullptr && k->feed_ms != 0,
                                        .state = EXEC_ABSENT,
                                        .place = EXEC_ABSENT,
                                        .range = EXEC_ABSENT,
                                        .locked = d != nullptr ? EXEC_ABSENT : &c->space.plan,
                                        .events = changes_are_wanted(w, CHANGES_EVENTS) ? &c->events : EXEC_ABSENT,
                                        .unranked = &w->replicas->ranking.wanted,
                                        .uses = w->replicas->has_budgets ? w->replicas->uses : EXEC_ABSENT});
    if (d != nullptr) out->range = (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
    if (d != nullptr) out->version = c->version;
    out->scratch.size_max = budget_working_bytes(&w->budget);
    if (c->machine.mode == COMMIT_OPTIMISTIC) out->version = TXN_PENDING;
    return true;
}

/* ---- one member ---- */

/* An optimistic batch adds the keys that a member has found to its plan. A key that the view lacks counts as a miss. */
static void note_found_keys(struct round *r, struct txn_member *m, const struct txn_read *known)
{
    struct txn_cache *cache = &r->c->space.cache;
    size_t start = m->found.size;
    for (const struct txn_read *read = r->view->reads->last; read != known; read = read->earlier)
        txn_item_put(&m->found, &(struct txn_item){.key = read->key});
    if (r->view->obstacle != TXN_NO_OBSTACLE)
        txn_item_put(&m->found, &(struct txn_item){.key = kv_key_slice(&r->view->obstacle_key)});
    if (m->found.size > start) kv_buf_append(&cache->missed_keys, m->found.data + start, m->found.size - start);
    cache->miss_count += r->view->obstacle != TXN_NO_OBSTACLE || m->found.failed || cache->missed_keys.failed;
}

static enum kv_err run(struct round *r, struct txn_member *m)
{
    struct coordinator *c = r->c;
    struct txn_plan plan = m->plan;
    const struct txn_read *known = c->space.reads.last;
    assert(m->batch == &c->batch && !m->is_settled);
    if (!is_one_phase(c) && (c->machine.mode != COMMIT_READ_ONLY || plan.finds_keys)) {
        plan.keys = c->space.plan.keys; /* These have their grants, and include the keys that scripts have found. */
        plan.key_count = c->space.plan.key_count;
    }
    plan.earlier = &c->effects;
    m->scripts.miss_count = m->listings.miss_count = &c->space.cache.miss_count;
    m->scripts.time_ms = c->written_ms > c->clock_ms ? c->written_ms : c->clock_ms;
    c->space.cache.found = &m->found;
    if (r->view != nullptr) txn_view_begin_member(r->view);
    r->context.state = r->is_guessing ? &r->guesses.state : &c->effects.state;
    enum kv_err err = txn_member_run(m, &plan, &r->context, c->lane);
    c->space.cache.found = nullptr;
    const struct overlay_change *change = is_one_phase(c) ? m->result.effects.first : nullptr;
    for (; change != nullptr && err == KV_OK; change = change->next) /* A blind write must respect locks too. */
        if (change->op.row.class == STORE_DATA) err = txn_view_note(r->view, change->op.row.key);
    if (c->machine.mode == COMMIT_OPTIMISTIC) note_found_keys(r, m, known);
    return err;
}

static size_t reply_bytes_of(const struct txn_member *m)
{
    return m->result.value.size + m->scripts.runner.messages.size;
}

/* Returns whether the sole participant has served the member. If not, the member is answered or notes why it leaves. */
static bool is_served_alone(struct round *r, struct txn_member *m, enum kv_err err)
{
    struct coordinator *c = r->c;
    enum txn_obstacle obstacle = r->view->obstacle;
    struct kv_slice key = kv_key_slice(&r->view->obstacle_key);
    if (c->space.cache.miss_count > 0 || obstacle == TXN_FOREIGN_KEY) { /* A miss means that it lists keys. */
        if (obstacle == TXN_FOREIGN_KEY) txn_item_put(&m->found, &(struct txn_item){.key = key});
        m->needs_two_phases = true;
        txn_member_learn(m, kv_buf_slice(&m->found));
    } else if (obstacle == TXN_LOCKED_KEY) {
        m->locked_hash = kv_hash64(key, 0);
        turns_heat(prepare_turns(c), m->locked_hash);
    } else if (obstacle == TXN_TOO_MANY_KEYS) {
        txn_member_refuse(m, KV_TOO_BIG, "transaction exceeds the limit on the keys that it finds");
    } else if (err != KV_OK) {
        if (err != KV_NO_MEMORY) execute_fault(c->leader, "read-failed", c->leader->applied, err);
        regroup_fail(c, m, err);
    } else if (!budget_may_pin(&m->w->budget, &(struct budget_account){.bytes = c->reply_bytes + reply_bytes_of(m)})) {
        m->needs_two_phases = !r->has_settled; /* There it can be evicted. */
    } else {
        return true;
    }
    return false;
}

/* Judges a member after its execution. Returns false if it is answered, or belongs in another batch. */
static bool judge(struct round *r, struct txn_member *m, enum kv_err err)
{
    struct coordinator *c = r->c;
    if (!txn_member_may_stay(m) || (is_one_phase(c) && !is_served_alone(r, m, err))) return false;
    bool is_final = !r->is_guessing && c->space.cache.miss_count == 0;
    bool wants_locks = c->machine.mode == COMMIT_READ_ONLY && !m->plan.is_read_only &&
                       (m->is_reader ? m->has_effects : m->found.size > 0);
    if (!is_one_phase(c) && (is_final || (wants_locks && m->has_effects)))
        txn_habit_note_writes(&m->w->txn->pacing, m->habit, m->has_effects);
    bool keeps_missing = !is_final && !r->is_guessing && ++m->miss_round_count > MISS_ROUNDS_FREE;
    if (keeps_missing && txn_member_may_run_alone(m)) { /* At its partition it fetches nothing. */
        m->runs_alone = true;
    } else if (keeps_missing && m->deadline_ns == 0 && !txn_member_has_time(m)) {
        txn_member_refuse(m, KV_TIMEOUT, TXN_LACKING_TEXT);
    } else if (wants_locks || txn_listings_wanted(&m->listings) != nullptr ||
               txn_listings_wanted_keys(&m->listings) != nullptr) { /* A listing would wait for this batch's locks. */
        if (wants_locks) m->is_reader = false;
        txn_member_learn(m, kv_buf_slice(&m->found));
    } else if (err != KV_OK && is_final && (r->view != nullptr || c->space.cache.view != nullptr)) {
        m->conflict_count += TXN_CONFLICTS_MAX; /* The fault may be this node's alone. */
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

/* Apply announces the new keys of a commit before its other events, so while notifications are wanted, no member may
 * create a key that an earlier one has deleted. All writes to a key share a version, so none may rewrite a key after a
 * reply that shows versions. */
static bool may_follow_writes(const struct round *r, const struct txn_result *result)
{
    if (r->context.events == nullptr && !r->c->shows_versions) return true;
    for (const struct overlay_change *change = result->effects.first; change != nullptr; change = change->next) {
        if (change->op.kind != STORE_PUT || change->op.row.class != STORE_DATA) continue;
        const struct overlay_change *earlier = overlay_change_of(&r->c->effects, &change->op.row);
        if (earlier != nullptr && (r->c->shows_versions || earlier->op.kind == STORE_DELETE)) return false;
    }
    return true;
}

static bool fits_commit(const struct round *r, const struct txn_result *result)
{
    const struct coordinator *c = r->c;
    size_t write_bytes = c->effects.size_bytes + c->writes.size + result->effects.size_bytes;
    if (write_bytes > txn_budgeted_bytes(c->driver.w, c->driver.keyspace) || !may_follow_writes(r, result))
        return false;
    if (is_one_phase(c)) return write_bytes <= TXN_ENTRY_BYTES_MAX / 2;
    return write_bytes <= server_limits.txn_write_bytes / 2 &&
           c->reply_bytes + result->value.size <= server_limits.txn_reply_bytes;
}

static enum kv_err settle(struct round *r, struct txn_member *m)
{
    struct coordinator *c = r->c;
    assert(!m->is_settled && c->space.cache.miss_count == 0);
    for (const struct overlay_change *w = m->result.effects.first; c->keeps_writes && w != nullptr; w = w->next)
        if (w->op.row.class == STORE_DATA || is_one_phase(c)) txn_change_put(&c->writes, &w->op);
    if (c->events.list.size < EVENTS_BYTES_MAX) kv_buf_append_slice(&c->events.list, kv_buf_slice(&r->events.list));
    c->reply_bytes += reply_bytes_of(m);
    m->is_settled = r->has_settled = true;
    if (m->scripts.has_read_time) c->driver.time_ms = m->scripts.time_ms;
    /* A pipelined or blind command comes from RESP, which has no versions. In two phases the scheduler decides this. */
    bool is_resp =
        plan_is_pipelined(m->request->reason) || m->guest.header.is_pipelined || kv_op_has(m->op, KV_CMD_BLIND);
    c->shows_versions |= is_one_phase(c) && txn_member_shows_versions(m) && !is_resp && !MUTANT(batch_shares_version);
    if (MUTANT(txn_batch_forgets_member) && m->in_batch.next != &c->batch.members &&
        m->in_batch.previous != &c->batch.members)
        return KV_OK;
    return !c->writes.failed && overlay_take(&c->effects, &m->result.effects) ? KV_OK : KV_NO_MEMORY;
}

/* ---- one round ---- */

/* A one-phase batch cannot wait for its turn, so each of its members may cut in between two turns of other batches. */
static bool may_cut_in(struct coordinator *c, const struct txn_member *m, uint64_t now_ns)
{
    struct txn_pacing *pacing = &m->w->txn->pacing;
    c->lane = txn_member_lane(m);
    if (c->lane == TXN_LANE_SLOW && !txn_pacing_may_cut_in(pacing, c->lane, now_ns)) return false;
    txn_pacing_cut_in(pacing, c->lane);
    return true;
}

static bool is_full(const struct round *r)
{
    const struct coordinator *c = r->c;
    size_t bytes = (c->keeps_writes ? c->writes.size : c->effects.size_bytes) + c->events.list.size + c->reply_bytes;
    if (is_one_phase(c))
        return bytes + c->space.reads.size_bytes >= server_limits.batch_bytes || !group_is_running(c->leader);
    return r->is_guessing &&
           (c->execution_count > SHARED_EXECUTIONS_MAX || c->space.cache.miss_count > server_limits.txn_misses ||
            r->guesses.size_bytes > server_limits.txn_write_bytes);
}

static void lay_over(struct overlay *effects, struct exec_state *base, uint64_t seed)
{
    effects->base = base;
    effects->remembers_gaps = effects->cuts_pages = true;
    effects->random = seed;
}

/* With KV_OK, either the cache has misses, or all members that are left in the batch are settled. */
static enum kv_err run_members(struct round *r)
{
    struct coordinator *c = r->c;
    struct txn_cache *cache = &c->space.cache;
    uint64_t now_ns = env_now_ns(c->driver.w->env);
    uint64_t until_ns = now_ns + KV_MS(is_one_phase(c) ? ONE_PHASE_MS_MAX : SHARED_MS_MAX);
    enum kv_err err = KV_OK;
    bool is_enough = false;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        r->has_settled |= m->is_settled;
        if (m->is_settled) continue;
        r->is_guessing |= m->is_late;
        bool stays = txn_member_may_stay(m) && txn_member_is_in_order(m, m->batch);
        if (stays && is_enough) continue;
        stays = stays && txn_member_may_run(m) && (!is_one_phase(c) || may_cut_in(c, m, now_ns));
        stays = stays && judge(r, m, run(r, m));
        if (is_one_phase(c)) cache->miss_count = 0; /* The member that has missed a listing leaves. */
        r->is_guessing |= cache->miss_count > 0;
        if (!stays) txn_batch_remove(m);
        else if (!r->is_guessing && r->has_settled && !fits_commit(r, &m->result)) is_enough = true;
        else if (!r->is_guessing) err = settle(r, m);
        else if (at->next != &c->batch.members && !overlay_take(&r->guesses, &m->result.effects)) err = KV_NO_MEMORY;
        if (!m->is_settled) txn_result_free(&m->result);
        if (r->is_guessing && r->has_settled && c->execution_count > SHARED_EXECUTIONS_MAX)
            txn_cache_forget_misses(cache);
        now_ns = env_now_ns(c->driver.w->env);
        is_enough |= err != KV_OK || now_ns >= until_ns || is_full(r);
    }
    if (err != KV_OK || cache->miss_count > 0) return err;
    kv_list_each(at, &c->batch.members) if (!txn_member_at(at)->is_settled) txn_batch_remove(txn_member_at(at));
    return KV_OK;
}

static enum kv_err run_round(struct coordinator *c, struct txn_view *view)
{
    struct round r = {.c = c, .view = view};
    uint64_t seed = c->space.cache.rows.random;
    assert(c->account.is_pinned);
    assert(!c->batch.has_lost_effects || MUTANT(txn_batch_keeps_failed));
    if (!execute_context(c, &r.context)) return KV_NO_KEYSPACE;
    if (r.context.events != nullptr) r.context.events = &r.events;
    /* In one phase, an entry that stands before the batch may turn a feed on. */
    bool is_observed = r.context.events != nullptr || (is_one_phase(c) && c->leader->descriptor.feed_ms != 0);
    c->keeps_writes = is_one_phase(c) ? c->is_contested || is_observed : is_shared(c);
    overlay_init(&r.guesses, nullptr);
    lay_over(&c->effects, view != nullptr ? &view->state : &c->space.cache.rows.state, seed);
    lay_over(&r.guesses, &c->effects.state, seed);
    txn_cache_forget_misses(&c->space.cache);
    c->execution_count++;
    enum kv_err err = run_members(&r);
    overlay_clear(&r.guesses);
    events_release(&r.events);
    c->effects.base = nullptr; /* A view lasts only for this execution. */
    return err;
}

/* ---- in one phase ---- */

/* The entry is proposed before any other, so its index is known while the members run. */
static enum kv_err run_at_leader(struct coordinator *c, struct txn_view *view)
{
    struct group *g = c->leader;
    uint64_t last = turns_last_index(g), hash;
    void *read;
    assert(c->execution_count == 0 && c->space.plan.key_count == 0);
    c->leader_life = g->life;
    c->is_contested = last != g->applied;
    c->version = (struct kv_version){descriptor_version_epoch(&g->descriptor), last + 1};
    c->clock_ms = view->clock_ms = group_time_ms(g);
    c->value_bytes_max = g->descriptor.value_bytes_max;
    turns_begin_batch(prepare_turns(c));
    if (!txn_pacing_may_cut_in(&g->w->txn->pacing, TXN_LANE_CHEAP, env_now_ns(g->w->env))) return KV_THROTTLED;
    enum kv_err err = run_round(c, view);
    worker_clock_forget(g->w);
    c->needs_clock = view->needs_clock;
    struct lock_turns *turns = g->locks->turns;
    for (uint32_t cursor = 0; kv_map_next(&c->space.reads.by_hash, &cursor, &hash, &read);) turns_heat(turns, hash);
    return err;
}

/* ---- in two phases ---- */

/* Returns false if the batch has to wait, because its lane rests or other batches are ahead of it. */
static bool take_turn(struct coordinator *c)
{
    struct txn_pacing *pacing = &c->driver.w->txn->pacing;
    if (!kv_list_is_linked(&c->turn)) {
        c->lane = TXN_LANE_CHEAP;
        kv_list_each(at, &c->batch.members)
        {
            const struct txn_member *m = txn_member_at(at);
            if (!m->is_settled && txn_member_lane(m) == TXN_LANE_SLOW) c->lane = TXN_LANE_SLOW;
        }
    }
    bool awaits_budget = coordinator_awaits_budget(c);
    if (awaits_budget) kv_list_remove(&c->turn); /* It must not hold up its lane. */
    if (awaits_budget || !txn_pacing_admits(pacing, c->lane, &c->turn, c->phase_started_ns)) {
        coordinator_extend_deadline(c);
        txn_driver_defer(&c->driver, c->phase_started_ns + 1);
        return false;
    }
    struct kv_list *turns = &pacing->lanes[c->lane].turns;
    if (!kv_list_is_empty(turns)) txn_driver_wake(&container_of(turns->next, struct coordinator, turn)->driver);
    return true;
}

static void remove_ended_members(struct coordinator *c)
{
    c->batch.wait = (struct txn_wait){0};
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request != nullptr && request_is_orphan(m->request))
            txn_member_fail(m, (struct kv_reply){.err = KV_CLOSED});
        if (!txn_member_may_stay(m) || !txn_member_is_in_order(m, m->batch) || order_is_paused(m->request))
            txn_batch_remove(m);
        else m->wait = c->batch.wait;
    }
    if (c->batch.has_lost_effects && !MUTANT(txn_batch_keeps_failed)) execute_drop_results(c);
}

/* Returns false if a key cannot be guessed, or is likely to be locked. A mixed batch can go on without such a key. */
static bool guess_declared_keys(struct coordinator *c, struct txn_view *view)
{
    constexpr uint32_t PREFETCH_ROWS = 32; /* Each row would wait for memory alone, so they are prefetched in groups. */
    struct txn_workspace *s = &c->space;
    for (uint32_t i = 0; i < s->plan.key_count; i++) {
        struct txn_key *k = &s->plan.keys[i];
        struct kv_slice keys[PREFETCH_ROWS];
        uint32_t count = 0;
        for (; i % PREFETCH_ROWS == 0 && count < PREFETCH_ROWS && i + count < s->plan.key_count; count++)
            keys[count] = k[count].key;
        if (count > 0) store_hint_reads(view->w->store, keys, count);
        k->clock_ms = 0;
        bool is_remote = k->slot != TXN_NO_SLOT;
        if (is_remote ? !txn_view_assume(view, k->key, txn_cache_head(&s->cache, k->key))
                      : txn_view_note(view, k->key) != KV_OK)
            return false;
    }
    return !view->has_rival || c->batch.is_mixed;
}

/* Returns whether the batch has results that it can prepare. Time must not run backwards for a key, so the batch
 * executes once more if it finds a key with a later clock. */
static bool run_over_guesses(struct coordinator *c, struct txn_view *view)
{
    struct txn_workspace *s = &c->space;
    uint64_t now_ms = peer_clock_now_ms(c->driver.w);
    assert(c->execution_count == 0 && !c->has_asked_locks);
    if (c->answer_count == 0 || now_ms > c->latest_ms) c->latest_ms = now_ms;
    if (!guess_declared_keys(c, view)) return false;
    if (view->value_bytes_max != 0) c->value_bytes_max = view->value_bytes_max;
    txn_workspace_drop_slots(s);
    for (int pass = 0; pass < 2; pass++) {
        if (view->clock_ms > c->latest_ms) c->latest_ms = view->clock_ms;
        c->clock_ms = c->latest_ms;
        execute_drop_results(c);
        if (run_round(c, view) != KV_OK || !txn_batch_is_open(&c->batch)) return false;
        if (txn_plan_extend(&s->plan, kv_buf_slice(&s->cache.missed_keys)) != KV_OK) return false;
        if (s->cache.miss_count > 0) return false;
        if (view->clock_ms <= c->clock_ms) return true;
    }
    return false;
}

/* Moves each key's clock up to that of the execution, unless the key expires in between. Otherwise each member would
 * look at all rows again, to delete those that have expired early. Returns false amid a clock reset, when the execution
 * is so far ahead of a key's own clock that it would delete the key, or hide its fields, while they are alive. */
static bool align_clocks(struct coordinator *c)
{
    for (struct txn_key *k = c->space.plan.keys; k < c->space.plan.keys + c->space.plan.key_count; k++) {
        if (k->grant.index == 0 || k->clock_ms >= c->clock_ms) continue;
        struct kv_slice row = txn_cache_head(&c->space.cache, k->key);
        struct value v = {0};
        if (row.size > 0) value_peek(row, &v);
        bool expires = v.expire_ms > k->clock_ms && v.expire_ms <= c->clock_ms;
        bool is_far = k->clock_ms + CLOCK_GROUPS_APART_MS < c->clock_ms;
        if (is_far && (expires || value_has_due_fields(&v, c->clock_ms))) return false;
        /* Fields with deadlines go by their key's own clock. */
        if (is_shared(c) && !expires && !value_has_field_deadlines(&v)) k->clock_ms = c->clock_ms;
    }
    return true;
}

static uint64_t latest_write_ms(const struct coordinator *c)
{
    uint64_t latest_ms = 0;
    for (const struct txn_key *k = c->space.plan.keys; k < c->space.plan.keys + c->space.plan.key_count; k++)
        if (k->clock_ms > latest_ms && txn_cache_head(&c->space.cache, k->key).size > 0) latest_ms = k->clock_ms;
    return latest_ms;
}

/* Executions keep their clock unless an existing key tells the difference, by its expiry or by a TIME that it may hold.
 * Otherwise a script that names a key after the time would need another key in each execution. A reader judges expiry
 * by the earliest clock, so only its TIME moves on. After a no, the local replicas are likely to have the elements. */
static enum kv_err run_over_cache(struct coordinator *c, struct txn_view *view)
{
    struct txn_cache *cache = &c->space.cache;
    assert(c->has_asked_locks == (c->machine.mode == COMMIT_PESSIMISTIC));
    if (c->space.plan.finds_keys) c->written_ms = latest_write_ms(c);
    bool is_behind = c->has_asked_locks && c->written_ms > c->clock_ms;
    if (!c->has_clock || is_behind || c->clock_ms > c->latest_ms ||
        txn_cache_has_expiry(cache, c->clock_ms, c->latest_ms))
        c->clock_ms = c->latest_ms;
    c->has_clock = true;
    if (!align_clocks(c)) {
        c->driver.reply = TXN_BUSY("the clocks of its partitions differ; next: kvctl clock reset");
        return KV_BUSY;
    }
    if (txn_has_votes(&c->driver.header.id)) txn_cache_use_view(cache, view);
    enum kv_err err = run_round(c, nullptr);
    txn_cache_use_view(cache, nullptr);
    return err;
}

enum commit_event do_execute(struct coordinator *c)
{
    struct txn_cache *cache = &c->space.cache;
    assert(!c->batch.is_committing);
    if (c->is_evicted || !txn_batch_is_open(&c->batch)) return coordinator_fail(c, KV_BUSY);
    if (txn_cache_resume_fetch(cache)) return ON_MISSED_ELEMENTS;
    if (!is_one_phase(c) && !take_turn(c)) return ON_NONE;

    struct txn_view view;
    enum kv_err err = KV_OK;
    bool has_guessed_all = true;
    txn_view_init(&view, c->driver.w, cache->kind, cache->rows.random);
    txn_view_record(&view, &c->space.reads, c->leader);
    coordinator_pin(c, true); /* The execution may answer members, which charges the budget. */
    if (!is_one_phase(c)) remove_ended_members(c);
    if (is_one_phase(c)) err = run_at_leader(c, &view);
    else if (c->machine.mode == COMMIT_OPTIMISTIC) has_guessed_all = run_over_guesses(c, &view);
    else err = run_over_cache(c, &view);
    coordinator_pin(c, is_one_phase(c));
    txn_view_free(&view);

    if (err != KV_OK || !txn_batch_is_open(&c->batch)) return coordinator_fail(c, err != KV_OK ? err : KV_THROTTLED);
    if (!has_guessed_all) return ON_MISSED_KEYS;
    if (cache->miss_count == 0) return ON_OK;
    /* In a shared batch's first round elements come before keys, since they often name more keys and cost no entry. */
    bool elements_first = is_shared(c) && c->execution_count == 1 && cache->missed_wants.size > 0;
    return cache->missed_keys.size > 0 && !elements_first ? ON_MISSED_KEYS : ON_MISSED_ELEMENTS;
}
