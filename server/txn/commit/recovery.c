#include "server/txn/commit/recovery.h"

#include <inttypes.h>
#include <stdlib.h>

#include "server/cluster/net/peer.h"
#include "server/txn/commit/driver.h"
#include "server/txn/locks/locks.h"

/* Recovery needs nothing from the coordinator, and is safe while that is still running:
 *
 *   an overdue primary lock     is aborted; a commit that reached the log first makes the abort do nothing
 *   an overdue commit record    is resolved everywhere, then deleted
 *   any other overdue lock      is aborted once the primary is gone. If the transaction committed, the record
 *                               outlived all locks that it names, so this one was taken by a late TXLOCK
 *
 * Timeouts only decide when it starts, never what the outcome is. */
enum {
    LOOK_MS = 50,
    AGAIN_MS = 150,
    NEW_LEADER_MS = 300, /* renewals are not replicated: a live coordinator needs time to send another */
    RECOVERIES_MAX = 1024
};

struct recovery {
    struct txn_driver driver;
    uint64_t name; /* in txn_state.recovering */
    uint32_t partition;
    struct kv_buf items; /* the primary, then the keys of the commit record or of add_secondaries() */
};

static bool leads_locks(const struct group *g)
{
    return !g->is_unlocked && !g->dead && group_has_caught_up(g);
}

static int slot_order(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct txn_slot *)a)->item.key, ((const struct txn_slot *)b)->item.key);
}

static bool slots_make(struct recovery *r)
{
    struct txn_driver *d = &r->driver;
    struct txn_item item;
    d->slot_count = 0;
    for (struct kv_slice rest = kv_buf_slice(&r->items); txn_item_next(&rest, &item);) d->slot_count++;
    if (r->items.failed || d->slot_count == 0) return false;
    free(d->slots);
    d->slots = calloc(d->slot_count, sizeof *d->slots);
    if (d->slots == NULL) return false;
    struct kv_slice rest = kv_buf_slice(&r->items);
    for (uint32_t i = 0; i < d->slot_count; i++) (void)txn_item_next(&rest, &d->slots[i].item);
    qsort(d->slots + 1, d->slot_count - 1, sizeof *d->slots, slot_order);
    return true;
}

/* The transaction's locks in this partition. There may be thousands: list them once the primary is gone. */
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

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    if (d->phase == TXN_STATUS && err == KV_NOT_FOUND && add_secondaries(container_of(d, struct recovery, driver)))
        txn_driver_begin_cleanup(d, TXN_ABORT, 1, d->slot_count);
    else if (d->phase == TXN_RESOLVE && err == KV_OK) txn_driver_begin_cleanup(d, TXN_FORGET, 0, 1);
    else txn_driver_end(d);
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
    *d = (struct txn_driver){.ops = &recovery_ops, .w = w, .keyspace = g->descriptor.keyspace, .header.id = lock->id};
    txn_item_put(&r->items, &(struct txn_item){.key = row.step.primary});
    kv_buf_append_slice(&r->items, txn_lock_items(&row));
    if (!slots_make(r) || !kv_map_put(&w->txn->recovering, name, r)) {
        destroy(d);
        return;
    }
    if (lock->is_primary)
        JOURNAL(w->journal, raft, INFO, "txn-recovery", "group=%u txn=%016" PRIx64 " coordinator=%u action=%s", g->id,
                lock->id.nonce[0], row.step.node, lock->is_committed ? "complete" : "abort");
    if (lock->is_committed) txn_driver_begin_cleanup(d, TXN_RESOLVE, 1, d->slot_count);
    else txn_driver_begin_cleanup(d, lock->is_primary ? TXN_ABORT : TXN_STATUS, 0, 1);
}

/* As with elections, raft.busy_max bounds one silence. A node whose worker hangs may report lag without end. */
static void excuse(const struct worker *w, struct lock *lock, uint32_t node, uint64_t lag_ns, uint64_t now_ns)
{
    uint64_t renewed_ns = now_ns + KV_MS(lock->ttl_ms), max_ns = w->config->raft_busy_max;
    bool is_anybodys = (lock->flags & TXN_STEP_RESERVES) != 0; /* a reservation names no coordinator */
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
    for (uint32_t i = 0; i < w->active.count; i++) { /* a leader with locks does not go quiescent */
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
