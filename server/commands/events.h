#ifndef SERVER_COMMANDS_EVENTS_H
#define SERVER_COMMANDS_EVENTS_H
#include "server/commands/exec.h"

/* Names what a write did, in the terms of Redis's keyspace notifications. Only some replicas collect events, so
 * collecting reads no row and changes neither the reply nor the effects. */
enum { EVENTS_BYTES_MAX = 8 << 20 }; /* of one entry or transaction; later events are dropped */

struct event {
    char class; /* its letter in notify-keyspace-events */
    struct kv_slice name, key;
};

struct exec_events {     /* zero: empty */
    struct kv_buf list;  /* read it with events_next() */
    struct kv_buf marks; /* private: of the running command */
};
void events_clear(struct exec_events *events); /* takes NULL */
void events_release(struct exec_events *events);
void events_put(struct kv_buf *list, const struct event *e);
bool events_next(struct kv_slice *list, struct event *out); /* takes the first off the list; false: none is left */

/* What the effects of a command do not show about a key. */
enum event_mark {
    EVENT_MARK_DEAD,
    EVENT_MARK_NEW_CONSUMER,
    EVENT_MARK_TRIMMED,
    EVENT_MARK_UNCHANGED,
    EVENT_MARK_TIMED,         /* the key got a deadline */
    EVENT_MARK_PERSISTED,     /* the key lost its deadline */
    EVENT_MARK_FIELDS_TIMED,  /* fields got a deadline */
    EVENT_MARK_FIELDS_EXPIRED /* they got one that has passed */
};
void events_mark(struct exec *x, const struct kv_key *key, enum event_mark mark);
/* exec_run() calls it for a write that has ended, with sealed effects, if x->events is set. */
void events_collect(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count);

/* In a commit across partitions, the events of a key follow its changes and this byte, which begins no change. */
enum { EVENTS_TRAILER = 0x7f };
void events_take_trailer(struct exec *x, struct kv_slice rest);
#endif
