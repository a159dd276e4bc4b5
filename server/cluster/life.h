#ifndef SERVER_CLUSTER_LIFE_H
#define SERVER_CLUSTER_LIFE_H
#include "raft/raft.h"
#include "storage/format/command.h"

/* The life of a partition's replica in one data directory, as a pure state machine. replica_next() alone decides that a
 * replica begins or ends; its callers gather the evidence and carry the step out.
 *
 *   NONE ------> MEMBER --> MERGED --> REMOVED --> TOMBSTONE --> MEMBER, under a higher id
 *   UNBORN --/      \----------\----------\--> DAMAGED --/
 *
 * (1) Evidence is committed, and stays true. So it may come late, twice or in any order, and no timer is evidence.
 * (2) Replica ids only rise. A replica that has ended, or was given to another directory, never begins here: it would
 *     have forgotten its vote (R4).
 * (3) A caller may postpone a step, as while a child needs the rows (reshape/heirs.h). It may not take another. */
enum replica_state {
    REPLICA_MEMBER,    /* open, and a member as far as it knows */
    REPLICA_MERGED,    /* open; its partition was absorbed on other nodes, and a left side here may need its rows */
    REPLICA_REMOVED,   /* open; no member any more, and about to be deleted */
    REPLICA_UNBORN,    /* it has a log, but its parent has yet to replay the split */
    REPLICA_DAMAGED,   /* closed; it neither votes nor serves, and keeps its rows for salvage */
    REPLICA_TOMBSTONE, /* deleted; only its id is left */
    REPLICA_NONE       /* the directory never had one */
};

struct replica_life {
    enum replica_state state;
    raft_id id;           /* 0 with REPLICA_NONE */
    uint32_t range_epoch; /* as applied; 0 without a descriptor */
    bool is_only_voter;   /* no other node has one, by that descriptor */
    uint64_t incarnation; /* of the directory; 0: not known */
};

enum evidence_kind {
    EVIDENCE_BIRTH,       /* an entry applied here, or the bootstrap, gives this node `replica` */
    EVIDENCE_OFFER,       /* a member, or partition 0, says that `replica` was given to `incarnation` */
    EVIDENCE_SNAPSHOT,    /* the leader sends one for `replica`, which was given to `incarnation` */
    EVIDENCE_RECOVERY,    /* its row lets this node restart the AP group, as `replica` */
    EVIDENCE_DESCRIPTOR,  /* the partition has committed `descriptor` */
    EVIDENCE_REMOVAL,     /* it has committed the removal of `replica` */
    EVIDENCE_LATER_OWNER, /* another partition holds its first key at `range_epoch` */
    EVIDENCE_TAKEOVER,    /* another replica here has taken its keys, by ABSORB or by a snapshot */
    EVIDENCE_ORPHAN,      /* no log here has its birth any more */
    EVIDENCE_DROP,        /* partition 0 has dropped its keyspace */
    EVIDENCE_DAMAGE       /* its rows are not what was applied */
};

struct evidence {
    enum evidence_kind kind;
    raft_id replica;
    uint64_t incarnation; /* 0: not known */
    const struct descriptor *descriptor;
    uint32_t range_epoch;
    bool leaves_gap; /* EVIDENCE_LATER_OWNER: some of its other keys have no known later owner */
};

/* The same life if the evidence changes nothing. A higher id means that the old replica ends and a new one begins. */
struct replica_life replica_next(struct replica_life now, const struct evidence *e);
bool replica_is_open(enum replica_state state);
/* Ids are never reused and a descriptor is applied only when committed. So an id below `replica_next` that a descriptor
 * does not hold will never be a member again. */
bool descriptor_excludes(const struct descriptor *d, raft_id replica);
bool descriptor_votes_only_on(const struct descriptor *d, uint32_t node);
#endif
