#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/txn/commit/coordinator.h"

/* These actions get the rows that an execution needs from the participants, with or without locks. A batch without
 * known contention locks its primary's partition, and then tries all others at once. Any other batch waits for each
 * partition in key order. Keys that an execution finds later are out of order, so their locks never wait.
 *
 * A batch holds no lock while it waits for a partition that has no leader. If it finds that it needs one, it starts
 * again. The scheduler then notes that wait, and the next batch asks that partition first. */
constexpr uint32_t TTL_MS = 1000; /* The ttl of a member's locks grows by this much with each attempt. */
constexpr uint32_t TTL_MS_MAX = 3000;
constexpr uint32_t YIELDS_MAX = 2;      /* After that, a member keeps its locks while it waits for a large command. */
constexpr uint64_t CONTENDED_MS = 2000; /* After that, a batch of this node finds out whether another still competes. */

static enum commit_event begin(struct coordinator *c, enum kv_err err, enum txn_phase phase, uint32_t first,
                               uint32_t end)
{
    assert(!c->batch.is_committing);
    /* A batch that has waited for a partition asks it first, and a listing has just reached them all. */
    bool may_stall = (phase == TXN_LOCK || phase == TXN_READ) && first < end &&
                     c->batch.wait.kind != TXN_WAIT_PARTITION && c->listing == nullptr;
    if (err == KV_OK && may_stall && txn_leaderless_partition(c->driver.w, &c->space.plan) != nullptr)
        err = KV_CONFLICT;
    if (err != KV_OK) return coordinator_fail(c, err);
    txn_driver_begin(&c->driver, phase, first, end);
    c->has_asked_locks |= phase == TXN_LOCK;
    coordinator_extend_deadline(c);
    return coordinator_charge(c) ? ON_NONE : coordinator_fail(c, KV_BUSY);
}

/* Counts up to three. */
static uint32_t count_partitions(const struct coordinator *c)
{
    const struct txn_plan *plan = &c->space.plan;
    const struct partition *previous = nullptr;
    uint32_t count = 0;
    for (uint32_t i = 0; i < plan->key_count && count < 3; i++) {
        const struct partition *p = request_partition(c->driver.w, plan->keys[i].key);
        count += p != previous;
        previous = p;
    }
    return count;
}

/* ---- listing keys. The listing's own driver sends these steps, and then wakes the coordinator. ---- */

enum commit_event do_list(struct coordinator *c)
{
    assert(!is_shared(c) && c->listing == nullptr);
    c->listing = listing_begin(txn_member_at(c->batch.members.next), &c->driver);
    return begin(c, c->listing == nullptr ? KV_NO_MEMORY : KV_OK, TXN_PARTITION_LOCK, 0, 0);
}

enum commit_event do_check(struct coordinator *c)
{
    listing_check(c->listing);
    return begin(c, KV_OK, TXN_PARTITION_CHECK, 0, 0);
}

enum commit_event gather_listing_ended(struct coordinator *c)
{
    struct kv_reply *reply = &c->driver.reply;
    if (c->is_evicted || !txn_batch_is_open(&c->batch)) return coordinator_fail(c, KV_BUSY);
    if (listing_is_pending(c->listing)) return ON_NONE;
    *reply = listing_result(c->listing);
    if (reply->err == KV_TOO_BIG)
        (void)snprintf(c->space.plan.error, sizeof c->space.plan.error, "%.*s", (int)reply->detail.size,
                       (const char *)reply->detail.data);
    enum kv_err err = reply->err;
    if (err == KV_OK && c->space.plan.is_flush && c->machine.state == COMMIT_LISTING)
        err = txn_plan_extend(&c->space.plan, listing_partitions(c->listing));
    return err == KV_OK ? ON_OK : coordinator_fail(c, err);
}

/* ---- reading ---- */

/* An optimistic batch reads only the keys that have no replica here. */
enum commit_event do_read(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    d->must_guess = c->machine.mode == COMMIT_OPTIMISTIC;
    d->header.flags = d->must_guess || (is_shared(c) && c->batch.wait.kind == TXN_WAIT_NONE) ? TXN_STEP_TRY : 0;
    d->may_guess = !d->must_guess && count_partitions(c) > 1;
    kv_list_each(at, &c->batch.members)
    {
        const struct txn_member *m = txn_member_at(at); /* A script may use the clock, which no token checks. */
        d->may_guess = d->may_guess && kv_op_route(m->op) == KV_CMD_ROUTE_KEYS && m->conflict_count == 0;
    }
    struct txn_workspace *s = &c->space;
    enum kv_err err = d->must_guess ? txn_workspace_make_remote_slots(s) : txn_workspace_make_slots(s, 0, false);
    return begin(c, err, TXN_READ, 0, d->slot_count);
}

static enum commit_event ask_for_missed_keys(struct coordinator *c, enum txn_phase phase)
{
    uint32_t known = c->driver.slot_count;
    assert(c->space.cache.missed_keys.size > 0);
    enum kv_err err = txn_workspace_add_missed_keys(&c->space);
    return begin(c, err, phase, known, c->driver.slot_count);
}

enum commit_event do_read_more(struct coordinator *c)
{
    return ask_for_missed_keys(c, TXN_READ);
}

enum commit_event do_fetch(struct coordinator *c)
{
    return begin(c, txn_workspace_attach_wants(&c->space), TXN_FETCH, 0, c->driver.slot_count);
}

/* If every key is unlocked and unchanged in a second round, the first round saw the state between the two. */
enum commit_event do_validate(struct coordinator *c)
{
    const struct txn_driver *d = &c->driver;
    assert(!c->has_asked_locks);
    txn_cache_clear(&c->space.cache);
    bool is_snapshot = c->execution_count == 1 && d->phase == TXN_READ && d->is_instant;
    bool needs_round = d->has_guessed || (c->answer_count > 1 && !is_snapshot);
    return begin(c, KV_OK, TXN_VALIDATE, 0, needs_round ? d->slot_count : 0);
}

/* ---- locking ---- */

static bool may_add_data(const struct txn_member *m)
{
    return m->plan.adds_data || (m->plan.script_may_add_data && !m->has_met_full_disk);
}

void gather_name_attempt(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    assert(!c->has_asked_locks);
    d->header = (struct txn_step){.node = d->w->node_id};
    d->header.id.nonce[0] = worker_random(d->w);
    d->header.id.nonce[1] = worker_random(d->w);
    if (listing_lock_id(c->listing) != nullptr) d->header.id = *listing_lock_id(c->listing);
    kv_list_each(at, &c->batch.members)
    {
        const struct txn_member *m = txn_member_at(at);
        if (may_add_data(m)) d->header.flags |= TXN_STEP_ADDS_DATA;
        if (kv_op_has(m->op, KV_CMD_LARGE)) d->header.flags |= TXN_STEP_MAY_BE_LARGE;
        if (m->plan.is_flush) d->header.flags |= TXN_STEP_FLUSHES;
    }
}

void gather_count_attempt(struct coordinator *c)
{
    uint32_t *ttl_ms = &c->driver.header.ttl_ms;
    kv_list_each(at, &c->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (TTL_MS * ++m->attempt_count > *ttl_ms) *ttl_ms = TTL_MS * m->attempt_count;
    }
    if (*ttl_ms > TTL_MS_MAX) *ttl_ms = TTL_MS_MAX;
}

void gather_ask_records(struct coordinator *c)
{
    kv_list_each(at, &c->batch.members)
    {
        uint8_t sub[STORE_SUB_BYTES];
        const struct txn_member *m = txn_member_at(at);
        if (m->request != nullptr) txn_workspace_ask_records(&c->space, &m->plan, txn_member_record(m, sub));
    }
}

/* A batch that waits for a large command or for a partition asks there first, so that it holds nothing meanwhile. */
static uint32_t first_key(const struct coordinator *c)
{
    const struct txn_plan *plan = &c->space.plan;
    struct txn_wait wait = c->batch.wait;
    for (uint32_t i = 0; wait.kind == TXN_WAIT_LONG_LOCK && i < plan->key_count; i++)
        if (kv_hash64(plan->keys[i].key, 0) == wait.hash) return i;
    for (uint32_t i = 0; wait.kind == TXN_WAIT_PARTITION && i < plan->key_count; i++)
        if (txn_partition_id(c->driver.w, plan->keys[i].key) == txn_hashed_partition(wait.hash)) return i;
    return 0;
}

enum commit_event do_lock(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    const struct txn_batch *b = &c->batch;
    bool yields = true;
    gather_name_attempt(c);
    gather_count_attempt(c);
    kv_list_each(at, &b->members) yields &= txn_member_at(at)->yield_count < YIELDS_MAX;
    uint32_t first = first_key(c), partitions = count_partitions(c); /* With two, key order is just as fast. */
    d->waits_first = !b->is_mixed;
    if (listing_lock_id(c->listing) != nullptr) d->header.flags |= TXN_STEP_NO_WAIT; /* All writers wait for it. */
    else if (b->is_mixed || first > 0 || (!b->is_contended && partitions > 2)) d->header.flags |= TXN_STEP_TRY;
    else if (yields) d->header.flags |= TXN_STEP_YIELDS;

    enum kv_err err = txn_workspace_make_slots(&c->space, first, is_shared(c) || partitions > 1);
    if (err == KV_OK) gather_ask_records(c);
    if (err == KV_OK) err = txn_workspace_attach_asked(&c->space);
    return begin(c, err, TXN_LOCK, 0, d->slot_count);
}

enum commit_event do_lock_again(struct coordinator *c)
{
    assert(c->done_count < c->driver.slot_count);
    return begin(c, KV_OK, TXN_LOCK, c->done_count, c->driver.slot_count);
}

enum commit_event do_lock_more(struct coordinator *c)
{
    uint32_t *flags = &c->driver.header.flags;
    assert(c->has_asked_locks);
    kv_list_each(at, &c->batch.members)
    {
        if (txn_member_at(at)->is_late) c->has_clock = false; /* These steps bring a clock for the late member. */
        txn_member_at(at)->is_late = false;
    }
    *flags = (*flags & ~(uint32_t)(TXN_STEP_TRY | TXN_STEP_YIELDS)) | TXN_STEP_NO_WAIT;
    return ask_for_missed_keys(c, TXN_LOCK);
}

/* A late member executes over the locked rows, and finds its other keys as a script does. It could not find its dedup
 * records in that way. */
bool txn_batch_takes_late(const struct txn_batch *b, const struct txn_member *m)
{
    const struct coordinator *c = container_of(b, struct coordinator, batch);
    if (!b->finds_keys || c->machine.state != COMMIT_LOCKING || c->execution_count > 0 || c->is_evicted) return false;
    if (c->driver.err != KV_OK || !txn_batch_is_open(b) || b->wait.kind != TXN_WAIT_NONE) return false;
    bool has_records = m->request->body.sequence != 0 || m->plan.idempotency_key.size > 0;
    return (!has_records || MUTANT(txn_late_member_unrecorded)) &&
           (!may_add_data(m) || (c->driver.header.flags & TXN_STEP_ADDS_DATA) != 0);
}

/* ---- answers ---- */

/* The batch has met another node's locks. What its first and last member have in common is the likely cause. */
static void note_contention(const struct coordinator *c)
{
    struct txn_state *s = c->driver.w->txn;
    const struct kv_list *members = &c->batch.members;
    if (c->batch.is_mixed || members->next == members->previous) return;
    const struct txn_member *a = txn_member_at(members->next), *b = txn_member_at(members->previous);
    for (uint32_t i = 0; i < a->hash_count; i++) { /* All nodes begin with the lowest key, so that they agree. */
        if (!txn_member_uses(b, a->hashes[i])) continue;
        s->contended_until_ns = worker_event_now_ns(a->w) + KV_MS(CONTENDED_MS);
        s->contended[a->hashes[i] % TXN_CONTENDED_KEYS].hash = a->hashes[i];
        s->contended[a->hashes[i] % TXN_CONTENDED_KEYS].until_ns = s->contended_until_ns;
        return;
    }
}

static enum kv_err take_grant(struct coordinator *c, uint32_t slot, const struct txn_item *item, uint64_t clock_ms)
{
    struct txn_driver *d = &c->driver;
    struct txn_key *key = txn_plan_find(&c->space.plan, d->slots[slot].item.key);
    d->slots[slot].item.grant = item->grant;
    c->has_passed_over |= (d->header.flags & TXN_STEP_TRY) != 0 && txn_is_passed_over(item->grant);
    if (key != nullptr) key->clock_ms = clock_ms;
    if (d->phase == TXN_READ) return KV_OK;
    if (key != nullptr) key->grant = item->grant;
    if (key != nullptr) key->is_cut = item->is_cut;
    if (key != nullptr) key->watch_token = item->key.size == sizeof(uint64_t) ? le64_get(item->key.data) : 0;
    if (slot > 0) return KV_OK;
    if (d->header.id.grant.index == 0) d->header.id.grant = item->grant;
    d->renews = true;
    /* The grants differ if a large command has lost its reservation. */
    return kv_version_cmp(d->header.id.grant, item->grant) == 0 ? KV_OK : KV_NOT_FOUND;
}

static enum kv_err take_item(struct coordinator *c, uint32_t slot, const struct txn_item *item, uint64_t clock_ms)
{
    struct txn_driver *d = &c->driver;
    struct txn_item *asked = &d->slots[slot].item;
    if (d->phase == TXN_VALIDATE) {
        if (kv_version_cmp(item->grant, asked->grant) == 0 || MUTANT(txn_read_unvalidated)) return KV_OK;
        asked->grant = (struct kv_version){0};
        c->has_passed_over = true;
        return KV_OK;
    }
    enum kv_err err = d->phase == TXN_FETCH ? KV_OK : take_grant(c, slot, item, clock_ms);
    /* A no brings the current row instead of the guessed one, and brings nothing for a missing key. */
    if (err == KV_OK && d->phase == TXN_VOTE) err = txn_cache_put(&c->space.cache, asked->key, kv_slice(nullptr, 0));
    if (err != KV_OK) return err;
    return c->large != nullptr ? large_take_rows(c, slot, item->data) : txn_cache_add(&c->space.cache, item->data);
}

enum kv_err gather_answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition)
{
    struct coordinator *c = container_of(d, struct coordinator, driver);
    uint32_t end = first + answer.count;
    bool brings_heads = d->phase == TXN_READ || d->phase == TXN_LOCK || d->phase == TXN_VOTE;
    assert(end <= d->slot_count);
    if (d->phase == TXN_LOCK || d->phase == TXN_COMMIT) c->done_count = end;
    if (d->phase == TXN_PREPARE) coordinator_extend_deadline(c);
    if (brings_heads || d->phase == TXN_STAGE) {
        /* Without locks each partition has judged expiry, and what it returned is alive at the earliest clock. */
        bool wants_later = c->machine.mode != COMMIT_READ_ONLY;
        if (c->answer_count == 0 || (answer.clock_ms > c->latest_ms) == wants_later) c->latest_ms = answer.clock_ms;
        c->value_bytes_max = answer.value_bytes_max;
    }
    if (!brings_heads && d->phase != TXN_FETCH && d->phase != TXN_VALIDATE) return KV_OK;
    c->answer_count++;
    if (d->w->txn->stalled.count > 0) (void)kv_map_remove(&d->w->txn->stalled, partition);
    if (d->phase != TXN_VOTE) coordinator_extend_deadline(c);
    else if (d->slots[first].vote == TXN_VOTE_ABORTED) return KV_NOT_FOUND;
    else if (txn_vote_is_yes(d->slots[first++].vote)) { /* The driver has taken the vote, and a yes brings no rows. */
        for (; first < d->slot_count && !d->slots[first].is_vote; first++)
            txn_plan_find(&c->space.plan, d->slots[first].item.key)->clock_ms = answer.clock_ms;
        return KV_OK;
    }

    enum kv_err err = KV_OK;
    struct txn_item item;
    for (uint32_t i = first; i < end && err == KV_OK; i++)
        err = txn_item_next(&answer.items, &item) ? take_item(c, i, &item, answer.clock_ms) : KV_MALFORMED;
    bool had_rival = d->phase == TXN_LOCK && answer.items.size > 0; /* See TXN_STEP_HAS_RIVAL. */
    if (c->has_asked_locks && (had_rival || c->has_passed_over)) note_contention(c);
    (void)coordinator_charge(c);
    return err;
}

enum commit_event gather_ended(struct coordinator *c, enum kv_err err)
{
    const struct txn_driver *d = &c->driver;
    if (c->is_evicted) return coordinator_fail(c, KV_BUSY);
    if (err == KV_OK && c->machine.mode != COMMIT_OPTIMISTIC) err = regroup_passed_over(c);
    if (err == KV_OK) return ON_OK;
    if (err == KV_TOO_BIG && c->machine.mode == COMMIT_OPTIMISTIC && !c->has_asked_locks) return ON_UNFIT;
    bool is_in_lock_queue = d->awaited.hash != 0 || (txn_phase_locks(d->phase) && d->reply.phase == KV_PHASE_PROPOSE);
    if (err != KV_BUSY || d->reply.err != KV_BUSY || !is_in_lock_queue) return coordinator_fail(c, err);

    bool tries = (d->header.flags & TXN_STEP_TRY) != 0 && d->header.id.grant.index != 0;
    bool may_wait = c->machine.state == COMMIT_LOCKING && !tries && (d->header.flags & TXN_STEP_NO_WAIT) == 0;
    if (regroup_after_lock_wait(c) && may_wait) return ON_QUEUED;
    coordinator_release(c); /* The members have noted what they wait for, so none is left to regroup. */
    return coordinator_fail(c, err);
}
