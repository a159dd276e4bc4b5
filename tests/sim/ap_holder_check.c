#include <stdio.h>

#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/ownership.h"
#include "tests/sim/cluster_impl.h"

/* The last copy of an AP partition, after every step. When an intact owner stops being one, or its node is removed,
 * another member has an intact copy of the first key, unless the operator has given that up or dropped the keyspace.
 * What a node held when it stopped counts as still there, until its disk is wiped. */

static bool holds(const struct ap_holdings *all, struct kv_slice key)
{
    for (const struct held *h = all->at; h < all->at + all->count; h++)
        if (kv_range_has((struct kv_range){kv_key_slice(&h->from), kv_key_slice(&h->to)}, key)) return true;
    return false;
}

static void holdings_add(struct ap_holdings *all, const struct descriptor *d)
{
    if (all->count < GROUPS_MAX)
        all->at[all->count++] = (struct held){.replica = d->id, .keyspace = d->keyspace, .from = d->from, .to = d->to};
}

/* A learner that was filled copies again under each new descriptor, and keeps its rows meanwhile. */
static bool is_copy(const struct node *n, const struct ap_shard *s)
{
    if (s->self < 0) return false;
    if (ap_sync_has_rows(n->worker->ap, s)) return true;
    return s->members[s->self].is_learner && holds(&n->ap_held, kv_key_slice(&s->descriptor.from));
}

static bool has_changed(struct node *n)
{
    const struct ap *ap = n->worker->ap;
    uint64_t digest = n->worker->started_ns + ap->layout.digest;
    uint32_t cursor = 0;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;)
        digest = digest * 3 + ap_sync_has_rows(ap, s);
    bool is_new = digest != n->ap_held.digest;
    n->ap_held.digest = digest;
    return is_new;
}

static void given_up_see(struct cluster *c, const struct worker *w)
{
    const struct owner_row *row;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != NULL;)
        if (row->is_given_up && !holds(&c->ap_given_up, kv_key_slice(&row->descriptor.from)))
            holdings_add(&c->ap_given_up, &row->descriptor);
}

static bool is_spared(const struct cluster *c, const struct held *h)
{
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        const struct node *n = node_of(c, i);
        if (holds(&n->ap_held, kv_key_slice(&h->from))) return true;
        if (n->worker != NULL && keyspaces_is_gone(n->worker, h->keyspace)) return true;
    }
    return holds(&c->ap_given_up, kv_key_slice(&h->from));
}

/* `before` gets what it held, if that has changed. What it finds lost at a start was lost to a fault. */
static void holdings_see(struct node *n, struct ap_holdings *before)
{
    static struct ap_holdings now;
    const struct worker *w = n->worker;
    uint32_t cursor = 0;
    before->count = now.count = 0;
    if (!n->is_removed && (w == NULL || !w->ap->is_loaded || !has_changed(n))) return;
    for (const struct ap_shard *s; !n->is_removed && (s = ap_layout_next(&w->ap->layout, &cursor)) != NULL;)
        if (is_copy(n, s)) holdings_add(&now, &s->descriptor);
    if (n->is_removed || (n->ap_held.since_ns == w->started_ns && !w->ap->has_lost)) {
        before->count = n->ap_held.count;
        memcpy(before->at, n->ap_held.at, before->count * sizeof *before->at);
    }
    n->ap_held.since_ns = w == NULL ? 0 : w->started_ns;
    n->ap_held.count = now.count;
    memcpy(n->ap_held.at, now.at, now.count * sizeof *now.at);
}

bool ap_holders_check(struct cluster *c, const struct worker *catalog, char *why, size_t why_size)
{
    static struct ap_holdings before[CLUSTER_NODES_MAX + 1];
    if (catalog != NULL) given_up_see(c, catalog);
    for (uint32_t i = 1; i <= c->o.nodes; i++) holdings_see(node_of(c, i), &before[i]);
    for (uint32_t i = 1; i <= c->o.nodes; i++)
        for (const struct held *h = before[i].at; h < before[i].at + before[i].count; h++) {
            if (is_spared(c, h)) continue;
            (void)snprintf(why, why_size, "holders: node %u had the last intact copy of AP partition %u, and %s", i,
                           h->replica, node_of(c, i)->is_removed ? "was removed" : "gave it up");
            return false;
        }
    return true;
}
