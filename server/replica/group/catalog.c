#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/nodes.h"
#include "server/cluster/ownership.h"
#include "server/replica/group/group.h"
#include "server/request/access/access.h"

/* Keeps the node's catalog in step with its replica of partition 0. */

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
    if (g != NULL) map_tell(g);
}

void catalog_load(struct worker *w)
{
    keyspaces_load(w);
    enum kv_err err = ownership_load(w);
    if (err == KV_OK) return;
    JOURNAL(w->journal, store, ERROR, "owners-unread", "err=%s", kv_err_name(err));
    unreadable(w, err, "a row of a partition is not what was written");
}
