#ifndef SERVER_RESHAPE_RECHECK_H
#define SERVER_RESHAPE_RECHECK_H
#include "server/replica/group/group.h"

/* A partition's only voter has no peer to tell it that its directory is an older copy. So after a start it
 * asks partition 0 for rows later than its descriptor. Until there are none it neither serves nor announces
 * itself, however long that takes. Each later row, from the last keys to the first, is one step:
 *
 *   its voters          the row has the last keys               the row has all keys
 *   only on this node   they become that partition (RECLAIM)    it goes on under a higher range epoch (RECLAIM)
 *   on other nodes      they are dropped (RECLAIM)              the replica ends, or follows if it is one of two
 *
 * No partition shrinks to one voter before its row shows that change (member.c). So without a later row, no other node
 * has decided anything. */
bool recheck_holds(const struct group *g); /* group_hooks.holds_leader */
void recheck_tick(struct group *g, uint64_t now_ns);
#endif
