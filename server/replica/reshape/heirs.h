#ifndef SERVER_HEIRS_H
#define SERVER_HEIRS_H
#include "server/replica/group/group.h"

/* Until a split is in a checkpoint, the rows of its child are stored as the parent's. After a crash the child is
 * unborn: it has a log but no range, so no overlap shows that it owns keys. And it may have no other copy.
 *
 * (1) A parent that is replaying its log stays until it has borne the child.
 * (2) A parent that cannot, being damaged, quarantined or on a full disk, stays until the child's leader has announced
 *     a descriptor that does not count on the unborn replica. An unborn replica that nobody announces may be its
 *     child as long as some of its keys have no announced owner.
 * (3) The same holds if log damage, which changes the birthmark, may have erased the child. A parent that merely
 *     missed its split must go, because the child may need this node's vote (birth_receive()).
 * (4) The partitions of a new keyspace are children of partition 0, which holds none of their keys. */

/* Whether a child may need the keys of `d`, or this worker's replica of that partition. Meanwhile no replica may take
 * those keys, and those that hold them may not end. */
bool heirs_need(const struct worker *w, const struct descriptor *d);
/* Ends unborn replicas that nothing will bear, as after a dropped keyspace. Their entries would pin the log. */
void heirs_tick(struct worker *w, uint64_t now_ns);

#endif
