#include "server/reshape/absorbed.h"

#include "client/base/mutant.h"
#include "server/net/peer_codec.h"
#include "server/reshape/heirs.h"
#include "server/reshape/leave.h"
#include "server/reshape/state.h"

enum { SEARCH_MS = 5000, GRACE_MS = 5000 };

static struct kv_range range_of(const struct descriptor *d)
{
    return (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
}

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

/* A merge takes place on all nodes of a partition. If this was the only one and was then restored from an older copy,
 * the later owner of some keys may have been lost with the directory. */
static bool may_be_only_copy(const struct worker *w, const struct descriptor *own, bool is_orphaned)
{
    for (uint32_t i = 0; i < own->replica_count; i++)
        if (own->replicas[i].node != w->node_id && own->replicas[i].role != DESCRIPTOR_LEARNER) return false;
    return is_orphaned;
}

/* It keeps its rows, but must not serve them beside their later owners. Not while a log here may yet end it. */
static void close_only_copy(struct group *g)
{
    if (!group_leads(g) || !group_has_caught_up(g) || (g->descriptor.frozen_merge != 0 && left_side(g) != NULL)) return;
    group_corrupt(g, "it is a copy from before its partition was merged", g->applied);
}

void absorbed_learn(struct worker *w, uint32_t node, uint32_t group, uint32_t range_epoch, bool is_orphaned)
{
    struct group *g = worker_group(w, group);
    if (g == NULL) { /* no left side can use the rows of a damaged replica */
        struct descriptor own;
        raft_id damaged = leave_find_damaged(w, group, &own);
        if (damaged != 0 && range_epoch > own.range_epoch && !may_be_only_copy(w, &own, is_orphaned) &&
            !heirs_need(w, &own))
            evict(w, &own, damaged, range_epoch);
        return;
    }
    if (g->reshape->gone_ns != 0 || range_epoch <= g->descriptor.range_epoch) return;
    if (may_be_only_copy(w, &g->descriptor, is_orphaned)) {
        close_only_copy(g);
        return;
    }
    JOURNAL(w->journal, raft, INFO, "gone", "group=%u replica=%u node=%u range_epoch=%u", group, g->replica, node,
            range_epoch);
    g->reshape->gone_ns = env_now_ns(w->env);
    g->reshape->gone_epoch = range_epoch;
    store_group_gone(w->store, group); /* the snapshot of any successor may evict it */
    group_touch(g);
}

static void check(struct worker *w, const struct descriptor *own)
{
    struct kv_range range = range_of(own);
    const struct descriptor *owner = map_newest_owner(w, range.from);
    if (owner == NULL || !absorbed_is_proven(owner, own->id, range.from, own->range_epoch)) return;
    absorbed_learn(w, w->node_id, own->id, owner->range_epoch, !map_has_later_owners(w, range, own->range_epoch));
}

void absorbed_search(struct worker *w, uint64_t now_ns)
{
    if (now_ns < w->reshape->searched_ns + KV_MS(SEARCH_MS)) return;
    w->reshape->searched_ns = now_ns;
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&w->map->partitions, &cursor, &id, &v);) {
        const struct partition *p = v;
        if (p->replica != NULL) check(w, p->replica->descriptor);
    }
    struct descriptor own;
    for (uint32_t cursor = 0, group; store_group_next(w->store, &cursor, &group);)
        if (leave_find_damaged(w, group, &own) != 0) check(w, &own);
}

/* The left side takes its rows when it applies the merge. If there is none, nobody needs them. */
bool absorbed_tick(struct group *g, uint64_t now_ns)
{
    if (g->reshape->gone_ns == 0 || now_ns - g->reshape->gone_ns <= KV_MS(GRACE_MS)) return false;
    if (left_side(g) != NULL || heirs_need(g->w, &g->descriptor)) return false;
    evict(g->w, &g->descriptor, g->replica, g->reshape->gone_epoch);
    g->dead = true;
    group_touch(g);
    return true;
}
