#include "client/wire/resp.h"
#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/owners.h"
#include "server/commands/entry_rules.h"
#include "server/core/feature.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/reshape/state.h"
#include "server/replica/reshape/ownership_ask.h"

/* Recovery of a partition whose Raft group has lost its majority to lost or damaged disks, or to `kvctl node remove
 * --force`. The group holds only the descriptor, so an intact voter (copies.c) ends its replica and starts the group
 * again as its only voter. Its rows stay. Those of other survivors become hints, and the coordinator adds replicas.
 *
 * (1) The old group decides nothing any more: a removed node is never admitted again, and a replica never begins again
 *     in another directory.
 * (2) One node recovers it: the one whose compare-and-set on the ownership row succeeds. Another takes its place only
 *     once it is removed, or says that it has lost its rows.
 * (3) Replica id, conf epoch and term leap past any that the old group can have used. Its other replicas therefore take
 *     the new descriptor for their removal, and every map prefers the new leader.
 * (4) Each step follows from the row, the layout and the store, so it goes on after a restart.
 * (5) It first has the rows of all other survivors, because from then on it is a read quorum by itself.
 * (6) If all voters are removed and the partition is given up, the leader of partition 0 names a node for it. */
enum { EPOCH_LEAP = 1024, TERM_LEAP = 1 << 24 };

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
    d.hold = 0; /* the layout follows only the epochs, so it may not know that a restore has ended */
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

static void claimed(struct request *r, const struct kv_reply *reply)
{
    struct ap *ap = r->w->ap;
    struct ap_shard *s = ap_layout_find(&ap->layout, kv_key_slice(&ap->claim.from), NULL);
    struct kv_slice value = reply->value;
    struct resp_value v;
    ap->claim.is_open = false;
    if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &v) != KV_OK || v.type != RESP_INTEGER) return;
    if (s == NULL || ap_shard_digest(s) != ap->claim.digest) return;
    s->recoverer = (uint32_t)v.number;
    s->has_asked = true;
}

/* If it `only_reads`, the comparison fails on purpose. */
static void claim(struct ap *ap, const struct ap_shard *s, bool only_reads)
{
    int earlier = ap_shard_member(s, s->recoverer);
    bool is_voter = earlier >= 0 && s->members[earlier].replica != 0;
    bool is_free = is_voter ? ap_copy_of(ap, s, &s->members[earlier]) == AP_COPY_NONE
                            : s->recoverer == 0 || ap_is_removed(ap, s->recoverer);
    if (ap->claim.is_open || !is_free) return;
    ap->claim = (struct ap_claim){.is_open = true, .from = s->descriptor.from, .digest = ap_shard_digest(s)};
    struct ownership_ask ask = {.verb = OWNERSHIP_RECOVER,
                                .descriptor = &s->descriptor,
                                .node = ap->w->node_id,
                                .before = only_reads ? UINT32_MAX : s->recoverer,
                                .done = claimed};
    if (!ownership_ask(ap->w, &ask)) ap->claim.is_open = false;
}

/* Lower is better. A voter that was to leave would only have to hand the partition on. One in another directory
 * has only a copy of the rows. */
static uint32_t rank_of(const struct ap *ap, const struct ap_member *m)
{
    bool was_refilled =
        owners_has_other_directory(ap->w, &(struct descriptor_replica){.node = m->node, .store = m->store});
    return 2u * was_refilled + !m->is_next;
}

static bool gives_way(const struct ap *ap, const struct ap_shard *s)
{
    for (const struct ap_member *m = s->members; m < s->members + s->member_count; m++)
        if (rank_of(ap, m) < rank_of(ap, &s->members[s->self]) && ap_copy_of(ap, s, m) <= AP_COPY_UNTOLD) return true;
    return false;
}

static void recover(struct ap *ap, struct ap_shard *s)
{
    struct worker *w = ap->w;
    const struct descriptor *d = &s->descriptor;
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    if (k == NULL || !s->is_saved || !ap_shard_is_whole(&ap->layout, s) || !ap_gossip_is_agreed(ap)) return;
    if (s->recoverer != w->node_id) {
        bool defers = !ap_recovery_is_orphaned(ap, s) && gives_way(ap, s);
        if (!defers || !s->has_asked) claim(ap, s, defers); /* it may have won before a restart, or a lost disk */
    } else if (!store_group_is_coming(w->store, d->id) && end_old_replicas(w, d) &&
               store_overlap(w->store, ap_shard_range(s), 0, d->id) == UINT32_MAX) {
        start_group(w, d, k);
    }
}

void ap_recovery_consider(struct ap *ap, struct ap_shard *s)
{
    if (s->self < 0 || !ap_copies_verdict(ap, s).is_lost) return;
    if (ap_copy_of(ap, s, &s->members[s->self]) == AP_COPY_INTACT && ap_sync_reachable(ap, s, s->needs) == 0)
        recover(ap, s);
}

bool ap_recovery_is_orphaned(const struct ap *ap, const struct ap_shard *s)
{
    for (const struct ap_member *m = s->members; m < s->members + s->member_count; m++)
        if (m->replica != 0 && !ap_is_removed(ap, m->node)) return false;
    return true;
}

void ap_recovery_adopt(struct ap *ap, struct ap_shard *s)
{
    if (!ap->is_loaded || ap->has_lost) return;
    if (s->self >= 0) ap_sync_fill(ap, s); /* a learner */
    recover(ap, s);
}
