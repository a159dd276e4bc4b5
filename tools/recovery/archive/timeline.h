#ifndef SERVER_ARCHIVE_CLIENT_TIMELINE_H
#define SERVER_ARCHIVE_CLIENT_TIMELINE_H
#include "tools/recovery/archive/chunk.h"

/* An archive belongs to one history. The cluster id cannot name it, since copies and emptied clusters share that id.
 * So the chunks are divided into numbered *timelines*, and only a cluster that has the newest chunk in its past may add
 * the next one to that timeline. tests/model/timeline.pml is a model of this.
 *
 * (1) An archiver records a claim to a chunk in partition 0 after it has read the chunk's changes, and before it stores
 *     the chunk. So a cluster that holds the claim has had those changes.
 * (2) A claim is forgotten only once a later chunk is stored, or ARCHIVE_CLAIMS_MAX later claims are made.
 * (3) A copy holds the same claims while the original is idle. So the report also has the nodes' addresses, and a
 *     cluster in which no node has kept its address is taken for a copy.
 * (4) A refused archiver writes nothing into the archive. It leaves its reason in the report.
 * (5) A timeline begins with a chunk, so the exclusive creation of chunks also decides between timelines. */
enum {
    TIMELINE_SILENCE_MS = 60000,    /* after which another archive may take the place of one that does not report */
    TIMELINE_CLOCK_AHEAD_MS = 60000 /* a time that is further ahead shows that the cluster's time was set back */
};

struct timeline {
    /* in */
    struct archive_link *link;
    bool has_had_note; /* a retired report then stops this archiver */
    /* private */
    uint8_t id[ARCHIVE_ID_BYTES];
    uint32_t number;
    struct archive_claim head; /* the newest chunk that is known to be stored */
    uint64_t head_ms;
    struct archive_addresses addresses;
    uint64_t lone_address; /* The address of a one-node cluster, as last looked up in its catalog. */
    bool is_lone_address_own;
    struct kv_buf note; /* as last seen */
};

/* Reads the cluster's report. Call it after the newest chunk has been read. */
enum kv_err timeline_read(struct timeline *t);
/* Reads the cluster's map, for the addresses of its nodes. */
enum kv_err timeline_locate(struct timeline *t);
void timeline_set_head(struct timeline *t, const struct archive_chunk *stored);
void timeline_close(struct timeline *t);

/* These two judge the report as it was last seen. KV_CONDITION: the cluster is being archived to another place. */
enum kv_err timeline_rival_check(struct timeline *t, const uint8_t id[ARCHIVE_ID_BYTES]);
enum timeline_verdict timeline_judge(const struct timeline *t);
/* Whether the cluster has written an archive, and kvctl backup unfollow has not ended that. */
bool timeline_is_archived(const struct timeline *t);
/* Refuses a new archive for such a cluster, and for one that has taken an archive over by a promotion.
 * KV_CONDITION: its archive is elsewhere. KV_NOT_FOUND: it may have been here, and the report now says it is gone. */
enum kv_err timeline_require_unarchived(struct timeline *t);
/* Returns the last timeline that the cluster has written, or 0 if it has written none or is taken for a copy. */
uint32_t timeline_of_cluster(const struct timeline *t);

/* Each of these proves that the head is in the cluster's past, and updates the report. KV_CONFLICT: another process has
 * stored a later chunk. KV_CONDITION: the cluster is refused, retired, or archived to another place. */
enum kv_err timeline_prove(struct timeline *t);
enum kv_err timeline_claim(struct timeline *t, const struct archive_chunk *sealed); /* waits for partition 0 */
enum kv_err timeline_report(struct timeline *t, uint64_t moment_ms, const struct archive_health *health);

/* Claims the first chunk of a new timeline, without any proof. The cluster forgets its other claims. */
enum kv_err timeline_fork(struct timeline *t, const struct archive_chunk *sealed);
/* Stops running archivers, and hides the report from the nodes. A later archiver can still use its claims.
 * With `ends` it is refused instead, until the cluster begins a new timeline. */
enum kv_err timeline_retire(struct archive_link *l, bool ends);
/* Deletes the report of a cluster whose keys are being replaced, since it has no history of its own any more. */
enum kv_err timeline_forget(struct archive_link *l);
#endif
