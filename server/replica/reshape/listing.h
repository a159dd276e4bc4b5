#ifndef SERVER_RESHAPE_LISTING_H
#define SERVER_RESHAPE_LISTING_H
#include "server/replica/group/group.h"

/* A leader adds a replica on another node only after partition 0 has listed that node on top of its present epochs
 * (cluster/ownership.h). Partition 0 itself is not listed. */
bool listing_allows(const struct group *g, uint32_t node);
/* Takes the request, asks for that listing, and then routes the request again or fails it. */
void listing_await(struct group *g, struct request *r, uint32_t node);
/* Whether its row has the leader's descriptor. If not, it asks for that. */
bool listing_is_current(struct group *g);
#endif
