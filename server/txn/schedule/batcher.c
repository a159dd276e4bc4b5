#include <stdlib.h>

#include "server/cluster/map.h"
#include "server/replica/group/group.h"
#include "server/txn/locks/locks.h"
#include "server/txn/locks/turns.h"
#include "server/txn/schedule/scheduler.h"

/* One queue holds all transactions that have their home here, in order of arrival, until they are answered. After each
 * change, one pass over it puts those that are in no batch into batches, and starts these.
 *
 * Only (1) is a matter of correctness. Locks and validation keep batches apart.
 * (1) A transaction joins the batch of the one before it on its connection, or waits for that one's reply.
 * (2) A partition has one one-phase batch at a time, and a key one two-phase batch. Those that come meanwhile form the
 *     next. So however many clients compete, a key's lock queue has about one batch from each node.
 * (3) Nobody overtakes an earlier transaction that waits for one of its keys.
 * (4) A batch that is stuck holds back only those that need the key that it waits for. So a transaction joins the batch
 *     of its predecessor only if both wait for the same thing, or for nothing.
 * (5) Plain transactions that share no key go in mixed batches, because most of the cost is in the steps.
 * (6) Only the first keys of a transaction have hashes. If it has more and is contended, the cause may be any of them,
 *     so all such transactions take turns as if they had a key in common. */
enum {
    LOCKED_MS = 200,   /* After so long behind a lock, a one-phase member takes two phases, to queue for the lock. */
    BRIEF_MS = 60,     /* A transaction may wait so long even if its deadline has passed. */
    STUCK_MS = 1000,   /* (4) */
    GATHER_MS = 20,    /* A mixed batch may wait so long for further members. */
    LOAD_WRITERS = 12, /* It waits only if so many writers, or readers, have lately been open at once. */
    LOAD_READERS = 4,
    BATCH_KEYS_MAX = 2048,
    BATCH_BYTES_MAX = 768 << 10, /* The prepares are larger than the requests, and must fit 1 MiB. */
    READ_STREAK = 3,             /* A script that has written nothing so often in a row first runs as a reader. */
    MIXING_MAX = 8               /* One pass fills at most so many mixed batches at a time. */
};

/* A station stands for a partition that this node leads, while transactions wait for a one-phase batch in it. */
struct station {
    struct kv_list link;
    uint32_t id;
    /* These fields are valid during one pass. */
    struct group *g; /* It is NULL if no transaction has asked for the station. */
    bool is_open, is_awaited, has_waiter;
    struct txn_batch *batch;
};

struct pass {
    struct txn_scheduler *s;
    uint64_t now_ns;
    bool is_resting[TXN_LANES];
    struct kv_list stations; /* These stations were asked for, and the one with the oldest transaction is first. */
    struct kv_list batches;  /* These two-phase batches start at the end of the pass. */

    bool has_surveyed;
    struct kv_map held;   /* (2). It maps the hash of a key to the two-phase batch that has the key. */
    struct kv_map claims; /* (3) */
    bool may_mix[2];      /* A mixed batch of writers, or of readers, may start. */
    struct txn_batch *mixing[MIXING_MAX];
    uint32_t mixing_count;
};

static void evict(struct budget_account *a, size_t bytes)
{
    struct transaction *t = container_of(a, struct transaction, account);
    t->is_evicted = true;
    txn_note_eviction(t->member.w, bytes);
    txn_note_news(t->member.w);
}

void batcher_add(struct transaction *t, struct group *g)
{
    struct worker *w = t->member.w;
    t->stage = STAGE_QUEUED;
    t->queued_ns = worker_event_now_ns(w);
    t->account.evict = evict;
    t->group = g == NULL ? 0 : g->id;
    kv_list_append(&w->txn->scheduler->queue, &t->in_stage);
    txn_note_news(w);
    if (g == NULL) return;
    t->range_epoch = g->descriptor.range_epoch;
    t->commit_index = g->apply_to;
    errands_warm(t);
}

/* Takes a transaction out of the queue, because it is answered or needs another home. */
static void leave(struct transaction *t)
{
    struct txn_member *m = &t->member;
    budget_charge(&m->w->budget, &t->account, 0);
    if (!m->guest.is_guest) {
        home_return(t);
        return;
    }
    if (m->request != NULL) request_park(txn_member_detach(m), KV_MS(2));
    transaction_free(t);
}

/* ---- one phase ---- */

/* Returns the station of the transaction's partition, or NULL if this node cannot run it in one phase. */
static struct station *station_of(struct pass *p, const struct transaction *t)
{
    struct txn_scheduler *s = p->s;
    struct station *x = kv_map_get(&s->station_of_group, t->group);
    struct group *g = x != NULL && x->g != NULL ? x->g : t->group == 0 ? NULL : one_phase_group(s->w, t->group);
    if (g == NULL || g->descriptor.range_epoch != t->range_epoch || group_hides_rows(g)) return NULL;
    if (x != NULL && x->g != NULL) return x;
    if (turns_open(g, &s->w->txn->has_news) == NULL) return NULL;
    if (x == NULL) x = calloc(1, sizeof *x);
    if (x == NULL || !kv_map_put(&s->station_of_group, g->id, x)) {
        free(x);
        return NULL;
    }
    *x = (struct station){.link = x->link, .id = g->id, .g = g};
    x->is_open = !p->is_resting[TXN_LANE_CHEAP] && turns_allow_batch(g);
    kv_list_append(&p->stations, &x->link);
    return x;
}

/* Returns whether the lock that the transaction has met is still held. */
static bool is_behind_lock(const struct pass *p, struct transaction *t, struct group *g)
{
    if (t->member.locked_hash == 0) return false;
    if (t->locked_ns == 0) t->locked_ns = p->now_ns;
    if (locks_is_taken(g, t->member.locked_hash)) return true;
    t->member.locked_hash = 0;
    return false;
}

/* Adds the transaction to the station's batch, or lets it wait. Returns false if it has waited too long. It then takes
 * two phases, whose steps have deadlines and places in the lock queues. */
static bool place_in_one_phase(struct pass *p, struct transaction *t, struct station *x)
{
    struct txn_member *m = &t->member;
    struct lock_turns *turns = x->g->locks->turns;
    uint64_t since_ns = t->queued_ns > turns->committed_ns ? t->queued_ns : turns->committed_ns;
    bool is_locked_out = is_behind_lock(p, t, x->g);
    if (is_locked_out && p->now_ns >= t->locked_ns + KV_MS(LOCKED_MS)) return false;
    if (p->now_ns >= since_ns + txn_attempt_ns(m->w)) return false;
    for (uint32_t i = 0; i < m->hash_count; i++) turns_heat(turns, m->hashes[i]);
    x->is_awaited = true;
    if (is_locked_out || m->retry_ns > p->now_ns) return true;
    if (p->is_resting[TXN_LANE_SLOW] && txn_member_lane(m) == TXN_LANE_SLOW) return true;
    x->has_waiter = true;
    if (!x->is_open || t->errands.warming != NULL || t->commit_index > x->g->applied) return true;
    if (!txn_member_is_in_order(m, x->batch)) return true; /* (1) */
    if (x->batch == NULL) x->batch = txn_batch_make(m->w);
    if (x->batch != NULL) x->batch->group = x->id;
    if (x->batch == NULL) txn_member_fail(m, TXN_BUSY("out of memory"));
    else txn_batch_add(x->batch, m);
    x->is_open = x->batch != NULL && x->batch->member_count < server_limits.batch_members;
    return true;
}

/* Writes that were held for a batch go right behind it, or at once if none is coming. */
static void run_station(struct pass *p, struct station *x)
{
    struct group *g = x->g;
    g->locks->turns->is_wanted = x->is_awaited;
    if (x->batch != NULL) txn_batch_start(x->batch, g);
    if (group_is_running(g) && (x->batch != NULL || !x->has_waiter || p->is_resting[TXN_LANE_CHEAP])) turns_release(g);
    if (x->batch != NULL) txn_note_news(g->w); /* The next pass sees whether another batch is wanted. */
    x->g = NULL;
    kv_list_append(&p->s->stations, &x->link);
}

static void station_free(struct txn_scheduler *s, struct station *x)
{
    (void)kv_map_remove(&s->station_of_group, x->id);
    kv_list_remove(&x->link);
    free(x);
}

static void close_station(struct txn_scheduler *s, struct station *x)
{
    struct group *g = worker_group(s->w, x->id);
    station_free(s, x);
    if (g == NULL || g->locks == NULL || g->locks->turns == NULL) return;
    g->locks->turns->is_wanted = false;
    if (group_is_running(g)) turns_release(g);
}

/* ---- two phases ---- */

/* Readers and writers that wait for the same key do not share a batch. */
static uint64_t name_of(struct txn_wait wait, bool is_reader)
{
    return is_reader ? ~wait.hash : wait.hash;
}

static void hold_keys(struct pass *p, struct txn_batch *b, const struct txn_member *m)
{
    if (b->is_started && (b->is_reader || b->wait.kind == TXN_WAIT_PARTITION)) return;
    if (b->wait.kind != TXN_WAIT_NONE) (void)kv_map_put(&p->held, name_of(b->wait, b->is_reader), b); /* (4) */
    else if (!b->is_reader && (!b->is_started || p->now_ns < b->progress_ns + KV_MS(STUCK_MS)))
        for (uint32_t i = 0; i < m->hash_count; i++) (void)kv_map_put(&p->held, m->hashes[i], b);
}

/* Finds the keys that are held. Under load, a mixed batch waits for those under way, unless it is much larger. */
static void survey(struct pass *p)
{
    uint32_t waiting[2] = {0};
    p->has_surveyed = true;
    kv_list_each(at, &p->s->queue)
    {
        const struct transaction *t = transaction_at(at);
        const struct txn_member *m = &t->member;
        if (m->batch != NULL && m->batch->group == 0) hold_keys(p, m->batch, m);
        if (m->batch != NULL || m->request == NULL || m->plan.finds_keys) continue;
        waiting[m->is_reader]++;
        p->may_mix[m->is_reader] |= p->now_ns >= t->queued_ns + KV_MS(GATHER_MS);
    }
    for (int i = 0; i < 2; i++) {
        uint32_t *load = &p->s->load[i], running = p->s->w->txn->mixing_count[i];
        if (*load < running + waiting[i]) *load = running + waiting[i];
        p->may_mix[i] |= *load < (i ? LOAD_READERS : LOAD_WRITERS) || running == 0 ||
                         waiting[i] >= (2 * running > *load / 2 ? 2 * running : *load / 2) ||
                         waiting[i] >= server_limits.txn_batch_requests;
    }
}

/* Returns the size limit of the member's batch. A script without locks runs alone, since it may read any key. */
static uint32_t share_max(const struct txn_member *m)
{
    return m->hash_count == 0 || (m->is_reader && m->plan.finds_keys) ? 1 : m->share_max;
}

static bool is_contended(const struct txn_member *m)
{
    return m->conflict_count >= TXN_CONFLICTS_MAX || m->wait.kind != TXN_WAIT_NONE;
}

static bool has_room_for(const struct txn_batch *b, uint32_t members, uint32_t members_max, uint32_t keys, size_t bytes)
{
    uint32_t keys_max = server_limits.txn_keys < BATCH_KEYS_MAX ? server_limits.txn_keys : BATCH_KEYS_MAX;
    /* Members that the keyspace's budget cannot take would only be locked, and then put off. */
    if (!b->is_reader && b->request_bytes + bytes > txn_budgeted_bytes(b->w, b->keyspace)) return false;
    return b->member_count + members <= b->share_max && b->member_count + members <= members_max &&
           b->key_count + keys <= keys_max && b->request_bytes + bytes <= BATCH_BYTES_MAX;
}

static bool has_room(const struct txn_batch *b, const struct txn_member *m)
{
    return has_room_for(b, 1, share_max(m), m->hash_count, m->request_bytes);
}

/* Returns whether the member may join a batch with which it has a key or its connection in common. */
static bool may_join(const struct txn_batch *b, const struct txn_member *m)
{
    if (b->is_reader != m->is_reader || b->keyspace != m->request->body.keyspace || !has_room(b, m)) return false;
    if (b->is_sealed && !MUTANT(txn_batch_shares_version)) return false;
    if (b->is_mixed && (m->plan.finds_keys || is_contended(m))) return false;
    return !b->is_started || txn_batch_takes_late(b, m);
}

static void join(struct pass *p, struct txn_batch *b, struct transaction *t)
{
    struct txn_member *m = &t->member;
    for (uint32_t i = 0; i < m->hash_count; i++) b->key_count += kv_map_get(&p->held, m->hashes[i]) != b;
    hold_keys(p, b, m);
    b->request_bytes += m->request_bytes;
    if (b->share_max > share_max(m)) b->share_max = share_max(m);
    b->is_contended |= is_contended(m);
    b->finds_keys |= m->plan.finds_keys;
    /* The version in the reply to a Redis command is dropped instead. */
    b->is_sealed |= !m->is_reader && !kv_op_is_redis(m->op) && txn_member_shows_versions(m);
    budget_charge(&m->w->budget, &t->account, 0);
    txn_batch_add(b, m);
}

/* Makes a batch for the transaction. If memory is short, it fails the transaction and returns NULL. */
static struct txn_batch *begin_batch(struct pass *p, struct transaction *t)
{
    struct txn_member *m = &t->member;
    struct txn_batch *b = txn_batch_make(m->w);
    if (b == NULL) {
        txn_member_fail(m, TXN_BUSY("out of memory"));
        return NULL;
    }
    b->keyspace = m->request->body.keyspace;
    b->is_reader = m->is_reader;
    b->share_max = UINT32_MAX;
    b->wait = m->wait;
    kv_list_append(&p->batches, &b->in_pass);
    join(p, b, t);
    return b;
}

/* (5). Returns false if the transaction has to wait. */
static bool mix(struct pass *p, struct transaction *t)
{
    const struct txn_member *m = &t->member;
    if (!p->may_mix[m->is_reader]) return false;
    for (uint32_t i = 0; i < p->mixing_count; i++) {
        struct txn_batch *b = p->mixing[i];
        if (b->keyspace != m->request->body.keyspace || b->is_reader != m->is_reader) continue;
        if (b->finds_keys || b->is_contended || !has_room(b, m)) {
            p->mixing[i] = p->mixing[--p->mixing_count];
            break;
        }
        b->is_mixed = true;
        join(p, b, t);
        return true;
    }
    struct txn_batch *b = begin_batch(p, t);
    if (b != NULL && p->mixing_count < MIXING_MAX) p->mixing[p->mixing_count++] = b;
    return true;
}

/* Merges two batches that have not started, because a transaction has keys of both. Otherwise it and all transactions
 * behind it would wait, and batches on a few hot keys would stay tiny. The two batches have no key or connection in
 * common, so the members of one may follow those of the other. */
static bool merge(struct pass *p, struct txn_batch *b, struct txn_batch *other)
{
    bool is_unmixable = b->is_contended || other->is_contended || b->finds_keys || other->finds_keys;
    if (b->is_started || other->is_started || b->is_sealed || other->is_sealed || b->is_reader) return false;
    if (b->wait.kind != TXN_WAIT_NONE || other->wait.kind != TXN_WAIT_NONE || b->keyspace != other->keyspace)
        return false;
    if (!has_room_for(b, other->member_count, other->share_max, other->key_count, other->request_bytes)) return false;
    if ((b->is_mixed || other->is_mixed) && is_unmixable) return false;
    kv_list_each(at, &other->members)
    {
        txn_batch_remove(txn_member_at(at));
        join(p, b, transaction_of(txn_member_at(at)));
    }
    b->overlaps |= other->overlaps;
    b->is_mixed |= other->is_mixed;
    for (uint32_t i = 0; i < p->mixing_count; i++)
        if (p->mixing[i] == other) p->mixing[i] = b;
    kv_list_remove(&other->in_pass);
    txn_batch_discard(other);
    return true;
}

/* Guesses once whether a script only reads. A script that may be retried never does, since it writes a dedup record. */
static void judge(const struct pass *p, struct transaction *t)
{
    struct txn_member *m = &t->member;
    const struct txn_state *s = m->w->txn;
    bool is_reader = kv_op_is_script(m->op) && m->request->body.sequence == 0 && txn_member_is_first(m) &&
                     txn_habit_of(&s->pacing, m->habit, &m->plan).read_streak >= READ_STREAK;
    for (uint32_t i = 0; is_reader && i < m->hash_count; i++) is_reader = kv_map_get(&p->held, m->hashes[i]) == NULL;
    m->is_reader |= is_reader && m->conflict_count == 0;
    t->is_judged = true;
}

/* (4). In every pass, because a partition may stall while the transaction is queued. Returns false if the transaction
 * has ended, because the partition is lost. */
static bool note_stalled_partition(struct txn_member *m)
{
    const struct txn_state *s = m->w->txn;
    const struct partition *stalled = txn_leaderless_partition(m->w, &m->plan);
    bool may_be_slow = s->stalled.count > 0 && m->wait.kind == TXN_WAIT_NONE;
    for (uint32_t i = 0; may_be_slow && stalled == NULL && i < m->hash_count; i++) {
        const struct partition *at = request_partition(m->w, m->plan.keys[i].key);
        if (at != NULL && kv_map_get(&s->stalled, at->id) != NULL) stalled = at;
    }
    if (stalled == NULL) return true;
    m->wait = (struct txn_wait){TXN_WAIT_PARTITION, txn_partition_hash(stalled->id)};
    return !txn_member_end_if_lost(m, stalled);
}

/* With WAITS_ASIDE, the transaction waits for a stuck batch, and others may overtake it. */
enum placement { PLACED, WAITS, WAITS_ASIDE };

/* `b` is the batch of the transaction's predecessor, or NULL. `names` are the hashes that the batch is chosen by. */
static enum placement find_batch(struct pass *p, struct transaction *t, struct txn_batch *b, const uint64_t *names,
                                 uint32_t count)
{
    struct txn_member *m = &t->member;
    bool must_wait = false;
    for (uint32_t i = 0; i < count; i++) {
        struct txn_batch *holder = kv_map_get(&p->held, names[i]);
        if (holder != NULL && holder->is_started && holder->wait.kind != TXN_WAIT_NONE) return WAITS_ASIDE;
        must_wait |= kv_map_get(&p->claims, names[i]) != NULL;
        if (b == NULL) b = holder;
        else if (holder != NULL && holder != b) must_wait = must_wait || !merge(p, b, holder);
    }
    if (must_wait || (b != NULL && !may_join(b, m))) return WAITS;
    if (b != NULL) {
        b->overlaps = true;
        join(p, b, t);
    } else if (share_max(m) == 1 || is_contended(m) || m->plan.finds_keys) {
        (void)begin_batch(p, t);
    } else if (!mix(p, t)) {
        return WAITS;
    }
    return PLACED;
}

static void place_in_two_phases(struct pass *p, struct transaction *t, struct txn_batch *b)
{
    struct txn_member *m = &t->member;
    if (!p->has_surveyed) survey(p);
    if (!t->is_judged) judge(p, t);
    if (!note_stalled_partition(m)) return;
    if (b != NULL && (b->wait.kind != m->wait.kind || b->wait.hash != m->wait.hash)) return; /* (4) */
    if (is_contended(m) && m->hash_count > 0 && m->hash_count < m->plan.key_count)
        m->hashes[m->hash_count - 1] = UINT64_MAX; /* (6) */
    uint64_t awaited = name_of(m->wait, m->is_reader);
    const uint64_t *names = m->wait.kind != TXN_WAIT_NONE ? &awaited : m->hashes;
    uint32_t count = m->wait.kind != TXN_WAIT_NONE ? 1 : m->is_reader ? 0 : m->hash_count;
    enum placement placement = find_batch(p, t, b, names, count);
    for (uint32_t i = 0; placement == WAITS && b == NULL && i < count; i++) (void)kv_map_put(&p->claims, names[i], t);
    if (placement != PLACED) budget_charge(&m->w->budget, &t->account, txn_member_bytes(m));
}

/* ---- the pass ---- */

/* Returns whether a guest is a slow script whose deadline leaves it no time to run here. Its origin then runs it. */
static bool is_late_guest(const struct pass *p, const struct transaction *t)
{
    const struct txn_member *m = &t->member;
    return p->now_ns >= t->queued_ns + KV_MS(LOCKED_MS) && !m->needs_two_phases &&
           m->expiry_ns <= p->now_ns + KV_MS(BRIEF_MS) + script_run_limit_ns(m->w) &&
           txn_member_lane(m) == TXN_LANE_SLOW;
}

/* Takes a transaction out of the queue if it must not run here. Returns whether it has done so. */
static bool dismiss(const struct pass *p, struct transaction *t)
{
    struct txn_member *m = &t->member;
    if (m->request != NULL && t->is_evicted) txn_member_evict(m);
    if (m->request != NULL && m->guest.is_guest) {
        if (is_late_guest(p, t) && m->guest.verdict == TXN_DONE) m->guest.verdict = TXN_GIVEN_UP;
        if (order_follows_failure(m->request)) order_wait(txn_member_detach(m));
        else if (m->guest.verdict != TXN_DONE) txn_member_return(m);
    }
    bool follows_out = !m->guest.is_guest && !txn_member_is_first(m) && !transaction_follows_here(t);
    if (m->request != NULL && !follows_out) return false;
    leave(t);
    return true;
}

/* Tries to put a transaction into a batch. Returns true if it has to wait for one. */
static bool place(struct pass *p, struct transaction *t)
{
    struct txn_member *m = &t->member;
    if (dismiss(p, t) || (txn_member_is_first(m) && (!errands_list_keys(t) || !errands_run_alone(t)))) return false;
    if (m->runs_alone || order_is_paused(m->request)) return true;
    home_look_ahead(t);
    bool follows = !txn_member_is_first(m);
    const struct txn_member *before = txn_member_before(m);
    struct txn_batch *b = before != NULL ? before->batch : NULL;
    if (follows) { /* Its wait begins only when its predecessor has ended. */
        t->queued_ns = p->now_ns;
        txn_member_begin_wait(m);
    }
    if (follows && b == NULL) return true;
    if (txn_listings_wanted(&m->listings) != NULL) return true; /* The answer must show its predecessor's writes. */
    if (b != NULL && b->group != 0 && (m->needs_two_phases || b->group != t->group)) return true;
    if (!m->needs_two_phases && (b == NULL || b->group != 0)) {
        struct station *x = station_of(p, t);
        if (x == NULL && b == NULL) {
            const struct group *g = worker_group(p->s->w, t->group);
            if (g != NULL && group_hides_rows(g) && !group_may_soon_show_rows(g))
                txn_member_fail(m, (struct kv_reply){
                                       .err = KV_LOADING, .phase = KV_PHASE_READ, .detail = kv_str(HOLD_LOADING_WHY)});
            leave(t);
            return false;
        }
        m->needs_two_phases = x != NULL && !place_in_one_phase(p, t, x);
        if (m->needs_two_phases) txn_note_news(m->w);
    } else {
        place_in_two_phases(p, t, b);
    }
    return m->batch == NULL && m->request != NULL;
}

void batcher_run(struct txn_scheduler *s)
{
    struct pass p = {.s = s, .now_ns = worker_event_now_ns(s->w)};
    kv_list_init(&p.stations);
    kv_list_init(&p.batches);
    for (enum txn_lane lane = 0; lane < TXN_LANES; lane++)
        p.is_resting[lane] = !txn_pacing_may_cut_in(&s->w->txn->pacing, lane, env_now_ns(s->w->env));
    kv_list_each(at, &s->queue)
    {
        struct transaction *t = transaction_at(at);
        struct txn_member *m = &t->member;
        if (m->batch != NULL || t->errands.is_open || !place(&p, t) || txn_member_has_time(m)) continue;
        if (!txn_member_is_first(m) || p.now_ns >= t->queued_ns + KV_MS(BRIEF_MS)) txn_member_end_wait(m);
    }
    kv_map_free(&p.held);
    kv_map_free(&p.claims);
    kv_list_each(at, &s->stations) close_station(s, container_of(at, struct station, link));
    for (struct kv_list *at; (at = kv_list_pop(&p.batches)) != NULL;)
        txn_batch_start(container_of(at, struct txn_batch, in_pass), NULL);
    kv_list_each(at, &p.stations) run_station(&p, container_of(at, struct station, link));
}

void batcher_tick(struct txn_scheduler *s, uint64_t now_ns)
{
    struct txn_state *state = s->w->txn;
    for (int i = 0; i < 2; i++) s->load[i] -= (s->load[i] + 15) / 16;
    if (now_ns >= state->stalled_until_ns) kv_map_free(&state->stalled);
    kv_list_each(at, &s->queue)
    {
        struct txn_member *m = &transaction_at(at)->member;
        if (patience_was_paused(s->w, m->patient_ns)) txn_member_begin_wait(m); /* A pause is not part of its wait. */
    }
    if (!kv_list_is_empty(&s->queue) || !kv_list_is_empty(&s->stations)) txn_note_news(s->w);
}

void batcher_free(struct txn_scheduler *s)
{
    kv_list_each(at, &s->queue) transaction_free(transaction_at(at));
    kv_list_each(at, &s->stations) station_free(s, container_of(at, struct station, link));
    kv_map_free(&s->station_of_group);
}
