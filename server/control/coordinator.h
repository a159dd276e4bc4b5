#ifndef SERVER_COORDINATOR_H
#define SERVER_COORDINATOR_H
#include "server/core/node.h"

/* Who leads partition 0 looks, once a second, whether replicas and leaders are where they should be (placement.h), and whether
 * partitions are too large, too hot or too cold (shaping.h), and opens a job (jobs.h) for each move, split and merge that is lacking;
 * who is preferred as leader is asked for at once (KVLEAD). It keeps no state of its own: what is under way
 * stands in jobs and descriptors, so its successor goes on where it stopped, and without one nothing but changes of placement waits. Each look asks for a few
 * changes and the next plans anew, so nodes end up within its slack of each other, not always level. Where hardly anything is served, moves follow each
 * other at once; under load they take a second each, of which those who write and read feel little.
 * `master` is the node that Sentinel names (gather.h), or 0. */
void coordinator_tick(struct worker *w, uint32_t master, uint64_t now_ns);
void coordinator_free(struct worker *w);
/* How many replicas each partition of the keyspace is to have: as declared, else `cluster.replicas`, nodes permitting. */
uint32_t coordinator_replicas(const struct worker *w, uint32_t keyspace);
/* Tells whether the storage nodes do not outnumber the replicas of the keyspace. */
bool coordinator_is_on_all_nodes(const struct worker *w, uint32_t keyspace);
/* That node is up, has the role, and is in a zone of the keyspace. It may be out of reach, or have a replica. */
struct nodes_entry;
bool coordinator_may_place(const struct worker *w, const struct descriptor *d, const struct nodes_entry *n);
/* It is such a node, and has no replica. */
bool coordinator_is_place(const struct worker *w, const struct descriptor *d, const struct nodes_entry *n);
bool coordinator_has_place(const struct worker *w, const struct descriptor *d); /* some node is */
#endif
