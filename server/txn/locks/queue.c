#include <stdlib.h>

#include "client/base/endian.h"
#include "server/cluster/net/peer.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/txn/txn_plan.h"
#include "server/core/archive_clock.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rest.h"
#include "server/request/request.h"
#include "server/txn/locks/locks.h"
#include "server/txn/locks/turns.h"

/* Requests wait here for locks, first come first served for each key. Invariants:
 * (1) No ordinary write is proposed behind a lock on one of its keys, whether that is applied or only proposed. It
 *     would be refused at apply, and a later write of the same client could overtake its retry. A write also
 *     stays behind its predecessor on the connection (request/order.h), if that one waits here.
 * (2) A transaction that holds a lock here never waits behind another waiter, which may be waiting for that lock.
 * (3) A scan waits only for the locks it found when it came.
 * (4) A lock that is asked for out of key order waits only for locks that go by themselves, so there is no
 *     deadlock. With TXN_STEP_TRY it also leaves alone the keys that earlier requests wait for.
 * (5) A split that cuts keys (element_key.h) waits as a flush does: a commit cannot be refused for a new boundary.
 *     So does the beginning of a hold, which is refused while a key is locked.
 * (6) A TXLOCK that runs out of time keeps its place for a moment, and its repeat takes that place.
 * (7) A write that may turn out to be large waits a moment for a commit record, in whose place it would put its
 *     reservation. Not for long, since that record stays while another partition is down.
 * (8) A waiter that may wait as long as a large command runs holds back no other key. If it yields, it does not wait
 *     for one while it holds locks, and for nobody while it holds a reservation.
 * (9) A partition lock waits for the locks on keys, and claims all keys meanwhile and while it is held. Its own
 *     transaction locks keys out of order, and so passes.
 * (10) A write that adds data also waits here for room in its keyspace's budget (eviction/quota.h).
 * (11) A prepare follows the resolve of its keys in the log, without waiting for that to be applied. The keys would
 *     then never be free, so it does wait if another request or a one-phase batch wants one of them.
 * (12) While a flush has locked the partition, only its own locks go on. A split waits too, since it would leave the
 *     right side without that lock.
 * The queue is bounded by limit.queue, and each wait by its request's deadline. */
enum {
    KEEP_MS = 150,  /* (6) */
    RECORD_MS = 500 /* (7) */
};

enum access { ACCESS_NONE, ACCESS_READ, ACCESS_WRITE, ACCESS_LOCK, ACCESS_SCAN, ACCESS_FLUSH, ACCESS_PARTITION };

struct lock_waiter {
    struct lock_waiter *next;
    struct group *g;
    struct request *request; /* NULL: it has ended, or has been proposed */
    enum access access;
    struct txn_id id; /* ACCESS_LOCK, ACCESS_PARTITION */
    uint32_t node;
    bool holds_locks, never_waits, tries, votes, yields, has_rival, awaits_records, flushes;
    struct txn_awaited awaited; /* when it was last looked at */
    uint64_t kept_ns; /* (6): without a request it stays until then; 0: it does not */
    uint64_t record_ns; /* (7): when it gives up on the commit record that it has met; 0: it has met none */
    uint32_t range_epoch;
    uint64_t index; /* applied when it came; once proposed, that of its entry */
    uint32_t count;
    uint64_t hashes[]; /* of its keys. A collision makes it wait needlessly, on every replica alike */
};

/* ---- which keys a command needs ---- */

static enum access access_of(enum kv_op op)
{
    if (op == KV_OP_TXLOCK) return ACCESS_LOCK;
    if (op == KV_OP_TXPARTLOCK) return ACCESS_PARTITION;
    if (op == KV_OP_TXREAD) return ACCESS_READ;
    if (kv_op_has(op, KV_CMD_FLUSH)) return ACCESS_FLUSH;
    if (kv_op_has(op, KV_CMD_RANGE)) return ACCESS_SCAN;
    const struct kv_op_info *info = kv_op_info(op);
    if (info->key_first == 0 || kv_op_is_directory(op)) return ACCESS_NONE;
    return info->kind == KV_OP_KIND_W ? ACCESS_WRITE : ACCESS_READ;
}

bool locks_listings_ignore(enum kv_op op)
{
    return op == KV_OP_KVEXPIRE || op == KV_OP_KVRANKSTEP;
}

/* NULL, here and below: out of memory. */
static struct lock_waiter *waiter_make(struct group *g, enum kv_op op, uint32_t keys_max)
{
    struct lock_waiter *w = malloc(sizeof *w + keys_max * sizeof w->hashes[0]);
    if (w == NULL) return NULL;
    *w = (struct lock_waiter){.g = g, .access = access_of(op), .index = g->applied};
    w->range_epoch = g->descriptor.range_epoch;
    return w;
}

static bool is_local(const struct group *g, struct kv_slice key)
{
    return kv_range_has((struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)}, key);
}

static struct lock_waiter *waiter_of_step(struct group *g, const struct command *c)
{
    struct txn_step step;
    struct txn_item item;
    uint32_t count = 0;
    if (!txn_step_parse(c->args[1], &step)) return waiter_make(g, c->op, 0);
    for (struct kv_slice rest = step.items; txn_item_next(&rest, &item) && is_local(g, item.key);) count++;
    struct lock_waiter *w = waiter_make(g, c->op, count);
    if (w == NULL) return NULL;
    while (w->count < count && txn_item_next(&step.items, &item)) w->hashes[w->count++] = kv_hash64(item.key, 0);
    w->id = step.id;
    w->node = step.node;
    w->tries = (step.flags & TXN_STEP_TRY) != 0;
    w->votes = (step.flags & TXN_STEP_VOTE) != 0;
    w->flushes = (step.flags & TXN_STEP_FLUSHES) != 0;
    if (w->tries && w->access == ACCESS_READ) w->access = ACCESS_NONE;
    w->yields = (step.flags & TXN_STEP_YIELDS) != 0 && step.id.grant.index != 0;
    w->never_waits = w->access == ACCESS_LOCK && (step.flags & TXN_STEP_NO_WAIT) != 0;
    w->holds_locks = w->never_waits || (step.held.size > 0 && is_local(g, step.held)); /* after a merge */
    return w;
}

static struct lock_waiter *waiter_of_txn(struct group *g, const struct command *c)
{
    struct txn_plan plan;
    enum kv_err err = txn_plan_make(&plan, &g->rule, &(struct kv_txn_command){c->op, c->args, c->arg_count});
    struct lock_waiter *w = err == KV_NO_MEMORY || plan.is_undecoded ? NULL : waiter_make(g, c->op, plan.key_count);
    for (; w != NULL && w->count < plan.key_count; w->count++)
        w->hashes[w->count] = kv_hash64(plan.keys[w->count].key, 0);
    txn_plan_free(&plan);
    return w;
}

static struct lock_waiter *waiter_of(struct group *g, const struct command *c)
{
    if (c->op == KV_OP_TXN) return waiter_of_txn(g, c);
    if (txn_is_step(c->op)) return waiter_of_step(g, c);
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    struct lock_waiter *w = waiter_make(g, c->op, keys.count);
    struct kv_key key;
    for (uint32_t i = 0; w != NULL && i < keys.count; i++)
        if (kv_key_encode(&g->rule, kv_keys_at(&keys, i), &key) == KV_OK)
            w->hashes[w->count++] = kv_hash64(kv_key_slice(&key), 0);
    return w;
}

/* (5) */
static bool needs_all_keys(struct group *g, const struct request *r)
{
    struct element_key anchor;
    if (r->body.op == KV_OP_ARCHIVELOAD) return !hold_is_on(g->descriptor.hold) && locks_of(g)->long_count == 0;
    if (r->body.op != KV_OP_SPLIT) return false;
    return locks_of(g)->flush_count > 0 || element_boundary_cuts(g->rule.kind, r->body.args[0], &anchor);
}

/* NULL: the request has failed. */
static struct lock_waiter *waiter_of_request(struct group *g, struct request *r)
{
    struct command c = {.op = r->body.op, .args = r->body.args, .arg_count = r->body.arg_count};
    struct lock_waiter *w = waiter_of(g, &c);
    if (w == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return NULL;
    }
    if (needs_all_keys(g, r)) w->access = ACCESS_FLUSH;
    w->awaits_records = kv_op_has(r->body.op, KV_CMD_LARGE); /* (7) */
    w->request = r;
    return w;
}

/* ---- who has to wait ---- */

static bool may_inherit_locks(const struct group *g)
{
    enum { ENTRIES_MAX = 256 };
    const struct log *log = store_log(g->w->store);
    struct log_entry entries[ENTRIES_MAX];
    uint64_t unapplied = log_last(log, g->id) - g->applied;
    uint32_t count = 0;
    if (unapplied == 0) return false;
    if (log_cached(log, g->id, g->applied + 1, ENTRIES_MAX, GROUP_FETCH_BYTES, entries, &count) != KV_OK) return true;
    bool may = count < unapplied;
    struct kv_arena arena = {0};
    struct command c;
    for (uint32_t i = 0; i < count && !may; i++)
        may = command_decode(entries[i].bytes, &arena, &c) != KV_OK || c.op == KV_OP_TXLOCK;
    kv_arena_free(&arena);
    return may;
}

/* A new leader holds writes back while the log of earlier terms may have locks that it has not applied. */
static bool knows_all_locks(const struct group *g)
{
    struct group_locks *l = g->locks;
    if (group_has_caught_up(g)) return true;
    if (l->inherited_term != g->lead_term) l->may_inherit = may_inherit_locks(g);
    l->inherited_term = g->lead_term;
    return !l->may_inherit;
}

static bool has_undecided_lock(struct group *g)
{
    uint32_t cursor = 0;
    for (const struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
        if (lock_guards_key(lock)) return true;
    return false;
}

static bool is_reserved(const struct group *g, enum access access)
{
    return access == ACCESS_WRITE && g->locks->reserving_count > 0;
}

static bool is_range_locked(struct group *g, struct kv_range range, uint64_t index_max)
{
    uint32_t cursor = 0;
    for (const struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
        if (lock_stops_reads(lock) && lock->index <= index_max && kv_range_has(range, lock->key)) return true;
    return false;
}

static bool holds_partition(const struct lock_waiter *w)
{
    return partition_is_locked(w->g) && txn_id_same_attempt(&w->g->locks->whole.id, &w->id);
}

/* Prefers a long lock as what it waits for. */
static bool is_key_locked(struct lock_waiter *w)
{
    const struct group_locks *l = w->g->locks;
    bool is_locked = false;
    w->awaited = (struct txn_awaited){0};
    if (is_reserved(w->g, w->access)) return true;
    for (uint32_t i = 0; i < w->count; i++)
        for (const struct lock *lock = kv_map_get(&l->table, w->hashes[i]); lock != NULL; lock = lock->chain) {
            if (w->access != ACCESS_LOCK && lock->is_committed && !w->awaits_records) continue;
            if (!lock->is_committed || !w->awaits_records) w->record_ns = 0;
            else if (w->record_ns == 0) w->record_ns = env_now_ns(w->g->w->env) + KV_MS(RECORD_MS);
            if (w->access == ACCESS_READ && !lock_stops_reads(lock)) continue;
            w->has_rival |= lock->node != w->node;
            if (w->access == ACCESS_LOCK && txn_id_same_attempt(&lock->id, &w->id)) {
                w->holds_locks = true; /* a repeat */
                continue;
            }
            bool is_long = !lock->is_committed && !lock_stops_reads(lock);
            if (!is_locked || is_long) w->awaited = (struct txn_awaited){w->hashes[i], is_long};
            if (is_long || l->long_count == 0 || w->access != ACCESS_LOCK) return true;
            is_locked = true;
        }
    return is_locked;
}

static bool has_leaving_lock(const struct lock_waiter *w)
{
    for (uint32_t i = 0; i < w->count; i++)
        for (const struct lock *lock = kv_map_get(&w->g->locks->table, w->hashes[i]); lock != NULL; lock = lock->chain)
            if (lock->is_leaving) return true;
    return false;
}

/* (4). A commit record goes by itself. */
static bool would_deadlock(const struct lock_waiter *w)
{
    if (w->never_waits && partition_is_locked(w->g) && !holds_partition(w)) return true;
    for (uint32_t i = 0; i < w->count && w->never_waits; i++)
        for (const struct lock *lock = kv_map_get(&w->g->locks->table, w->hashes[i]); lock != NULL; lock = lock->chain)
            if (!lock->is_committed && !lock->is_leaving && !txn_id_same_attempt(&lock->id, &w->id)) return true;
    return false;
}

static bool is_claimed(struct lock_waiter *w)
{
    const struct group_locks *l = w->g->locks;
    for (uint32_t i = 0; i < w->count; i++) {
        if (kv_map_get(&l->claims, w->hashes[i]) == NULL) continue;
        w->awaited.hash = w->hashes[i];
        return true;
    }
    return l->is_all_claimed;
}

/* Returns whether a step with TXN_STEP_TRY must wait for a lock that is about to be released (11). */
static bool awaits_leaving_lock(struct lock_waiter *w)
{
    return (!w->votes || is_claimed(w) || turns_want(w->g, w->hashes, w->count)) && has_leaving_lock(w);
}

/* (8) */
static void claim(struct lock_waiter *w)
{
    struct group_locks *l = w->g->locks;
    bool may_wait_long = w->access == ACCESS_WRITE ? l->long_count > 0 : w->awaited.is_long;
    uint32_t count = may_wait_long ? 0 : w->count;
    bool is_noted = true;
    for (uint32_t i = 0; is_noted && i < count; i++) is_noted = kv_map_put(&l->claims, w->hashes[i], l);
    bool needs_all = w->access == ACCESS_FLUSH || w->access == ACCESS_PARTITION || w->flushes;
    if (needs_all || !is_noted) l->is_all_claimed = true; /* without memory, until the next pass */
}

/* Returns whether a write must stay behind an earlier command of its connection, as (1) demands. */
static bool follows_waiter(const struct lock_waiter *w)
{
    const struct request *before = order_predecessor_in(w->request, ORDER_IN_LOG);
    return before != NULL && before->partition == w->g->id;
}

/* (9). It takes the lock as soon as it can, and then waits for the entries that are under way. */
static bool awaits_partition(struct lock_waiter *w)
{
    struct group *g = w->g;
    const struct group_locks *l = g->locks;
    if (holds_partition(w)) return g->applied < l->whole.last_index;
    if (!knows_all_locks(g) || l->is_all_claimed || l->proposed != NULL || locks_of_others_stop_listing(g, &w->id))
        return true;
    partition_lock_take(g, w->request);
    return g->applied < l->whole.last_index;
}

static bool awaits_locks(struct lock_waiter *w)
{
    struct group *g = w->g;
    const struct kv_slice *args = w->request->body.args;
    if (g->locks->flush_count > 0 && !w->flushes) return true; /* (12) */
    if (w->access == ACCESS_WRITE && follows_waiter(w)) return true;
    if (w->tries && w->access == ACCESS_LOCK) /* before its first lock it may wait for a flush */
        return !knows_all_locks(g) || awaits_leaving_lock(w) || turns_hold(g, w->hashes, w->count) ||
               (w->id.grant.index == 0 && g->locks->is_all_claimed);
    switch (w->access) {
    case ACCESS_NONE: return false;
    case ACCESS_READ: return is_key_locked(w);
    case ACCESS_SCAN: return is_range_locked(g, (struct kv_range){args[0], args[1]}, w->index); /* (3) */
    case ACCESS_FLUSH:
        return !knows_all_locks(g) || g->locks->claims.count > 0 || g->locks->is_all_claimed || has_undecided_lock(g);
    case ACCESS_PARTITION: return awaits_partition(w);
    case ACCESS_WRITE:
    case ACCESS_LOCK:
        return !knows_all_locks(g) || is_key_locked(w) || (!w->holds_locks && is_claimed(w)) ||
               (!holds_partition(w) && turns_hold(g, w->hashes, w->count));
    }
    return false;
}

static bool must_wait(struct lock_waiter *w)
{
    if (order_follows_failure(w->request)) return false; /* It will be refused anyway. */
    if (awaits_locks(w)) return true;
    bool lacks_room = group_lacks_room(w->g, w->request); /* (10) */
    w->g->locks->awaits_room |= lacks_room;
    return lacks_room;
}

static bool is_lock_of_flush(const struct command *c)
{
    struct txn_step step;
    return c->op == KV_OP_TXLOCK && txn_step_parse(c->args[1], &step) && (step.flags & TXN_STEP_FLUSHES) != 0;
}

bool locks_block(struct group *g, const struct command *c)
{
    enum access access = access_of(c->op);
    if (access == ACCESS_NONE && c->op != KV_OP_SPLIT) return false;
    if (locks_of(g)->flush_count > 0) return !is_lock_of_flush(c); /* (12) */
    if (access == ACCESS_NONE || access == ACCESS_LOCK || g->locks->table.count == 0) return false;
    if (access == ACCESS_FLUSH) return has_undecided_lock(g);
    if (access == ACCESS_SCAN) return is_range_locked(g, (struct kv_range){c->args[0], c->args[1]}, UINT64_MAX);
    struct lock_waiter *w = waiter_of(g, c);
    if (w == NULL && access == ACCESS_WRITE) abort(); /* mid-apply: the log replays it exactly */
    bool is_locked = w == NULL || (w->access != ACCESS_NONE && is_key_locked(w));
    free(w);
    return is_locked;
}

void locks_renew(struct group *g, const struct request *r)
{
    struct txn_step step;
    if (r->body.op != KV_OP_TXSTATUS) return;
    if (!txn_step_parse(r->body.args[1], &step) || (step.flags & TXN_STEP_RENEW) == 0) return;
    struct lock *lock = locks_find(g, r->body.args[0]);
    if (lock == NULL || !txn_id_eq(&lock->id, &step.id)) return;
    lock->due_ns = env_now_ns(g->w->env) + KV_MS(step.ttl_ms > lock->ttl_ms ? step.ttl_ms : lock->ttl_ms);
    lock->excused_ns = 0;
}

/* (4): gives a grant to the items that others wait for, which tells apply to pass over them. */
static void put_step_around_claims(const struct group_locks *l, struct txn_step step, struct kv_buf *argument)
{
    struct kv_slice items = step.items;
    step.items.size = 0;
    txn_step_put(argument, &step);
    for (struct txn_item item; txn_item_next(&items, &item);) {
        bool is_wanted = l->is_all_claimed || kv_map_get(&l->claims, kv_hash64(item.key, 0)) != NULL;
        item.grant.index = is_wanted && !kv_slice_eq(item.key, step.primary);
        txn_item_put(argument, &item);
    }
}

bool locks_before_propose(struct group *g, struct request *r, struct kv_buf *argument)
{
    const struct group_locks *l = locks_of(g);
    struct txn_step step;
    if (!txn_step_parse(r->body.args[1], &step)) return true;
    if (l->admits_rival) {
        step.flags |= TXN_STEP_HAS_RIVAL;
        txn_step_put(argument, &step);
    } else if ((step.flags & TXN_STEP_TRY) != 0 && (l->claims.count > 0 || l->is_all_claimed)) {
        put_step_around_claims(l, step, argument);
    }
    if (argument->failed) kv_buf_free(argument); /* as it came, it is at worst unfair */
    return true;
}

/* A standby applies a transaction as soon as the archive has all its votes. So a vote that may be archived is counted
 * instead of withdrawn. A new leader knows whether its partition is archived only once it has caught up. */
bool locks_before_abort(struct group *g, struct request *r, struct kv_buf *argument)
{
    struct txn_step step;
    if (!txn_step_parse(r->body.args[1], &step) || (step.flags & TXN_STEP_FENCES) == 0) return true;
    if (g->descriptor.hold == HOLD_OF_SUCCESSOR && !MUTANT(successor_denies_votes)) {
        request_fail(r, KV_LOADING, "the partition replaces a lost one, whose votes are unknown");
        return false;
    }
    if ((step.flags & TXN_STEP_WITHDRAWS) == 0) return true;
    if (!group_has_caught_up(g)) {
        request_park(r, KV_MS(2));
        return false;
    }
    uint64_t clock = g->descriptor.archive_clock;
    archive_clock_raise(&clock, g->w->archive_clock);
    if (!archive_is_on(clock) || MUTANT(txn_archived_vote_withdrawn)) return true;
    step.flags &= ~(uint32_t)TXN_STEP_WITHDRAWS;
    txn_step_put(argument, &step);
    if (argument->failed) request_fail(r, KV_BUSY, "out of memory");
    return !argument->failed;
}

/* Recovery names no time. It begins a second later, when every sound clock has passed that time. */
bool locks_before_resolve(struct group *g, struct request *r, struct kv_buf *)
{
    struct txn_step step;
    if (txn_step_parse(r->body.args[1], &step) && step.time.size == sizeof(uint64_t))
        group_raise_clock(g, le64_get(step.time.data));
    return true;
}

/* Whatever becomes of this request, the locks that it names have served their purpose. */
static void note_leaving(struct group *g, const struct request *r)
{
    struct txn_step step;
    if (!txn_step_parse(r->body.args[1], &step)) return;
    for (struct txn_item item; txn_item_next(&step.items, &item) && is_local(g, item.key);) {
        struct lock *lock = locks_find(g, item.key);
        if (lock == NULL || !txn_id_same_attempt(&lock->id, &step.id)) continue;
        if (lock->is_committed == (r->body.op == KV_OP_TXFORGET)) lock->is_leaving = true;
    }
}

/* ---- the queue ---- */

static struct request *detach(struct lock_waiter *w)
{
    struct request *r = w->request;
    w->request = NULL;
    request_resume(r, w);
    return r;
}

enum { AWAITED_BYTES = 8 + 1 };

struct txn_awaited txn_awaited_of(const struct kv_reply *failure)
{
    if ((failure->err != KV_BUSY && failure->err != KV_CONFLICT) || failure->value.size != AWAITED_BYTES)
        return (struct txn_awaited){0};
    return (struct txn_awaited){le64_get(failure->value.data), failure->value.data[8] != 0};
}

static void fail_waiter(struct lock_waiter *w, enum kv_err err)
{
    const char *why =
        w->g->locks->awaits_room && w->awaited.hash == 0 ? "eviction has not made room in time" : REQUEST_LOCKED_WHY;
    struct request *r = detach(w);
    w->g->locks->has_changed = true;
    if (!txn_is_step(r->body.op) || w->awaited.hash == 0 || request_may_have_applied(r)) {
        request_fail(r, err, why);
        return;
    }
    uint8_t value[AWAITED_BYTES] = {[8] = w->awaited.is_long};
    le64_put(value, w->awaited.hash);
    request_conclude(r, &(struct kv_reply){.err = err,
                                           .value = kv_slice(value, sizeof value),
                                           .phase = r->phase,
                                           .node = r->w->node_id,
                                           .leader = r->w->node_id,
                                           .partition = w->g->id,
                                           .detail = kv_str(why)});
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    struct lock_waiter *w = holder;
    w->g->locks->has_changed = true;
    (void)detach(w);
}

/* (6). The link to the place that was kept for it, else the end of the queue. */
static struct lock_waiter **place_of(const struct lock_waiter *w)
{
    struct group_locks *l = w->g->locks;
    if (l->kept_count == 0 || w->access != ACCESS_LOCK || l->is_serving) return l->waiting_end;
    struct lock_waiter **link = &l->waiting;
    while (*link != NULL && ((*link)->kept_ns == 0 || !txn_id_same_attempt(&(*link)->id, &w->id)))
        link = &(*link)->next;
    return link;
}

static void give_up_place(struct lock_waiter *w)
{
    w->kept_ns = 0;
    w->g->locks->kept_count--;
    w->g->locks->has_changed = true;
}

static void enqueue(struct lock_waiter *w)
{
    struct group_locks *l = w->g->locks;
    struct request *r = w->request;
    if (!request_own(r)) {
        free(w);
        return;
    }
    request_suspend(r, w, abandon);
    if (w->access == ACCESS_WRITE) r->held_in = ORDER_IN_LOG;
    struct lock_waiter **link = place_of(w);
    w->next = *link;
    *link = w;
    if (w->next == NULL) l->waiting_end = &w->next;
    else give_up_place(w->next);
    w->g->is_unlocked = false;
    if (!l->is_serving) claim(w); /* else the pass under way gets to it */
    if (!knows_all_locks(w->g)) l->has_changed = true;
}

/* Lets a waiter that is in no list go on. */
static void admit(struct lock_waiter *w, struct request *r)
{
    struct group *g = w->g;
    w->request = NULL;
    bool is_proposed = false;
    g->locks->admits_rival = w->access == ACCESS_LOCK && w->has_rival;
    if (r->is_write) is_proposed = group_propose_write(g, r);
    else if (w->access == ACCESS_PARTITION) partition_lock_grant(g, r);
    else group_read_unlocked(g, r);
    if (!is_proposed || w->access != ACCESS_LOCK) {
        free(w);
        return;
    }
    w->index = r->index;
    w->next = g->locks->proposed;
    g->locks->proposed = w;
    g->is_unlocked = false;
    claim(w);
}

void locks_queue_write(struct group *g, struct request *r)
{
    if (access_of(r->body.op) == ACCESS_NONE && !needs_all_keys(g, r) && !group_lacks_room(g, r)) {
        if (txn_is_step(r->body.op) && txn_step_unlocks(r->body.op)) note_leaving(g, r);
        (void)group_propose_write(g, r);
        return;
    }
    const struct group_locks *l = locks_of(g);
    struct lock_waiter *w = waiter_of_request(g, r);
    if (w == NULL) return;
    if (would_deadlock(w)) {
        free(w);
        request_fail(r, KV_CONFLICT, NULL);
    } else if (l->is_serving || must_wait(w)) {
        enqueue(w);
    } else {
        admit(w, r);
    }
}

void locks_queue_read(struct group *g, struct request *r)
{
    struct lock_waiter *w = waiter_of_request(g, r);
    if (w != NULL) enqueue(w);
}

void locks_queue_partition_lock(struct group *g, struct request *r)
{
    const struct group_locks *l = locks_of(g);
    struct lock_waiter *w = waiter_of_request(g, r);
    if (w == NULL) return;
    rest_wake(g);
    if (l->is_serving || must_wait(w)) enqueue(w);
    else admit(w, r);
}

static void forget_applied(struct group_locks *l, uint64_t applied)
{
    for (struct lock_waiter **link = &l->proposed, *w; (w = *link) != NULL;) {
        if (w->index > applied) {
            link = &w->next;
            continue;
        }
        *link = w->next;
        free(w);
        l->has_changed = true;
    }
}

/* Each lock granted to a dead coordinator would block the key for a whole timeout. */
static bool is_orphan(const struct lock_waiter *w)
{
    const struct worker *worker = w->g->w;
    bool takes_lock = w->access == ACCESS_LOCK || w->access == ACCESS_PARTITION;
    return takes_lock && w->node != worker->node_id && !peer_is_heard(worker->peers, w->node);
}

/* One pass in order of arrival, which also rebuilds the claims. False: the rest has to be parked. */
static bool admit_all(struct group *g)
{
    struct group_locks *l = g->locks;
    kv_map_free(&l->claims);
    l->is_all_claimed = l->whole.is_held;
    l->awaits_room = false;
    for (struct lock_waiter *w = l->proposed; w != NULL; w = w->next) claim(w);
    for (struct lock_waiter **link = &l->waiting, *w; (w = *link) != NULL;) {
        if (w->range_epoch != g->descriptor.range_epoch) return false;
        if (w->request != NULL && is_orphan(w)) request_fail(detach(w), KV_UNAVAILABLE, "no link to the coordinator");
        if (w->request != NULL && would_deadlock(w)) request_fail(detach(w), KV_CONFLICT, NULL);
        if (w->request != NULL ? must_wait(w) : w->kept_ns != 0) {
            claim(w);
            link = &w->next;
            continue;
        }
        *link = w->next;
        if (*link == NULL) l->waiting_end = link;
        if (w->request == NULL) free(w);
        else admit(w, detach(w));
    }
    return true;
}

void locks_serve(struct group *g)
{
    struct group_locks *l = locks_of(g);
    forget_applied(l, g->applied);
    turns_note_applied(g);
    if (l->whole.is_held && l->whole.last_index != 0 && g->applied >= l->whole.last_index) {
        l->whole.last_index = 0; /* its step may be answered now */
        l->has_changed = true;
    }
    if (l->has_changed && (l->waiting == NULL || knows_all_locks(g))) {
        l->has_changed = false;
        l->is_serving = true;
        bool is_in_order = admit_all(g);
        l->is_serving = false;
        if (!is_in_order) locks_park(g);
    }
    g->is_unlocked = l->table.count == 0 && l->waiting == NULL && l->proposed == NULL && !l->has_changed &&
                     l->turns == NULL && !l->whole.is_held;
}

void locks_wake(struct group *g)
{
    locks_of(g)->has_changed = true;
    locks_serve(g);
}

bool locks_offer_room(struct group *g)
{
    struct group_locks *l = locks_of(g);
    bool has_batch = turns_offer_room(g);
    l->has_passed_room = has_batch && !l->has_passed_room; /* the queue would always be first, so they alternate */
    if (l->awaits_room && !l->has_passed_room) locks_wake(g);
    return l->awaits_room;
}

/* Also while it reads so much that it turns out to be large. Such a lock counts only at an age that tells it from those
 * of small commands, and from those that an outage has left. */
static bool has_large_command(struct group *g, uint64_t now_ns)
{
    enum { AGE_MS_MIN = 500, AGE_MS_MAX = 7000 };
    uint32_t cursor = 0;
    if (g->locks->long_count > 0) return true;
    for (const struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
        if ((lock->flags & (TXN_STEP_MAY_BE_LARGE | TXN_STEP_RESERVES)) != 0 && lock_guards_key(lock) &&
            now_ns >= lock->since_ns + KV_MS(AGE_MS_MIN) && now_ns < lock->since_ns + KV_MS(AGE_MS_MAX))
            return true;
    return false;
}

static bool has_write_due_soon(const struct group_locks *l, uint64_t now_ns)
{
    enum { SOON_MS = 1000 };
    for (const struct lock_waiter *w = l->waiting; w != NULL; w = w->next)
        if (w->request != NULL && w->access == ACCESS_WRITE && w->request->deadline_ns < now_ns + KV_MS(SOON_MS))
            return true;
    return false;
}

/* A large command holds its locks for longer than resp.deadline. A listing may too, and evictions may need as long to
 * make room for a whole pipeline. */
static void prolong_waiters(struct group *g, uint64_t now_ns)
{
    enum { PROLONG_MS = 250 };
    struct group_locks *l = g->locks;
    l->prolong_ns = now_ns + KV_MS(PROLONG_MS);
    bool is_slow = (l->whole.is_held || l->awaits_room) && has_write_due_soon(l, now_ns);
    if (!is_slow && !has_large_command(g, now_ns)) return;
    for (struct lock_waiter *w = l->waiting; w != NULL; w = w->next) {
        if (w->request == NULL || w->access != ACCESS_WRITE || request_prolong(w->request)) continue;
        l->has_changed = true;
        request_send_back_to_wait(detach(w));
    }
}

/* The lock may be that of a node that has failed. For a forwarded write, the sender decides how long it waits. */
static bool outlasts_failure(struct lock_waiter *w, uint64_t now_ns)
{
    struct request *r = w->request;
    if (w->access != ACCESS_WRITE || r->body.roams || r->internal) return false;
    if (!patience_lasts(r->w, NULL, r->body.hops > 0 ? now_ns : r->patient_ns)) return false;
    if (request_prolong(r)) return true;
    w->g->locks->has_changed = true;
    request_send_back_to_wait(detach(w));
    return true;
}

/* A forwarded write that has spent its time behind its predecessor gets a new deadline at its origin. */
static bool returns_to_origin(struct lock_waiter *w)
{
    const struct request *r = w->request;
    if (r->body.hops == 0 || (!order_has_predecessor(r) && !order_follows_failure(r))) return false;
    w->g->locks->has_changed = true;
    request_park(detach(w), 0);
    return true;
}

/* (8) */
static bool must_yield(const struct lock_waiter *w)
{
    bool may_reserve = w->holds_locks && w->g->locks->reserving_count > 0;
    return w->yields && w->awaited.hash != 0 && (w->awaited.is_long || may_reserve);
}

void locks_tick(struct group *g, uint64_t now_ns)
{
    struct group_locks *l = locks_of(g);
    if (l->whole.is_held && l->whole.due_ns <= now_ns) {
        l->whole.is_held = false;
        l->has_changed = true;
    }
    if (l->waiting != NULL && l->prolong_ns <= now_ns) prolong_waiters(g, now_ns);
    for (struct lock_waiter *w = l->waiting; w != NULL && knows_all_locks(g); w = w->next) {
        if (w->kept_ns != 0 && w->kept_ns <= now_ns) give_up_place(w);
        if (w->record_ns != 0 && w->record_ns <= now_ns) {
            w->record_ns = 0;
            w->awaits_records = false;
            l->has_changed = true;
        }
        if (w->request != NULL && must_yield(w)) fail_waiter(w, KV_CONFLICT);
        if (w->request == NULL || w->request->deadline_ns > now_ns + KV_MS(REQUEST_REPLY_MARGIN_MS)) continue;
        if (returns_to_origin(w) || outlasts_failure(w, now_ns)) continue;
        if (w->access == ACCESS_LOCK && !w->tries && !w->never_waits) {
            w->kept_ns = now_ns + KV_MS(KEEP_MS);
            l->kept_count++;
        }
        fail_waiter(w, KV_BUSY);
    }
    (void)locks_offer_room(g); /* the waits also end with time, and with the budget */
    turns_tick(g, now_ns);
    locks_serve(g);
}

void locks_park(struct group *g)
{
    struct group_locks *l = g->locks;
    if (l == NULL || g->is_unlocked) return;
    struct lock_waiter *w = l->waiting;
    l->waiting = NULL;
    l->kept_count = 0;
    l->waiting_end = &l->waiting;
    l->has_changed = true;
    l->whole.is_held = false;
    turns_reset(g);
    if (!group_leads(g)) forget_applied(l, UINT64_MAX);
    for (struct lock_waiter *next; w != NULL; w = next) {
        next = w->next;
        if (w->request != NULL) request_park(detach(w), 1);
        free(w);
    }
}

void locks_queue_free(struct group_locks *l)
{
    forget_applied(l, UINT64_MAX);
    for (struct lock_waiter *w = l->waiting, *next; w != NULL; w = next) {
        next = w->next;
        free(w);
    }
    kv_map_free(&l->claims);
}
