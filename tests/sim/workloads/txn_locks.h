#ifndef SIM_TXN_LOCKS_H
#define SIM_TXN_LOCKS_H
#include "tests/sim/cluster.h"

/* The lock rows of a keyspace, over all leaders that are running. Reads the stores, not the lock tables. */
uint32_t cluster_lock_rows(struct cluster *c, uint32_t keyspace);

/* A pause that mostly ends at a moment common to all clients, or just after it: they meet in batches, or join late. */
struct workload_context;
uint64_t txn_pause_ns(struct workload_context *x);
#endif
