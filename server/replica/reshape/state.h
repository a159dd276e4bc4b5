#ifndef SERVER_RESHAPE_STATE_H
#define SERVER_RESHAPE_STATE_H
#include "server/replica/group/group.h"

struct group_reshape { /* of one replica: group.reshape */
    /* birth.c */
    bool is_to_lead;  /* a new partition, and the first of its replicas */
    uint64_t born_ns; /* 0: long ago */

    /* leave.c, as REPLICA_MERGED */
    uint64_t merged_ns;    /* since when */
    uint32_t merged_epoch; /* the range epoch of the partition that has its keys */

    /* recheck.c and listing.c */
    bool is_rechecked;
    uint64_t ask_ns; /* no question to partition 0 before this */

    /* absorb.c and control/merge.c */
    uint64_t frozen_ns;  /* when FREEZE was applied here */
    uint64_t resolve_ns; /* a leader asks about the merge not before */

    /* member.c, a leader's; in the order of the descriptor's replicas */
    bool lost[DESCRIPTOR_REPLICAS_MAX];    /* the replica said it is gone, or that its log has diverged */
    bool refused[DESCRIPTOR_REPLICAS_MAX]; /* a learner whose node would not take the snapshot */
    uint64_t held_ns;                      /* since when the quorum has needed a voter that is being rebuilt; 0: not */
    uint32_t listed_node;                  /* partition 0 has listed it */
    uint64_t listed_epochs;                /* for these descriptor_epochs() */
};

struct reshape_state {       /* worker.reshape */
    uint64_t heirs_ns;       /* heirs_tick() */
    bool has_lasting_unborn; /* as of then */
    uint64_t reviewed_ns;    /* leave_tick() */
    struct leaving *leaving; /* replicas on their way out (leave.c) */
    struct kv_map offers;    /* by partition: those about which partition 0 is being asked (birth.c) */
    bool may_hold_dropped;   /* replicas of a dropped keyspace (leave.c) */
};
#endif
