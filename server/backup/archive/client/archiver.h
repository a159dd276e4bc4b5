#ifndef SERVER_ARCHIVE_CLIENT_ARCHIVER_H
#define SERVER_ARCHIVE_CLIENT_ARCHIVER_H
#include "server/backup/archive/client/cursors.h"
#include "server/commands/collection/element_key.h"

/* Copies a cluster's streams, and bases, into an archive. All that it needs to go on is in the newest chunk, and it
 * lets the cluster delete only what a stored chunk holds. So it may be killed at any time.
 *
 *     err = archiver_open(&a);
 *     while (err == KV_OK) err = archiver_round(&a);     about once a second, or at once if a.has_more
 *     archiver_close(&a);
 *
 * A partition that does not answer only holds `complete_ms` back. After an error, close it and open it again. */
enum { ARCHIVER_ROUND_MS = 1000, ARCHIVER_SILENCE_MS = 60000 /* after which another archive may take its place */ };

struct archiver {
    /* in */
    struct archive_link *link;
    uint64_t keep_ms, base_every_ms;
    uint8_t new_id[ARCHIVE_ID_BYTES]; /* random; taken if there is no archive yet */
    bool has_had_note;                /* the lack of a note then means that the archive has been retired */
    /* out */
    struct archive_chunk chunk; /* its state is the archive's */
    bool has_more;
    bool has_gap;                    /* this round has ended a generation */
    char trouble[ARCHIVE_WHY_BYTES]; /* why that is, or why a partition did not answer; "": none */
    uint32_t ap_keyspace;            /* the highest id of an AP keyspace, which this does not archive; 0: none */
    uint64_t base_first;             /* of the base or restart point that is being taken; 0: none */
    /* private */
    struct archive_cursors cursors;
    struct kv_buf frames, note;
    bool has_failed; /* the store has, so the cursors are ahead of the archive */
    struct {
        uint32_t keyspace, class_index;
        struct element_key from; /* empty: the start of the keyspace */
        uint64_t latest_ms;
        bool is_restart;
    } scan;
};

/* KV_WRONG_CLUSTER: the archive is another cluster's. KV_CONDITION: the cluster is being archived elsewhere. */
enum kv_err archiver_open(struct archiver *a);
/* Those errors, and KV_CONFLICT: another process has written the next chunk. */
enum kv_err archiver_round(struct archiver *a);
void archiver_close(struct archiver *a);
/* After KV_CONFLICT: returns once the archive has stopped growing. */
enum kv_err archiver_await_turn(struct archive_link *l);

/* Tells the cluster to record no more, and to forget its archive. */
enum kv_err archiver_retire(struct archive_link *l);

/* ---- between archiver.c and fetch.c ---- */

/* Each returns KV_CURSOR_EXPIRED if the generation cannot go on. */
enum kv_err fetch_generation(struct archive_link *l, uint32_t *generation); /* of partition 0 */
enum kv_err fetch_sync_one(struct archive_link *l, struct kv_slice key, uint32_t generation);
/* Makes the cursors of a keyspace, which begin with the generation. */
enum kv_err fetch_discover(struct archiver *a, struct archive_keyspace *k, bool must_be_empty);
/* Logs the time in the partitions of these keyspaces, and appends their streams to a->frames. */
enum kv_err fetch_streams(struct archiver *a, uint32_t first, uint32_t end);
/* Appends the next page of the base. KV_NOT_FOUND: there is no more. */
enum kv_err fetch_page(struct archiver *a);
enum kv_err archiver_write_if_full(struct archiver *a);
#endif
