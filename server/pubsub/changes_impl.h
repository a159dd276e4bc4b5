#ifndef SERVER_PUBSUB_CHANGES_IMPL_H
#define SERVER_PUBSUB_CHANGES_IMPL_H
#include "server/commands/events.h"
#include "server/pubsub/changes.h"

enum {
    CHANGES_LOG_BYTES_MAX = 16 << 20, /* the reader that is further behind loses its place */
    CHANGES_PAGE_BYTES = 512 << 10,
    CHANGES_HOLD_MS = 500,      /* a poll is answered after so long, even without records */
    CHANGES_DEADLINE_MS = 2000, /* of a poll */
    CHANGES_LEASE_MS = 4000     /* a reader that does not poll for so long is forgotten */
};

struct change_cursor {
    uint64_t stream; /* drawn anew whenever the reader loses its place; 0: it has none */
    uint64_t offset;
    uint32_t interests;
    bool is_urgent; /* The poll is to be answered at once, even without records. */
};
enum { CHANGE_CURSOR_BYTES = 17 };
void change_cursor_put(const struct change_cursor *cursor, uint8_t out[CHANGE_CURSOR_BYTES]);
bool change_cursor_take(struct kv_slice *bytes, struct change_cursor *out);
bool change_record_take(struct kv_slice *bytes, struct change_record *out);

struct changes { /* worker.changes */
    /* change_log.c */
    struct kv_buf log;
    uint64_t floor; /* the offset of the first byte of `log` */
    struct kv_list readers;
    /* change_apply.c */
    struct exec_events events;
    struct kv_buf event;
    /* notify.c */
    struct kv_buf channel;
    /* change_follow.c */
    struct kv_list sources, waiters;
    uint32_t interests;         /* of this node's clients */
    uint32_t prepared;          /* by clients that are about to listen */
    uint64_t prepared_until_ns, doubt_ns;
    uint64_t access_serial, directory;
    uint64_t barriers; /* So many barriers have been raised. */
};

/* Appends a page for this node's own reader: the next cursor, then records. False: there is nothing to tell yet. */
bool change_log_read(struct worker *w, const struct change_cursor *cursor, struct kv_buf *page);
void change_log_run(struct worker *w, uint64_t now_ns); /* answers polls, forgets readers, and trims */
void change_log_free(struct worker *w);

bool notify_has_listener(const struct worker *w);
bool notify_is_on(const struct worker *w, char class);
void notify_deliver(struct worker *w, uint32_t source, const struct change_record *record);
#endif
