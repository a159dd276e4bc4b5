#include "server/cluster/owners.h"

#include "client/base/mutant.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"

bool owners_is_linked(const struct worker *w, uint32_t node)
{
    return node == w->node_id || peer_connected(w->peers, node);
}

/* An unknown node may have joined a moment ago. */
static bool was_removed(const struct worker *w, uint32_t node)
{
    const struct nodes_entry *n = nodes_find(w, node);
    return n != NULL && n->state == KV_NODE_REMOVED;
}

bool owners_has_other_directory(const struct worker *w, const struct descriptor_replica *r)
{
    uint64_t birthmark = peer_birthmark(w->peers, r->node);
    return birthmark != 0 && r->store != 0 && birthmark != r->store;
}

uint32_t owners_followers(const struct worker *w, uint32_t keyspace)
{
    uint32_t fewest = UINT32_MAX;
    const struct partition *p;
    keyspace = keyspaces_current_id(w, keyspace);
    for (uint32_t i = 0; (p = map_at(w, i)) != nullptr; i++) {
        const struct descriptor *d = p->keyspace == keyspace ? map_descriptor(p) : nullptr;
        if (d == nullptr || map_has_ended(w, p->id)) continue;
        uint32_t voters = owners_verdict(w, d).whole;
        if (voters < fewest) fewest = voters;
    }
    return fewest == UINT32_MAX || fewest == 0 ? 0 : fewest - 1;
}

bool owners_takes_copy(const struct worker *w, uint32_t node)
{
    return owners_is_linked(w, node) && !peer_is_full(w->peers, node) && !peer_is_stopping(w->peers, node);
}

struct roster owners_roster(const struct worker *w, const struct descriptor *d)
{
    struct roster r = {.count = d->replica_count};
    for (uint32_t i = 0; i < r.count; i++) {
        const struct descriptor_replica *m = &d->replicas[i];
        r.at[i] = (struct roster_member){.id = m->id, .node = m->node, .role = m->role};
    }
    for (uint32_t i = 0; i < r.count; i++) {
        struct roster_member *m = &r.at[i];
        if (roster_has_successor_beside(&r, i) && !MUTANT(replaced_counts_as_whole)) roster_lower(m, STANDING_REPLACED);
        if (!owners_is_linked(w, m->node)) roster_lower(m, STANDING_AWAY);
        if (was_removed(w, m->node)) roster_lower(m, STANDING_LOST);
    }
    return r;
}

struct verdict owners_verdict(const struct worker *w, const struct descriptor *d)
{
    struct roster r = owners_roster(w, d);
    return verdict_of(&r, verdict_copies(keyspaces_find(w, d->keyspace)));
}

static bool is_open_here(const struct worker *w, const struct descriptor *d, const struct descriptor_replica *m)
{
    const struct replica *own = map_replica(w, d->id);
    return own != NULL && own->ops->id(own) == m->id;
}

void owners_discount_emptied(const struct worker *w, const struct descriptor *d, struct roster *r)
{
    for (uint32_t i = 0; i < r->count; i++)
        if (owners_has_other_directory(w, &d->replicas[i]) && !is_open_here(w, d, &d->replicas[i]))
            roster_lower(&r->at[i], STANDING_LOST);
}
