#ifndef SERVER_LEAVE_H
#define SERVER_LEAVE_H
#include "server/replica/group/group.h"

/* Carries out the steps by which replicas end (cluster/life.h). A removed replica learns of that from its leader's
 * announcement, from an ownership row or from whoever it asks for a vote, and not from the entry that removes it: see
 * group_descriptor_is_durable(). Then the rows of its range go from this node, and a tombstone stays. */
void leave_learn(struct worker *w, uint32_t partition, const struct evidence *e);
void leave_described(struct group *g, const struct descriptor *d); /* group_hooks.described */
void leave_group(struct group *g);                                 /* its removal is committed */
void leave_begin(struct worker *w, const struct descriptor *d);    /* its group has been closed */
/* Goes through what the map and the list of keyspaces hold against the replicas here. A learner or a damaged replica
 * asks nobody for a vote, and a voter's former peers may have left. */
void leave_tick(struct worker *w, uint64_t now_ns);
void leave_look_again(struct worker *w); /* a keyspace may have been dropped, or a group of one opened */
void leave_drop(struct worker *w);       /* the store is closed: frees what it never answered */

/* Replicas of a partition that was absorbed on other nodes. */
bool absorbed_is_proven(const struct descriptor *by, uint32_t group, struct kv_slice first_key, uint32_t range_epoch);
bool absorbed_tell(struct worker *w, uint32_t node, uint32_t group); /* true: it was absorbed here; `node` is told */
/* A snapshot of that range would evict it, although its left side stays and has yet to take its rows. */
bool absorbed_is_needed(const struct group *g, struct kv_range evicted);
bool absorbed_tick(struct group *g, uint64_t now_ns); /* true: the replica has ended */
#endif
