#ifndef SERVER_ARCHIVE_CLIENT_ARCHIVER_H
#define SERVER_ARCHIVE_CLIENT_ARCHIVER_H
#include "server/commands/collection/element_key.h"
#include "tools/recovery/archive/audit.h"
#include "tools/recovery/archive/cursors.h"
#include "tools/recovery/archive/pace.h"
#include "tools/recovery/archive/pack.h"
#include "tools/recovery/archive/retention.h"
#include "tools/recovery/archive/timeline.h"

/* Copies a cluster's streams, and bases, into an archive. All that it needs to go on is in the archive, and it lets the
 * cluster delete only what a stored chunk holds. So it may be killed at any time.
 *
 *     err = archiver_open(&a);
 *     while (err == KV_OK) err = archiver_round(&a);     about once a second, or at once if a.has_more
 *     archiver_close(&a);
 *
 * A partition that does not answer holds `complete_ms` back, until its keyspace is left to lag (lags.h). After an
 * error, close the archiver and open it again.
 *
 *   archiver.c    rounds, generations, bases        timeline.h    which cluster may continue the archive
 *   fetch.h       requests to the cluster           retention.h   what may be deleted
 *   complete.c    the newest moments                audit.h       missing and damaged chunks
 *   pace.h        when an idle cluster gets a chunk   pack.h        combining small chunks
 *   handover.h    how a primary ends */

struct archiver_options {            /* they outlast archiver_close() */
    struct retention wanted;         /* to be stored; a member that is 0 stays as it is. Cleared once it is stored */
    uint32_t lag_after_ms;           /* 0: ARCHIVE_LAG_AFTER_MS */
    uint64_t ap_saved_ms, ap_due_ms, ap_lost_ms; /* for the report */
    uint32_t ap_keyspace_max;        /* The report says that no AP keyspace with a higher id has been saved. */
};

struct archiver {
    /* in */
    struct archive_link *link;
    struct archiver_options options;
    uint8_t new_id[ARCHIVE_ID_BYTES]; /* random; taken if there is no archive yet */
    /* out */
    struct archive_chunk chunk; /* its state is the archive's */
    struct retention retention; /* in force */
    struct retention replaced;  /* the stored one that `wanted` has changed; all 0: none */
    bool has_more;
    bool has_gap;                    /* this round has ended a generation */
    bool has_proof;                  /* the cluster has proved its history at the end of this round */
    char trouble[ARCHIVE_WHY_BYTES]; /* why there is a gap, or what did not answer; "": none */
    uint32_t ap_keyspace;            /* a digest of the ids of the AP keyspaces, which have no stream; 0: none */
    uint32_t keyspace_max;           /* This is the highest id of a keyspace that the archiver has found. */
    bool has_ap_swap;                /* A restore has replaced an AP keyspace. The caller clears this. */
    uint64_t base_first;             /* of the base or restart point that is being taken; 0: none */
    /* private */
    struct timeline timeline;
    struct archive_audit audit;
    struct archive_packer packer;
    struct archive_cursors cursors;
    struct kv_buf frames;
    struct kv_buf restore_events; /* It holds a struct archive_event for each swap in the frames. */
    uint32_t last_swap;           /* This restore has got its events already. */
    struct {
        uint64_t complete_ms, ready_first; /* the newest moment, and the first chunk of the newest base that is ready */
        uint32_t lag_count;
    } stored;                      /* as of the newest chunk */
    uint64_t idle_due_ms;          /* see archive_idle_due_ms() */
    uint64_t changed_ms;           /* when changes were last read, by archive_now_ms() */
    uint64_t upkeep_ms, locate_ms; /* when they are due */
    uint64_t probe_ms;             /* when omitted keyspaces are next tried */
    bool has_stored;               /* a chunk, since it was opened. That shows that the archive is its own. */
    uint64_t handover_ms;          /* when handover_offer() next looks for a request */
    uint64_t pairing_digest;       /* see pairing_publish() */
    bool has_failed;    /* a chunk was not stored, so the cursors are ahead of the archive */
    bool lacks_room;    /* the store has refused a write. This outlasts archiver_close() */
    struct {
        uint32_t keyspace, class_index;
        struct element_key from; /* empty: the start of the keyspace */
        uint64_t latest_ms;
        bool is_restart;
    } scan;
};

/* KV_WRONG_CLUSTER: the archive has another cluster's id. KV_CONDITION: the cluster has another history, or is being
 * archived elsewhere. KV_CONFLICT: another process is writing the archive. KV_BAD_ARGUMENT: `wanted` does not fit the
 * stored retention. KV_NOT_FOUND: the place is empty, although the cluster has been archived to it. */
enum kv_err archiver_open(struct archiver *a);
enum kv_err archiver_round(struct archiver *a); /* has the same errors */
void archiver_close(struct archiver *a);
/* After KV_CONFLICT in that timeline: returns once the archive has stopped growing, or has a later timeline. */
enum kv_err archiver_await_turn(struct archive_link *l, uint32_t timeline);

/* In place of archiver_open(): begins a new timeline for this cluster, unless the present one is its own. No moment is
 * deleted. KV_CONDITION: the archive still grows, or the cluster is a standby or is being archived elsewhere. */
enum kv_err archiver_adopt(struct archiver *a, bool *has_forked);
/* Likewise for a promotion, which stops a running archiver. With `offered`, it is a switchover, and fails with
 * KV_CONFLICT unless that chunk is the newest. */
enum kv_err archiver_succeed(struct archiver *a, uint64_t offered);
/* Tells the cluster to record no more, stops its archivers, and revokes the keys of its standbys. */
enum kv_err archiver_retire(struct archive_link *l);

/* ---- between the archiver's files ---- */

enum kv_err archiver_store(struct archiver *a); /* writes a chunk, even if nothing has changed */
enum kv_err archiver_publish(struct archiver *a); /* Calls pairing_publish(). The next call repeats one that fails. */
enum kv_err archiver_write_if_full(struct archiver *a);
uint64_t archiver_lag_after_ms(const struct archiver *a);
/* Raises the state's moments after the streams were fetched. False: a base would now wait for some keyspace. */
bool complete_advance(struct archiver *a, uint64_t catalog_ms);
#endif
