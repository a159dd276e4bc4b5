#ifndef SERVER_FOUNDING_H
#define SERVER_FOUNDING_H
#include "server/core/node.h"

/* The first start of a cluster, or of a node alone: partition 0 and those of keyspace `default`, of which each node makes its own
 * replicas, and each of its workers its share. Those that are there already stay as they are. */
void founding_begin(struct worker *w);
/* The replica that this node has of it from the start is another worker's, which has not told of any of it yet: it is neither born here again nor lost. */
bool founding_is_beside(const struct worker *w, uint32_t partition);
#endif
