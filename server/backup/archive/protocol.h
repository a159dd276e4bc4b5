#ifndef SERVER_ARCHIVE_PROTOCOL_H
#define SERVER_ARCHIVE_PROTOCOL_H
#include "client/base/buf.h"
#include "client/base/key.h"
#include "server/core/archive_clock.h"
#include "server/core/archive_hold.h"

/* What an archiver and a replay ask of a cluster. The first argument is an encoded key that routes the request.
 * Replies are one bulk string. Changes are lists of txn_change_put(); all else is varints and sized bytes.
 *
 *   ARCHIVESYNC key position     Begins that generation if it is new, or ends the stream if it is even. Logs the time,
 *                                and deletes the stream before the position. No reply.
 *   ARCHIVEREAD key position     A page of the segment that begins at `key`. Epoch 0 asks for the header of the segment
 *                                with which the generation began there. KV_CURSOR_EXPIRED: the stream has a gap.
 *                                Generation 0 asks for the partition's clock, its end, in `epoch` its hold_state, and
 *                                in `bytes` the epoch of its versions as a u32.
 *   ARCHIVESCAN from to position A page of one partition's rows, of the class `epoch`. Of the reply, `from` is where to
 *                                go on, `bytes` are changes, and `epoch` is 1 if the partition is held.
 *   ARCHIVELOAD from to hold changes [epoch [RENEW | FLUSH | LIST]]
 *                                Applies the changes from `from` on that lie in the partition, and sets its hold
 *                                (core/archive_hold.h). Replies with the key where it stopped. KV_CONDITION: a higher
 *                                token has come. Deleting a lock row stands for aborting the rows staged under it.
 *                                An element with a u32 as its sub continues the stored row at that offset.
 *                                From feature level 7 on, later versions get at least that epoch. With a token that
 *                                retires, the reply is an array of that key and whether the partition has rows. RENEW
 *                                gives a page of its keys new versions. FLUSH and LIST put its keys into its change
 *                                feed (feed/feed_log.h).
 *   ARCHIVENOTE key [old new [changes]]
 *                                Sets a note if it is `old`, and replies with what it is then. Empty: there is none.
 *                                The changes come with ARCHIVE_NOTE_STANDBY, and are made only if it is set. */

struct archive_position {
    uint32_t generation, epoch;
    uint64_t offset;
};
enum { ARCHIVE_SCAN_ANY_GENERATION = 1 }; /* as the offset of an ARCHIVESCAN that needs no stream */
void archive_position_encode(const struct archive_position *p, struct kv_buf *out);
bool archive_position_decode(struct kv_slice bytes, struct archive_position *out);

enum archive_origin {
    ARCHIVE_CONTINUES,   /* the segment follows a split or a merge */
    ARCHIVE_BEGAN,       /* the generation began with it */
    ARCHIVE_BEGAN_EMPTY, /* and the partition had no rows, so it needs no base */
};

struct archive_page {
    uint64_t clock; /* the partition's; if `is_last`, later records have no earlier one */
    bool is_last;
    /* The last page of a closed segment names its successors: they begin at `from` and, after a split, at `to`. The
     * reply to epoch 0 has the segment's own epoch, its origin, and its end in `to`. Otherwise the epoch is 0. */
    uint32_t epoch;
    enum archive_origin origin;
    struct kv_slice from, to;
    struct kv_slice bytes; /* of the stream; it may end inside a record */
};
void archive_page_encode(const struct archive_page *p, struct kv_buf *out);
bool archive_page_decode(struct kv_slice bytes, struct archive_page *out);

/* The effects of one log entry: u32 size of the changes, u64 time in ms with the flags on top, the changes. */
enum { ARCHIVE_RECORD_HEADER_BYTES = 12 };
struct archive_record {
    uint64_t time_ms;
    bool flushes; /* It deletes a range of keys, and is no part of a swap. */
    bool is_hold; /* in place of changes it has an archive_hold */
    struct kv_slice changes;
};
void archive_record_header(const struct archive_record *r, uint8_t out[ARCHIVE_RECORD_HEADER_BYTES]);
/* Takes the first record off `bytes`. False: no whole one is left. */
bool archive_record_next(struct kv_slice *bytes, struct archive_record *out);

/* Whether a replay is changing the rows of a range. They are then in no state that may be restored. */
struct archive_hold {
    bool is_held;
    struct kv_range range;
};
void archive_hold_encode(const struct archive_hold *h, struct kv_buf *out);
bool archive_hold_decode(struct kv_slice bytes, struct archive_hold *out);

/* Notes are rows of partition 0, by which archivers and replays exclude each other and tell how far they are. */
#define ARCHIVE_NOTE_ARCHIVER "a/archiver"
#define ARCHIVE_NOTE_STANDBY  "a/standby"
#define ARCHIVE_NOTE_REPLAYS  "a/replays"
/* The rows of the role, from feature level 6 on. Their changes carry bare payloads. Setting or deleting the copy of the
 * source's users, or of its functions, also changes the cluster's own (core/access_mirror.h). */
#define ARCHIVE_ROLE_ROWS   ARCHIVE_NOTE_STANDBY "/"
#define ARCHIVE_ROLE_COPY   ARCHIVE_ROLE_ROWS "c/" /* The name of a row of the source's catalog follows. */
#define ARCHIVE_ROLE_STAGED ARCHIVE_ROLE_ROWS "s/" /* The number of a piece of the staged moment follows. */
#define ARCHIVE_ROLE_PAIRING ARCHIVE_ROLE_ROWS "pairing" /* tools/recovery/standby/pairing.h describes it. */
#define ARCHIVE_ROLE_DRILL   ARCHIVE_ROLE_ROWS "drill"   /* It holds the access table from before a drill. */
/* One of these stands before the note of a cluster that is no standby any more, so that it does not decode. */
enum { ARCHIVE_MARK_PRIMARY = 0, ARCHIVE_MARK_DRILL = 1 };
enum { ARCHIVE_ID_BYTES = 16, ARCHIVE_NOTE_BYTES_MAX = 8 << 10 };
struct archive_note {
    uint8_t id[ARCHIVE_ID_BYTES]; /* of the archive */
    uint64_t heard_ms;            /* when the note was written */
    uint64_t moment_ms;           /* the newest moment that is restorable, or that a standby holds; 0: none yet */
    bool is_read_only;            /* a standby that is not promoted yet */
    struct kv_slice rest;         /* its writer's own */
};
void archive_note_encode(const struct archive_note *n, struct kv_buf *out);
bool archive_note_decode(struct kv_slice bytes, struct archive_note *out);
void archive_note_key(const char *name, struct kv_key *out);
#endif
