#ifndef SERVER_GATEWAY_BLOCKING_IMPL_H
#define SERVER_GATEWAY_BLOCKING_IMPL_H
#include "server/protocol/gateway/blocking.h"

/* What the files of blocking commands share:
 *
 *   blocking_key.c    the table of keys, their long polls, and the place in the worker's loop
 *   blocking.c        waiting clients, and whose turn it is
 *   blocking_probe.c  the reads that precede a pop */
enum {
    BLOCKING_REST_MS = 30,    /* after a failure, so that nothing spins */
    BLOCKING_OVERDUE_MS = 200 /* an attempt that takes longer may need a key that is unavailable */
};

/* One key, as all clients of this node see it that want the same from it. */
struct blocked_key {
    struct worker *w;
    struct kv_list in_keys, in_due, in_timed, in_resting, in_crowded;
    uint64_t hash; /* in by_hash; 0: a collision left it out */
    uint32_t keyspace;
    struct blocked_want want; /* its group lies in `bytes` */
    struct kv_slice name;

    /* blocking_key.c */
    struct kv_version version; /* {0,0}: missing, or not known yet */
    uint64_t news;             /* blocking.clock when it last changed in a way that concerns its clients */
    bool is_worth_trying;      /* as it is since then */
    bool is_polling;
    bool owes_turn;   /* the leader woke this node, and no client is left */
    uint64_t poll_ns; /* when the last poll began; the next one after a failure */
    uint64_t room_ns; /* until then its polls go ahead of crowded keys */

    /* blocking.c */
    struct kv_list links[2]; /* in order of arrival; [1]: of clients that are set aside */
    uint32_t failures;       /* links of clients whose last attempt was not carried out */
    uint64_t drained;        /* an attempt that began at this blocking.clock found nothing */
    bool has_sleepers;       /* a client may have a reason to try, and has not been woken */

    /* blocking_probe.c */
    struct kv_list asks, asks_read; /* for the next read; for the one under way */
    struct kv_list claims;          /* probes whose pops are under way */
    int64_t spare;                  /* elements that the last read saw, and no pop has claimed */
    int64_t claimed;                /* by pops that the read under way may not see */
    int64_t offer;                  /* elements for which further clients are to be woken */
    uint32_t ask_count;             /* that refer to it, answered or not */
    bool wants_read, is_reading;
    struct kv_version read_version;

    uint8_t bytes[];
};

struct blocked_link {
    struct kv_list in_key;
    struct blocked *client;
    struct blocked_key *key;
};

struct blocking { /* worker.blocking; made when it is first needed */
    struct kv_map by_hash;
    struct kv_list keys, due_keys;
    struct kv_list timed;                /* keys that the tick looks at; an idle one is not among them */
    struct kv_list resting[2];           /* keys between two polls, by age; [1]: for longer than BLOCKING_REST_MS */
    struct kv_list crowded;              /* keys that wait for room for a poll, in order */
    struct kv_list waiting, due, trying; /* clients */
    struct kv_list probes, due_probes;
    uint64_t clock; /* counts news of keys */
    uint32_t reads; /* under way, for probes */
    uint32_t polls; /* under way */
};

/* ---- blocking_key.c ---- */

/* Finds or adds the key. It lasts while a link or an ask refers to it. NULL: out of memory. */
struct blocked_key *blocked_key_of(struct worker *w, uint32_t keyspace, struct kv_slice name, struct blocked_want want);
bool blocked_key_has_clients(const struct blocked_key *k);
void blocked_key_touch(struct blocked_key *k); /* the next blocking_run() looks at it */
/* An internal request about the key, which is its owner. NULL: there is no room now. */
struct request *blocked_key_request(struct blocked_key *k, enum kv_op op, const struct kv_slice *args, uint32_t count);

/* ---- blocking.c ---- */

void blocked_wake(struct blocked_key *k); /* moves those whose turn it is to blocking.due */

/* ---- blocking_probe.c ---- */

void probes_read(struct blocked_key *k); /* starts the key's next read, if one is wanted */
void probes_run(struct blocking *s);
void probes_free(struct blocking *s);
#endif
