#ifndef SERVER_GROUP_FEED_LOG_H
#define SERVER_GROUP_FEED_LOG_H
#include "client/wire/feed.h"
#include "server/replica/group/apply.h"

/* The stored change feed of a partition: rows of STORE_FEED, written by apply together with the changes they report.
 *
 *   anchor | u32 epoch | u64 0            the segment's header
 *   anchor | u32 epoch | u64 offset + 1   an event
 *
 * The anchor is the key at which the partition began, padded so that no later split falls inside the segment. So
 * snapshots carry a segment, a split leaves it on the left, and a merge keeps those of both sides. Invariants:
 * (1) The events of a segment fill [floor, head) without a hole.
 * (2) A split or merge closes the segments it ends, naming their successors, in the same entry.
 * (3) An offset of a segment is never used twice, even if the feed is turned off and on. */
enum { FEED_SEGMENT_BYTES_MAX = 1 << 30, FEED_PAGE_BYTES = 64 << 10 };

enum { FEED_RETIRED = 1, FEED_AT_LISTING = 1 };

struct feed_page { /* the reply to FEEDREAD */
    bool is_last;  /* the segment has no event behind these */
    /* If it is the last of a closed segment, `epoch` is that of the successors; else 0. They begin at `from` and, after
     * a split, at `to`. The reply to epoch 0 has instead the partition's range and epoch, and the head as `offset`.
     * Other replies have FEED_RETIRED as `offset` if they end the feed of a partition that a restore has retired. */
    uint32_t epoch;
    struct kv_slice from, to;
    uint64_t offset;
    struct kv_slice events; /* each as kv_feed_put_bytes() */
};
bool feed_page_decode(struct kv_slice bytes, struct feed_page *out);
static inline bool feed_page_is_retired(const struct feed_page *page)
{
    return page->epoch == 0 && page->offset == FEED_RETIRED;
}

/* FEEDREAD takes the segment's key, a second key and a query. It first waits for the transaction locks between the
 * keys, as a scan does. */
struct feed_query {
    uint32_t epoch; /* 0: where does the feed end now? With FEED_AT_LISTING: where does its listing begin? */
    uint64_t offset;
    uint64_t version; /* of the keyspace's feed setting, as the sender knows it */
    uint32_t wait_ms;
};
void feed_query_encode(const struct feed_query *q, struct kv_buf *out);
bool feed_query_decode(struct kv_slice bytes, struct feed_query *out);

/* Adds the feed's changes to those of an entry that has been executed, or sets x->failed. */
void feed_log_apply(struct applying *a);

/* A *listing* is a flush of the partition, and then a put of each key. A restore adds one to the feed of the storage
 * that is about to get a keyspace's name, and a reader of the replaced storage goes on there. */
void feed_listing_begin(struct applying *a);
/* Lists the first keys of `range`. True: *next is where to go on. A repeated entry finds that, but adds no event. */
bool feed_listing_add(struct applying *a, struct kv_range range, bool is_repeated, struct kv_key *next);

/* Answers FEEDREAD into x->reply and `reply`, or sets x->failed. */
void feed_log_read(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply);
/* The query is for the head of the open segment, so there is nothing to return yet. */
bool feed_log_is_at_head(struct group *g, struct kv_slice segment, const struct feed_query *q);
/* A FEEDSYNC entry would delete events now. */
bool feed_log_needs_trim(struct group *g);
#endif
