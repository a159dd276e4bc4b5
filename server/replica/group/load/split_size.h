#ifndef SERVER_GROUP_LOAD_SPLIT_SIZE_H
#define SERVER_GROUP_LOAD_SPLIT_SIZE_H
#include "server/core/config.h"

/* The sizes above which a partition is split, unless coordinator.split.bytes names one. */
constexpr uint64_t SPLIT_BYTES = UINT64_C(4) << 30;
/* If every node holds the partition, a split moves no data, and transactions across its halves need two phases for
 * good. It only bounds the size of a snapshot. */
constexpr uint64_t SPLIT_BYTES_ON_ALL_NODES = UINT64_C(32) << 30;

static inline uint64_t split_size_bytes(const struct config *c)
{
    return c->coordinator_split_bytes != 0 ? c->coordinator_split_bytes : SPLIT_BYTES;
}

static inline uint64_t split_size_bytes_on_all_nodes(const struct config *c)
{
    return c->coordinator_split_bytes != 0 ? c->coordinator_split_bytes : SPLIT_BYTES_ON_ALL_NODES;
}
#endif
