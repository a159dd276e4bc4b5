#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/cluster_impl.h"

/* The memtables of a worker stay within its budget, whatever entries write. It may be passed by one entry, and by
 * what does not wait for memory: the catalog, AP rows on their way into the log, and the ordered index. */
enum { UNCHECKED_BYTES = 512 << 10, OVERRUN_BYTES_MAX = 32 << 20 };

bool memory_check(const struct desk *n, char *why, size_t why_size)
{
    struct store_stats stats;
    store_stats(n->worker->store, &stats);
    uint64_t budget = n->worker->config->storage_memtable / workers_of(n->cluster);
    uint64_t limit = budget + (3 * budget < OVERRUN_BYTES_MAX ? 3 * budget : OVERRUN_BYTES_MAX + budget / 4);
    if (stats.overdraft_bytes_max > limit) limit = stats.overdraft_bytes_max;
    uint64_t held = stats.memtable_bytes + stats.frozen_bytes;
    if (held <= limit + stats.entry_bytes_max + UNCHECKED_BYTES) return true;
    (void)snprintf(why, why_size, "memory: the memtables of node %u hold %" PRIu64 " bytes, with a budget of %" PRIu64,
                   n->id, held, budget);
    return false;
}
