#include "server/txn/commit/recovery.h"

#include <inttypes.h>
#include <stdlib.h>

#include "server/cluster/net/peer.h"
#include "server/txn/commit/driver.h"
#include "server/txn/locks/locks.h"

/* Recovery needs nothing from the coordinator, and is safe while that is still running:
 *
 *   an overdue primary lock     is committed if it lists votes and all are yes. A missing vote is fenced, so that it
 *                               cannot be cast late. Any other primary is aborted; a commit that reached the log first
 *                               makes the abort do nothing
 *   an overdue commit record    is resolved everywhere. Then the other votes are deleted, and then the record
 *   any other overdue lock      is aborted once the primary is gone and cannot come. If the transaction committed, the
 *                               record outlived all locks that it names, so this one was taken by a late TXLOCK
 *
 * Timeouts only decide when it starts, never what the outcome is. */
enum {
    LOOK_MS = 50,
    AGAIN_MS = 150,
    NEW_LEADER_MS = 300, /* Renewals are not replicated, so a live coordinator needs time to send another. */
    RECOVERIES_MAX = 1024
};

struct recovery {
    struct txn_driver driver;
    uint64_t name; /* This is its key in txn_state.recovering. */
    uint32_t partition;
    bool has_primary;    /* The overdue lock is the primary. */
    struct kv_buf items; /* The primary comes first, then the items that it lists or those of add_secondaries(). */
};

static bool leads_locks(const struct group *g)
{
    return !g->is_unlocked && !g->dead && group_has_caught_up(g);
}

/* Gives each item a slot. A list with votes is not sorted: each key must follow its vote, which also groups the keys by
 * partition. */
static bool slots_make(struct recovery *r)
{
    struct txn_driver *d = &r->driver;
    if (r->items.failed || !txn_driver_take_items(d, kv_buf_slice(&r->items))) return false;
    if (!txn_has_votes(&d->header.id)) txn_driver_sort(d, 1);
    return true;
}

/* Adds the transaction's locks in this partition. There may be thousands, so this waits until the primary is gone. */
static bool add_secondaries(struct recovery *r)
{
    struct group *g = worker_group(r->driver.w, r->partition);
    if (g == NULL || !leads_locks(g)) return false;
    uint32_t cursor = 0;
    for (struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
        if (!lock->is_primary && txn_id_eq(&lock->id, &r->driver.header.id))
            txn_item_put(&r->items, &(struct txn_item){.key = lock->key});
    return slots_make(r);
}

static bool begin(struct txn_driver *d, enum txn_phase phase, uint32_t first, uint32_t end)
{
    txn_driver_begin_cleanup(d, phase, first, end);
    return true;
}

/* Another commit may have come first, and the votes that were counted may then be those of late prepares. So only the
 * commit record says what to resolve. */
static void recover_again(const struct recovery *r)
{
    struct group *g = worker_group(r->driver.w, r->partition);
    struct lock *record = g != NULL && leads_locks(g) ? locks_find(g, r->driver.slots[0].item.key) : NULL;
    if (record != NULL) record->due_ns = 0;
}

/* The two functions below begin the next phase, and return false if there is none. */
static bool go_on_with_secondary(struct recovery *r, enum kv_err err)
{
    struct txn_driver *d = &r->driver;
    enum txn_vote primary = d->slots[0].vote;
    bool is_missing = d->phase == TXN_STATUS && err == KV_NOT_FOUND;
    if (is_missing && txn_has_votes(&d->header.id) && !MUTANT(txn_primary_unfenced)) return begin(d, TXN_FENCE, 0, 1);
    bool has_ended = d->phase == TXN_FENCE && (primary == TXN_VOTE_ABORTED || primary == TXN_VOTE_COMMITTED);
    return (is_missing || has_ended) && add_secondaries(r) && begin(d, TXN_ABORT, 1, d->slot_count);
}

static bool go_on_with_primary(struct recovery *r, enum kv_err err)
{
    struct txn_driver *d = &r->driver;
    if (d->phase == TXN_FENCE) {
        enum txn_outcome outcome = txn_driver_outcome(d);
        d->w->txn->vote_recoveries += outcome == TXN_OUTCOME_ABORTED || outcome == TXN_OUTCOME_COMMITTED;
        if (outcome == TXN_OUTCOME_ABORTED) return begin(d, TXN_ABORT, 0, 1);
        if (outcome != TXN_OUTCOME_COMMITTED) return false;
        d->header.flags = TXN_STEP_BY_VOTES;
        return begin(d, TXN_COMMIT, 0, 1);
    }
    if (err != KV_OK) return false;
    if (d->phase == TXN_COMMIT) recover_again(r);
    if (d->phase == TXN_RESOLVE && txn_has_votes(&d->header.id)) {
        d->header.flags = TXN_STEP_VOTE | TXN_STEP_REMEMBERS;
        return begin(d, TXN_FORGET, 1, d->slot_count);
    }
    if (d->phase != TXN_RESOLVE && (d->phase != TXN_FORGET || d->header.flags == 0)) return false;
    d->header.flags = 0;
    return begin(d, TXN_FORGET, 0, 1);
}

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    struct recovery *r = container_of(d, struct recovery, driver);
    if (!(r->has_primary ? go_on_with_primary(r, err) : go_on_with_secondary(r, err))) txn_driver_end(d);
}

static void destroy(struct txn_driver *d)
{
    struct recovery *r = container_of(d, struct recovery, driver);
    kv_map_remove(&d->w->txn->recovering, r->name);
    kv_buf_free(&r->items);
    free(d->slots);
    free(r);
}

static const struct txn_driver_ops recovery_ops = {.phase_ended = phase_ended, .destroy = destroy};

static void recover(struct group *g, struct lock *lock, uint64_t now_ns)
{
    struct worker *w = g->w;
    struct txn_lock row;
    uint64_t name = lock->id.nonce[0] ^ ((uint64_t)g->id << 1 | lock->is_primary);
    lock->due_ns = now_ns + KV_MS(AGAIN_MS);
    if (kv_map_get(&w->txn->recovering, name) != NULL || !locks_read_row(g, lock, &row)) return;
    struct recovery *r = calloc(1, sizeof *r);
    if (r == NULL) return;
    struct txn_driver *d = &r->driver;
    r->name = name;
    r->partition = g->id;
    r->has_primary = lock->is_primary;
    *d = (struct txn_driver){.ops = &recovery_ops, .w = w, .keyspace = g->descriptor.keyspace, .header.id = lock->id};
    txn_item_put(&r->items, &(struct txn_item){.key = row.step.primary});
    kv_buf_append_slice(&r->items, txn_lock_items(&row));
    if (!slots_make(r) || !kv_map_put(&w->txn->recovering, name, r)) {
        destroy(d);
        return;
    }
    d->header.flags = lock->flags & TXN_STEP_BY_VOTES;
    if (!lock->is_primary) {
        txn_driver_begin_cleanup(d, TXN_STATUS, 0, 1);
        return;
    }
    /* Until the votes are fenced, the coordinator may still cast or withdraw one. So they count as unknown. */
    struct txn_evidence evidence = {.primary = txn_holding_of_lock(&row), .others[TXN_HOLDS_UNKNOWN] = 1};
    enum txn_outcome outcome = txn_outcome_of(&evidence);
    bool counts = outcome == TXN_OUTCOME_IN_DOUBT && !MUTANT(txn_recovery_ignores_votes);
    const char *action = outcome == TXN_OUTCOME_COMMITTED ? "complete" : counts ? "count" : "abort";
    JOURNAL(w->journal, raft, INFO, "txn-recovery", "group=%u txn=%016" PRIx64 " coordinator=%u action=%s", g->id,
            lock->id.nonce[0], row.step.node, action);
    if (outcome == TXN_OUTCOME_COMMITTED) txn_driver_begin_cleanup(d, TXN_RESOLVE, 1, d->slot_count);
    else if (counts) txn_driver_begin_cleanup(d, TXN_FENCE, 0, d->slot_count);
    else txn_driver_begin_cleanup(d, TXN_ABORT, 0, 1);
}

/* As with elections, raft.busy_max bounds one silence. A node whose worker hangs may report lag without end. */
static void excuse(const struct worker *w, struct lock *lock, uint32_t node, uint64_t lag_ns, uint64_t now_ns)
{
    uint64_t renewed_ns = now_ns + KV_MS(lock->ttl_ms), max_ns = w->config->raft_busy_max;
    bool is_anybodys = (lock->flags & TXN_STEP_RESERVES) != 0; /* A reservation names no coordinator. */
    assert(lock->is_primary);
    if (lock->is_committed || (node != 0 && lock->node != node && !is_anybodys)) return;
    if (lock->due_ns >= renewed_ns || lock->excused_ns >= max_ns) return;
    if (lag_ns > renewed_ns - lock->due_ns) lag_ns = renewed_ns - lock->due_ns;
    if (lag_ns > max_ns - lock->excused_ns) lag_ns = max_ns - lock->excused_ns;
    lock->due_ns += lag_ns;
    lock->excused_ns += lag_ns;
}

void txn_excuse(struct worker *w, uint32_t node, uint64_t lag_ns, uint64_t now_ns)
{
    if (w->config->raft_busy_max == 0 || w->stopping || w->poisoned) return;
    if (node != 0 && !peer_is_heard(w->peers, node)) return;
    for (uint32_t i = 0; i < w->active.count; i++) {
        struct group *g = w->active.at[i];
        if (!leads_locks(g)) continue;
        struct kv_list *primaries = &locks_of(g)->primaries;
        kv_list_each(at, primaries) excuse(w, container_of(at, struct lock, among_primaries), node, lag_ns, now_ns);
    }
}

/* The commit, and the renewals behind it, may be waiting for a slow link. */
static void wait_for_slow_link(const struct worker *w, struct lock *lock, uint64_t now_ns)
{
    enum { WAIT_MS_MAX = 45000 };
    bool is_heard = lock->node == w->node_id || peer_is_heard(w->peers, lock->node);
    if (!lock->is_primary || !is_heard || lock->excused_ns >= KV_MS(WAIT_MS_MAX) || !peers_any_slow(w->peers)) return;
    lock->due_ns = now_ns + KV_MS(AGAIN_MS);
    lock->excused_ns += KV_MS(AGAIN_MS);
}

void recovery_tick(struct worker *w, uint64_t now_ns)
{
    if (now_ns < w->txn->recover_ns || w->stopping || w->poisoned) return;
    w->txn->recover_ns = now_ns + KV_MS(LOOK_MS);
    for (uint32_t i = 0; i < w->active.count; i++) { /* A leader with locks never becomes quiescent. */
        struct group *g = w->active.at[i];
        if (!leads_locks(g)) continue;
        if (now_ns < g->led_ns + peers_allow_distance(w, KV_MS(NEW_LEADER_MS))) continue;
        uint32_t cursor = 0;
        for (struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;) {
            if (lock->due_ns <= now_ns) wait_for_slow_link(w, lock, now_ns);
            if (lock->due_ns <= now_ns && w->txn->recovering.count < RECOVERIES_MAX) recover(g, lock, now_ns);
        }
    }
}
