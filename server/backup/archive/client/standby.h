#ifndef SERVER_ARCHIVE_CLIENT_STANDBY_H
#define SERVER_ARCHIVE_CLIENT_STANDBY_H
#include "server/backup/archive/client/replay.h"

/* A replay that goes on. The cluster's note ARCHIVE_NOTE_STANDBY says how far it is, so a later process resumes there.
 * The process that wrote the note last owns the standby; an earlier one gets KV_CONDITION.
 *
 *     standby_open(&s);  standby_step(&s) about once a second;
 *     to promote:  standby_open(&s);  standby_promote(&s);  the rest of the catalog;  standby_end(&s);
 *
 * A standby stays on its timeline, since another one may lack its keys. After an error, close it and open it again. */
enum standby_phase {
    STANDBY_FOLLOWING,
    STANDBY_SETTLING,  /* the moment of the promotion is fixed */
    STANDBY_RELEASING, /* clients may have written, so nothing is replayed again */
};

struct standby {
    /* in */
    struct replay replay; /* its link, and its loader's link and patience */
    /* Makes these keyspaces exist by their names, and checks that they may be emptied. */
    enum kv_err (*create)(struct standby *s, const struct kv_keyspace *list, uint32_t count);
    enum kv_err (*drop)(struct standby *s, const struct kv_keyspace *present);
    enum kv_err (*renumber)(struct standby *s, const struct kv_keyspace *present, uint32_t database);
    uint32_t wanted_timeline; /* The standby changes to this timeline, provided that it is the archive's present one. */
    /* out */
    enum standby_phase phase;
    uint64_t moment_ms; /* that the cluster holds; 0: it is being loaded */
    bool has_reloaded;  /* this step began again from a base */
    uint32_t left_for;  /* the archive's present timeline, if the standby's has ended; else 0 */
    /* private */
    uint8_t id[ARCHIVE_ID_BYTES];
    uint32_t generation;
    uint64_t position;      /* replay_position(); 0: the rows are to be replaced */
    uint32_t keyspace_next; /* the keyspaces of the archive from this id on begin after the position */
    struct standby_pair {
        uint32_t source, id;
    } pairs[KV_KEYSPACES_MAX + 1];
    uint32_t pair_count;
    struct kv_buf note;
    bool has_begun, is_new;
    uint64_t advanced_ms; /* when the archive was last seen to grow */
};

/* Takes the standby over. KV_NOT_FOUND: there is no archive. KV_WRONG_CLUSTER: the cluster is the standby of another,
 * or the archive is its own. KV_CONDITION: it is no standby, or its promotion has begun, against the intent. */
enum standby_intent { STANDBY_BEGINS /* or resumes */, STANDBY_RESUMES, STANDBY_PROMOTES };
enum kv_err standby_open(struct standby *s, enum standby_intent intent);
enum kv_err standby_step(struct standby *s);    /* brings it to a later moment, if there is one */
enum kv_err standby_promote(struct standby *s); /* to the newest moment; then the keyspaces take writes */
enum kv_err standby_end(struct standby *s);     /* removes the note */
void standby_close(struct standby *s);
#endif
