#ifndef SERVER_ARCHIVE_ROLE_H
#define SERVER_ARCHIVE_ROLE_H
#include "server/backup/archive/lags.h"
#include "server/backup/archive/protocol.h"

/* Whether a cluster is a primary or a standby is the note ARCHIVE_NOTE_STANDBY, one row of partition 0. A cluster that
 * has never been a standby has none. docs/design/recovery.md explains the states; tests/model/roles.pml models them.
 *
 * (1) Every change of the role is a compare-and-set, so only the process that wrote it last can go on.
 * (2) The keys are replaced only in ROLE_FOLLOWING. A cluster that was promoted gets back there only through
 *     ROLE_DEMOTED, which takes a switchover or the operator's word. After a switchover it has a moment, and stays
 *     demoted until a base is loaded into hidden storage.
 * (3) From ROLE_RELEASING on clients may have written, so a released keyspace is never replayed into. */
enum role_state : uint8_t {
    ROLE_FOLLOWING, /* The cluster is a standby. */
    ROLE_SETTLING,  /* A promotion has fixed its moment. */
    ROLE_RELEASING, /* The promotion is decided, and the keyspaces of `pairs` are still held. */
    ROLE_PRIMARY,
    ROLE_YIELDING, /* The primary has stopped its writes for a switchover. */
    ROLE_FENCED,   /* Another cluster was promoted. This one is read-only, and may have writes that the other lacks. */
    ROLE_DEMOTED,  /* The cluster is read-only, and a follower may replace its keys. */
};
enum { ROLE_CLAIM_MS = 60000, ROLE_SILENCE_MS = 15000 /* after which a spare or a follower steps in */ };

struct role_pair {
    uint32_t source, id; /* These are a CP keyspace's ids in the archive and in this cluster. */
    bool is_staged;      /* The staged moment has changes for it that may not be applied yet. */
    bool is_behind;      /* It did not answer, so it may lack any of the staged pieces. */
    bool is_stale;       /* The archive omits it, so it has kept its rows of an earlier moment. */
    bool is_hidden;      /* The source was restoring it at the moment, so it refuses reads. */
};

struct role {
    enum role_state state;
    uint8_t id[ARCHIVE_ID_BYTES]; /* of the archive */
    uint64_t heard_ms;            /* when the role was written */
    uint64_t token;               /* It differs between any two writes, so a process can recognize its own. */
    bool is_drill;                /* The promotion has left the real primary alone. */
    bool is_claimed;              /* A promotion runs, so no follower may take over until ROLE_CLAIM_MS have passed. */
    bool was_claimed;             /* A promotion has failed, and no follower has taken over since. */
    bool is_paired;               /* After a switchover, the archiver and the follower do each other's job as needed. */
    bool was_promoted;            /* The cluster has been promoted at some time. */
    bool wants_archiver;          /* The cluster took over, and the operator has not declined an archive. */
    bool omits_users;             /* As a standby, the cluster keeps its own users and settings. */
    bool is_taking_over;          /* A promotion may have stopped the primary, and is not known to have finished. */

    /* These say how far a standby is. */
    uint64_t moment_ms; /* 0: it is being loaded */
    uint32_t generation;
    uint64_t position;      /* replay_position(); 0: the rows are to be replaced */
    uint32_t keyspace_next; /* The archive's keyspaces from this id on begin after the position. */
    struct role_anchor {    /* It is the last chunk that was replayed, which the archive must still have. */
        uint64_t sequence;  /* 0: none */
        uint64_t hash;      /* the first bytes of the chunk's hash */
    } anchor;
    bool is_whole;          /* The rows and the staged pieces are all that a promotion to `moment_ms` needs. */
    bool is_replacing;      /* Keyspaces that the source lacks are yet to be dropped. */
    uint32_t piece_count;   /* of the staged moments (stage.h) */
    uint32_t applied_count; /* Only keyspaces that are behind still need the first so many. */
    uint64_t ap_ms;         /* The AP keyspaces hold the keys of this time; 0: they need a backup. */
    struct role_pair pairs[ARCHIVE_KEYSPACES_MAX];
    uint32_t pair_count;
};

static inline bool role_is_read_only(const struct role *r)
{
    return r->state != ROLE_PRIMARY && r->state != ROLE_RELEASING;
}

/* Whether the cluster's keys are a replay's, and not its own. */
static inline bool role_is_of_replay(const struct role *r)
{
    return r->state <= ROLE_RELEASING;
}

/* Whether a follower owns the role. */
static inline bool role_is_followed(const struct role *r)
{
    return r->state == ROLE_FOLLOWING || (r->state == ROLE_DEMOTED && r->is_replacing);
}

void role_encode(const struct role *r, struct kv_buf *out);
/* Empty bytes are a primary. False: the bytes do not parse. */
bool role_decode(struct kv_slice bytes, struct role *out);
/* Enters a state in which the cluster's keys are its own, and forgets how far a replay had come. */
void role_leave_replay(struct role *r, enum role_state state);
/* Makes a primary ROLE_FENCED or ROLE_DEMOTED, because another cluster continues the archive `id`. */
void role_supersede(struct role *r, const uint8_t id[ARCHIVE_ID_BYTES], enum role_state state);
/* Whether replacing the note `before` by `after` does nothing but fence a primary. */
bool role_change_fences(struct kv_slice before, struct kv_slice after);
#endif
