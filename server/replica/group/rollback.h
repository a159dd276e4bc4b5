#ifndef SERVER_GROUP_ROLLBACK_H
#define SERVER_GROUP_ROLLBACK_H
#include "server/replica/group/group.h"

/* After a message from a leader was stepped: reports a log that went backwards or contradicts the leader's
 * (raft/rollback.c), and has the replica replaced, in the second case once it is saved (diverged.h).
 * It may be dead afterwards. */
void rollback_check(struct group *g, const struct raft_msg *m);
/* Before an APPEND is stepped. False: it must be dropped for now, because it would truncate entries that an older copy
 * of another node may have acknowledged. The replica is then saved first. */
bool rollback_allows_append(struct group *g, const struct raft_msg *m, const struct log_entry *entries);
/* Call it before rows of the range are deleted, or replaced by a snapshot. True: that must wait, because a replica here
 * may have writes that the cluster has lost to an older copy of another node. That replica is saved meanwhile. */
bool rollback_protects(struct worker *w, struct kv_range range);
/* Forgets which nodes were older copies, once every replica here has caught up with a leader or is saved. */
void rollback_review(struct worker *w);
/* While a member of the group is unreachable, stores the commit index and the other nodes' marks. The absent member
 * could later form a majority with an older copy, and these two let this replica notice that after a crash. */
void rollback_store_commit(struct group *g);
void rollback_report(struct group *g, const char *why, const char *action); /* logs it, and counts it for doctor */
#endif
