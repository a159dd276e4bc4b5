#include "tests/sim/workloads/txn_locks.h"

#include "server/replica/group/group.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/workloads/workload_plugin.h"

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
        if (cluster_up(c, node)) count += worker_lock_rows(cluster_worker(c, node), keyspace);
    return count;
}

uint64_t txn_pause_ns(struct workload_context *x)
{
    const uint64_t period_ns = KV_MS(100);
    uint64_t pause_ns = period_ns - sim_now_ns(x->sim) % period_ns, kind = workload_below(x, 8);
    if (kind == 0) return 1 + workload_below(x, period_ns);
    return kind < 3 ? pause_ns + workload_below(x, KV_MS(4)) : pause_ns;
}
