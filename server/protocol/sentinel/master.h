#ifndef SERVER_GATEWAY_SENTINEL_MASTER_H
#define SERVER_GATEWAY_SENTINEL_MASTER_H
#include "server/cluster/transport.h"
#include "server/core/members.h"

/* Which node the Sentinel port names as the master. Every node takes writes, so the choice only gives clients a common,
 * live address. Nothing is stored, and no data depends on it.
 *
 * Heartbeats carry the choice and its epoch, and the highest pair wins. A node *vouches* for the master, by sending
 * its id, while it sees that it can serve. When nobody vouches, the best node that can serve names itself in the next
 * epoch. The best is the one that leads most partitions of `default`.
 *
 * Libraries that follow +switch-master drop their connections, with the commands under way. So a working master is
 * replaced by a better one only while no node has a subscriber on its Sentinel port.
 * SENTINEL FAILOVER names another node in the next epoch, which no better one replaces for ten minutes. */
struct peer_beat;

struct sentinel_master {
    uint64_t epoch;
    uint32_t node; /* 0: none was named yet */
    bool vouches;
    bool was_chosen; /* by SENTINEL FAILOVER */
    uint64_t look_ns, better_ns; /* better_ns: since when this node would be the better master; 0: it is not */
};

bool master_can_serve(const struct worker *w, uint32_t node);
bool master_is_reachable(const struct worker *w); /* false: only clients on this node's machine could use it */
/* Names the best of the other nodes. False: none of them can serve. */
bool master_fail_over(struct worker *w, struct sentinel_master *m);
void master_tick(struct worker *w, struct sentinel_master *m, bool has_subscribers, uint64_t now_ns);
/* Whom to send a client to. Between a failure and the next epoch, that is the best node. NULL: it is not known,
 * or the cluster is a standby or in a drill.
 * If the master refuses the client's transport, it is the best node that accepts it. */
const struct nodes_entry *master_address(const struct worker *w, const struct sentinel_master *m,
                                         enum transport transport);
/* The master as subscribers with that transport are told it. Unlike master_address(), it waits for the next epoch. */
uint32_t master_announced(const struct worker *w, const struct sentinel_master *m, enum transport transport,
                          uint32_t before);
#endif
