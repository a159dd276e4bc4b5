#include "server/replica/reshape/leave.h"

#include <stdlib.h>

#include "client/base/mutant.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/commands/catalog/exec_owners.h"
#include "server/replica/group/rollback.h"
#include "server/replica/reshape/heirs.h"
#include "server/replica/reshape/recheck.h"
#include "server/replica/reshape/state.h"
#include "server/replica/snapshot/transfer.h"

enum { REVIEW_MS = 5000, MERGED_GRACE_MS = 5000 /* for the left side to arrive */ };

static struct kv_range range_of(const struct descriptor *d)
{
    return (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
}

static bool stored_descriptor(const struct worker *w, uint32_t partition, struct descriptor *out)
{
    struct store_group sg;
    return store_group_get(w->store, partition, &sg) && sg.state != CHECKPOINT_GROUP_TOMBSTONE &&
           descriptor_decode(sg.descriptor, out) == KV_OK;
}

/* ---- deleting ---- */

struct leaving {
    struct leaving *next;
    struct worker *w;
    struct store_destroy destroy;
    struct kv_key from, to;
    bool is_dropped;
};

static void destroyed(struct store_destroy *d, enum kv_err err)
{
    struct leaving *l = container_of(d, struct leaving, destroy);
    if (err == KV_OK && l->is_dropped) JOURNAL(l->w->journal, store, INFO, "partition-dropped", "group=%u", d->group);
    else if (err == KV_OK) JOURNAL(l->w->journal, store, INFO, "replica-left", "group=%u", d->group);
    struct leaving **link = &l->w->reshape->leaving;
    while (*link != l) link = &(*link)->next;
    *link = l->next;
    free(l);
}

/* Short of memory it stays until the next start, after which it is told again. */
void leave_begin(struct worker *w, const struct descriptor *d)
{
    struct leaving *l = calloc(1, sizeof *l);
    if (l == NULL) return;
    *l = (struct leaving){.next = w->reshape->leaving, .w = w, .from = d->from, .to = d->to};
    l->is_dropped = keyspaces_is_gone(w, d->keyspace);
    l->destroy = (struct store_destroy){
        .done = destroyed, .group = d->id, .range = {kv_key_slice(&l->from), kv_key_slice(&l->to)}};
    w->reshape->leaving = l;
    store_group_destroy(w->store, &l->destroy);
}

void leave_drop(struct worker *w)
{
    while (w->reshape->leaving != NULL) {
        struct leaving *l = w->reshape->leaving;
        w->reshape->leaving = l->next;
        free(l);
    }
}

/* ---- merged replicas ---- */

bool absorbed_is_proven(const struct descriptor *by, uint32_t group, struct kv_slice first_key, uint32_t range_epoch)
{
    return by->id != group && by->range_epoch > range_epoch && kv_range_has(range_of(by), first_key);
}

bool absorbed_tell(struct worker *w, uint32_t node, uint32_t group)
{
    struct store_group sg;
    if (!store_group_get(w->store, group, &sg) || sg.state != CHECKPOINT_GROUP_TOMBSTONE || sg.absorbed == 0)
        return false;
    struct peer_merge m = {.kind = PEER_MERGE_GONE, .group = group, .range_epoch = sg.absorbed};
    peer_send_merge(w->peers, node, &m);
    return true;
}

static void evict(struct worker *w, const struct descriptor *own, raft_id replica, uint32_t range_epoch)
{
    JOURNAL(w->journal, raft, INFO, "evicted", "group=%u replica=%u by=none", own->id, replica);
    store_group_gone(w->store, own->id);
    store_evict(w->store, range_of(own), range_epoch, UINT32_MAX);
}

static const struct group *left_side(const struct group *g)
{
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&g->w->groups, &cursor, &id, &v);) {
        const struct descriptor *left = &((struct group *)v)->descriptor;
        if (left->to_epoch > g->descriptor.range_epoch && !MUTANT(merged_waits_for_later_left))
            continue; /* past the merge: a later split made this boundary */
        if (kv_slice_eq(kv_key_slice(&left->to), kv_key_slice(&g->descriptor.from))) return v;
    }
    return NULL;
}

bool absorbed_is_needed(const struct group *g, struct kv_range evicted)
{
    if (g->descriptor.frozen_merge == 0 || !kv_range_meets(evicted, range_of(&g->descriptor))) return false;
    const struct group *left = left_side(g);
    return left != NULL && !kv_range_meets(evicted, range_of(&left->descriptor));
}

static bool has_successor(const struct group *g)
{
    const struct descriptor *owner = map_newest_owner(g->w, range_of(&g->descriptor).from);
    return owner != NULL && owner->range_epoch >= g->descriptor.range_epoch + OWNER_SUCCESSOR_EPOCHS &&
           kv_slice_eq(range_of(owner).from, range_of(&g->descriptor).from);
}

/* The left side takes its rows when it applies the merge. If there is none, or the partition was given up, nobody needs
 * them. */
bool absorbed_tick(struct group *g, uint64_t now_ns)
{
    if (g->state != REPLICA_MERGED || now_ns - g->reshape->merged_ns <= KV_MS(MERGED_GRACE_MS)) return false;
    if ((left_side(g) != NULL && !has_successor(g)) || heirs_need(g->w, &g->descriptor)) return false;
    evict(g->w, &g->descriptor, g->replica, g->reshape->merged_epoch);
    group_learn(g, &(struct evidence){.kind = EVIDENCE_TAKEOVER});
    g->dead = true;
    group_touch(g);
    return true;
}

/* ---- steps ---- */

static void step_open(struct group *g, enum replica_state next, const struct evidence *e)
{
    struct worker *w = g->w;
    if (next == REPLICA_DAMAGED) { /* not while a log here may yet end it */
        if (group_leads(g) && group_has_caught_up(g) && (g->descriptor.frozen_merge == 0 || left_side(g) == NULL))
            group_corrupt(g, "it is a copy from before its partition was merged", g->applied);
        return;
    }
    group_learn(g, e);
    group_touch(g);
    if (next == REPLICA_REMOVED) { /* group_settle() closes it */
        JOURNAL(w->journal, raft, INFO, "replica-leaves", "group=%u replica=%u", g->id, g->replica);
        return;
    }
    assert(next == REPLICA_MERGED);
    JOURNAL(w->journal, raft, INFO, "gone", "group=%u replica=%u range_epoch=%u", g->id, g->replica, e->range_epoch);
    g->reshape->merged_ns = env_now_ns(w->env);
    g->reshape->merged_epoch = e->range_epoch;
    store_group_gone(w->store, g->id); /* the snapshot of any successor may evict it */
}

void leave_learn(struct worker *w, uint32_t partition, const struct evidence *e)
{
    struct group *g = worker_group(w, partition);
    struct replica_life now = worker_life(w, partition), next = replica_next(now, e);
    struct descriptor own;
    assert(next.id == now.id);
    if (next.state == now.state || (g != NULL && g->dead)) return;
    if (g != NULL && rollback_protects(w, range_of(&g->descriptor))) return;
    if (g != NULL && g->state == REPLICA_MEMBER && !g->rowless && !g->is_quarantined && recheck_holds(g))
        return; /* it may have the last copy of some keys, which the rows tell */
    if (g != NULL) {
        step_open(g, next.state, e);
        return;
    }
    assert(next.state == REPLICA_TOMBSTONE);
    if (transfer_is_inbound(w, partition) || !stored_descriptor(w, partition, &own) || heirs_need(w, &own)) return;
    if (e->kind == EVIDENCE_LATER_OWNER) evict(w, &own, now.id, e->range_epoch);
    else leave_begin(w, &own);
}

void leave_described(struct group *g, const struct descriptor *d)
{
    leave_learn(g->w, g->id, &(struct evidence){.kind = EVIDENCE_DESCRIPTOR, .descriptor = d});
}

void leave_group(struct group *g)
{
    leave_learn(g->w, g->id, &(struct evidence){.kind = EVIDENCE_REMOVAL, .replica = g->replica});
}

/* ---- looking for evidence ---- */

/* The map's descriptors are committed. That they may be outdated only delays a step. */
static void review(struct worker *w, uint32_t partition, bool looks_for_merge)
{
    const struct partition *p = map_get(w, partition);
    struct descriptor own;
    if (p != NULL && p->told != NULL)
        leave_learn(w, partition, &(struct evidence){.kind = EVIDENCE_DESCRIPTOR, .descriptor = p->told});
    if (!looks_for_merge || !stored_descriptor(w, partition, &own)) return;
    struct kv_range range = range_of(&own);
    const struct descriptor *owner = map_newest_owner(w, range.from);
    if (owner == NULL || !absorbed_is_proven(owner, partition, range.from, own.range_epoch)) return;
    leave_learn(w, partition,
                &(struct evidence){.kind = EVIDENCE_LATER_OWNER,
                                   .range_epoch = owner->range_epoch,
                                   .leaves_gap = !map_has_later_owners(w, range, own.range_epoch)});
}

void leave_look_again(struct worker *w)
{
    w->reshape->may_hold_dropped = true;
}

/* Deletes one replica of a dropped keyspace. False: there is none. */
static bool sweep(struct worker *w)
{
    const struct evidence drop = {.kind = EVIDENCE_DROP};
    struct descriptor d;
    bool is_left = false;
    for (uint32_t cursor = 0, id; store_group_next(w->store, &cursor, &id);) {
        if (!stored_descriptor(w, id, &d) || !keyspaces_is_gone(w, d.keyspace)) continue;
        struct group *g = worker_group(w, id);
        is_left = true;
        if ((g != NULL && g->installing) || transfer_is_inbound(w, id)) continue; /* its disk work ends first */
        if (rollback_protects(w, range_of(&d))) continue;
        if (replica_next(worker_life(w, id), &drop).state != REPLICA_TOMBSTONE) continue;
        if (g != NULL) worker_remove_group(w, g);
        map_forget(w);
        leave_begin(w, &d);
        break;
    }
    return is_left;
}

void leave_tick(struct worker *w, uint64_t now_ns)
{
    struct reshape_state *s = w->reshape;
    if (w->poisoned) return;
    if (s->may_hold_dropped && s->leaving == NULL && !w->stopping) s->may_hold_dropped = sweep(w);
    bool is_due = now_ns >= s->reviewed_ns + KV_MS(REVIEW_MS);
    if (!is_due && (!w->is_beat || store_damage(w->store) == NULL)) return;
    if (is_due) s->reviewed_ns = now_ns;
    for (uint32_t cursor = 0, id; store_group_next(w->store, &cursor, &id);)
        if (id != STORE_GROUP_AP && (is_due || worker_group(w, id) == NULL)) review(w, id, is_due);
}
