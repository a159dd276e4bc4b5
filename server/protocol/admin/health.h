#ifndef SERVER_ADMIN_HEALTH_H
#define SERVER_ADMIN_HEALTH_H
#include "server/cluster/net/peer_codec.h"
#include "server/replica/group/stall.h"

/* Voters that this node should have and that are catching up, missing or being rebuilt, in partitions with a leader;
 * and AP partitions whose rows it is catching up on. */
uint32_t health_replicas_behind(const struct worker *w);

/* The leaders of the CP partitions that hold users' keys, as this node sees them. */
struct health_leaders {
    uint32_t partitions, leaderless;
    bool is_map_whole; /* all partitions of `default` are known */
    /* One is missing, and not just for the moment that a split, a handover or an election takes. Every node sees those
     * at the same time, and requests wait them out. */
    bool is_lacking;
};
struct health_leaders health_leaders(const struct worker *w);
/* Counts the partitions of users' CP keyspaces that refuse commands until a restore or a standby's load ends. */
uint32_t health_partitions_loading(const struct worker *w);
void health_tick(struct worker *w, uint64_t now_ns);

void health_fill_beat(const struct worker *w, struct peer_beat *beat); /* a stalled node is to be handed nothing */
void health_finalize_start(struct request *r); /* KVFINALIZE */
#endif
