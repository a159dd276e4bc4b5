#include "server/reshape/sweep.h"

#include "server/cluster/keyspaces.h"
#include "server/reshape/state.h"
#include "server/snapshot/transfer.h"

static void destroyed(struct store_destroy *d, enum kv_err err)
{
    struct catalog_sweep *k = container_of(d, struct catalog_sweep, destroy);
    k->destroying = false;
    if (err == KV_OK) JOURNAL(k->w->journal, store, INFO, "partition-dropped", "group=%u", d->group);
}

static void destroy_begin(struct worker *w, uint32_t id, const struct descriptor *d)
{
    struct catalog_sweep *k = &w->reshape->sweep;
    struct group *g = worker_group(w, id);
    if (g != NULL) worker_remove_group(w, g);
    map_forget(w);
    k->w = w;
    k->from = d->from;
    k->to = d->to;
    k->destroy = (struct store_destroy){.done = destroyed, .group = id, .range = {kv_key_slice(&k->from), kv_key_slice(&k->to)}};
    k->destroying = true;
    store_group_destroy(w->store, &k->destroy);
}

void keyspaces_look_again(struct worker *w)
{
    w->reshape->sweep.unswept = true;
}

void keyspaces_tick(struct worker *w)
{
    struct catalog_sweep *k = &w->reshape->sweep;
    if (!k->unswept || k->destroying || w->poisoned || w->stopping) return;
    uint32_t cursor = 0, id;
    bool left = false;
    while (store_group_next(w->store, &cursor, &id)) {
        struct store_group sg;
        struct descriptor d;
        if (!store_group_get(w->store, id, &sg) || sg.state == CHECKPOINT_GROUP_TOMBSTONE) continue;
        if (descriptor_decode(sg.descriptor, &d) != KV_OK || !keyspaces_is_gone(w, d.keyspace)) continue;
        const struct group *g = worker_group(w, id);
        if ((g != NULL && g->installing) || transfer_is_inbound(w, id)) { /* its disk work ends first */
            left = true;
            continue;
        }
        destroy_begin(w, id, &d);
        return;
    }
    k->unswept = left;
}
