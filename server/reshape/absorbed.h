#ifndef SERVER_RESHAPE_ABSORBED_H
#define SERVER_RESHAPE_ABSORBED_H
#include "server/group/group.h"
#include "server/net/peer.h"

/* A partition keeps its first key until it is absorbed. So another, later owner of that key proves a merge. */
bool absorbed_is_proven(const struct descriptor *by, uint32_t group, struct kv_slice first_key, uint32_t range_epoch);
/* Replicas of a partition that was absorbed on other nodes. A voter learns that from whoever it asks for a vote. But a
 * learner or a damaged replica never asks, and a voter's former peers may have left. So a node also searches its map
 * for such proof. */
void absorbed_search(struct worker *w, uint64_t now_ns);
/* True: the group was absorbed here, and `node` is told. */
bool absorbed_tell(struct worker *w, uint32_t node, uint32_t group);
/* `node` knows that the group was absorbed. `range_epoch` is that of the owner of its first key. `is_orphaned`: some of
 * its keys have no known owner. */
void absorbed_learn(struct worker *w, uint32_t node, uint32_t group, uint32_t range_epoch, bool is_orphaned);
/* A snapshot of that range would evict it, although its left side stays and has yet to take its rows. */
bool absorbed_is_needed(const struct group *g, struct kv_range evicted);
bool absorbed_tick(struct group *g, uint64_t now_ns); /* true: the replica has ended */
#endif
