#include "server/cluster/keyspaces.h"
#include "server/cluster/owners.h"
#include "server/net/peer.h"
#include "server/quorum/ap.h"
#include "server/reshape/leave.h"
#include "server/reshape/standings.h"
#include "server/reshape/state.h"

/* Recovery of a partition whose Raft group has lost its majority to lost or damaged disks, or to `kvctl node remove
 * --force`. The group holds only the descriptor, so the first surviving owner ends its replica and starts the group
 * again as its only voter. Its rows stay. Those of other survivors become hints, and the coordinator adds replicas.
 *
 * (1) The old group decides nothing any more: a removed node is never admitted again, and a replica never begins again
 *     in another directory.
 * (2) One node recovers it, from the newest descriptor: all remaining nodes have had the same layout for SETTLE_MS.
 * (3) Replica id, conf epoch and term leap past any that the old group can have used. Its other replicas therefore take
 *     the new descriptor for their removal, and every map prefers the new leader.
 * (4) Each step follows from the layout and the store, so it goes on after a restart.
 * (5) It first has the rows of all other survivors, because from then on it is a read quorum by itself. */
enum { SETTLE_MS = 2000, EPOCH_LEAP = 1024, TERM_LEAP = 1 << 24 };

/* Ends the old replica, and those that have yet to apply their merge into it. True: none is left. */
static bool end_old_replicas(struct worker *w, const struct descriptor *d)
{
    uint32_t cursor = 0, id;
    bool is_clear = w->reshape->leaving == NULL;
    while (is_clear && store_group_next(w->store, &cursor, &id)) {
        struct store_group stored;
        struct descriptor old;
        if (id == STORE_GROUP_AP || !store_group_get(w->store, id, &stored) ||
            descriptor_decode(stored.descriptor, &old) != KV_OK)
            continue;
        if (id != d->id && !absorbed_is_proven(d, id, kv_key_slice(&old.from), old.range_epoch)) continue;
        is_clear = false;
        if (stored.replica >= d->replica_next && id == d->id)
            break; /* the new one, which the layout is about to learn */
        struct group *g = worker_group(w, id);
        if (g == NULL) leave_begin(w, &old);
        else if (!g->installing) leave_group(g);
    }
    return is_clear;
}

static void start_group(struct worker *w, const struct descriptor *old, const struct kv_keyspace *k)
{
    struct descriptor d = *old;
    struct kv_buf labels = {0};
    const struct partition *p = map_get(w, d.id);
    uint32_t replica = d.replica_next + EPOCH_LEAP;
    d.replicas[0] = (struct descriptor_replica){
        .id = replica, .node = w->node_id, .role = DESCRIPTOR_VOTER, .store = peer_birthmark(w->peers, w->node_id)};
    d.replica_count = 1;
    d.demoted = 0;
    d.replica_next = replica + 1;
    d.conf_epoch += EPOCH_LEAP;
    d.merge_index = d.merge_void = d.merge_done = 0; /* indexes of the old log */
    d.frozen_merge = d.frozen_index = d.frozen_ms = 0;
    d.frozen_left = d.frozen_epoch = 0;
    if (d.kind == DESCRIPTOR_LIST) descriptor_list_encode(&k->rule, 0, UINT16_MAX + 1, &labels);
    d.list = kv_buf_slice(&labels);
    /* After a restart the map has forgotten the old term; the conf epoch tells of earlier recoveries. */
    uint64_t term = (p == NULL ? 0 : p->term) + (uint64_t)(d.conf_epoch / EPOCH_LEAP) * TERM_LEAP;
    if (!labels.failed && worker_restart_group(w, &d, replica, term)) {
        JOURNAL(w->journal, raft, WARN, "ap-partition-recovered", "group=%u replica=%u conf_epoch=%u", d.id, replica,
                d.conf_epoch);
    }
    kv_buf_free(&labels);
}

static bool has_ended_own(const struct worker *w, const struct descriptor *d)
{
    struct store_group stored;
    if (!store_group_get(w->store, d->id, &stored) || stored.state != CHECKPOINT_GROUP_TOMBSTONE) return false;
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].id == stored.replica) return stored.absorbed == 0;
    return false;
}

/* Marks the members of `d` that this node knows to be lost with their directories. Its replica hears of them when it
 * asks for votes. It may have missed descriptors, but ids are never reused. */
static void mark_emptied(const struct worker *w, const struct descriptor *d, struct roster *r)
{
    const struct group *g = worker_group(w, d->id);
    if (g != NULL && g->leaderless_ns != 0 && ap_epoch(&g->descriptor) <= ap_epoch(d)) {
        struct raft_status s;
        raft_status(g->raft, env_now_ns(w->env), &s);
        struct roster heard = standings_of(g, &s);
        for (const struct roster_member *h = heard.at; h < heard.at + heard.count; h++)
            for (struct roster_member *m = r->at; m < r->at + r->count; m++)
                if (m->id == h->id && h->standing == STANDING_LOST) m->standing = STANDING_LOST;
    } else if (has_ended_own(w, d)) { /* and with it what that had heard: (4) */
        for (uint32_t i = 0; i < r->count; i++)
            if (r->at[i].node != w->node_id && owners_has_other_directory(w, &d->replicas[i]))
                r->at[i].standing = STANDING_LOST;
    }
}

/* The lowest recovers the group. An emptied owner would copy the rows of other owners, but not those of an incoming
 * voter. A demoted one asks for no votes, so it does not hear of lost disks. */
static uint32_t rank_of(const struct worker *w, const struct descriptor *d, const struct descriptor_replica *r)
{
    enum { INTACT, MAYBE_EMPTIED, DEMOTED };
    if (r->id == d->demoted) return DEMOTED;
    return owners_has_other_directory(w, r) ? MAYBE_EMPTIED : INTACT;
}

/* The group can never have a majority again, and this node has the first of the voters that are left.
 *
 * If removals alone have ended the majority, an emptied owner sees that too, and counts itself as left. So must the
 * others then, for (2). */
static bool is_to_recover(const struct worker *w, const struct descriptor *d)
{
    struct roster r = owners_roster(w, d);
    if (!verdict_of(&r, 0).is_lost) mark_emptied(w, d, &r);
    if (!verdict_of(&r, 0).is_lost) return false;
    const struct descriptor_replica *first = NULL;
    for (uint32_t i = 0; i < r.count; i++) {
        if (r.at[i].role == DESCRIPTOR_LEARNER || r.at[i].standing == STANDING_LOST) continue;
        if (first == NULL || rank_of(w, d, &d->replicas[i]) < rank_of(w, d, first)) first = &d->replicas[i];
    }
    return first != NULL && first->node == w->node_id;
}

void ap_recovery_consider(struct ap *ap, struct ap_shard *s, uint64_t now_ns)
{
    struct worker *w = ap->w;
    const struct descriptor *d = &s->descriptor;
    if (s->self < 0 || !is_to_recover(w, d)) return;
    if (s->recover_ns == 0 || !ap_gossip_is_agreed(ap)) s->recover_ns = now_ns + KV_MS(SETTLE_MS);
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    if (now_ns < s->recover_ns || k == NULL || !s->is_saved || !ap_shard_is_whole(&ap->layout, s)) return;
    if (ap_sync_reachable(ap, s, s->needs) != 0) return;
    if (!store_group_is_coming(w->store, d->id) && end_old_replicas(w, d) &&
        store_overlap(w->store, ap_shard_range(s), 0, d->id) == UINT32_MAX)
        start_group(w, d, k);
}
