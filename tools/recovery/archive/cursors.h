#ifndef SERVER_ARCHIVE_CLIENT_CURSORS_H
#define SERVER_ARCHIVE_CLIENT_CURSORS_H
#include "tools/recovery/archive/chunk.h"

/* Where an archiver stands in the stream of each partition. The cursors of a keyspace tile its range, and one moves on
 * to a successor only when all predecessors of that have been read to their ends.
 *
 * A keyspace whose streams could not be opened yet is *pending*: it has one cursor, of epoch 0, and can lag like any
 * other. A keyspace that is unavailable before the generation has a base is *omitted*: it has no cursor, and none of
 * the generation's moments holds it. */
struct archive_cursor {
    struct kv_key from, to;
    uint32_t epoch;
    uint64_t offset;       /* behind its last whole record */
    uint64_t clock_ms;     /* no record that is yet to come is earlier */
    struct kv_buf partial; /* the start of the next record */
    bool awaits_merge;     /* its segment has ended, and `epoch` is that of the successor */
    bool is_left;          /* of that merge */
    bool is_at_head;       /* in this round, or it has failed */
    /* What a stored chunk covers; epoch 0: nothing of this segment. */
    uint32_t stored_epoch;
    uint64_t stored_offset;
};

struct archive_keyspace {
    uint32_t id;
    enum kv_key_kind kind;
    char name[KV_NAME_BYTES_MAX + 1];
    struct archive_cursor *cursors; /* in key order */
    uint32_t count;
    uint64_t flush_ms; /* the first flush that no event names yet; 0: none */
    /* These are not stored. */
    bool is_unavailable;    /* a partition has not answered in this round */
    bool is_left_behind;    /* the archive's moment does not wait for it in this round */
    uint64_t available_ms;  /* when all its partitions last answered, by archive_now_ms() */
    uint64_t fetched_bytes; /* since its lag was last updated */
};

struct archive_cursors {
    struct archive_keyspace *keyspaces; /* the catalog is the first */
    uint32_t count;
    uint64_t resume_ms; /* the moments before it that are not complete yet lack the end of a dropped keyspace */
};
void archive_cursors_free(struct archive_cursors *c);
void archive_cursors_encode(const struct archive_cursors *c, struct kv_buf *out);
bool archive_cursors_decode(struct kv_slice bytes, struct archive_cursors *out);
void archive_cursors_mark_stored(struct archive_cursors *c);
bool archive_cursors_omit(const struct archive_cursors *c); /* some keyspace */

/* NULL, here and below: out of memory. Pointers to its other elements become invalid. */
struct archive_keyspace *archive_keyspace_add(struct archive_cursors *c);
void archive_keyspace_remove(struct archive_cursors *c, uint32_t index);
struct archive_cursor *archive_cursor_insert(struct archive_keyspace *k, uint32_t index);
bool archive_keyspace_is_pending(const struct archive_keyspace *k);
bool archive_keyspace_is_omitted(const struct archive_keyspace *k);
void archive_keyspace_clear(struct archive_keyspace *k);              /* removes its cursors */
uint64_t archive_keyspace_clock_ms(const struct archive_keyspace *k); /* the earliest of its cursors' */
/* Moves the cursor at `index` past the last page of a closed segment. Cursors before it stay where they are, except
 * the left side of a merge. False: out of memory. */
bool archive_cursor_follow(struct archive_keyspace *k, uint32_t index, const struct archive_page *page);
void archive_key_set(struct kv_key *key, struct kv_slice bytes);
#endif
