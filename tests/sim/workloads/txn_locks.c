#include "tests/sim/workloads/txn_locks.h"

#include "server/group/group.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/cluster_impl.h"

static uint32_t worker_lock_rows(const struct worker *w, uint32_t keyspace)
{
    uint32_t count = 0, cursor = 0;
    uint64_t id;
    void *value;
    while (kv_map_next(&w->groups, &cursor, &id, &value)) {
        const struct group *g = value;
        if (g->descriptor.keyspace != keyspace || !group_leads(g)) continue;
        struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
        struct store_iterator rows;
        store_iterator_open(&rows, w->store, STORE_LOCKS, range, STORE_ASCENDING);
        for (struct store_row row; store_iterator_next(&rows, &row) == KV_OK;) count++;
        store_iterator_close(&rows);
    }
    return count;
}

uint32_t cluster_lock_rows(struct cluster *c, uint32_t keyspace)
{
    uint32_t count = 0;
    for (uint32_t node = 1; node <= cluster_size(c); node++)
        for (uint32_t k = 0; k < cluster_workers(c) && cluster_up(c, node); k++)
            count += worker_lock_rows(node_of(c, node)->desks[k].worker, keyspace);
    return count;
}
