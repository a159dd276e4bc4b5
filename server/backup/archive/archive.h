#ifndef SERVER_ARCHIVE_ARCHIVE_H
#define SERVER_ARCHIVE_ARCHIVE_H
#include "server/backup/archive/protocol.h"
#include "server/keys/feed/feed_segment.h"

/* A node's part in the archive (docs/guide/archive.md). A partition's *stream* is the row effects of its entries, kept
 * until the archiver has stored them. It lies in segments like those of a change feed (feed/feed_log.h), so it is
 * replicated, and chained across splits and merges, in the same way.
 *
 * (1) While a partition's generation is odd, every effect outside STORE_FEED is in the stream, in the same entry.
 * (2) The times of records never fall, within a segment or from a segment to its successors.
 * (3) A partition holds segments of its own generation only. So where a gap would be, a segment is missing.
 *
 *   stream.c    apply: recording, trimming, generations
 *   read.c      ARCHIVEREAD and ARCHIVESCAN
 *   load.c      ARCHIVELOAD
 *   note.c      ARCHIVENOTE, and what a standby's note forbids
 *   role_rows.c the rows that come with that note
 *   tick.c      ends a generation that nobody fetches, closes a standby's partitions, and reopens others */
void archive_before_reshape(struct applying *a);
void archive_record(struct applying *a);
void archive_sync(struct applying *a);
bool archive_before_sync(struct group *g, struct request *r, struct kv_buf *argument);
/* Opens the segment that a partition records in, and raises its clock to the descriptor's. False: as segment_open(). */
bool archive_segment_current(struct segment *s, struct group *g, struct exec *x);

void archive_read(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply);
void archive_scan(struct group *g, struct request *r, uint32_t stale_ms);
void archive_load(struct applying *a);

void archive_note_apply(struct applying *a);
/* These read and write the payload of a row of partition 0 during apply. An empty payload stands for no row. */
struct kv_slice archive_row_get(struct exec *x, struct kv_slice key);
void archive_row_put(const struct applying *a, struct kv_slice key, struct kv_slice payload);
/* Makes the changes that come with a standby's new note. Returns NULL, or why it has made none. */
const char *archive_role_apply(struct applying *a, struct kv_slice note, struct kv_slice changes);
struct role;
bool archive_role_find(const struct worker *w, struct role *out); /* as archive_note_find() */
/* Returns whether the note of the role makes the cluster read-only while the access table has no role. A role that was
 * written below ENTRY_ROLES is only in the note, until archive_tick() publishes it. */
bool archive_role_is_unpublished(const struct worker *w);
/* Whether the cluster is read-only by its role. */
bool archive_is_standby(const struct worker *w);
/* Whether Sentinel may lead clients here. It does not during a drill, while the real primary serves elsewhere. */
bool archive_is_master(const struct worker *w);
/* From this node's replica of partition 0. False: it has none, or there is no such note. `rest` is left empty. */
bool archive_note_find(const struct worker *w, const char *name, struct archive_note *out);
/* Finds the undecoded bytes of a note, as archive_note_find() does. They are borrowed from the store. */
bool archive_note_get(const struct worker *w, const char *name, struct kv_slice *bytes);
struct archive_report;
bool archive_report_find(const struct worker *w, struct archive_report *out); /* likewise */
/* Whether the cluster follows an archive, and no promotion is decided. The node must have partition 0. */
bool archive_is_replayed(const struct worker *w);
/* op_handler.before_propose of the catalog's commands by which a client writes: refuses them on a standby. */
bool archive_before_catalog_write(struct group *g, struct request *r, struct kv_buf *argument);
/* These two let pass what a follower needs: a keyspace that is born held, and the restore of AP keyspaces. */
bool archive_before_create(struct group *g, struct request *r, struct kv_buf *argument);
bool archive_before_restore(struct group *g, struct request *r, struct kv_buf *argument);
bool archive_before_job(struct group *g, struct request *r, struct kv_buf *argument);    /* if it is a saga */
bool archive_before_ksdrop(struct group *g, struct request *r, struct kv_buf *argument); /* unless it is forced */
/* Refuses changes of users and settings while a primary hands over, since they would not reach its successor. */
bool archive_before_setting(struct group *g, struct request *r, struct kv_buf *argument);

/* Whether the key is one by which another site may ask for the cluster's role (ACCESS_STANDBY_KEY). */
bool archive_is_standby_key(const struct worker *w, const uint8_t *key);
/* Whether such a key may make this ARCHIVENOTE. It may read the role, and may replace it only to fence the cluster. */
bool archive_standby_may_note(const struct worker *w, const uint8_t *key, const struct kv_request *r);

void archive_tick(struct worker *w, uint64_t now_ns);
#endif
