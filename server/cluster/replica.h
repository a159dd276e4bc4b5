#ifndef SERVER_CLUSTER_REPLICA_H
#define SERVER_CLUSTER_REPLICA_H
#include "raft/raft.h"
#include "server/core/node.h"

/* A local replica of a partition, as the shard map and the router see it. A replication protocol embeds this struct
 * and fills in the operations, so neither of them depends on the protocol. */
struct replica {
    const struct replica_ops *ops;
    const struct descriptor *descriptor; /* the applied one; lives as long as the replica */
};

/* What keeps a replica from serving in full, even with a quorum. Leaders announce these numbers. */
enum obstacle { OBSTACLE_NONE, OBSTACLE_QUARANTINED, OBSTACLE_RESTORING, OBSTACLE_READ_ONLY, OBSTACLE_COUNT };

struct replica_ops {
    /* Both finish the request at once, or keep it (request_own()) until they finish it or it is cancelled. */
    void (*write)(struct replica *replica, struct request *r);
    void (*read)(struct replica *replica, struct request *r);
    void (*cancel)(struct replica *replica, struct request *r); /* drops it from any queue; does not finish it */

    raft_id (*id)(const struct replica *replica);
    bool (*leads)(const struct replica *replica);
    uint32_t (*leader)(const struct replica *replica); /* a node id; 0: unknown */
    uint64_t (*term)(const struct replica *replica);
    bool (*has_rows)(const struct replica *replica);  /* it has applied an entry and awaits no snapshot */
    bool (*can_serve)(const struct replica *replica); /* reads below the linearizable level */
    enum obstacle (*obstacle)(const struct replica *replica);
    bool (*must_wait)(const struct replica *replica, enum kv_op op); /* frozen for a merge */
    bool (*is_out_of_touch)(const struct replica *replica, uint64_t now_ns); /* with a quorum or a leader */

    bool (*refuse_leaderless)(struct replica *replica, struct request *r);  /* true: none will come; it is finished */
    void (*wake)(struct replica *replica);                                  /* ends quiescence */
    void (*described)(struct replica *replica, const struct descriptor *d); /* its leader announced `d` */
    void (*prefetch)(const struct worker *w, const struct replica *replica);
};

/* Events of partitions that higher folders react to. node/wiring.c fills in every member. */
struct partition_observer {
    void (*catalog_applied)(struct worker *w); /* the local replica of partition 0 applied a command */
    void (*catalog_changed)(struct worker *w); /* the list of keyspaces was replaced */
    void (*before_remap)(struct worker *w);                        /* the lookup tables are about to change */
    /* Rows outside Raft: whether the learner, or the voter being removed, on `node` has finished copying them. */
    bool (*is_copied)(struct worker *w, const struct descriptor *d, uint32_t node);
    /* Whether the voter on `node` may go without a successor. KV_BUSY: not known yet; KV_CONDITION: it may not. */
    enum kv_err (*may_drop)(struct worker *w, const struct descriptor *d, uint32_t node);
    uint64_t (*hints_on)(const struct worker *w, uint32_t node); /* rows that it holds for other nodes */
};
#endif
