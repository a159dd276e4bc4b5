#ifndef SERVER_GROUP_FEED_SEGMENT_H
#define SERVER_GROUP_FEED_SEGMENT_H
#include "server/feed/feed_log.h"

/* The rows of one segment (feed_log.h). A function that cannot read them sets x->failed. */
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
};
struct segment_key {
    uint8_t bytes[STORE_KEY_BYTES_MAX];
};

/* False also if a partition boundary falls inside the anchor: such a partition has no feed. */
bool segment_open(struct segment *s, struct group *g, struct exec *x, struct kv_slice from, uint32_t epoch);
/* The segment after `s` in the partition, or the first if s->name_size is 0. False: there is none. */
bool segment_next(struct segment *s, const struct group *g);
void segment_save(const struct segment *s);
void segment_append(struct segment *s, struct kv_slice event); /* saving the header is left to the caller */
void segment_trim(struct segment *s, uint64_t floor);
void segment_delete(const struct segment *s);
/* The keys of the events from `offset` on; the range borrows `keys`. */
struct kv_range segment_range(const struct segment *s, uint64_t offset, struct segment_key keys[2]);
bool segment_event(const struct segment *s, const struct store_row *row, uint64_t *offset, struct kv_slice *event);
#endif
