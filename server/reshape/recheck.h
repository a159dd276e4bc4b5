#ifndef SERVER_RESHAPE_RECHECK_H
#define SERVER_RESHAPE_RECHECK_H
#include "server/group/group.h"

/* A partition's only voter has no peer to tell it that its directory is an older copy, from before it was moved or
 * merged. So after a start it asks partition 0 for its row before it serves. Requests must go on without partition 0,
 * so it waits only for some seconds. */
bool recheck_holds(const struct group *g); /* group_hooks.holds_leader */
void recheck_tick(struct group *g, uint64_t now_ns);
#endif
