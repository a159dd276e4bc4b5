#ifndef SERVER_LEAVE_H
#define SERVER_LEAVE_H
#include "server/group/group.h"

/* Replicas that are no members of their group any more. They learn so from their leader, which tells all nodes of
 * each descriptor, or from whoever they ask for a vote, and not from the entry that removes them: see
 * group_descriptor_is_durable(). Ids are never reused and a configuration is applied only when committed, so an id
 * below `replica_next` that a descriptor does not hold will never be a member again (R4). Then the rows of its range
 * go from this node, and a tombstone stays. */
bool leave_is_due(const struct descriptor *d, raft_id replica);
bool leave_is_inside(const struct descriptor *inner, const struct descriptor *outer); /* its range is */
/* Whether `d` proves that of partition `id`, which keeps its first key until it is absorbed. */
bool leave_was_absorbed(uint32_t id, const struct kv_key *from, uint32_t range_epoch, const struct descriptor *d);
void leave_group(struct group *g); /* at the end of this turn */
/* By a descriptor without it. A replica whose only successor is on another worker of this node stays, though no
 * member, until that has in a checkpoint that it is alone (group_descriptor_is_checkpointed()): losing power before,
 * it would have to ask this one for its vote. */
void leave_described(struct group *g, const struct descriptor *d);
bool leave_waits(const struct worker *w, const struct descriptor *d);
void leave_begin(struct worker *w, const struct descriptor *d); /* its group has been closed */
/* Of a partition, by its leader. A damaged replica is not open, so it hears nothing else: it goes if it is no
 * member, or its partition was absorbed. */
void leave_told(struct worker *w, const struct descriptor *d);
void leave_drop(struct worker *w); /* the store is closed: frees what it never answered */
#endif
