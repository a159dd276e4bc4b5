#include <stdlib.h>

#include "server/access/access.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/nodes.h"
#include "server/group/group.h"
#include "server/snapshot/transfer.h"

/* Keeps the node's catalog in step with its replica of partition 0, and destroys the replicas of dropped keyspaces. */

static void unreadable(struct worker *w, enum kv_err err, const char *what)
{
    struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    if (err == KV_NO_SPACE || err == KV_NO_MEMORY) abort(); /* out of memory: nothing would be right from here on */
    if (g != NULL && !w->poisoned) group_corrupt(g, what, g->applied);
}

void keyspaces_load(struct worker *w)
{
    struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    enum kv_err err = nodes_load(w);
    if (err != KV_OK) {
        JOURNAL(w->journal, store, ERROR, "nodes-unread", "err=%s", kv_err_name(err));
        unreadable(w, err, "a row of a node is not what was written");
    }
    err = access_load(w);
    if (err != KV_OK) {
        JOURNAL(w->journal, store, ERROR, "access-unread", "err=%s", kv_err_name(err));
        unreadable(w, err, "the row of the users is not what was written");
    }
    err = keyspaces_read(w, g != NULL && g->applied > 0);
    if (err != KV_OK) {
        JOURNAL(w->journal, store, ERROR, "keyspaces-unread", "err=%s", kv_err_name(err));
        unreadable(w, err, "a row of a keyspace is not what was written");
        return;
    }
    if (g == NULL) return;
    if (w->siblings != NULL) keyspaces_tell(w, w->node_id);
    map_tell(g);
}

/* ---- what is left of dropped ones ---- */

static void destroyed(struct store_destroy *d, enum kv_err err)
{
    struct catalog_sweep *k = container_of(d, struct catalog_sweep, destroy);
    k->destroying = false;
    if (err == KV_OK)
        JOURNAL(k->w->journal, store, INFO, "partition-dropped", "group=%u", d->group);
    seats_tell_gone(k->w, d->group);
}

static void destroy_begin(struct worker *w, uint32_t id, const struct descriptor *d)
{
    struct catalog_sweep *k = &w->replicas->sweep;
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
    w->replicas->sweep.unswept = true;
}

void keyspaces_tick(struct worker *w)
{
    struct catalog_sweep *k = &w->replicas->sweep;
    if (!k->unswept || k->destroying || w->poisoned || w->stopping) return;
    uint32_t cursor = 0, id;
    bool left = false;
    while (store_group_next(w->store, &cursor, &id)) {
        struct store_group sg;
        struct descriptor d;
        if (!store_group_get(w->store, id, &sg) || sg.state == CHECKPOINT_GROUP_TOMBSTONE) continue;
        if (descriptor_decode(sg.descriptor, &d) != KV_OK || !keyspaces_is_gone(w, d.keyspace)) continue;
        const struct group *g = worker_group(w, id);
        if ((g != NULL && g->installing) || transfer_is_inbound(w, id)) { /* it runs to its end first */
            left = true;
            continue;
        }
        destroy_begin(w, id, &d);
        return;
    }
    k->unswept = left;
}
