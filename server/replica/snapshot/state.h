#ifndef SERVER_SNAPSHOT_STATE_H
#define SERVER_SNAPSHOT_STATE_H
#include "server/replica/group/group.h"
#include "server/replica/snapshot/room.h"

struct group_scrub { /* scrub.c */
    uint64_t index;  /* its rows are hashed once this is applied, if group.scrubs is set */
    raft_id asker;
    /* a leader's: what it asked for, and what came back */
    uint64_t term, next_ns, asked_ns, asked_index;
    uint32_t asked, answers;
    raft_id replicas[DESCRIPTOR_REPLICAS_MAX];
    uint64_t hashes[DESCRIPTOR_REPLICAS_MAX];
};

struct group_snapshots {        /* of one replica: group.snapshots */
    struct transfer *transfers; /* snapshots being sent */
    bool evicting;              /* a snapshot is being installed for the sake of one of group `evictor` */
    uint32_t evictor;
    struct group_scrub scrub;
    uint64_t export_after_ns; /* An export has found no room, and the next one waits until this time. */
};

struct snapshot_state {       /* worker.snapshots */
    struct inbound *inbound;  /* snapshots being received */
    struct scrub_job *scrubs; /* hashes under way */
    struct unowned *unowned;  /* the search for rows without an owner; NULL until the first tick */
    struct snapshot_shortage shortage;
    /* The stray keys that the last pass found in the partitions led here, including those set aside. */
    uint64_t stray_keys;
};
#endif
