#include "server/keys/eviction/quota.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "client/wire/eviction.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/commands/full_disk.h"
#include "server/keys/eviction/growth.h"
#include "server/keys/eviction/uses.h"
#include "server/keys/eviction/victims.h"
#include "server/replica/group/apply.h"
#include "server/replica/group/group.h"
#include "server/request/catalog_check.h"
#include "server/request/request.h"
#include "server/txn/locks/locks.h"

enum {
    SLACK_SHARE = 20,      /* writes wait at this part of the budget above it */
    FREE_SHARE = 4,        /* several leaders take this part of the free budget at a time, as reports may be late */
    ROUND_SHARE = 16,      /* one round of evictions takes at most this part of the keyspace */
    LEVEL_TICKS = 256,     /* a level above the budget falls by at least the budget in so many ticks with room */
    RECENCY_SHARE = 16,    /* of the node's memory, for all keyspaces */
    WORTH_POWER = 6,       /* keys of twice the worth go 64 times as slowly */
    BATCH_SHARE = 64,      /* a batch of transactions ends once it adds this part of the budget */
    TELL_MS = 1000,        /* between reports that say nothing new, */
    TELL_EVICTING_MS = 50, /* and while the keyspace is over its budget */
    EVICTS_MS = 250,       /* a leader that has been silent for longer is not counted on to evict */
    SAMPLING_MS = 100,     /* eviction begins after so long, even if some partition has not told its worth */
    REPORT_MS = 30000,     /* a size is believed for so long, and so is the last total */
    WAIT_MS_MAX = 1000,    /* writes wait for so long without room */
    DEADLINE_MS = 250,     /* a write with less time left does not wait, unless evictions are under way */
    OVERDRAFT_MS = 3000,   /* A large command loses the overdraft if it stages nothing for so long. */
    EVICTING_MS = 500,     /* Evictions count as under way for so long after the last one. */
};

struct share {               /* a partition's part in its keyspace's budget */
    struct peer_usage usage; /* as its leader last measured it */
    uint64_t measured_ns;    /* 0: never */
    uint64_t grown_ns;       /* Another node last reported then that it had grown. */
    uint64_t visit;          /* the last survey that met it */
    uint64_t asked_life;     /* The life of the local replica for which this node has asked the others about uses. */
    uint64_t hold;           /* The local replica had this descriptor.hold at the last survey. */

    /* While this node leads it. */
    struct group *g;          /* NULL: it does not. Valid only during a tick */
    struct store_usage local; /* as of the last survey */
    struct peer_usage told;
    uint64_t told_ns;
    struct victims *victims;
    uint32_t evicted_at_scan; /* store_usage.scans at its last eviction */
    struct growth growth;
};

struct quota {
    struct quota_status status;
    struct kv_map shares; /* by partition id */
    struct uses uses;

    uint64_t used_bytes;  /* as of the last survey, as are the next four */
    uint64_t held_keys;   /* of the replicas here */
    bool can_evict;       /* some partition has a key that the policy does not spare */
    int64_t room_bytes;   /* what this node may still propose; may be negative */
    uint64_t surveyed_in; /* worker.turns */

    int64_t growth[2];    /* of the partitions led here, since the last tick and in the one before */
    uint64_t whole_ns;    /* when the sizes of all partitions were last known, or else the first survey */
    bool was_whole;       /* they have been */
    uint64_t level_bytes; /* the budget, or more while evictions are still working it down to that */
    uint64_t over_ns;     /* since when it is over its budget; 0: it is not */
    uint64_t evicted_ns;  /* when a replica here last applied an eviction; 0: never */
    uint64_t released_ns; /* A hold ended then, and the catalog has not been confirmed since. 0: none did. */
    uint64_t waiting_ns;  /* since when there is no room; 0: there is */
    bool is_stuck;        /* a policy that spares keys has made no room for WAIT_MS_MAX */

    uint64_t overdrawer; /* This is the nonce of the large command that may exceed the budget (4), */
    uint64_t staged_ns;  /* and this is the time of its last chunk. */

    bool has_waiters; /* A write has lacked room since room was last offered. */
    bool is_offering; /* Room is being offered, so a write that still lacks it is no news. */
    bool is_due;      /* Its size may have changed, and that cannot wait for the next tick. */
    bool is_starved;  /* The last round lacked candidates, so the next follows as soon as there are some. */
};

struct quotas {
    struct worker *w;
    struct exec_uses uses;
    struct kv_map by_keyspace;
    uint64_t surveys, evicted_keys;
    bool may_evict; /* (1), as of the last tick */
};

static struct quota *quota_of(const struct worker *w, uint32_t keyspace)
{
    return kv_map_get(&w->quotas->by_keyspace, keyspace);
}

static bool share_next(const struct quota *q, uint32_t *cursor, struct share **out)
{
    uint64_t id;
    void *share;
    if (!kv_map_next(&q->shares, cursor, &id, &share)) return false;
    *out = share;
    return true;
}

/* NULL: out of memory. */
static struct share *share_make(struct quota *q, uint32_t group)
{
    struct share *s = kv_map_get(&q->shares, group);
    if (s != NULL || (s = calloc(1, sizeof *s)) == NULL) return s;
    s->usage.group = group;
    if (kv_map_put(&q->shares, group, s)) return s;
    free(s);
    return NULL;
}

static void end_victims(struct share *s)
{
    victims_destroy(s->victims);
    s->victims = NULL;
}

static void quota_destroy(struct quota *q)
{
    struct share *s;
    for (uint32_t cursor = 0; share_next(q, &cursor, &s); free(s)) end_victims(s);
    kv_map_free(&q->shares);
    uses_free(&q->uses);
    free(q);
}

void quotas_destroy(struct quotas *all)
{
    uint64_t id;
    void *q;
    if (all == NULL) return;
    for (uint32_t cursor = 0; kv_map_next(&all->by_keyspace, &cursor, &id, &q);) quota_destroy(q);
    kv_map_free(&all->by_keyspace);
    free(all);
}

/* ---- following the catalog ---- */

static bool counts_uses(const struct quota *q)
{
    return q->status.policy != KV_EVICTION_NONE && q->status.policy != KV_EVICTION_TTL;
}

static bool evicts_any_key(const struct quota *q)
{
    return q->status.policy != KV_EVICTION_NONE && !kv_eviction_needs_deadline(q->status.policy);
}

static void adopt(struct worker *w, const struct kv_keyspace *k)
{
    struct quota *q = quota_of(w, k->id);
    struct share *s;
    if (q == NULL) {
        q = calloc(1, sizeof *q);
        if (q == NULL || !kv_map_put(&w->quotas->by_keyspace, k->id, q)) {
            free(q);
            return;
        }
    }
    if (q->status.max_bytes == kv_keyspace_budget(k) && q->status.policy == k->eviction) return;
    JOURNAL(w->journal, main, INFO, "budget", "keyspace=%u max_bytes=%" PRIu64 " eviction=%d", k->id,
            kv_keyspace_budget(k), (int)k->eviction);
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) end_victims(s);
    q->status.keyspace = k->id;
    q->status.max_bytes = kv_keyspace_budget(k);
    if (!counts_uses(q)) q->uses.since_ns = worker_event_now_ns(w);
    q->status.policy = k->eviction;
    q->level_bytes = UINT64_MAX;
    q->uses.keyspace = k->id;
    q->uses.recency.is_counted = kv_eviction_counts(k->eviction);
    if (!counts_uses(q)) uses_free(&q->uses);
}

static void end(struct worker *w, struct quota *q)
{
    struct share *s;
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) store_meter(w->store, s->usage.group, false);
    quota_destroy(kv_map_remove(&w->quotas->by_keyspace, q->status.keyspace));
}

static void follow_catalog(struct worker *w)
{
    uint32_t count;
    uint64_t id;
    void *q;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &id);
    for (const struct kv_keyspace *k = all; k < all + count; k++)
        if (kv_keyspace_budget(k) != 0) adopt(w, k);
    for (uint32_t cursor = 0; kv_map_next(&w->quotas->by_keyspace, &cursor, &id, &q);) {
        const struct kv_keyspace *k = keyspaces_find(w, (uint32_t)id);
        if (k != NULL && kv_keyspace_budget(k) != 0) continue;
        end(w, q);
        cursor = 0;
    }
    w->replicas->has_budgets = w->quotas->by_keyspace.count > 0;
    w->replicas->uses = &w->quotas->uses;
}

/* (1) */
static bool knows_policies(struct worker *w, uint64_t now_ns)
{
    if (!keyspaces_trust_numbers(w)) {
        (void)catalog_check(w, now_ns);
        return false;
    }
    uint32_t count;
    uint64_t version;
    const struct nodes_entry *n;
    (void)keyspaces_all(w, &count, &version);
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (n->id != w->node_id && peer_is_heard(w->peers, n->id) &&
            peer_report_of(w->peers, n->id).beat->directory > version)
            return false;
    return true;
}

/* A restore changes the budget in partition 0 and then releases the partitions, and a node may learn of the two in
 * either order. The old policy must not evict the restored keys, so eviction waits for a linearizable read. */
static void confirm_policy(struct worker *w, struct quota *q, uint64_t now_ns)
{
    if (q->released_ns == 0) return;
    enum catalog_verdict verdict = catalog_check(w, q->released_ns);
    if (verdict != CATALOG_PENDING) q->released_ns = verdict == CATALOG_CURRENT ? 0 : now_ns;
}

/* ---- the total ---- */

static uint64_t evictable_keys(const struct quota *q, const struct share *s)
{
    if (q->status.policy == KV_EVICTION_NONE) return 0;
    return evicts_any_key(q) ? s->local.live.keys : s->local.live.expiring;
}

static void measure(struct quota *q, struct share *s, struct group *g, uint64_t now_ns)
{
    bool leads = g != NULL && group_is_running(g) && group_leads(g) && group_has_caught_up(g);
    s->g = leads ? g : NULL;
    if (!leads || (s->victims != NULL && !victims_are_of(s->victims, g))) end_victims(s);
    if (g == NULL) return;
    if (s->hold != g->descriptor.hold && !hold_is_on(g->descriptor.hold)) q->released_ns = env_now_ns(g->w->env);
    s->hold = g->descriptor.hold;
    store_meter(g->w->store, g->id, true);
    s->local = store_usage_take(g->w->store, g->id);
    q->held_keys += s->local.live.keys;
    if (!leads || !s->local.is_known) return;
    bool can_evict = evictable_keys(q, s) > 0 && !hold_refuses(g->descriptor.hold, KV_OP_KVEVICT);
    bool may_propose = !group_is_frozen_for(g, KV_OP_KVEVICT) && !partition_is_locked(g);
    s->measured_ns = now_ns;
    s->usage = (struct peer_usage){.keyspace = q->status.keyspace,
                                   .group = g->id,
                                   .range_epoch = g->descriptor.range_epoch,
                                   .bytes = s->local.live.bytes,
                                   .can_evict = can_evict};
    if (can_evict && may_propose && s->victims != NULL) s->usage.worth = victims_worth(s->victims);
}

static void set_room(struct worker *w, struct quota *q, uint64_t unapplied_bytes)
{
    uint64_t max_bytes = q->status.max_bytes;
    uint32_t nodes = 0;
    while (nodes < q->shares.count && nodes_at(w, nodes) != NULL) nodes++;
    if (q->level_bytes > q->used_bytes) q->level_bytes = q->used_bytes;
    if (q->level_bytes < max_bytes) q->level_bytes = max_bytes;
    int64_t room = (int64_t)(q->level_bytes - q->used_bytes);
    if (room > 0 && nodes > 1) room /= FREE_SHARE;
    room += (int64_t)(max_bytes / SLACK_SHARE);
    int64_t unreported = q->growth[0] + (q->growth[1] > 0 ? q->growth[1] : 0); /* other nodes may have grown alike */
    if (unreported > 0 && nodes > 1) room -= unreported * (nodes - 1);
    q->room_bytes = room / (nodes > 0 ? nodes : 1) - (int64_t)unapplied_bytes;
}

static void survey(struct worker *w, struct quota *q, uint64_t now_ns)
{
    const struct kv_keyspace *k = keyspaces_find(w, q->status.keyspace);
    if (k == NULL || w->map->is_stale) return;
    uint64_t visit = ++w->quotas->surveys, known_bytes = 0, unapplied_bytes = 0, before_bytes = q->used_bytes;
    int64_t growth = 0;
    bool is_whole = map_is_whole(w, k);
    const struct descriptor *previous = NULL;
    const struct partition *p;
    q->held_keys = 0;
    q->can_evict = false;
    q->surveyed_in = w->turns;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = p->keyspace == k->id ? map_descriptor(p) : NULL;
        struct share *s = d == NULL ? NULL : share_make(q, p->id);
        if (s == NULL) continue;
        s->visit = visit;
        measure(q, s, group_of(p), now_ns);
        if (s->g != NULL) growth += s->local.growth;
        if (s->g != NULL) unapplied_bytes += growth_unapplied_bytes(&s->growth, s->g);
        bool overlaps = previous != NULL && kv_slice_cmp(kv_key_slice(&d->from), kv_key_slice(&previous->to)) < 0;
        bool is_known = s->measured_ns != 0 && now_ns < s->measured_ns + KV_MS(REPORT_MS) &&
                        s->usage.range_epoch == d->range_epoch && !overlaps;
        is_whole &= is_known;
        if (!is_known) continue;
        previous = d;
        known_bytes += s->usage.bytes;
        q->can_evict |= s->usage.can_evict;
    }
    q->can_evict = kv_eviction_needs_deadline(q->status.policy) ? q->can_evict || !is_whole : evicts_any_key(q);
    q->growth[0] += growth;
    if (is_whole || q->whole_ns == 0) q->whole_ns = now_ns;
    int64_t carried = (int64_t)before_bytes + growth; /* (3) */
    bool carries = !is_whole && now_ns < q->whole_ns + KV_MS(REPORT_MS);
    q->used_bytes = carries && carried > (int64_t)known_bytes ? (uint64_t)carried : known_bytes;
    if (!q->was_whole && (int64_t)known_bytes > carried) q->level_bytes = UINT64_MAX; /* it has learned, not grown */
    q->was_whole |= is_whole;
    set_room(w, q, unapplied_bytes);
}

/* The shares of partitions that a merge has ended. */
static void drop_unvisited(struct worker *w, struct quota *q, uint64_t now_ns)
{
    struct share *s;
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) {
        if (s->visit == w->quotas->surveys) continue;
        s->g = NULL;
        s->usage.can_evict = false;
        end_victims(s);
        if (now_ns < s->measured_ns + KV_MS(REPORT_MS)) continue;
        store_meter(w->store, s->usage.group, false);
        free(kv_map_remove(&q->shares, s->usage.group));
        cursor = 0;
    }
}

static bool is_over(const struct quota *q)
{
    return q->used_bytes > q->status.max_bytes;
}

static void tell(struct worker *w, const struct quota *q, struct share *s, uint64_t now_ns)
{
    const struct peer_usage *now = &s->usage, *told = &s->told;
    uint64_t change = now->bytes > told->bytes ? now->bytes - told->bytes : told->bytes - now->bytes;
    bool is_news = change > (is_over(q) ? 0 : q->status.max_bytes / 256 / q->shares.count) ||
                   now->range_epoch != told->range_epoch || now->can_evict != told->can_evict ||
                   (now->worth > 0 && told->worth == 0);
    bool is_evicting = is_over(q) && q->can_evict;
    if (!is_news && now_ns < s->told_ns + KV_MS(is_evicting ? TELL_EVICTING_MS : TELL_MS)) return;
    s->told = *now;
    s->told_ns = now_ns;
    peers_send_usage(w->peers, now);
}

void quota_learn(struct worker *w, const struct peer_usage *usage)
{
    struct quota *q = quota_of(w, usage->keyspace);
    struct share *s = q == NULL || map_get(w, usage->group) == NULL ? NULL : share_make(q, usage->group);
    if (s == NULL || usage->range_epoch < s->usage.range_epoch) return;
    if (usage->bytes != s->usage.bytes || (usage->worth > 0 && s->usage.worth == 0)) {
        q->is_due = true;
        worker_turn(w);
    }
    s->measured_ns = env_now_ns(w->env);
    if (usage->bytes > s->usage.bytes) s->grown_ns = s->measured_ns;
    s->usage = *usage;
}

/* ---- evicting ---- */

/* 0: it is not counted on. */
static double worth_now(const struct share *s, uint64_t now_ns)
{
    return now_ns < s->measured_ns + KV_MS(EVICTS_MS) ? s->usage.worth : 0;
}

static double weight_of(const struct share *s, double least_worth, uint64_t now_ns)
{
    double worth = worth_now(s, now_ns), ratio = worth > 0 ? least_worth / worth : 0;
    return (double)s->usage.bytes * pow(ratio, WORTH_POWER);
}

/* Beside other leaders, a round takes half of the excess unless that is small, because their last rounds may not be
 * reported yet. Returns whether some partition that is led here had no candidates. */
static bool evict(struct quota *q, uint64_t now_ns)
{
    double least_worth = 0, weights = 0, bytes = (double)(q->used_bytes - q->status.max_bytes);
    bool awaits_worths = false, leads_all = true, is_starved = false;
    struct share *s;
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) leads_all &= s->g != NULL || !s->usage.can_evict;
    double small_bytes = (double)q->status.max_bytes / SLACK_SHARE / 2;
    if (!leads_all && bytes > small_bytes) bytes = bytes / 2 > small_bytes ? bytes / 2 : small_bytes;
    if (bytes > (double)q->used_bytes / ROUND_SHARE) bytes = (double)q->used_bytes / ROUND_SHARE;
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) {
        double worth = worth_now(s, now_ns);
        if (worth > 0 && (least_worth == 0 || worth < least_worth)) least_worth = worth;
        awaits_worths |= worth == 0 && s->usage.can_evict && now_ns < q->over_ns + KV_MS(SAMPLING_MS);
    }
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) weights += weight_of(s, least_worth, now_ns);
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) {
        if (s->g == NULL || !s->local.is_known || evictable_keys(q, s) == 0) continue;
        if (s->victims == NULL) s->victims = victims_create(s->g, &q->uses.recency, q->status.policy);
        if (s->victims == NULL) continue;
        double weight = weight_of(s, least_worth, now_ns);
        bool awaits_count = s->local.is_overstated && s->local.scans == s->evicted_at_scan; /* of its last victim */
        is_starved |= !victims_are_ready(s->victims);
        if (weight > 0 && !awaits_count && !awaits_worths) {
            s->evicted_at_scan = s->local.scans;
            victims_evict(s->victims, s->g, bytes * weight / weights);
        }
        victims_look(s->victims, s->g, evictable_keys(q, s));
    }
    return is_starved;
}

static bool must_evict(const struct worker *w, struct quota *q, uint64_t now_ns)
{
    if (!is_over(q) || q->over_ns == 0) q->over_ns = is_over(q) ? now_ns : 0;
    return is_over(q) && q->can_evict && w->quotas->may_evict && q->released_ns == 0;
}

static void tell_all(struct worker *w, struct quota *q, uint64_t now_ns)
{
    struct share *s;
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);)
        if (s->g != NULL && s->local.is_known) tell(w, q, s, now_ns);
}

/* Each offer begins with another partition, since the first may take all the room. */
static void offer_room(struct worker *w, struct quota *q)
{
    struct share *s;
    uint32_t first = q->shares.count > 1 ? (uint32_t)(worker_random(w) % q->shares.count) : 0;
    q->has_waiters = false;
    q->is_offering = true;
    for (int pass = 0; pass < 2; pass++)
        for (uint32_t cursor = 0, i = 0; share_next(q, &cursor, &s); i++) {
            struct group *g = (i < first) == pass ? worker_group(w, s->usage.group) : NULL;
            if (g != NULL && !g->is_unlocked && group_is_running(g) && locks_offer_room(g)) q->has_waiters = true;
        }
    q->is_offering = false;
}

/* Writes must not fail because nothing can be evicted just now, as when all keys are locked. */
static void limit_waiting(struct quota *q, uint64_t now_ns)
{
    if (q->used_bytes < q->level_bytes + q->status.max_bytes / SLACK_SHARE) {
        q->waiting_ns = 0;
        q->is_stuck = false;
        q->level_bytes -= q->status.max_bytes / LEVEL_TICKS; /* or writers could take all that evictions free */
    } else if (q->waiting_ns == 0) {
        q->waiting_ns = now_ns;
    } else if (now_ns >= q->waiting_ns + KV_MS(WAIT_MS_MAX)) {
        if (evicts_any_key(q)) q->level_bytes = q->used_bytes;
        else q->is_stuck = true;
    }
}

/* A replica asks once its keys are counted, since the table must have room for the answer. */
static void share_uses(struct worker *w, struct quota *q, size_t recency_bytes)
{
    struct share *s;
    recency_reserve(&q->uses.recency, q->held_keys, recency_bytes);
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);) {
        const struct group *g = s->local.is_known ? worker_group(w, s->usage.group) : NULL;
        if (g != NULL && g->life != s->asked_life && group_is_running(g) && !g->installing && !g->rowless &&
            uses_ask(&q->uses, g))
            s->asked_life = g->life;
    }
    uses_send(&q->uses, w);
}

void quota_tick(struct worker *w, uint64_t now_ns)
{
    if (w->stopping || w->poisoned) return;
    follow_catalog(w);
    if (!w->replicas->has_budgets) return;
    if (w->map->is_stale) map_settle(w);
    uint64_t id;
    void *value;
    size_t recency_bytes = w->config->memory / RECENCY_SHARE / w->quotas->by_keyspace.count;
    w->quotas->may_evict = knows_policies(w, now_ns);
    for (uint32_t cursor = 0; kv_map_next(&w->quotas->by_keyspace, &cursor, &id, &value);) {
        struct quota *q = value;
        confirm_policy(w, q, now_ns);
        survey(w, q, now_ns);
        q->growth[1] = q->growth[0];
        q->growth[0] = 0;
        drop_unvisited(w, q, now_ns);
        limit_waiting(q, now_ns);
        if (counts_uses(q)) share_uses(w, q, recency_bytes);
        tell_all(w, q, now_ns);
        q->is_starved = must_evict(w, q, now_ns) && evict(q, now_ns) && q->has_waiters;
    }
}

/* ---- on demand ---- */

static bool any_victims(const struct quota *q, bool (*test)(const struct victims *v))
{
    struct share *s;
    for (uint32_t cursor = 0; share_next(q, &cursor, &s);)
        if (s->victims != NULL && test(s->victims)) return true;
    return false;
}

/* Writes are waiting, here or probably elsewhere. */
static bool is_pressed(const struct quota *q)
{
    return q->has_waiters || q->used_bytes > q->level_bytes + q->status.max_bytes / SLACK_SHARE / 4;
}

/* A round waits for the entries of the last one. Otherwise the partitions with little to give, whose rounds mostly
 * propose nothing, would get more rounds than the others. */
static void run(struct worker *w, struct quota *q)
{
    bool is_retry = !q->is_due;
    if (is_retry && (!q->is_starved || any_victims(q, victims_are_looking))) return;
    uint64_t now_ns = worker_event_now_ns(w);
    q->is_due = q->is_starved = false;
    survey(w, q, now_ns);
    tell_all(w, q, now_ns);
    if (must_evict(w, q, now_ns) && is_pressed(q) && !any_victims(q, victims_are_evicting))
        q->is_starved = evict(q, now_ns) && !is_retry;
    if (q->has_waiters && (q->room_bytes > 0 || !q->can_evict)) offer_room(w, q);
}

void quota_run(struct worker *w)
{
    uint64_t id;
    void *q;
    if (!w->replicas->has_budgets || w->stopping || w->poisoned || w->map->is_stale) return;
    for (uint32_t cursor = 0; kv_map_next(&w->quotas->by_keyspace, &cursor, &id, &q);) run(w, q);
}

/* ---- writes ---- */

static bool is_spent(const struct quota *q)
{
    return is_over(q) && (!q->can_evict || q->is_stuck);
}

/* Before a write waits or is refused, what has been applied since the last tick counts. */
static void look_again(struct worker *w, struct quota *q)
{
    if ((is_spent(q) || q->room_bytes <= 0) && q->surveyed_in != w->turns) survey(w, q, worker_event_now_ns(w));
}

bool quota_is_spent(struct worker *w, uint32_t keyspace)
{
    struct quota *q = quota_of(w, keyspace);
    if (q != NULL) look_again(w, q);
    return q != NULL && is_spent(q);
}

static bool adds_data(const struct kv_request *b)
{
    return command_source(b->op) != WRITE_OF_UPKEEP && command_needs_budget(b->op, b->args, b->arg_count);
}

/* (4). Another leader's command has the overdraft if its partition has grown after the keyspace was full. */
static bool must_give_way(const struct quota *q, const struct group *g, uint64_t stager)
{
    struct share *s;
    uint64_t now_ns = worker_event_now_ns(g->w), max_bytes = q->status.max_bytes;
    if (stager == 0 || (!is_spent(q) && q->used_bytes <= max_bytes + max_bytes / SLACK_SHARE)) return false;
    for (uint32_t cursor = 0; q->over_ns != 0 && share_next(q, &cursor, &s);)
        if (is_spent(q) && s->usage.group < g->id && s->grown_ns > q->over_ns &&
            now_ns < s->grown_ns + KV_MS(OVERDRAFT_MS))
            return true;
    return stager != q->overdrawer && now_ns < q->staged_ns + KV_MS(OVERDRAFT_MS);
}

/* A locked partition evicts nothing, so the transaction that holds it does not wait. */
bool quota_lacks_room(struct group *g, const struct request *r)
{
    struct quota *q = quota_of(g->w, g->descriptor.keyspace);
    uint64_t stager = command_stager(r->body.op, r->body.args, r->body.arg_count);
    if (q == NULL || (q->room_bytes > 0 && stager == 0) || partition_is_locked(g) || !adds_data(&r->body)) return false;
    if (stager != 0 && q->surveyed_in != g->w->turns) survey(g->w, q, worker_event_now_ns(g->w));
    look_again(g->w, q);
    if (is_spent(q) || (q->room_bytes > 0 && !must_give_way(q, g, stager))) return false;
    uint64_t now_ns = worker_event_now_ns(g->w);
    bool is_evicting = q->evicted_ns != 0 && now_ns < q->evicted_ns + KV_MS(EVICTING_MS);
    if (stager != 0 && stager == q->overdrawer && !is_evicting) return false; /* The others wait for its end. */
    bool has_time = now_ns + KV_MS(DEADLINE_MS) < r->deadline_ns;
    if (!has_time && !(is_evicting && command_source(r->body.op) == WRITE_OF_CLIENT)) return false;
    if (!q->has_waiters && !q->is_offering) {
        q->is_due = true;
        worker_turn(g->w);
    }
    q->has_waiters = true;
    return true;
}

/* A transaction has met the budget where it ran (commands/txn/txn_plan.h), so its entries only wait. */
enum kv_err quota_admit(struct group *g, const struct request *r)
{
    const struct kv_request *b = &r->body;
    struct quota *q = quota_of(g->w, g->descriptor.keyspace);
    if (q == NULL) return KV_OK;
    enum write_source source = command_source(b->op);
    bool adds = adds_data(b);
    if (adds) look_again(g->w, q);
    if (adds && is_spent(q) && source == WRITE_OF_CLIENT) return KV_OVER_BUDGET;
    if (quota_lacks_room(g, r)) return KV_THROTTLED;
    uint64_t stager = command_stager(b->op, b->args, b->arg_count);
    if (must_give_way(q, g, stager)) return is_spent(q) ? KV_OVER_BUDGET : KV_THROTTLED;
    if (stager != 0) {
        q->overdrawer = stager;
        q->staged_ns = worker_event_now_ns(g->w);
    }
    struct share *s = adds || source == WRITE_OF_TXN ? kv_map_get(&q->shares, g->id) : NULL;
    if (s == NULL) return KV_OK;
    q->room_bytes -= (int64_t)growth_admit(&s->growth, g, &(struct kv_txn_command){b->op, b->args, b->arg_count});
    return KV_OK;
}

size_t quota_batch_bytes(const struct worker *w, uint32_t keyspace)
{
    const struct quota *q = quota_of(w, keyspace);
    return q == NULL ? SIZE_MAX : q->status.max_bytes / BATCH_SHARE;
}

size_t quota_spare_bytes(struct worker *w, uint32_t keyspace)
{
    struct quota *q = quota_of(w, keyspace);
    if (q == NULL) return SIZE_MAX;
    look_again(w, q);
    return q->status.max_bytes / SLACK_SHARE + (is_over(q) ? 0 : q->status.max_bytes - q->used_bytes);
}

/* ---- uses ---- */

/* NULL: the keyspace tracks none. */
static struct uses *uses_of(const struct worker *w, uint32_t keyspace)
{
    struct quota *q = quota_of(w, keyspace);
    return q != NULL && counts_uses(q) ? &q->uses : NULL;
}

static void note_use(struct exec_uses *port, struct kv_slice key, uint64_t logged_ms)
{
    struct worker *w = container_of(port, struct quotas, uses)->w;
    struct uses *u = uses_of(w, kv_key_keyspace(key));
    if (u != NULL) uses_note(u, w, key, logged_ms);
}

static bool find_use(struct exec_uses *port, struct kv_slice key, struct exec_use *out)
{
    struct worker *w = container_of(port, struct quotas, uses)->w;
    const struct uses *u = uses_of(w, kv_key_keyspace(key));
    if (u != NULL) *out = uses_find(u, w, key);
    return u != NULL;
}

struct quotas *quotas_create(struct worker *w)
{
    struct quotas *all = malloc(sizeof *all);
    if (all != NULL) *all = (struct quotas){.w = w, .uses = {.note = note_use, .find = find_use}};
    return all;
}

void quota_receive_uses(struct worker *w, uint32_t node, struct kv_slice message)
{
    struct uses *u = uses_of(w, uses_keyspace_of(message));
    if (u != NULL) uses_receive(u, w, node, message);
}

void quota_observe(const struct applying *a)
{
    struct quota *q = quota_of(a->g->w, a->g->descriptor.keyspace);
    struct uses *u = q != NULL && counts_uses(q) ? &q->uses : NULL;
    if (q != NULL && q->has_waiters && group_leads(a->g)) q->is_due = true;
    for (const struct store_op *op = a->x->ops; u != NULL && op < a->x->ops + a->x->op_count; op++) {
        if (op->row.class != STORE_DATA) continue;
        if (op->kind == STORE_PUT && !a->is_upkeep) uses_note(u, a->g->w, op->row.key, a->g->clock_ms);
        if (op->kind == STORE_DELETE) recency_forget(&u->recency, op->row.key);
    }
}

/* ---- statistics ---- */

enum kv_err quota_execute_evict(struct group *g, const struct command *c, struct exec *x)
{
    enum kv_err err = exec_run(x, c->op, c->args, c->arg_count);
    struct quota *q = quota_of(g->w, g->descriptor.keyspace);
    struct kv_slice reply = kv_buf_slice(x->reply);
    struct resp_value count;
    if (q != NULL && x->op_count > 0) q->evicted_ns = worker_event_now_ns(g->w);
    if (q != NULL && group_leads(g)) q->is_due = true;
    if (err != KV_OK || !group_leads(g) || resp_next(&reply, SIZE_MAX, &count) != KV_OK) return err;
    if (count.type == RESP_INTEGER && q != NULL) q->status.evicted_keys += (uint64_t)count.number;
    if (count.type == RESP_INTEGER) g->w->quotas->evicted_keys += (uint64_t)count.number;
    return err;
}

void quota_count_lookups(struct worker *w, uint32_t keyspace, uint64_t hits, uint64_t misses)
{
    struct quota *q = quota_of(w, keyspace);
    if (q == NULL) return;
    q->status.hits += hits;
    q->status.misses += misses;
}

bool quota_status(const struct worker *w, uint32_t keyspace, struct quota_status *out)
{
    const struct kv_keyspace *k = keyspaces_find(w, keyspace);
    const struct quota *q = quota_of(w, keyspace);
    if (k == NULL || kv_keyspace_budget(k) == 0) return false;
    *out = q != NULL ? q->status : (struct quota_status){.keyspace = keyspace};
    out->name = k->name;
    out->max_bytes = kv_keyspace_budget(k);
    out->policy = k->eviction;
    out->is_spent = q != NULL && is_spent(q);
    out->used_bytes = q != NULL ? q->used_bytes : 0;
    return true;
}

bool quota_status_next(const struct worker *w, uint32_t *cursor, struct quota_status *out)
{
    uint32_t count;
    uint64_t version;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &version);
    while (*cursor < count)
        if (kv_keyspace_budget(&all[(*cursor)++]) != 0) return quota_status(w, all[*cursor - 1].id, out);
    return false;
}

uint64_t quota_evicted_keys(const struct worker *w)
{
    return w->quotas->evicted_keys;
}
