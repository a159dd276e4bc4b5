#ifndef SERVER_RESHAPE_STANDINGS_H
#define SERVER_RESHAPE_STANDINGS_H
#include "server/cluster/verdict.h"
#include "server/replica/group/group.h"

/* The members of a group as one replica knows them. A leader knows their progress, and which are lost or quarantined.
 * A replica without a leader knows which were lost with their directories. `s` is its raft_status(). */
struct roster standings_of(const struct group *g, const struct raft_status *s);
#endif
