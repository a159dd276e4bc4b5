#ifndef SERVER_FEED_WATCH_H
#define SERVER_FEED_WATCH_H
#include "client/wire/feed.h"
#include "server/core/node.h"

/* Reads the change feed of a keyspace, on any node. The owner pulls events, so a slow one holds one page for each
 * partition and only falls behind. Watches at the same place share their pages and their requests to the leaders. */
struct feed_watch;

struct feed_watch_options {
    uint32_t keyspace;
    struct kv_slice prefix; /* of user keys; a flush is always reported */
    struct kv_slice cursor; /* empty: from now on */
    /* The watch has started, has failed or may have events. Runs at the end of a turn, never inside a call below, and
     * may make any of them. It may not come again until feed_watch_next() has returned KV_BUSY. */
    void (*ready)(void *context);
    void *context;
    bool catches_up; /* see feed_watch_has_caught_up() */
    bool is_batch;   /* the cursor keeps its spans until feed_watch_settle() */
};
enum { FEED_WATCHES_MAX = 65536 }; /* of a worker */

/* Copies the options. On an error *why is a static text that names the cause. KV_NO_KEYSPACE; KV_NO_FEED;
 * KV_BAD_ARGUMENT: the cursor is damaged or of another keyspace; KV_BUSY: too many watches, or no memory;
 * KV_LOADING, KV_CLOSED: the node is starting or stopping. */
enum kv_err feed_watch_open(struct worker *w, const struct feed_watch_options *o, struct feed_watch **out,
                            const char **why);
void feed_watch_close(struct feed_watch *watch); /* NULL is fine */
size_t feed_watch_bytes(const struct feed_watch *watch); /* its memory, without the shared pages; NULL is fine */

/* KV_OK: *out is the next event, valid until the next call or turn. KV_BUSY: none for now; wait for ready(). An
 * unreachable partition is retried for ever. Any other result is final, and feed_watch_why() explains it:
 * KV_CURSOR_EXPIRED, KV_NO_FEED, KV_NO_KEYSPACE, KV_BAD_ARGUMENT (a forged cursor), KV_CLOSED (the node stops),
 * KV_NO_MEMORY. */
enum kv_err feed_watch_next(struct feed_watch *watch, struct kv_event *out);
const char *feed_watch_why(const struct feed_watch *watch);
/* Appends the cursor behind the last event returned. It also moves over events that the prefix hides, so pass it on
 * now and then. False, and nothing appended: a watch from now on has not heard from every partition yet. */
bool feed_watch_cursor(const struct feed_watch *watch, struct kv_buf *out);
enum kv_key_kind feed_watch_kind(const struct feed_watch *watch);

/* With `catches_up`: every change acknowledged before feed_watch_open() has been returned. */
bool feed_watch_has_caught_up(const struct feed_watch *watch);
/* The span of the last event returned, and its offset now. */
void feed_watch_position(const struct feed_watch *watch, uint32_t *span, uint64_t *offset);
/* Follows the splits and merges that reading has reached. True: the spans have changed. */
bool feed_watch_settle(struct feed_watch *watch);
#endif
