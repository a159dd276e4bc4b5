#ifndef SERVER_GROUP_ROLLBACK_H
#define SERVER_GROUP_ROLLBACK_H
#include "server/replica/group/group.h"

/* After a message from a leader was stepped: reports a log that went backwards or contradicts the leader's
 * (raft/rollback.c), and has the replica replaced. It may be dead afterwards. */
void rollback_check(struct group *g, const struct raft_msg *m);
void rollback_report(struct group *g, const char *why, const char *action); /* logs it, and counts it for doctor */
#endif
