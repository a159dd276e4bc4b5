#ifndef STORAGE_OFFLINE_H
#define STORAGE_OFFLINE_H
#include "client/base/map.h"
#include "storage/disk/identity.h"
#include "storage/store/store.h"

/* A store that no node has open, for migrations that move replicas between stores. It shows marks and logs as they are
 * on disk, before store_open() has reconciled them, so a replica that is copied recovers as it would have at home.
 * All calls block. Errors are those of the disk and the checkpoint; after one, only offline_close() is legal. */

struct offline_options {
    struct disk *disk;
    struct checkpoint *checkpoint;
    uint32_t node;
    uint64_t segment_bytes; /* of the log segments that it adds; 0 = LOG_SEGMENT_BYTES_MIN */
    /* Completes some requests of that disk, or waits briefly. False: none will ever complete. */
    bool (*poll)(struct disk *disk, void *context);
    void *context;
};

struct offline_group { /* as it was when the store was opened */
    uint32_t id, replica;
    bool has_mark, has_log; /* a log alone: it is unborn, or the checkpoint was lost */
    bool is_damaged;
    struct checkpoint_mark mark;
    struct kv_slice descriptor;     /* as of the mark; empty for a tombstone */
    struct kv_key from, to;         /* the keys that it holds, if it has a descriptor; as in store_owner() */
    struct log_group log;           /* without runs */
    uint64_t tail_first, tail_last; /* the entries that continue the mark; none if first > last */
};

struct store_offline {
    struct offline_options o;
    struct store_identity identity;
    struct kv_map groups; /* id -> struct offline_group, without STORE_GROUP_AP */
    uint32_t format;
    bool may_have_forgotten;      /* its log is damaged or its checkpoint lost, so it needs a new incarnation id */
    char damage[256];             /* the first that was found, for people; "": none */
    struct checkpoint_view *view; /* private, as are the rest */
    struct log *log;
    bool is_log_started, is_waiting;
    enum kv_err result;
    struct log_append append;
    struct log_fetch fetch;
};

/* Writes nothing. Errors as identity_read() and store_open(), with `damage` set where there is more to say. */
enum kv_err offline_open(struct store_offline *s, const struct offline_options *o);
void offline_close(struct store_offline *s); /* also after a failed open, or of a zeroed one */
const struct offline_group *offline_group(const struct store_offline *s, uint32_t id); /* NULL: unknown */
uint64_t offline_bytes(const struct store_offline *s); /* of the pages and log segments that are in use */

static inline bool offline_is_tombstone(const struct offline_group *g)
{
    return g->has_mark && g->mark.state == CHECKPOINT_GROUP_TOMBSTONE;
}
static inline struct kv_range offline_range(const struct offline_group *g)
{
    return (struct kv_range){kv_key_slice(&g->from), kv_key_slice(&g->to)};
}

/* Calls `each` for the entries of the group's tail, in order. Their bytes last for the call. */
enum kv_err offline_tail_read(struct store_offline *s, const struct offline_group *g,
                              void (*each)(void *context, uint64_t index, const struct log_entry *e), void *context);

/* What these write is durable when they return. A crash may leave a part of it, except of a mark. */
enum kv_err offline_format_raise(struct store_offline *s, uint32_t format);
enum kv_err offline_mark(struct store_offline *s, const struct checkpoint_mark *mark);
enum kv_err offline_wipe(struct store_offline *s, struct kv_range range); /* deletes its replicated rows */
/* Replaces the replicated rows of the range. Rows that fail their checksum are left out, and counted in *rotten. */
enum kv_err offline_rows_copy(struct store_offline *to, struct store_offline *from, struct kv_range range,
                              uint64_t *rotten);
/* Replaces the group's log and hard state, whichever replica they were of. */
enum kv_err offline_log_copy(struct store_offline *to, struct store_offline *from, const struct offline_group *g);
enum kv_err offline_log_append(struct store_offline *s, const struct log_append *a); /* a->done is not called */
enum kv_err offline_log_damage(struct store_offline *s, uint32_t group);             /* as store_group_damage() */
#endif
