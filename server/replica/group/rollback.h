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
/* Stores the commit index of a group that lacks a voter. Only then can an older copy outvote this replica. */
void rollback_store_commit(struct group *g);
void rollback_report(struct group *g, const char *why, const char *action); /* logs it, and counts it for doctor */
#endif
