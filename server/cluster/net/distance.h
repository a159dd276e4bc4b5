#ifndef SERVER_NET_DISTANCE_H
#define SERVER_NET_DISTANCE_H
#include "client/env/env.h"
#include "server/core/config.h"

/* raft.election is the one setting for nodes that are far apart. Other timeouts grow by what it has above its default,
 * which is about four round trips. */
static inline uint64_t distance_ns(const struct config *c)
{
    enum { NEAR_ELECTION_MS = 300 };
    return c->raft_election > KV_MS(NEAR_ELECTION_MS) ? c->raft_election - KV_MS(NEAR_ELECTION_MS) : 0;
}

/* Once all sources of the configuration are read. A request may wait for several transactions before it. */
static inline void distance_defaults(struct config *c)
{
    if (c->places[CONFIG_ROW_resp_deadline] == CONFIG_PLACE_DEFAULT) c->resp_deadline += 3 * distance_ns(c);
}
#endif
