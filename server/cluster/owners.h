#ifndef SERVER_CLUSTER_OWNERS_H
#define SERVER_CLUSTER_OWNERS_H
#include "server/cluster/verdict.h"
#include "server/core/node.h"

/* The replicas of a partition, as this node sees its links and the list of nodes. */

bool owners_is_linked(const struct worker *w, uint32_t node); /* it is this node, or connected to it */
/* A replica that nothing here speaks against is taken for whole. Those of removed nodes are lost. */
struct roster owners_roster(const struct worker *w, const struct descriptor *d);
struct verdict owners_verdict(const struct worker *w, const struct descriptor *d);
/* A node that came back empty still has its voters in the descriptor, until a leader gives them successors. For a
 * partition without a leader, this marks them as lost. */
void owners_discount_emptied(const struct worker *w, const struct descriptor *d, struct roster *r);
/* Its node runs on another directory than it was given to. That alone proves no loss: damage changes a birthmark. */
bool owners_has_other_directory(const struct worker *w, const struct descriptor_replica *r);
/* Returns how many followers each partition of a keyspace has on connected nodes, at the least. WAIT can count so
 * many, so INFO lists no more replicas. */
uint32_t owners_followers(const struct worker *w, uint32_t keyspace);
/* The node is connected, and its disk takes rows. */
bool owners_takes_copy(const struct worker *w, uint32_t node);
#endif
