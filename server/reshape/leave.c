#include "server/reshape/leave.h"

#include <stdlib.h>

#include "server/cluster/map.h"
#include "server/reshape/heirs.h"
#include "server/reshape/state.h"
#include "server/snapshot/transfer.h"

struct leaving {
    struct leaving *next;
    struct worker *w;
    struct store_destroy destroy;
    struct kv_key from, to;
};

bool leave_is_due(const struct descriptor *d, raft_id replica)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].id == replica) return false;
    return replica < d->replica_next;
}

void leave_group(struct group *g)
{
    if (g->is_gone || g->dead) return;
    JOURNAL(g->w->journal, raft, INFO, "replica-leaves", "group=%u replica=%u", g->id, g->replica);
    g->is_gone = true;
    group_touch(g);
}

void leave_described(struct group *g, const struct descriptor *d)
{
    if (leave_is_due(d, g->replica)) leave_group(g);
}

static void destroyed(struct store_destroy *d, enum kv_err err)
{
    struct leaving *l = container_of(d, struct leaving, destroy);
    if (err == KV_OK) JOURNAL(l->w->journal, store, INFO, "replica-left", "group=%u", d->group);
    struct leaving **link = &l->w->reshape->leaving;
    while (*link != l) link = &(*link)->next;
    *link = l->next;
    free(l);
}

/* Short of memory it stays until the next start, after which it is told again. */
void leave_begin(struct worker *w, const struct descriptor *d)
{
    struct leaving *l = calloc(1, sizeof *l);
    if (l == NULL) return;
    l->w = w;
    l->from = d->from;
    l->to = d->to;
    l->destroy = (struct store_destroy){
        .done = destroyed, .group = d->id, .range = {kv_key_slice(&l->from), kv_key_slice(&l->to)}};
    l->next = w->reshape->leaving;
    w->reshape->leaving = l;
    store_group_destroy(w->store, &l->destroy);
}

raft_id leave_find_damaged(struct worker *w, uint32_t group, struct descriptor *own)
{
    struct store_group sg;
    if (store_damage(w->store) == NULL || !store_group_get(w->store, group, &sg)) return 0;
    if (sg.state == CHECKPOINT_GROUP_TOMBSTONE || !sg.log.damaged) return 0;
    if (worker_group(w, group) != NULL || transfer_is_inbound(w, group)) return 0;
    return descriptor_decode(sg.descriptor, own) == KV_OK ? sg.replica : 0;
}

void leave_tick(struct worker *w)
{
    if (!w->is_beat || w->poisoned || store_damage(w->store) == NULL) return;
    for (uint32_t cursor = 0, id; store_group_next(w->store, &cursor, &id);) {
        const struct partition *p = map_get(w, id);
        struct store_group sg;
        struct descriptor own;
        if (p == NULL || p->told == NULL || !store_group_get(w->store, id, &sg)) continue;
        if (leave_is_due(p->told, sg.replica) && leave_find_damaged(w, id, &own) != 0 && !heirs_need(w, &own))
            leave_begin(w, &own);
    }
}

void leave_drop(struct worker *w)
{
    while (w->reshape->leaving != NULL) {
        struct leaving *l = w->reshape->leaving;
        w->reshape->leaving = l->next;
        free(l);
    }
}
