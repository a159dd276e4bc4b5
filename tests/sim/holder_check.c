#include <stdio.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/ownership.h"
#include "tests/sim/cluster_impl.h"

/* Where the copies of each partition are (docs/design/ownership.md), after every step:
 *   listed      the ownership rows name the node of every member, unless they know a newer descriptor
 *   last copy   when a node deletes an intact replica of a CP partition, another one holds its first key, or the
 *               keyspace was dropped. What a node held when it stopped counts as still there. For AP partitions
 *               see ap_holder_check.c */

static struct kv_range range_of(const struct descriptor *d)
{
    return (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
}

/* The replica of partition 0 that has applied all that any ever has; NULL: none runs. */
static const struct group *newest_catalog(struct cluster *c)
{
    const struct group *newest = NULL;
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        const struct worker *w = cluster_worker(c, i);
        const struct group *g = w == NULL ? NULL : worker_group(w, KV_PARTITION_SYSTEM);
        if (g == NULL || g->rowless || g->installing || g->dead || g->applied < c->catalog_applied) continue;
        c->catalog_applied = g->applied;
        newest = g;
    }
    return newest;
}

static bool is_listed(const struct worker *catalog, const struct descriptor *d, uint32_t node)
{
    const struct owner_row *row;
    const struct kv_keyspace *k;
    for (uint32_t cursor = 0; (row = ownership_next(catalog, &cursor)) != NULL;) {
        if (!kv_range_meets(range_of(d), range_of(&row->descriptor))) continue;
        bool is_newer = row->descriptor.range_epoch > d->range_epoch ||
                        (row->descriptor.id == d->id && descriptor_epochs(&row->descriptor) > descriptor_epochs(d));
        if (is_newer || owner_row_lists(row, node)) return true;
    }
    for (uint32_t cursor = 0; (k = ownership_next_unlisted(catalog, node, &cursor)) != NULL;)
        if (k->id == d->keyspace) return true;
    return keyspaces_find(catalog, d->keyspace) == NULL;
}

static bool listed_check(const struct worker *catalog, const struct worker *w, char *why, size_t why_size)
{
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &v);) {
        const struct descriptor *d = &((const struct group *)v)->descriptor;
        for (uint32_t i = 0; i < d->replica_count; i++) {
            if (is_listed(catalog, d, d->replicas[i].node)) continue;
            (void)snprintf(why, why_size, "holders: group %u has a member on node %u, which partition 0 does not list",
                           d->id, d->replicas[i].node);
            return false;
        }
    }
    return true;
}

/* Changes with anything that the checks look at. */
static uint64_t digest_of(const struct worker *w)
{
    uint64_t digest = w->started_ns + 1, id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &v);) {
        const struct group *g = v;
        digest = digest * UINT64_C(0x9e3779b97f4a7c15) + (g->life << 17) + (descriptor_epochs(&g->descriptor) << 1) +
                 g->rowless;
    }
    return digest;
}

static void holdings_see(struct node *n)
{
    const struct worker *w = n->worker;
    bool has_restarted = n->held_since_ns != w->started_ns;
    n->held_since_ns = w->started_ns;
    for (uint32_t id = 0; id < GROUPS_MAX; id++) {
        struct held *h = &n->held[id];
        const struct group *g = worker_group(w, id);
        struct store_group sg;
        if (h->replica != 0 && !has_restarted && (g == NULL || g->replica != h->replica)) {
            bool is_damaged = store_group_get(w->store, id, &sg) && sg.replica == h->replica &&
                              sg.state != CHECKPOINT_GROUP_TOMBSTONE && sg.log.damaged;
            h->is_deleted = !is_damaged && !keyspaces_is_gone(w, h->keyspace) && !keyspaces_is_ap(w, h->keyspace);
        }
        if (h->replica != 0) h->replica = 0; /* leaves untouched pages alone */
        if (g == NULL || g->rowless || h->is_deleted) continue;
        *h = (struct held){g->replica, g->descriptor.keyspace, false, g->descriptor.from, g->descriptor.to};
    }
}

static bool is_held(const struct cluster *c, struct kv_slice key)
{
    for (uint32_t i = 1; i <= c->o.nodes; i++)
        for (const struct held *h = node_of(c, i)->held; h < node_of(c, i)->held + GROUPS_MAX; h++)
            if (h->replica != 0 && kv_range_has((struct kv_range){kv_key_slice(&h->from), kv_key_slice(&h->to)}, key))
                return true;
    return false;
}

static bool last_copy_check(const struct cluster *c, struct node *n, char *why, size_t why_size)
{
    for (uint32_t id = 0; id < GROUPS_MAX; id++) {
        struct held *h = &n->held[id];
        if (!h->is_deleted) continue;
        h->is_deleted = false;
        n->held_digest = 0; /* its successor may be there already */
        if (is_held(c, kv_key_slice(&h->from))) continue;
        (void)snprintf(why, why_size, "holders: node %u has deleted the last intact copy of group %u", n->id, id);
        return false;
    }
    return true;
}

bool holders_check(struct cluster *c, char *why, size_t why_size)
{
    const struct group *catalog = newest_catalog(c);
    bool has_changed = catalog != NULL && catalog->applied != c->catalog_checked;
    if (!ap_holders_check(c, has_changed ? catalog->w : NULL, why, why_size)) return false;
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        struct node *n = node_of(c, i);
        uint64_t digest = n->worker == NULL ? n->held_digest : digest_of(n->worker);
        if (digest == n->held_digest) continue;
        n->held_digest = digest;
        holdings_see(n);
        has_changed = true;
    }
    if (!has_changed) return true;
    c->catalog_checked = catalog == NULL ? 0 : catalog->applied;
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        struct node *n = node_of(c, i);
        if (!last_copy_check(c, n, why, why_size)) return false;
        if (catalog != NULL && n->worker != NULL && !listed_check(catalog->w, n->worker, why, why_size)) return false;
    }
    return true;
}
