#include "server/replica/group/log_retention.h"

#include "server/cluster/nodes.h"
#include "server/replica/group/group.h"

static bool is_needed_by_transfer(struct worker *w, uint64_t segment)
{
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &v);) {
        const struct group *g = v;
        uint64_t floor = w->hooks->log_floor(g);
        if (floor != UINT64_MAX && log_index_in(store_log(w->store), g->id, segment) > floor) return true;
    }
    return false;
}

static void segment_release(struct worker *w, uint64_t segment)
{
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &v);) {
        struct group *g = v;
        uint64_t index = log_index_in(store_log(w->store), g->id, segment);
        if (index != 0 && index <= g->checkpointed) group_release_log(g, index);
    }
}

void log_retention_apply(struct worker *w)
{
    const struct log *l = store_log(w->store);
    uint64_t keep = nodes_are_one(w) ? 0 : w->config->raft_log_keep;
    uint64_t transfer_keep = keep + LOG_TRANSFER_SEGMENTS * w->config->storage_segment_max;
    bool is_full = store_is_full(w->store);
    for (uint64_t segment = 0; log_live_next(l, &segment);) {
        uint64_t live = log_bytes_live(l), newer = segment;
        if (live <= keep && !(is_full && log_live_next(l, &newer))) return;
        /* Segments leave in order, so releasing later ones would free nothing. */
        if (!is_full && live <= transfer_keep && is_needed_by_transfer(w, segment)) return;
        segment_release(w, segment);
    }
}
