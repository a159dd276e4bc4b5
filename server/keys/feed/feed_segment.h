#ifndef SERVER_GROUP_FEED_SEGMENT_H
#define SERVER_GROUP_FEED_SEGMENT_H
#include "server/keys/feed/feed_log.h"

/* The rows of one segment (feed_log.h). A function that cannot read them sets x->failed. */
#define SEGMENT_OF_ARCHIVE UINT32_C(0x80000000) /* in its epoch: it holds the archive's stream (archive/archive.h) */
struct segment {
    struct store *store;
    struct exec *x;                    /* takes the changes */
    uint8_t name[STORE_KEY_BYTES_MAX]; /* anchor and epoch */
    size_t name_size;

    bool exists; /* has a header; an open segment needs none while it is empty */
    uint64_t floor, head;
    uint64_t closed_ms;
    uint32_t next_epoch;                 /* 0: not closed */
    struct kv_slice next_from, split_at; /* borrowed from the store, or from the caller */

    /* Where the partition ended when the archive's stream, or the feed's newest listing, began in this segment. It is
     * borrowed, and empty if neither has. */
    struct kv_slice first_to;
    uint64_t listing_offset;

    bool is_of_archive;       /* the members below are stored only then */
    uint64_t archive_clock;   /* no earlier record has a later one, and no later record an earlier one */
    uint8_t origin;           /* enum archive_origin */
};
struct segment_key {
    uint8_t bytes[STORE_KEY_BYTES_MAX];
};

/* False also if a partition boundary falls inside the anchor: such a partition has no feed. */
bool segment_open(struct segment *s, struct group *g, struct exec *x, struct kv_slice from, uint32_t epoch);
/* The partition's next segment of the same `is_of_archive`, or the first if s->name_size is 0. False: none. */
bool segment_next(struct segment *s, const struct group *g);
/* Moves to the next segment of the same anchor, which has a higher epoch. False: there is none. */
bool segment_next_at_anchor(struct segment *s, const struct group *g);
uint32_t segment_epoch(const struct segment *s); /* without SEGMENT_OF_ARCHIVE */
void segment_save(const struct segment *s);
void segment_append(struct segment *s, struct kv_slice event); /* saving the header is left to the caller */
void segment_trim(struct segment *s, uint64_t floor);
void segment_delete(const struct segment *s);
void segment_delete_all(struct group *g, struct exec *x, bool is_of_archive);
/* The keys of the events from `offset` on; the range borrows `keys`. */
struct kv_range segment_range(const struct segment *s, uint64_t offset, struct segment_key keys[2]);
bool segment_event(const struct segment *s, const struct store_row *row, uint64_t *offset, struct kv_slice *event);
#endif
