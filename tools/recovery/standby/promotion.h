#ifndef SERVER_ARCHIVE_CLIENT_PROMOTION_H
#define SERVER_ARCHIVE_CLIENT_PROMOTION_H
#include "tools/recovery/standby/standby.h"

/* Makes a standby the primary. It asks the old primary whether it runs (pairing.h), catches up with the archive, begins
 * a timeline there (handover.h), fences the old primary, decides the promotion with one entry of partition 0, and then
 * releases the keyspaces. It may be killed at any point, and run again. */
enum promotion_kind {
    PROMOTION_PLAIN,      /* It is refused if the primary answers, or the archive grows, is full or is unreadable. */
    PROMOTION_FORCED,     /* It fences the primary, and takes what it can get. It also revives a fenced primary. */
    PROMOTION_DRILL,      /* It takes what it can get, and leaves the archive alone. */
    PROMOTION_SWITCHOVER, /* It asks the primary to hand over. */
};
enum { SWITCHOVER_WAIT_MS = 60000 };

struct promotion {
    /* in */
    enum promotion_kind kind;
    uint32_t wait_ms; /* for the primary's offer; 0: SWITCHOVER_WAIT_MS */
    /* Optional. A switchover calls it before it asks the primary. */
    enum kv_err (*prepare)(struct standby *s);
    /* Optional. It is called for each keyspace that has only parts of its rows, and so stays closed. */
    void (*tell_closed)(struct standby *s, uint32_t keyspace);
    /* out */
    bool was_primary;                 /* The cluster took writes already. */
    bool had_own_keys;                /* The cluster was a read-only primary. */
    uint32_t timeline;                /* that is now the cluster's; 0: the archive is not marked */
    uint64_t moment_ms;               /* that the keys reflect; 0: they are the cluster's own */
    uint32_t held_count;              /* These many keyspaces do not answer, and wait for another promotion. */
    char unread[ARCHIVE_WHY_BYTES];   /* why the archive was not replayed to its end; "": it was */
    char unmarked[ARCHIVE_WHY_BYTES]; /* why it is not marked; "": it is, or this is a drill */
    enum primary_state primary;       /* as it was last found */
    bool has_fenced;
    /* private */
    struct pairing pairing;
};

/* `s` must be closed, and stays open for the caller to look at. KV_CONDITION: it is refused. */
enum kv_err promotion_run(struct standby *s, struct promotion *p);
#endif
