#include "server/replica/reshape/heirs.h"

#include "client/base/mutant.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/replica/reshape/state.h"
#include "server/replica/snapshot/transfer.h"

enum { LOOK_MS = 10000 };

static struct kv_range range_of(const struct descriptor *d)
{
    return (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
}

static bool is_touched(const struct descriptor *own, const struct descriptor *d)
{
    return own->id == d->id || kv_range_meets(range_of(own), range_of(d));
}

static bool next_unborn(const struct worker *w, uint32_t *cursor, struct store_group *out)
{
    for (uint32_t id; store_group_next(w->store, cursor, &id);)
        if (store_group_get(w->store, id, out) && out->unborn) return true;
    return false;
}

static bool has_unborn(const struct worker *w)
{
    uint32_t cursor = 0;
    struct store_group child;
    return next_unborn(w, &cursor, &child);
}

/* The partition has removed that replica of this node, or has agreed on its successor. */
static bool is_superseded(const struct worker *w, const struct descriptor *d, raft_id replica)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == w->node_id && d->replicas[i].id > replica) return true;
    return descriptor_excludes(d, replica);
}

static const struct descriptor *announced(const struct worker *w, const struct store_group *child) /* NULL: never */
{
    const struct partition *p = map_get(w, child->log.group);
    return p == NULL ? NULL : map_descriptor(p);
}

/* The map learns of a child from its leader, or from the offer of a late birth (birth_receive()). A child with no copy
 * elsewhere leaves a gap in it. */
static bool have_keys_other_owners(const struct worker *w, const struct descriptor *own, raft_id replica)
{
    const struct descriptor *first = map_newest_owner(w, kv_key_slice(&own->from));
    bool is_unsplit = first != NULL && first->id == own->id && first->range_epoch <= own->range_epoch;
    return is_unsplit ? is_superseded(w, first, replica) : map_has_later_owners(w, range_of(own), own->range_epoch);
}

/* `may_have_forgotten`: damage may have erased a child from the log. */
static bool stuck_parent_stays(const struct worker *w, const struct descriptor *own, raft_id replica,
                               bool may_have_forgotten)
{
    bool bears_keyspaces = own->id == KV_PARTITION_SYSTEM && worker_group(w, own->id) != NULL;
    bool has_unknown_child = may_have_forgotten;
    struct store_group child;
    for (uint32_t cursor = 0; next_unborn(w, &cursor, &child);) {
        const struct descriptor *d = announced(w, &child);
        if (d == NULL) has_unknown_child = true;
        else if ((bears_keyspaces || is_touched(own, d)) && !is_superseded(w, d, child.replica)) return true;
    }
    /* Partition 0 cannot tell a dropped keyspace from one that it has yet to create. */
    return has_unknown_child && (bears_keyspaces || !have_keys_other_owners(w, own, replica));
}

/* A birth is in the log as committed, so the parent gets there without a leader. If it has a merge to replay first,
 * leave.c keeps the right side. */
static bool open_parent_stays(const struct group *g)
{
    const struct worker *w = g->w;
    uint64_t committed = g->replay_to < g->commit_synced ? g->replay_to : g->commit_synced;
    if (!group_is_replaying_to(g, committed) || !has_unborn(w) || MUTANT(parent_ends_before_birth)) return false;
    bool is_stuck = g->is_quarantined || store_is_full(w->store);
    return !is_stuck || stuck_parent_stays(w, &g->descriptor, g->replica, false);
}

static bool parent_stays(const struct worker *w, uint32_t id, const struct descriptor *d)
{
    const struct group *g = worker_group(w, id);
    if (g != NULL) return is_touched(&g->descriptor, d) && open_parent_stays(g);
    struct store_group stored;
    struct descriptor own;
    if (id == STORE_GROUP_AP || !store_group_get(w->store, id, &stored)) return false;
    if (stored.state != CHECKPOINT_GROUP_LIVE || stored.unborn || MUTANT(damaged_parent_ends)) return false;
    if (descriptor_decode(stored.descriptor, &own) != KV_OK || !is_touched(&own, d)) return false;
    bool may_have_forgotten = descriptor_store_of(&own, stored.replica) != peer_birthmark(w->peers, w->node_id);
    return stuck_parent_stays(w, &own, stored.replica, may_have_forgotten);
}

bool heirs_need(const struct worker *w, const struct descriptor *d)
{
    const struct group *catalog = d->keyspace > KV_KEYSPACE_DEFAULT ? worker_group(w, KV_PARTITION_SYSTEM) : NULL;
    if (catalog != NULL && group_is_replaying_to(catalog, catalog->replay_to) && has_unborn(w)) return true;
    for (uint32_t cursor = 0, id; store_group_next(w->store, &cursor, &id);)
        if (parent_stays(w, id, d)) return true;
    return false;
}

/* ---- children without a parent ---- */

/* A replica here has entries from before the start that it has not applied; or it is closed, and may have. */
static bool has_possible_parent(const struct worker *w)
{
    struct store_group sg;
    for (uint32_t cursor = 0, id; store_group_next(w->store, &cursor, &id);) {
        if (id == STORE_GROUP_AP || !store_group_get(w->store, id, &sg)) continue;
        if (sg.state != CHECKPOINT_GROUP_LIVE || sg.unborn) continue;
        const struct group *g = worker_group(w, id);
        if (g == NULL || group_is_replaying_to(g, g->replay_to)) return true;
    }
    return false;
}

static bool have_all_keys_owners(const struct worker *w)
{
    uint32_t count = 0;
    uint64_t directory = 0;
    const struct kv_keyspace *keyspaces = keyspaces_all(w, &count, &directory);
    for (uint32_t i = 0; i < count; i++)
        if (!map_is_whole(w, &keyspaces[i])) return false;
    return directory != 0;
}

/* One that nobody announces was dropped or merged, unless some keys lack an owner: then they may be its own. */
static bool may_be_member(const struct worker *w, const struct store_group *child)
{
    const struct descriptor *d = announced(w, child);
    return d != NULL ? !descriptor_excludes(d, child->replica) : !have_all_keys_owners(w);
}

void heirs_tick(struct worker *w, uint64_t now_ns)
{
    uint64_t last_ns = w->reshape->heirs_ns != 0 ? w->reshape->heirs_ns : w->started_ns;
    if (now_ns < last_ns + KV_MS(LOOK_MS) || w->stopping) return;
    w->reshape->heirs_ns = now_ns;
    w->reshape->has_lasting_unborn = has_unborn(w);
    if (!w->reshape->has_lasting_unborn || has_possible_parent(w)) return;
    struct store_group child;
    for (uint32_t cursor = 0; next_unborn(w, &cursor, &child);) {
        uint32_t id = child.log.group;
        if (transfer_is_inbound(w, id) || may_be_member(w, &child)) continue;
        if (replica_next(worker_life(w, id), &(struct evidence){.kind = EVIDENCE_ORPHAN}).state != REPLICA_TOMBSTONE)
            continue;
        if (store_group_discard(w->store, id) != KV_OK) return;
        JOURNAL(w->journal, store, INFO, "replica-left", "group=%u", id);
    }
}
