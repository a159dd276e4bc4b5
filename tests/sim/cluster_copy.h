#ifndef SIM_CLUSTER_COPY_H
#define SIM_CLUSTER_COPY_H
#include "tests/sim/cluster.h"

/* A copy of a node's data directory, such as a snapshot of its virtual machine holds. */
struct cluster_copy;
struct cluster_copy *cluster_copy_take(struct cluster *c, uint32_t node); /* between events; the node may be running */
void cluster_copy_restore(struct cluster *c, const struct cluster_copy *copy); /* the node must be down */
void cluster_copy_free(struct cluster_copy *copy);                             /* NULL: nothing */
#endif
