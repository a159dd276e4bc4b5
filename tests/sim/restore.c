#include <assert.h>
#include <stdlib.h>

#include "raft/internal.h"
#include "tests/sim/cluster_copy.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/swarm_impl.h"

/* The fault `restore`. A node's directory is copied beforehand. A strike kills that node, which restarts from the copy.
 *
 * An entry that only a bare majority holds is lost if one of them forgets it, whatever the others do. So the copy is
 * put back only if, at the restart, every other replica has synced all that the node forgets. Until it has that again
 * the node counts as struck (atlas.c). tests/unit/sim/test_restored.c covers the case in which entries are lost.
 *
 * With an odd seed the copy is one of files, which the node notices. It is put back whatever the others hold. */
struct restore {
    struct cluster_copy *copy;
    uint32_t node;
    bool is_of_files;
    enum { RESTORE_NONE, RESTORE_COPIED, RESTORE_KILLED, RESTORE_BEHIND } step;
    struct raft_position {
        uint64_t last, term; /* last 0: the node had no replica */
    } had[GROUPS_MAX];       /* when it was killed */
    struct raft_position copied[GROUPS_MAX];
};

static void note_positions(const struct cluster *c, uint32_t node, struct raft_position out[GROUPS_MAX])
{
    memset(out, 0, GROUPS_MAX * sizeof *out);
    const struct worker *w = cluster_worker(c, node);
    for (uint32_t id = 0; id < GROUPS_MAX; id++) {
        const struct group *g = worker_group(w, id);
        struct store_group sg;
        if (g != NULL && g->raft->owed_index != 0) /* it gave up its log for a snapshot, and votes by that */
            out[id] = (struct raft_position){g->raft->owed_index, g->raft->term};
        else if (g != NULL) out[id] = (struct raft_position){g->raft->log.last, g->raft->term};
        else if (store_group_get(w->store, id, &sg) && sg.unborn)
            out[id] = (struct raft_position){sg.log.last, sg.log.term};
    }
}

/* Whether the replicas on the node (`own`), or all the others, have synced what the node had. A partition of which no
 * replica runs may have ended, or all its other nodes may be down. */
static bool have_synced(const struct restore *r, const struct cluster *c, bool own)
{
    for (uint32_t id = 0; id < GROUPS_MAX; id++) {
        if (r->had[id].last == 0) continue;
        const struct descriptor *d = descriptor_newest(c, id);
        if (d == NULL && !own) return false;
        for (uint32_t i = 0; d != NULL && i < d->replica_count; i++) {
            if ((d->replicas[i].node == r->node) != own) continue;
            const struct group *g = replica_at(c, d->replicas[i].node, id, d->replicas[i].id);
            if (g == NULL || g->applied < r->had[id].last || g->raft->durable < r->had[id].last ||
                g->raft->durable_term < r->had[id].term)
                return false;
        }
    }
    return true;
}

void swarm_restore_prepare(struct swarm *w, uint32_t node)
{
    char why[128];
    if (w->restore == NULL) w->restore = calloc(1, sizeof *w->restore);
    struct restore *r = w->restore;
    assert(r != NULL);
    if (r->step == RESTORE_NONE && cluster_up(w->cluster, node) && cluster_is_member(w->cluster, node) &&
        !w->tainted[node] && !w->struck[node] && cluster_replicas(w->cluster, 1) >= 3 &&
        cluster_replicas(w->cluster, KV_PARTITION_SYSTEM) >= 3 && cluster_whole(w->cluster, true, why, sizeof why)) {
        cluster_copy_free(r->copy);
        *r = (struct restore){.copy = cluster_copy_take(w->cluster, node), .node = node, .step = RESTORE_COPIED};
        note_positions(w->cluster, node, r->copied);
    }
}

uint32_t swarm_restore_strike(struct swarm *w)
{
    struct restore *r = w->restore;
    if (r == NULL || r->step != RESTORE_COPIED || !cluster_up(w->cluster, r->node) ||
        !cluster_is_member(w->cluster, r->node))
        return 0;
    note_positions(w->cluster, r->node, r->had);
    bool is_copy_outdated = memcmp(r->had, r->copied, sizeof r->had) != 0;
    if (!is_copy_outdated || !swarm_may_lose(w, r->node)) return 0;
    r->step = RESTORE_KILLED;
    r->is_of_files = w->o.seed % 2 == 1;
    return r->node;
}

void swarm_restore_at_start(struct swarm *w, uint32_t node)
{
    struct restore *r = w->restore;
    if (r == NULL || r->node != node || r->step != RESTORE_KILLED) return;
    r->step = r->is_of_files || have_synced(r, w->cluster, false) ? RESTORE_BEHIND : RESTORE_COPIED;
    if (r->step == RESTORE_BEHIND)
        (r->is_of_files ? cluster_copy_restore_files : cluster_copy_restore)(w->cluster, r->copy);
}

bool swarm_restore_is_over(struct swarm *w)
{
    struct restore *r = w->restore;
    if (r != NULL && r->step == RESTORE_BEHIND && have_synced(r, w->cluster, true)) r->step = RESTORE_NONE;
    return r == NULL || r->step == RESTORE_NONE || r->step == RESTORE_COPIED;
}

void swarm_restore_free(struct swarm *w)
{
    if (w->restore != NULL) cluster_copy_free(w->restore->copy);
    free(w->restore);
}
