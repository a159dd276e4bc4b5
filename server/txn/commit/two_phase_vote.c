#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_clock.h"
#include "server/core/archive_clock.h"
#include "server/replica/group/state.h"
#include "server/txn/commit/two_phase.h"

/* A batch that executes first, and sends its effects with its locks (commands/txn/txn_vote.h).
 *
 *   READ -> execute -> VOTE -> reply -> RESOLVE            every vote is yes
 *              |         |---> as after a LOCK             a vote is no; the batch keeps its locks
 *              |         '---> WITHDRAW -> reply or ABORT  a vote is in doubt
 *              '-------------> LOCK                        the batch lacks rows, or is too large
 *
 * READ fetches only the keys that have no replica here. No member leaves from VOTE on, until a vote is known to be no,
 * or can never be cast. */
constexpr size_t PREPARES_BYTES_MAX = 1 << 20;
constexpr uint64_t WITHDRAW_MS = 200; /* The first round of withdrawals waits this long. The wait then doubles. */
constexpr uint32_t WITHDRAW_DOUBLINGS_MAX = 4;

/* ---- executing first ---- */

/* Returns whether the members may execute before they lock. A sealed batch may not, because its replies contain
 * versions, which only the locks can give. A slow script would take longer than TXN_CLOCK_SLACK_MS, and get a no. */
static bool suits_members(const struct txn_batch *b)
{
    kv_list_each(at, &b->members)
    {
        const struct txn_member *m = txn_member_at(at);
        if (m->has_met_full_disk || txn_member_lane(m) == TXN_LANE_SLOW) return false;
        if (m->request_bytes > TXN_SHARING_BYTES_MAX || m->plan.key_count > TXN_SHARING_KEYS_MAX) return false;
    }
    return !b->is_sealed && !b->is_contended && b->wait.kind == TXN_WAIT_NONE;
}

bool vote_is_worth_trying(const struct coordinator *c)
{
    struct worker *w = c->driver.w;
    if (!c->is_locking || c->listing != NULL) return false;
    if (w->clock.trust == CLOCK_UNKNOWN || w->replicas->is_fenced || store_is_cold(w->store)) return false;
    /* An archived vote cannot be withdrawn, so one lost partition would hold up the members that do not need it. */
    if (archive_is_on(w->archive_clock) && is_shared(c) && !c->batch.finds_keys) return false;
    return suits_members(&c->batch);
}

enum kv_err vote_begin_reading(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    enum kv_err err = txn_workspace_make_remote_slots(&c->space);
    if (err != KV_OK) return err;
    c->executes_first = d->must_guess = true;
    d->header.flags = TXN_STEP_TRY;
    txn_driver_begin(d, TXN_READ, 0, d->slot_count);
    return KV_OK;
}

/* The rows of a batch would each wait for memory alone. So every few keys it prefetches the next ones together. */
static void prefetch_rows(const struct coordinator *c, uint32_t first)
{
    enum { PREFETCH_ROWS = 32 };
    const struct txn_plan *plan = &c->space.plan;
    struct kv_slice keys[PREFETCH_ROWS];
    uint32_t count = 0;
    if (first % PREFETCH_ROWS != 0) return;
    for (uint32_t i = first; i < plan->key_count && i < first + PREFETCH_ROWS; i++)
        if (plan->keys[i].slot == TXN_NO_SLOT) keys[count++] = plan->keys[i].key;
    store_hint_reads(c->driver.w->store, keys, count);
}

/* Returns false if a key cannot be guessed, or is likely to be locked. A mixed batch can go on without such a key. */
static bool guess_declared_keys(struct coordinator *c, struct txn_view *view)
{
    struct txn_workspace *s = &c->space;
    for (struct txn_key *k = s->plan.keys; k < s->plan.keys + s->plan.key_count; k++) {
        bool was_read = k->slot != TXN_NO_SLOT;
        prefetch_rows(c, (uint32_t)(k - s->plan.keys));
        k->clock_ms = 0;
        if (was_read ? txn_cache_basis(&s->cache, k->key).has_rows : !txn_cache_guess(&s->cache, k->key)) return false;
    }
    return !view->has_rival || c->batch.is_mixed;
}

/* Time must not run backwards for a key. So the batch executes once more if it finds a key with a later clock. */
static bool execute_over(struct coordinator *c, struct txn_view *view)
{
    struct txn_workspace *s = &c->space;
    uint64_t now_ms = peer_clock_now_ms(c->driver.w);
    if (c->answer_count == 0 || now_ms > c->latest_ms) c->latest_ms = now_ms;
    if (!guess_declared_keys(c, view)) return false;
    if (view->value_bytes_max != 0) c->value_bytes_max = view->value_bytes_max;
    txn_workspace_drop_slots(s);
    for (int pass = 0; pass < 2; pass++) {
        if (view->clock_ms > c->latest_ms) c->latest_ms = view->clock_ms;
        c->has_clock = false;
        coordinator_drop_results(c);
        if (coordinator_execute(c) != KV_OK || txn_batch_first_open(&c->batch) == NULL) return false;
        if (txn_plan_extend(&s->plan, kv_buf_slice(&s->cache.missed_keys)) != KV_OK) return false;
        if (s->cache.miss_count > 0) return false;
        if (view->clock_ms <= c->clock_ms) return true;
    }
    return false;
}

static bool attach_prepares(struct coordinator *c)
{
    struct txn_workspace *s = &c->space;
    struct txn_ballot ballot = {.clock_ms = c->clock_ms, .value_bytes_max = c->value_bytes_max};
    if (!txn_workspace_make_votes(s)) return false;
    coordinator_ask_records(c);
    txn_workspace_propose(s, ballot);
    return coordinator_attach_effects(c) == KV_OK && !s->needs_prepare && s->data_bytes <= PREPARES_BYTES_MAX;
}

bool vote_execute(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    struct txn_cache *cache = &c->space.cache;
    struct txn_view view;
    txn_view_init(&view, d->w, cache->kind, cache->rows.random);
    txn_cache_use_view(cache, &view, true);
    bool has_results = execute_over(c, &view);
    txn_cache_use_view(cache, NULL, false);
    txn_view_free(&view);
    txn_cache_forget_misses(cache);
    if (!has_results) return false;

    coordinator_name_attempt(c);
    d->header.id.grant = TXN_PENDING;
    d->header.flags |= TXN_STEP_TRY;
    return attach_prepares(c);
}

void vote_begin(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    c->executes_first = d->must_guess = false;
    c->answer_count = 0;
    coordinator_count_attempt(c);
    txn_driver_begin(d, TXN_VOTE, 0, d->slot_count);
    d->renews = true;
    coordinator_extend_commit(c);
    c->commit_deadline_ns = d->deadline_ns;
    coordinator_extend_deadline(c); /* A shared batch gives up on a slow partition sooner. */
    if (d->deadline_ns > c->commit_deadline_ns) d->deadline_ns = c->commit_deadline_ns;
}

/* ---- after the votes ---- */

void vote_go_on_locked(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    txn_workspace_drop_data(&c->space);
    c->has_clock = c->latest_ms <= c->clock_ms + TXN_CLOCK_SLACK_MS;
    for (struct txn_key *k = c->space.plan.keys; k < c->space.plan.keys + c->space.plan.key_count; k++) {
        k->grant = d->slots[k->slot].item.grant;
        c->has_passed_over |= txn_is_passed_over(k->grant);
    }
}

enum kv_err vote_execute_again(struct coordinator *c)
{
    struct txn_cache *cache = &c->space.cache;
    struct txn_view view;
    txn_view_init(&view, c->driver.w, cache->kind, cache->rows.random);
    txn_cache_use_view(cache, &view, false);
    enum kv_err err = coordinator_execute(c);
    txn_cache_use_view(cache, NULL, false);
    txn_view_free(&view);
    return err;
}

/* Returns the first vote that has not been heard. */
static const struct txn_slot *first_unknown(const struct txn_driver *d)
{
    const struct txn_slot *slot = d->slots;
    while (!slot->is_vote || slot->vote != TXN_VOTE_MISSING) slot++;
    return slot;
}

static bool may_withdraw_again(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (err != KV_OK && (!txn_error_is_transient(err) || (err == KV_NO_LEADER && d->roams))) return false;
    return worker_event_now_ns(d->w) < c->commit_deadline_ns ||
           patience_lasts(d->w, request_partition(d->w, first_unknown(d)->item.key), c->batch.patient_ns);
}

/* One withdrawal is enough, so the first round asks only the partitions that have just answered. From then on a yes
 * counts only if a withdrawal returns it, since one that is not answered may have been applied. */
bool vote_withdraw(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (d->phase == TXN_VOTE) {
        c->vote_failure = d->failure;
        c->vote_failure.err = err;
        c->vote_failure.detail = kv_arena_copy(&c->space.plan.memory, d->failure.detail);
        if (c->vote_failure.detail.data == NULL) c->vote_failure.detail.size = 0;
        coordinator_extend_commit(c);
        c->commit_deadline_ns = d->deadline_ns;
    } else if (!may_withdraw_again(c, err)) {
        return false;
    }
    bool is_first = c->withdraw_count == 0, asks_heard = false;
    for (uint32_t i = 0; is_first && i < d->slot_count; i++) asks_heard |= d->slots[i].vote == TXN_VOTE_YES;
    uint32_t doublings = c->withdraw_count < WITHDRAW_DOUBLINGS_MAX ? c->withdraw_count : WITHDRAW_DOUBLINGS_MAX;
    c->withdraw_count++;
    txn_driver_begin(d, TXN_WITHDRAW, 0, d->slot_count);
    d->deadline_ns = worker_event_now_ns(d->w) + peers_allow_distance(d->w, KV_MS(WITHDRAW_MS << doublings));
    for (uint32_t i = 0; is_first && i < d->slot_count; i++) {
        if (asks_heard && d->slots[i].vote != TXN_VOTE_YES) txn_driver_skip(d, i);
        if (!MUTANT(txn_withdrawn_vote_counts)) d->slots[i].vote = TXN_VOTE_MISSING;
    }
    return true;
}
