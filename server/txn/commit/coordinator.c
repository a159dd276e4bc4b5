#include "server/txn/commit/coordinator.h"

#include <stdlib.h>

#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_clock.h"
#include "server/core/archive_clock.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/state.h"
#include "server/txn/commit/forget.h"
#include "server/txn/commit/receipt.h"

/* After a step has taken this long, the members that do not need it go on without it. */
constexpr uint64_t MIXED_PATIENCE_MS = 300;
constexpr uint64_t SHARED_PATIENCE_MS = 1000;

/* ---- memory and time ---- */

static void evict(struct budget_account *a, size_t bytes)
{
    struct coordinator *c = container_of(a, struct coordinator, account);
    assert(!c->batch.is_committing && !c->is_evicted);
    c->is_evicted = true;
    execute_drop_results(c);
    txn_cache_clear(&c->space.cache);
    txn_driver_wake(&c->driver);
    if (!is_shared(c)) txn_note_eviction(c->driver.w, bytes);
}

void coordinator_pin(struct coordinator *c, bool is_pinned)
{
    budget_set_pinned(&c->driver.w->budget, &c->account, is_pinned);
}

bool coordinator_charge(struct coordinator *c)
{
    bool has_members = txn_batch_is_open(&c->batch);
    if (!has_members || c->is_evicted) txn_cache_clear(&c->space.cache);
    if (!has_members) coordinator_pin(c, true);
    size_t bytes = sizeof *c + txn_workspace_bytes(&c->space) + c->effects.size_bytes + c->writes.size;
    if (c->large != nullptr) bytes += large_bytes(c->large);
    kv_list_each(at, &c->batch.members) bytes += txn_member_bytes(txn_member_at(at));
    budget_charge(&c->driver.w->budget, &c->account, c->is_evicted && has_members ? 0 : bytes);
    return !c->is_evicted;
}

bool coordinator_pin_for_commit(struct coordinator *c)
{
    struct budget *budget = &c->driver.w->budget;
    if (!coordinator_charge(c)) return false;
    size_t bytes = c->account.bytes;
    if (budget_may_pin(budget, &c->account)) {
        coordinator_pin(c, true);
        c->reserved_bytes = c->large == nullptr ? c->space.data_bytes : 0; /* Staged rows count already. */
        c->reserved_ns = worker_event_now_ns(c->driver.w);
        return true;
    }
    budget_charge(budget, &c->account, 0);
    evict(&c->account, bytes);
    return false;
}

/* Leaders count effects only once they are resolved, and cannot refuse a commit. So a batch does not execute while
 * others are about to fill its keyspace, or before the leaders have had time to report the new size. */
bool coordinator_awaits_budget(struct coordinator *c)
{
    constexpr uint64_t RESERVED_MS = 1500; /* A batch that has lost a partition holds up no other for longer. */
    constexpr uint64_t REPORT_MS = 4 * NODE_TICK_MS;
    struct worker *w = c->driver.w;
    if (!w->replicas->has_budgets || c->batch.is_reader || c->reserved_bytes != 0) return false;
    uint64_t now_ns = worker_event_now_ns(w);
    size_t bytes = 0, spare_bytes = w->hooks->budgets.spare_bytes(w, c->driver.keyspace);
    for (struct txn_driver *d = w->txn->all; d != nullptr && spare_bytes != SIZE_MAX; d = d->next) {
        if (d->ops != c->driver.ops || d->keyspace != c->driver.keyspace) continue;
        const struct coordinator *other = container_of(d, struct coordinator, driver);
        if (now_ns < other->reserved_ns + KV_MS(RESERVED_MS)) bytes += other->reserved_bytes;
    }
    if (bytes > spare_bytes) c->reserved_ns = now_ns;
    return c->reserved_ns != 0 && now_ns < c->reserved_ns + KV_MS(REPORT_MS);
}

void coordinator_extend_deadline(struct coordinator *c)
{
    struct worker *w = c->driver.w;
    uint64_t now_ns = worker_event_now_ns(w), last_ns = 0;
    uint64_t wait_ns = w->config->resp_deadline + KV_MS(c->driver.slot_count / KEYS_PER_MILLISECOND);
    if (c->batch.is_committing) {
        c->driver.deadline_ns = txn_batch_begin_commit(&c->batch, wait_ns);
        c->driver.patient_ns = c->batch.patient_ns;
        return;
    }
    uint64_t patience_ns = peers_allow_distance(w, KV_MS(c->batch.is_mixed ? MIXED_PATIENCE_MS : SHARED_PATIENCE_MS));
    if (is_shared(c) && c->batch.wait.kind == TXN_WAIT_NONE && patience_ns < wait_ns) wait_ns = patience_ns;
    kv_list_each(at, &c->batch.members)
    {
        const struct txn_member *m = txn_member_at(at);
        uint64_t own_ns = m->deadline_ns != 0 ? m->deadline_ns : now_ns + wait_ns;
        if (m->request != nullptr && own_ns > last_ns) last_ns = own_ns;
    }
    if (is_shared(c) && last_ns > now_ns + wait_ns) last_ns = now_ns + wait_ns;
    if (last_ns != 0) c->driver.deadline_ns = last_ns;
    c->batch.progress_ns = now_ns;
}

/* ---- answering the members ---- */

static enum commit_event do_end_listing(struct coordinator *c)
{
    listing_end(c->listing);
    c->listing = nullptr;
    return ON_NONE;
}

void coordinator_release(struct coordinator *c)
{
    (void)do_end_listing(c);
    execute_drop_results(c);
    kv_list_each(at, &c->batch.members) txn_batch_remove(txn_member_at(at));
    if (c->machine.state != COMMIT_ENDED) (void)coordinator_charge(c);
}

/* The id and the times are those of the batch. A script may have used any key of the batch. */
static void write_receipt(const struct coordinator *c, const struct txn_member *m, struct kv_buf *out)
{
    const struct txn_plan *plan = m->plan.finds_keys ? &c->space.plan : &m->plan;
    struct txn_receipt receipt = {.attempts = m->attempt_count};
    memcpy(receipt.phase_ns, c->phase_ns, sizeof receipt.phase_ns);
    for (uint32_t i = 0; i < plan->key_count; i++) txn_receipt_add(&receipt, txn_partition_id(m->w, plan->keys[i].key));
    txn_receipt_json(&receipt, &c->driver.header.id, out);
}

static void reply_for_several(const struct coordinator *c, struct txn_member *m)
{
    const struct partition *p = m->plan.first_key.size > 0 ? request_partition(m->w, m->plan.first_key) : nullptr;
    struct kv_reply reply = {.phase = m->plan.is_read_only ? KV_PHASE_READ : KV_PHASE_APPLY};
    struct kv_buf receipt = {0};
    if (m->plan.first_key.size > 0) reply.partition = p == nullptr ? UINT32_MAX : p->id;
    /* The refused first attempt of a large command has been counted, and the key of a flush is no user's. */
    bool counts = c->large == nullptr && !m->plan.is_flush;
    if (p != nullptr && counts)
        meter_count(m->w, (struct meter_partition){.id = p->id, .keyspace = p->keyspace, .range_epoch = p->range_epoch},
                    m->plan.first_key, m->has_effects);
    if (counts) load_count_coordinated(m->w, m->kind, &m->plan, m->result.found);
    if ((m->plan.body.flags & KV_TXN_RECEIPT) != 0) write_receipt(c, m, &receipt);
    reply.detail = kv_buf_slice(&receipt);
    if (m->result.version_key.size > 0)
        m->result.reply.version =
            c->driver.slots[txn_plan_find(&c->space.plan, m->result.version_key)->slot].item.grant;
    /* A Redis command gets no version if a later member may have written the key under the same one. */
    if (c->batch.overlaps && kv_op_is_redis(m->op)) m->result.reply.version = (struct kv_version){0};
    txn_member_succeed(m, reply);
    kv_buf_free(&receipt);
}

/* The reply to the batch's entry says where it was applied. */
static void reply_for_one(const struct coordinator *c, struct txn_member *m)
{
    struct group *g = worker_group(m->w, c->batch.group);
    enum load_kind kind = m->has_effects ? LOAD_WRITE : LOAD_READ;
    if (g != nullptr && load_count(&m->w->replicas->loads, &g->load, kind))
        load_sample_transaction(g, kind, &m->plan, m->result.found);
    txn_member_succeed(m, c->driver.reply);
}

/* The participants report the changed keys only when they resolve, which is after the clients have been answered. The
 * keys are locked until then, so a tracking client that is told now cannot read the old values again. */
static void report_changed_keys(const struct coordinator *c)
{
    const struct txn_plan *plan = &c->space.plan;
    if (plan->is_flush)
        changes_record(c->driver.w, &(struct change_record){CHANGE_FLUSH, c->driver.keyspace, .data = kv_str("")});
    for (const struct txn_key *k = plan->keys; k < plan->keys + plan->key_count; k++) {
        if (!k->is_written && c->large == nullptr) continue;
        struct change_record change = {CHANGE_KEY, c->driver.keyspace,
                                       .data = kv_key_user(c->space.cache.kind, k->key)};
        if (change.data.size > KV_SHORT_KEY_BYTES_MAX) change.kind = CHANGE_FLUSH; /* Only its digest is at hand. */
        changes_record(c->driver.w, &change);
    }
}

enum commit_event do_reply(struct coordinator *c)
{
    assert(!c->is_evicted);
    if (c->machine.mode != COMMIT_ONE_PHASE && changes_are_wanted(c->driver.w, CHANGES_KEYS)) report_changed_keys(c);
    coordinator_pin(c, true); /* A reply may charge the budget. */
    kv_list_each(at, &c->batch.members)
    {
        if (c->machine.mode == COMMIT_ONE_PHASE) reply_for_one(c, txn_member_at(at));
        else reply_for_several(c, txn_member_at(at));
    }
    coordinator_release(c);
    return ON_NONE;
}

/* No member may run again: even a reader might then see the write of its successor. */
static enum commit_event do_abandon(struct coordinator *c)
{
    const struct txn_driver *d = &c->driver;
    assert(c->batch.is_committing);
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request == nullptr) continue;
        bool writes = c->machine.mode == COMMIT_ONE_PHASE ? m->has_effects : !m->plan.is_read_only;
        if (writes && (d->is_in_doubt || d->phase != TXN_COMMIT)) request_doubt(m->request);
        txn_member_fail(m, d->reply.err == c->err ? d->reply : (struct kv_reply){.err = c->err});
    }
    coordinator_release(c);
    return ON_NONE;
}

/* ---- the commit record ---- */

enum kv_err coordinator_attach_effects(struct coordinator *c)
{
    const struct kv_key_rule *rule = txn_rule(c->driver.w, c->driver.keyspace);
    enum kv_err err = txn_workspace_attach_effects(&c->space, &c->effects, kv_buf_slice(&c->writes));
    if (err == KV_OK) err = txn_workspace_attach_events(&c->space, rule, kv_buf_slice(&c->events.list));
    execute_drop_effects(c);
    return err;
}

static enum commit_event do_attach(struct coordinator *c)
{
    assert(c->space.cache.miss_count == 0);
    /* A repeated flush has found its dedup record, and deletes nothing. */
    c->space.plan.is_flush &= txn_member_at(c->batch.members.next)->result.has_flushed;
    txn_workspace_note_bases(&c->space);
    txn_cache_clear(&c->space.cache);
    enum kv_err err = coordinator_attach_effects(c);
    if (err != KV_OK || !coordinator_pin_for_commit(c)) return coordinator_fail(c, err != KV_OK ? err : KV_BUSY);
    return c->space.needs_prepare ? ON_UNFIT : ON_NONE;
}

static enum commit_event begin_committing(struct coordinator *c, enum txn_phase phase, uint32_t end)
{
    assert(c->account.is_pinned && c->has_asked_locks);
    txn_driver_begin(&c->driver, phase, 0, end);
    c->batch.is_committing = true;
    coordinator_extend_deadline(c);
    return MUTANT(txn_reply_before_commit) ? do_reply(c) : ON_NONE;
}

/* Effects that exceed a log entry go into the locks of their keys, and the commit then carries none. */
static enum commit_event do_stage(struct coordinator *c)
{
    return begin_committing(c, TXN_PREPARE, c->driver.slot_count);
}

/* A batch without effects commits too, because that proves that its locks were still held. */
static enum commit_event do_commit(struct coordinator *c)
{
    if (c->space.needs_prepare) txn_workspace_drop_data(&c->space);
    return begin_committing(c, TXN_COMMIT, 1);
}

static enum commit_event do_remember(struct coordinator *c)
{
    if (!c->space.plan.is_flush) txn_workspace_keep_recent(&c->space, c->clock_ms);
    return ON_NONE;
}

/* ---- unlocking ---- */

static void stop_mixing(struct coordinator *c)
{
    struct txn_state *s = c->driver.w->txn;
    assert(s->mixing_count[c->batch.is_reader] >= c->mixing_count);
    s->mixing_count[c->batch.is_reader] -= c->mixing_count;
    s->has_news |= c->mixing_count > 0;
    c->mixing_count = 0;
}

static enum commit_event do_resolve(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    assert(kv_list_is_empty(&c->batch.members) && c->done_count <= d->slot_count);
    if (c->machine.mode == COMMIT_OPTIMISTIC) { /* The effects are in the locks, and the first step is the commit. */
        assert(c->done_count == 0);
        txn_workspace_drop_data(&c->space);
        d->header.flags = TXN_STEP_BY_VOTES;
    }
    if (c->done_count == d->slot_count && !txn_has_votes(&d->header.id)) return ON_UNLOCKED;
    txn_driver_begin_cleanup(d, TXN_RESOLVE, c->done_count, d->slot_count);
    return ON_NONE;
}

static enum commit_event do_forget(struct coordinator *c)
{
    stop_mixing(c); /* Doing this only now gives the clients of its members time to come back. */
    if (txn_has_votes(&c->driver.header.id)) {
        txn_forget_votes(&c->driver);
        return ON_OK;
    }
    txn_driver_begin_cleanup(&c->driver, TXN_FORGET, 0, 1);
    if (txn_workspace_has_own_primary(&c->space)) txn_driver_linger(&c->driver); /* Nobody waits for that key. */
    return ON_NONE;
}

enum commit_event do_abort(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    assert(!c->batch.is_committing && kv_list_is_empty(&c->batch.members));
    bool is_first_round = d->phase == TXN_LOCK && (d->header.flags & TXN_STEP_NO_WAIT) == 0 && c->large == nullptr;
    txn_workspace_drop_data(&c->space); /* The abort may take long. */
    (void)coordinator_charge(c);
    kv_list_remove(&c->turn);
    stop_mixing(c);
    txn_driver_begin_cleanup(d, TXN_ABORT, 0, !c->has_asked_locks ? 0 : is_first_round ? d->sent_end : d->slot_count);
    return ON_NONE;
}

/* ---- running the machine ---- */

static enum commit_event perform(struct coordinator *c, enum commit_action action)
{
    /* clang-format off */
    static commit_action_fn *const actions[COMMIT_ACTION_COUNT] = {
        [DO_LIST] = do_list, [DO_CHECK] = do_check, [DO_END_LISTING] = do_end_listing,
        [DO_READ] = do_read, [DO_READ_MORE] = do_read_more, [DO_FETCH] = do_fetch, [DO_VALIDATE] = do_validate,
        [DO_LOCK] = do_lock, [DO_LOCK_AGAIN] = do_lock_again, [DO_LOCK_MORE] = do_lock_more, [DO_EXECUTE] = do_execute,
        [DO_PREPARE] = do_prepare, [DO_WITHDRAW] = do_withdraw, [DO_DROP_GUESSES] = do_drop_guesses,
        [DO_KEEP_LOCKS] = do_keep_locks, [DO_ATTACH] = do_attach, [DO_STAGE] = do_stage, [DO_COMMIT] = do_commit,
        [DO_REMEMBER] = do_remember, [DO_REPLY] = do_reply, [DO_REGROUP] = do_regroup, [DO_ABANDON] = do_abandon,
        [DO_RESOLVE] = do_resolve, [DO_FORGET] = do_forget, [DO_ABORT] = do_abort};
    /* clang-format on */
    bool is_replaced = c->machine.mode == COMMIT_LARGE && large_actions[action] != nullptr;
    assert(is_replaced || actions[action] != nullptr);
    return is_replaced ? large_actions[action](c) : actions[action](c);
}

void coordinator_run(struct coordinator *c, enum commit_event event)
{
    while (event != ON_NONE) {
        struct commit_actions next = commit_step(&c->machine, event);
        if (next.ending != TXN_ENDING_NONE) c->driver.w->txn->endings[next.ending]++;
        event = ON_NONE;
        for (const enum commit_action *a = next.list; *a != DO_NOTHING && event == ON_NONE; a++) event = perform(c, *a);
    }
    if (c->machine.state != COMMIT_ENDED) return;
    assert(kv_list_is_empty(&c->batch.members));
    txn_driver_end(&c->driver);
}

/* Turns the result of the driver's phase into an event. */
static enum commit_event event_of(struct coordinator *c, enum kv_err err)
{
    assert(c->machine.state != COMMIT_NEW && c->machine.state != COMMIT_ENDED);
    c->err = err;
    if (c->machine.mode == COMMIT_LARGE && c->machine.state < COMMIT_COMMITTING) return large_step_ended(c, err);
    switch (c->machine.state) {
    case COMMIT_LISTING:
    case COMMIT_CHECKING: return gather_listing_ended(c);
    case COMMIT_READING:
    case COMMIT_LOCKING:
    case COMMIT_FETCHING:
    case COMMIT_VALIDATING: return gather_ended(c, err);
    case COMMIT_EXECUTING: return ON_RESUMED;
    case COMMIT_PREPARING:
    case COMMIT_WITHDRAWING: return prepare_ended(c, err);
    case COMMIT_COMMITTING: /* KV_NOT_FOUND means that recovery has aborted the batch first. */
        if (err != KV_OK && MUTANT(txn_batch_repeats_doubt)) c->err = KV_NOT_FOUND;
        return c->err == KV_OK ? ON_OK : c->err == KV_NOT_FOUND ? ON_CONFLICT : ON_IN_DOUBT;
    default: return err == KV_OK ? ON_OK : ON_FAILED;
    }
}

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    struct coordinator *c = container_of(d, struct coordinator, driver);
    uint64_t now_ns = env_now_ns(d->w->env);
    bool has_sent = d->end > 0 || (d->phase != TXN_READ && d->phase != TXN_VALIDATE);
    if (has_sent) c->phase_ns[d->phase == TXN_VOTE ? TXN_PREPARE : d->phase] += now_ns - c->phase_started_ns + 1;
    c->phase_started_ns = now_ns;
    coordinator_run(c, event_of(c, err));
}

/* Steps may be under way. The members of an evicted batch do not wait for them. */
static void woken(struct txn_driver *d)
{
    struct coordinator *c = container_of(d, struct coordinator, driver);
    if (!is_shared(c) && d->awaited.hash != 0) c->batch.wait = (struct txn_wait){TXN_WAIT_LOCK, d->awaited.hash};
    if (!c->is_evicted || !txn_batch_is_open(&c->batch)) return;
    c->err = KV_BUSY;
    (void)perform(c, DO_REGROUP);
}

/* ---- beginning and end ---- */

static void destroy(struct txn_driver *d)
{
    struct coordinator *c = container_of(d, struct coordinator, driver);
    stop_mixing(c);
    kv_list_remove(&c->turn);
    budget_charge(&d->w->budget, &c->account, 0);
    execute_drop_results(c);
    large_free(c->large);
    txn_workspace_free(&c->space);
    free(c);
}

struct txn_batch *txn_batch_make(struct worker *w)
{
    static const struct txn_driver_ops ops = {
        .answered = gather_answered, .phase_ended = phase_ended, .destroy = destroy, .woken = woken};
    struct coordinator *c = calloc(1, sizeof *c);
    if (c == nullptr) return nullptr;
    c->driver.ops = &ops;
    c->driver.w = c->batch.w = w;
    c->account.evict = evict;
    c->space.driver = &c->driver;
    kv_list_init(&c->batch.members);
    overlay_init(&c->effects, nullptr);
    return &c->batch;
}

void txn_batch_discard(struct txn_batch *b)
{
    assert(!b->is_started && kv_list_is_empty(&b->members));
    destroy(&coordinator_of(b)->driver);
}

static enum kv_err collect_keys(struct coordinator *c)
{
    uint32_t key_count = 0;
    kv_list_each(at, &c->batch.members) key_count += txn_member_at(at)->plan.key_count;
    enum kv_err err = txn_workspace_reserve(&c->space, key_count);
    c->driver.roams = true;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (err == KV_OK) err = txn_workspace_add_plan(&c->space, &m->plan);
        c->driver.roams &= m->request->body.roams;
    }
    if (err == KV_OK) txn_workspace_sort(&c->space);
    return err;
}

/* A sealed batch may not execute before it locks, because its replies contain versions, which only the locks can give.
 * A slow script would take longer than TXN_CLOCK_SLACK_MS, and get a no. */
static bool may_be_optimistic(const struct coordinator *c)
{
    const struct txn_batch *b = &c->batch;
    struct worker *w = b->w;
    if (c->machine.lists_keys || b->is_sealed || b->is_contended || b->wait.kind != TXN_WAIT_NONE) return false;
    if (w->clock.trust == CLOCK_UNKNOWN || w->replicas->is_fenced || store_is_cold(w->store)) return false;
    /* An archived vote cannot be withdrawn, so one lost partition would hold up the members that do not need it. */
    if (archive_is_on(w->archive_clock) && is_shared(c) && !b->finds_keys) return false;
    kv_list_each(at, &b->members)
    {
        const struct txn_member *m = txn_member_at(at);
        if (m->has_met_full_disk || m->plan.has_watch_token || txn_member_lane(m) == TXN_LANE_SLOW) return false;
        if (m->request_bytes > TXN_SHARING_BYTES_MAX || m->plan.key_count > TXN_SHARING_KEYS_MAX) return false;
    }
    return true;
}

static enum commit_mode mode_of(const struct coordinator *c)
{
    if (c->leader != nullptr) return COMMIT_ONE_PHASE;
    if (c->batch.is_reader || c->space.plan.key_count == 0) return COMMIT_READ_ONLY;
    return may_be_optimistic(c) ? COMMIT_OPTIMISTIC : COMMIT_PESSIMISTIC;
}

void txn_batch_start(struct txn_batch *b, struct group *leader)
{
    struct coordinator *c = coordinator_of(b);
    struct worker *w = b->w;
    assert(!b->is_started && !kv_list_is_empty(&b->members));
    assert(b->group == (leader == nullptr ? 0 : leader->id));
    const struct txn_member *first = txn_member_at(b->members.next);
    b->is_started = true;
    if (!b->finds_keys && b->share_max > 1 && b->wait.kind == TXN_WAIT_NONE && (b->is_mixed || !b->overlaps))
        c->mixing_count = b->member_count;
    w->txn->mixing_count[b->is_reader] += c->mixing_count;
    c->leader = leader;
    c->driver.keyspace = leader != nullptr ? leader->descriptor.keyspace : b->keyspace;
    txn_workspace_init(&c->space, &c->driver, first->kind);
    c->space.cache.rows.random = first->seed;
    c->phase_started_ns = worker_event_now_ns(w);
    /* Answers replace these two values, unless the batch is a script without keys. */
    c->latest_ms = worker_event_wall_ms(w);
    c->value_bytes_max = (uint32_t)w->config->value_max;
    enum kv_err err = leader == nullptr ? collect_keys(c) : KV_OK;
    c->machine.lists_keys = first->plan.is_flush || first->plan.is_divided ||
                            (leader == nullptr && txn_listings_wanted_keys(&first->listings) != nullptr);
    c->machine.mode = mode_of(c);
    coordinator_run(c, err == KV_OK ? ON_OK : coordinator_fail(c, err));
}
