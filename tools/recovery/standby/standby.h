#ifndef SERVER_ARCHIVE_CLIENT_STANDBY_H
#define SERVER_ARCHIVE_CLIENT_STANDBY_H
#include "tools/recovery/archive/replay.h"
#include "tools/recovery/standby/pairing.h"

/* A replay that goes on. The cluster's role (role.h) says how far it is, so a later process resumes there. The process
 * that wrote the role last owns the standby; an earlier one gets KV_CONDITION.
 *
 *     standby_open(&s, STANDBY_BEGINS);  standby_step(&s) about once a second;  standby_close(&s);
 *
 * A standby stays on its timeline, since another one may lack its keys. After an error, close it and open it again.
 *
 *   standby.c   chooses bases and moments        stage.h       shows a moment whole, and copies the source's catalog
 *   mirror.h    keeps the keyspaces alike        promotion.h   ends a standby
 *   pairing.h   asks and fences the primary */
struct standby;

/* The caller carries these out. Each may replace the link's client. */
struct standby_ops {
    /* Fails unless the cluster's keyspaces are empty. */
    enum kv_err (*require_empty)(struct standby *s);
    /* Creates a keyspace like `source`, with is_born_held. */
    enum kv_err (*create)(struct standby *s, const struct kv_keyspace *source);
    enum kv_err (*drop)(struct standby *s, const struct kv_keyspace *present);
    enum kv_err (*renumber)(struct standby *s, const struct kv_keyspace *present, uint32_t database);
    /* Gives `present` the other settings of `source`. */
    enum kv_err (*configure)(struct standby *s, const struct kv_keyspace *source, const struct kv_keyspace *present);
    /* Loads the scripts of the replay's catalog that the cluster lacks. */
    enum kv_err (*load_scripts)(struct standby *s);
    /* Brings in what a promoted cluster needs beside its CP keys, by the replay's catalog. It may be called twice. */
    enum kv_err (*complete)(struct standby *s);
    /* Returns once the nodes that answer have heard of the present role. */
    enum kv_err (*spread_role)(struct standby *s);
};

struct standby {
    /* in */
    struct replay replay; /* its link, and its loader's link and patience */
    const struct standby_ops *ops;
    uint32_t wanted_timeline; /* The standby changes to this timeline, provided that it is the archive's present one. */
    bool replaces;            /* A cluster that has keys gives them up. */
    /* The role stores this choice, and with USERS_AS_BEFORE keeps the last one. */
    enum standby_users : uint8_t { USERS_AS_BEFORE, USERS_MIRRORED, USERS_OMITTED } users;
    /* out */
    struct role_row row;
    bool has_begun;    /* The replay has the catalog of the role's moment. */
    bool has_reloaded; /* this step began again from a base */
    uint32_t left_for; /* the archive's present timeline, if the standby's has ended; else 0 */
    bool is_half_promoted; /* Opening has failed because a promotion was decided, and then interrupted. */
    struct pairing pairing;
    /* private */
    uint64_t pairing_ms; /* when the pairing is next refreshed */
    uint8_t id[ARCHIVE_ID_BYTES];
    uint64_t advanced_ms; /* when the archive was last seen to grow */
    bool is_stuck;        /* The chunk after the position is missing, although later ones exist. */
    bool needs_users;     /* The cluster's users may differ from the copy of the source's. */
    struct {
        struct archive_rows copy; /* of the source's catalog, as the cluster has it */
        struct kv_buf changes;    /* of the next moment, which are not in a piece yet */
        struct kv_buf last;       /* It is the last piece that this process has stored, to spare reading it. */
        uint32_t piece_count;     /* including those of the next moment */
        uint64_t retry_ms;        /* when the keyspaces that are behind are tried again */
    } stage;
};

/* Takes the standby over. KV_NOT_FOUND: there is no archive. KV_WRONG_CLUSTER: the cluster is the standby of another,
 * or the archive is its own. KV_BUSY: a promotion runs. KV_CONDITION: the cluster's role forbids it. */
enum standby_intent { STANDBY_BEGINS /* or resumes */, STANDBY_RESUMES };
enum kv_err standby_open(struct standby *s, enum standby_intent intent);
/* Takes it over for a promotion, without reading the archive. */
enum kv_err standby_claim(struct standby *s);
enum kv_err standby_step(struct standby *s);     /* brings it to a later moment, if there is one */
enum kv_err standby_catch_up(struct standby *s); /* steps to the newest moment of its timeline */
/* Reads the catalog of the role's moment from the archive, and changes nothing. */
enum kv_err standby_recall(struct standby *s);
/* Reads the newest chunk into the replay. KV_CONDITION: the archive no longer has what the standby has replayed. */
enum kv_err standby_read_head(struct standby *s);
/* Makes the link refuse the chunks of every other archive, until standby_close(). Opening and claiming do so too. */
void standby_bind(struct standby *s, const uint8_t id[ARCHIVE_ID_BYTES]);
void standby_close(struct standby *s);
/* Whether the newest chunk that was read lies in a timeline of this cluster. */
bool standby_owns_timeline(const struct standby *s);
/* Call it after KV_CONDITION from a step, before closing. It tells whether another process has taken the role. */
bool standby_is_displaced(struct standby *s);
/* Returns once no other follower runs, so that a displaced follower serves as a spare. */
enum kv_err standby_await_turn(struct archive_link *l);

/* Makes the follower load a base again, if the cluster is a standby. */
enum kv_err standby_request_base(struct archive_link *l, bool *is_standby);

/* Gives the cluster's keys up, so that it may follow the archive. Nothing is deleted before a follower loads a base.
 * After a switchover, this makes the follower load its base in place of the keys, and not beside them. */
enum kv_err standby_demote(struct archive_link *l);
#endif
