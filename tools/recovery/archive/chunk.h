#ifndef SERVER_ARCHIVE_CLIENT_CHUNK_H
#define SERVER_ARCHIVE_CLIENT_CHUNK_H
#include "server/backup/archive/report.h"
#include "tools/recovery/archive/link.h"

/* An archive is a chain of *chunks*, the objects log/SEQUENCE. Each holds frames, and the archiver's whole state after
 * them, so the newest one describes the archive. Small chunks are later moved into packs (pack.h).
 * Layout: docs/reference/storage-formats.md.
 *
 * (1) A chunk is never replaced, and created only after the one before it. That excludes a second writer, unless it
 *     is so far behind that its next chunk has been deleted again: see retention_delete_strays().
 * (2) The frames of one key stand in the order in which the cluster applied them.
 * (3) Every record of the generation up to `complete_ms` is in this chunk or an earlier one. For a keyspace in `lags`,
 *     that holds up to its own moment.
 * (4) A generation lies in one timeline (timeline.h), and generations rise through all timelines. */
enum { ARCHIVE_BASES_MAX = 256, ARCHIVE_NAME_BYTES = 128, ARCHIVE_SEQUENCE_DIGITS = 12 };
#define ARCHIVE_RIVAL_WHY "another process is writing this archive"

/* A scan of all rows while they change, which the records from `first` on bring up to any moment that it covers. */
struct archive_base {
    uint32_t generation;
    uint64_t first, last; /* the chunks that hold its pages */
    uint64_t from_ms;     /* the time of its latest page */
    uint64_t to_ms;       /* below `from_ms` until the stream has got that far */
    uint32_t timeline;
};
static inline bool archive_base_is_ready(const struct archive_base *b)
{
    return b->to_ms >= b->from_ms;
}

struct archive_state {
    uint8_t id[ARCHIVE_ID_BYTES], cluster[16];
    uint64_t sequence;                    /* from 1 */
    uint8_t previous[ARCHIVE_HASH_BYTES]; /* of the chunk before */
    uint32_t generation;
    uint64_t complete_ms;
    uint64_t oldest; /* the chunks before it have been deleted */
    struct archive_base bases[ARCHIVE_BASES_MAX];
    uint32_t base_count;
    /* The newest *restart point*: a base of only the catalog and the locks, which is all that a standby needs to go on
     * with the rows that it has. `first` 0: none. */
    struct archive_base restart;
    uint32_t timeline;        /* from 1 */
    uint32_t fork_generation; /* the last one of the earlier timelines */
    struct archive_lags lags;
    bool omits_keyspaces; /* See cursors.h. It is not stored. */
};
/* The newest base that covers the moment; NULL: none. */
const struct archive_base *archive_base_at(const struct archive_state *s, uint64_t time_ms);
const struct archive_base *archive_base_newest(const struct archive_state *s); /* that is ready; NULL: none */
const struct archive_base *archive_base_newest_of(const struct archive_state *s, uint32_t timeline);
uint32_t archive_timeline_of(const struct archive_state *s, uint32_t generation); /* 0: its bases have expired */

enum archive_frame_kind {
    ARCHIVE_FRAME_RECORDS, /* of one partition's stream */
    ARCHIVE_FRAME_PAGE,    /* of a base: one record, of time 0 */
    ARCHIVE_FRAME_DROPPED, /* one empty record: the keyspace's stream is complete only up to its time */
};
struct archive_frame {
    enum archive_frame_kind kind;
    uint32_t keyspace;
    struct kv_slice records;
};
void archive_frame_put(struct kv_buf *out, const struct archive_frame *f);
/* A frame of one record. */
void archive_frame_put_record(struct kv_buf *out, enum archive_frame_kind kind, uint32_t keyspace,
                              const struct archive_record *r);
bool archive_frame_next(struct kv_slice *frames, struct archive_frame *out);

struct archive_reading {     /* what archive_chunk_fetch() remembers of a reader */
    uint64_t until;          /* in: no later chunk is read ahead; 0: no limit */
    uint64_t next, streak;   /* the chunk after the last one that was asked for, and how many came in order before */
    uint64_t unpacked;       /* the last chunk of a group that had no pack */
    uint64_t missed, misses; /* the chunk that was last missing, and how often it was asked for again */
};

struct archive_chunk {
    struct archive_state state;
    struct kv_slice cursors; /* the archiver's own */
    struct kv_slice frames;
    uint8_t hash[ARCHIVE_HASH_BYTES];
    struct kv_slice stored; /* its whole encoding, if it has been read */
    struct kv_buf bytes;    /* owned: the chunk, or its pack */
    struct archive_reading reading;
};
void archive_chunk_name(uint64_t sequence, char out[ARCHIVE_NAME_BYTES]);
/* Returns the number in the name of a chunk, or of a like object in another folder. 0: it is no such name. */
uint64_t archive_sequence_parse(const char *name, const char *folder);
/* Encodes the chunk into its `bytes`, and sets its hash. */
enum kv_err archive_chunk_seal(struct archive_link *l, struct archive_chunk *c);
enum kv_err archive_chunk_create(struct archive_link *l, const struct archive_chunk *sealed); /* KV_CONFLICT: (1) */
/* KV_NOT_FOUND; KV_CORRUPT: it is cut or altered, or does not follow the chunk that `c` held; KV_VERSION. */
enum kv_err archive_chunk_read(struct archive_link *l, uint64_t sequence, struct archive_chunk *c);
void archive_chunk_forget(struct archive_chunk *c); /* frees it, so that the next read asks the store */
/* Small objects hold one or two numbers and a checksum. Reading one gives KV_NOT_FOUND or KV_CORRUPT. */
enum kv_err archive_numbers_write(struct archive_link *l, const char *name, const uint64_t *numbers, uint32_t count,
                                  bool replaces);
enum kv_err archive_numbers_read(struct archive_link *l, const char *name, uint64_t *numbers, uint32_t count);
/* The object `head` names a recent chunk. That shortens the search for the newest, and shows if it is missing. */
#define ARCHIVE_HEAD "head"
#define ARCHIVE_LOG  "log/"
enum kv_err archive_head_write(struct archive_link *l, uint64_t sequence);
enum kv_err archive_head_read(struct archive_link *l, uint64_t *sequence); /* KV_NOT_FOUND, KV_CORRUPT */
/* Of those that exist. KV_NOT_FOUND: there is no archive. */
enum kv_err archive_newest_find(struct archive_link *l, uint64_t *sequence);
enum kv_err archive_chunk_read_newest(struct archive_link *l, struct archive_chunk *c);
/* Checks that the chunk `c`, which has just been written, is the archive's newest. If another archiver has written a
 * later one, it returns KV_CONFLICT and loads that chunk into `c`, provided that it can be read. */
enum kv_err archive_chunk_confirm(struct archive_link *l, struct archive_chunk *c);

/* Flushes, drops and the swaps of restores are also objects, events/TIME.KIND.KEYSPACE, so that they can be listed
 * without the chunks. */
#define ARCHIVE_EVENTS "events/"
enum archive_event_kind : uint8_t { ARCHIVE_EVENT_FLUSH, ARCHIVE_EVENT_DROP, ARCHIVE_EVENT_RESTORE };
const char *archive_event_kind_text(enum archive_event_kind kind);
struct archive_event {
    uint64_t time_ms; /* the last moment before it that can be restored */
    enum archive_event_kind kind;
    char keyspace[KV_NAME_BYTES_MAX + 1];
};
void archive_event_name(const struct archive_event *e, char out[ARCHIVE_NAME_BYTES]);
bool archive_event_parse(const char *name, struct archive_event *out);
#endif
