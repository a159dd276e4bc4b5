#ifndef SIM_TXN_LOCKS_H
#define SIM_TXN_LOCKS_H
#include "tests/sim/cluster.h"

/* The lock rows of a keyspace, over all leaders that are running. Reads the stores, not the lock tables. */
uint32_t cluster_lock_rows(struct cluster *c, uint32_t keyspace);
#endif
