#ifndef SERVER_PLACE_H
#define SERVER_PLACE_H
#include "server/replica/group/group.h"

/* Where the partitions of a new keyspace begin. If the nodes that hold partition 0 have the role storage and are as
 * many as its replicas, they are born there, by the entry itself (birth.h). Else partition 0's leader chooses among all
 * nodes with that role, as it proposes the entry (R7), and has the nodes make their replicas: each is told what is its
 * own until its ownership row says that it has begun (cluster/ownership.h). The keyspace's row says which nodes were
 * chosen, and the birthmarks of their directories, so that none which lost its disk since begins one anew (R4).
 * A partition is only ever told with its first members. If their number is not known, nobody is told. */

/* Writes into `out` what is to stand in the entry instead of KSCREATE's description, or leaves it empty: as it is.
 * False: there is nobody to choose. */
bool place_choose(struct group *g, struct kv_slice wanted, struct kv_buf *out);
/* The same for KSALTER's, which may leave open how many replicas: as many as the coordinator sees to now (R7).
 * For `default` it also logs the number that a cancellation restores. */
bool place_count(struct group *g, struct kv_slice wanted, struct kv_buf *out);
/* Offers the descriptor of a new partition to its first members, so that they start their replicas. */
void place_offer(struct worker *w, const struct descriptor *d);
void place_tick(struct worker *w, uint64_t now_ns);
bool place_is_done(const struct worker *w); /* at the leader of partition 0: no partition is left to begin */
/* The first two as op_handler.before_propose. */
bool place_before_create(struct group *g, struct request *r, struct kv_buf *argument);
bool place_before_alter(struct group *g, struct request *r, struct kv_buf *argument);
#endif
