#ifndef SERVER_GROUP_WRITE_DEPOSED_H
#define SERVER_GROUP_WRITE_DEPOSED_H
#include "server/replica/group/group.h"

/* The proposals of a leader that has lost its place. One that had no effect is routed again, provided that no later
 * write has overtaken it. So the partition's new writes on this node wait until those proposals are decided. A replica
 * may be unable to apply for long, so they wait only for a few election timeouts; after that, the proposals that
 * turn out to have had no effect fail. */
void deposed_begin(struct group *g); /* it has just stepped down */
bool deposed_holds_writes(struct group *g);
bool deposed_may_resend(const struct group *g, const struct request *r);
#endif
