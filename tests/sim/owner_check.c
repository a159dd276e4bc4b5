#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/commands/collection/element_key.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/cluster_impl.h"

/* Every stored row has an owner, on every node:
 *   range   a replicated row lies in the range of a replica in that store, be it open or damaged
 *   head    an element belongs to a key that has a collection's head, expired or not, or a lock
 * It shares no code with the scrub, which mends what breaks these rules. */

struct holdings {
    struct kv_buf ranges; /* struct holding each */
    bool is_installing;   /* the range of the snapshot is not known here */
};
struct holding {
    struct kv_key from, to;
};

static struct holdings holdings_of(const struct store *s)
{
    struct holdings all = {0};
    uint32_t cursor = 0, id;
    while (store_group_next(s, &cursor, &id)) {
        struct store_group sg;
        struct descriptor d;
        if (id == STORE_GROUP_AP || !store_group_get(s, id, &sg) || descriptor_decode(sg.descriptor, &d) != KV_OK)
            continue;
        all.is_installing |= sg.state == CHECKPOINT_GROUP_INSTALLING;
        kv_buf_append(&all.ranges, &(struct holding){d.from, d.to}, sizeof(struct holding));
    }
    assert(!all.ranges.failed);
    return all;
}

static bool is_held(const struct holdings *all, struct kv_slice key)
{
    const struct holding *h = (const void *)all->ranges.data;
    for (size_t i = 0; i < all->ranges.size / sizeof *h; i++)
        if (kv_range_has((struct kv_range){kv_key_slice(&h[i].from), kv_key_slice(&h[i].to)}, key)) return true;
    return false;
}

uint64_t owner_count_strays(const struct worker *w)
{
    struct holdings all = holdings_of(w->store);
    uint64_t strays = 0;
    for (int k = 0; k < STORE_REPLICATED_CLASSES && !all.is_installing; k++) {
        struct store_iterator it;
        if (k == STORE_DEDUP) continue; /* it has no iterator */
        store_iterator_open(&it, w->store, (enum store_class)k, (struct kv_range){0}, STORE_ASCENDING);
        for (struct store_row row; store_iterator_next(&it, &row) == KV_OK;) strays += !is_held(&all, row.key);
        store_iterator_close(&it);
    }
    kv_buf_free(&all.ranges);
    return strays;
}

static uint64_t orphans_of(const struct group *g)
{
    static const enum store_class classes[] = {STORE_LOCKS, STORE_DATA, STORE_ELEMENTS};
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct kv_map owners;
    uint64_t orphans = 0;
    kv_map_init(&owners);
    for (size_t i = 0; i < sizeof classes / sizeof classes[0]; i++) {
        struct store_iterator it;
        store_iterator_open(&it, g->w->store, classes[i], range, STORE_ASCENDING);
        for (struct store_row row; store_iterator_next(&it, &row) == KV_OK;) {
            struct element_key prefix;
            struct value v;
            if (classes[i] == STORE_ELEMENTS) {
                size_t size = element_prefix_size(g->rule.kind);
                orphans +=
                    row.key.size < size || kv_map_get(&owners, kv_hash64(kv_slice(row.key.data, size), 0)) == NULL;
            } else if (classes[i] == STORE_LOCKS || value_read(row.key, row.value, &v) != KV_OK ||
                       value_may_have_elements(&v)) {
                element_prefix(g->rule.kind, row.key, &prefix);
                if (!kv_map_put(&owners, kv_hash64(element_key_slice(&prefix), 0), &owners)) abort();
            }
        }
        store_iterator_close(&it);
    }
    kv_map_free(&owners);
    return orphans;
}

uint64_t owner_count_orphans(const struct worker *w)
{
    uint32_t cursor = 0;
    uint64_t id, orphans = 0;
    for (void *v; kv_map_next(&w->groups, &cursor, &id, &v);) {
        const struct group *g = v;
        if (!g->installing && !g->rowless) orphans += orphans_of(g);
    }
    return orphans;
}

/* DBSIZE answers from a tally that the store calls exact, whatever splits, merges and snapshots came before. */
static bool tally_is_true(const struct group *g)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct store_iterator it;
    uint64_t keys;
    if (g->installing || g->rowless || !store_count_at_once(g->w->store, g->id, range, g->clock_ms, &keys)) return true;
    store_iterator_open(&it, g->w->store, STORE_DATA, range, STORE_ASCENDING);
    for (struct store_row row; store_iterator_next(&it, &row) == KV_OK;) {
        struct value v;
        value_peek(row.value, &v);
        keys -= (v.flags & VALUE_FLAG_PLACEHOLDER) == 0 && (v.expire_ms == 0 || v.expire_ms > g->clock_ms);
    }
    store_iterator_close(&it);
    return keys == 0;
}

static bool check_tallies(const struct node *d, char *why, size_t why_size)
{
    uint32_t cursor = 0;
    uint64_t id;
    for (void *g; kv_map_next(&d->worker->groups, &cursor, &id, &g);) {
        if (tally_is_true(g)) continue;
        (void)snprintf(why, why_size, "node %u miscounts the keys of partition %llu", d->id, (unsigned long long)id);
        return false;
    }
    return true;
}

bool owner_check_rows(const struct cluster *c, char *why, size_t why_size)
{
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        const struct node *d = node_of(c, i);
        if (d->worker == NULL || !cluster_is_member(c, d->id)) continue;
        if (!check_tallies(d, why, why_size)) return false;
        uint64_t strays = owner_count_strays(d->worker);
        uint64_t orphans = owner_count_orphans(d->worker);
        if (strays == 0 && orphans == 0) continue;
        (void)snprintf(why, why_size, "node %u holds %llu rows outside its replicas, and %llu elements without a head",
                       d->id, (unsigned long long)strays, (unsigned long long)orphans);
        return false;
    }
    return true;
}
