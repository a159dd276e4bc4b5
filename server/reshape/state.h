#ifndef SERVER_RESHAPE_STATE_H
#define SERVER_RESHAPE_STATE_H
#include "server/group/group.h"

struct group_reshape { /* of one replica: group.reshape */
    /* birth.c */
    bool is_to_lead;  /* a new partition, and the first of its replicas */
    uint64_t born_ns; /* 0: long ago */

    /* absorb.c and control/merge.c */
    uint64_t gone_ns;    /* 0, or when another node said that the group does not exist any more, */
    uint32_t gone_epoch; /* and the range epoch of the partition that has its keys */
    uint64_t frozen_ns;  /* when FREEZE was applied here */
    uint64_t resolve_ns; /* a leader asks about the merge not before */

    /* member.c, a leader's; in the order of the descriptor's replicas */
    bool lost[DESCRIPTOR_REPLICAS_MAX];    /* the replica said it is gone, or that its log has diverged */
    bool refused[DESCRIPTOR_REPLICAS_MAX]; /* a learner whose node would not take the snapshot */
    uint64_t held_ns;                      /* since when the quorum has needed a voter that is being rebuilt; 0: not */

    /* standings.c, without a leader */
    uint32_t absent;          /* a bit for each replica that was lost with its directory */
    uint64_t absent_since_ns; /* that holds while it is the group's leaderless_ns */
};

struct catalog_sweep { /* destroys the replicas of dropped keyspaces, one at a time (sweep.c) */
    struct worker *w;
    bool unswept; /* some may be left */
    bool destroying;
    struct store_destroy destroy;
    struct kv_key from, to; /* of destroy */
};

struct reshape_state {       /* worker.reshape */
    uint64_t heirs_ns;       /* heirs_tick() */
    bool has_lasting_unborn; /* as of then */
    uint64_t searched_ns;    /* absorbed_search() */
    struct leaving *leaving; /* replicas on their way out (leave.c) */
    struct catalog_sweep sweep;
};
#endif
