#ifndef SERVER_CLUSTER_OWNERS_H
#define SERVER_CLUSTER_OWNERS_H
#include "server/core/node.h"

/* What the loss of nodes means for the replicas of a partition, as this node sees its links and the list of nodes. */

/* A majority of its voters is connected to this node; in a joint configuration, of both sets. */
bool owners_have_quorum(const struct worker *w, const struct descriptor *d);
/* So many of its voters were removed from the cluster that it can never have a majority again. */
bool owners_lost_quorum(const struct worker *w, const struct descriptor *d);
/* The first voter whose node was not removed; 0: none. */
uint32_t owners_survivor(const struct worker *w, const struct descriptor *d);
/* The replicas on a disconnected node that cannot be moved, and that a forced removal may give up: they belong to AP
 * partitions without a majority, of which another owner is connected. server/quorum/recovery.c restores those. */
uint32_t owners_stranded_on(const struct worker *w, uint32_t node);
#endif
