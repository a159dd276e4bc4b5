#ifndef SERVER_LEAVE_H
#define SERVER_LEAVE_H
#include "server/group/group.h"

/* Replicas that are no members of their group any more. They learn so from their leader, which tells all nodes of
 * each descriptor, or from whoever they ask for a vote, and not from the entry that removes them: see
 * group_descriptor_is_durable(). Ids are never reused and a configuration is applied only when committed, so an id
 * below `replica_next` that a descriptor does not hold will never be a member again (R4). Then the rows of its range
 * go from this node, and a tombstone stays. */
bool leave_is_due(const struct descriptor *d, raft_id replica);
void leave_group(struct group *g); /* at the end of this turn */
void leave_described(struct group *g, const struct descriptor *d); /* if that descriptor is without it */
void leave_begin(struct worker *w, const struct descriptor *d); /* its group has been closed */
/* The damaged replica of a group, if it is closed and no snapshot is about to replace it; 0: none. */
raft_id leave_find_damaged(struct worker *w, uint32_t group, struct descriptor *own);
/* Ends damaged replicas that the map shows as removed. They are not open, so they hear it in no other way. */
void leave_tick(struct worker *w);
void leave_drop(struct worker *w); /* the store is closed: frees what it never answered */
#endif
