#ifndef SERVER_CONTROL_GATHER_H
#define SERVER_CONTROL_GATHER_H
#include "client/base/map.h"

/* Keeps the leaders of adaptive keyspaces on Sentinel's master, where its clients reach them without a hop.
 *
 * (1) A partition *follows* the master if its keyspace is adaptive, and was created with one partition or has only one
 *     now. Whoever creates a keyspace with more has asked for several leaders.
 * (2) Once a leader of such a partition is saturated and another node has room, they are balanced like all others. They
 *     return when their load has long been under half of what it was then.
 * (3) A partition with nearly all of their load stays, since it would saturate any other node too.
 * (4) A partition that has been on the master leaves it only by (2) or by the operator's KVLEAD. The operator's choice
 *     lasts until the master or the coordinator changes. */
struct placement_partition;
struct shape;
struct worker;

struct gather {            /* A zeroed struct means that no plan has been made yet. */
    uint64_t led_ns;       /* The coordinator's term began at this time. A new term resets the other fields. */
    uint32_t master;       /* This node was the master at the last plan. */
    struct kv_map arrived; /* The partitions with these ids have preferred that master as their leader. */
    uint64_t spread_load;  /* So many requests a second saturated a leader. It is 0 while leaders are gathered. */
    uint64_t heavy_ns;     /* The load was last at least half of spread_load at this time. */
};

/* Sets `wanted_leader` and `keeps_lead` in `partitions`, which are in the order of `shape`. `master` is 0 if there is
 * none that may lead. */
void gather_plan(struct worker *w, const struct shape *shape, uint32_t master, uint64_t now_ns,
                 struct placement_partition *partitions);
void gather_free(struct gather *g);
#endif
