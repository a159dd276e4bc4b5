#include <inttypes.h>
#include <stdio.h>

#include "server/protocol/gateway/host.h"
#include "tests/sim/cluster_impl.h"

/* The memtables of a node stay within its budget, whatever entries write. It may be passed by one entry, and by
 * what does not wait for memory: the catalog, AP rows on their way into the log, and the ordered index. */
enum { UNCHECKED_BYTES = 512 << 10, OVERRUN_BYTES_MAX = 32 << 20 };

bool memory_check(const struct node *n, char *why, size_t why_size)
{
    struct store_stats stats;
    store_stats(n->worker->store, &stats);
    uint64_t budget = n->worker->config->storage_memtable;
    uint64_t limit = budget + (3 * budget < OVERRUN_BYTES_MAX ? 3 * budget : OVERRUN_BYTES_MAX + budget / 4);
    if (stats.overdraft_bytes_max > limit) limit = stats.overdraft_bytes_max;
    uint64_t held = stats.memtable_bytes + stats.frozen_bytes;
    if (held <= limit + stats.entry_bytes_max + UNCHECKED_BYTES) return true;
    (void)snprintf(why, why_size, "memory: the memtables of node %u hold %" PRIu64 " bytes, with a budget of %" PRIu64,
                   n->id, held, budget);
    return false;
}

/* The accounts add up, cover what the connections hold, and stay within limit.client_memory. The checkers of the
 * histories find a transaction that was refused and yet applied. */
bool client_memory_check(const struct node *n, char *why, size_t why_size)
{
    const struct budget *b = &n->worker->budget;
    uint64_t used = 0, pinned = 0;
    kv_list_each(at, &b->accounts)
    {
        const struct budget_account *a = container_of(at, struct budget_account, in_budget);
        used += a->bytes;
        pinned += a->is_pinned ? a->bytes : 0;
    }
    const char *fault = NULL;
    if (used != b->used_bytes || pinned != b->pinned_bytes) fault = "its accounts do not add up";
    else if (used > b->limit_bytes && used > pinned) fault = "it is over the limit";
    else if (!host_is_charged(n->worker->host)) fault = "a connection is charged wrongly";
    if (fault == NULL) return true;
    (void)snprintf(why, why_size, "client memory of node %u: %s (%" PRIu64 " of %" PRIu64 " bytes)", n->id, fault, used,
                   b->limit_bytes);
    return false;
}

void cluster_restore_client_memory(struct cluster *c)
{
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        struct node *n = node_of(c, i);
        n->config.client_memory = 0;
        if (n->worker != NULL) n->worker->budget.limit_bytes = budget_limit(&n->config);
    }
}
