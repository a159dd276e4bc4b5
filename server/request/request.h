#ifndef SERVER_REQUEST_H
#define SERVER_REQUEST_H
#include "client/base/prefetch.h"
#include "server/request/deadline.h"
#include "server/request/handler.h"
#include "server/request/lifecycle.h"
#include "server/request/order.h"
#include "server/request/state.h"

/* Hears how a request ends, before its owner does, and may change the reply. Embed it. */
struct request_observer {
    struct request_observer *next;
    void (*ended)(struct request_observer *o, struct request *r, struct kv_reply *reply);
};

/* One operation on its way through the node, from any front door. It is started with
 * borrowed arguments; whoever has to keep it calls request_own() first. It ends exactly
 * once, by request_finish(), inside request_start() or later. */
struct request {
    alignas(64) struct kv_request body;
    /* What few of them need. */
    union {
        uint64_t retry_ns;                                /* PARKED: not routed again before this */
        void (*abandon)(struct request *r, void *holder); /* SUSPENDED */
    };
    uint64_t context;                   /* READING: of its ReadIndex; FORWARDED: id on the link */
    void *holder;                       /* SUSPENDED; PACED: its answer */
    struct request_observer *observers; /* the latest first */
    /* Two lines that are looked at again when it ends: request_prefetch(). */
    void (*done)(struct request *r, const struct kv_reply *reply); /* then the request is gone */
    void *owner;                                                   /* of done */
    uint64_t owner_id;
    struct request *queue_next; /* the group's queue it waits in */
    uint64_t index;             /* PROPOSED: of its entry; READING: to wait for */
    union {
        uint64_t term;     /* PROPOSED: of its entry */
        uint64_t asked_ns; /* READING: before its index was asked for; FORWARDED: when it was */
    };
    void *memory;   /* owns the arguments once kept */
    uint64_t place; /* among the open ones */

    struct worker *w;
    uint64_t deadline_ns;  /* Only request_update_deadline() changes it. */
    bool is_write;
    enum request_outcome outcome;
    bool is_in_flight;     /* Its latest attempt has not been refused (lifecycle.h). */
    bool stamped;          /* its key is of a session, and its one sending is under way (session.h) */
    bool internal;         /* asked by the node itself: may use the system keyspace and what only nodes may write */
    bool wants_leader : 1; /* a read at a level that any replica serves, and the one asked could not */
    bool is_guarded : 1;   /* of a flush, or a part of one: the list of keyspaces was current (flush_guard.h) */
    bool is_admitted : 1;  /* counted by limit.service_rate: its answer has a turn (pace.h) */
    bool is_unrepeatable : 1; /* a write without a dedup record: if its link breaks, its outcome stays unknown */
    bool is_warmed : 1;       /* it has waited for its cold rows (ap/cold.c) */
    bool needs_client : 1;    /* an attempt of a blocking command: it starts no write once its client is gone */
    bool is_probed : 1;       /* gateway/blocking_probe.h */
    bool is_observed : 1;     /* it has observers, which lie in a cold line */
    bool is_large : 1;        /* txn/commit/large.h has taken it */
    bool lacks_keyspace : 1;  /* this node did not know its keyspace, since asked_ns */
    bool is_trial : 1;        /* of a flush: flush_guard.h */
    bool read_undeclared : 1; /* a transaction whose reply may depend on keys that it does not name */
    bool outlasts_elections : 1; /* of a client that can neither choose a deadline nor repeat a write safely */
    uint16_t allowed_ms;      /* added to its deadline for slow links */
    uint32_t tries;
    uint32_t attempted_wall_s; /* The first attempt that may have applied began at this Unix time. 0: none has. */
    enum kv_phase phase;
    enum request_state state;
    uint32_t forward_node;
    uint32_t partition;   /* where it was last sent */
    uint32_t range_epoch; /* READING, PROPOSED: of the partition when it was routed there */
    struct {              /* FLUSHALL, KVDATABASE: bit N says that its client lacks the right on dbN; 0: on `default` */
        uint16_t read, write;
    } denied;
    union {
        uint64_t scan_wall_ms; /* of a read that may wait for the clock: its first attempt here; 0: none yet */
        uint64_t connected_ns; /* with body.led_only: when its connection was opened, or last sent a flush */
    };
    struct { /* of a client's request (gateway/traffic.h); its arguments may be gone when it ends */
        uint64_t started_ns;
        uint32_t arg_count, key_size;
        uint16_t op;
        uint8_t key[38];
    } trace;
    struct {          /* of its client, if it may run a script: enum access_right */
        uint8_t keyspace, cluster;
    } rights;
    enum kv_op flush; /* that a transaction has reached, for the audit log; KV_OP_NONE: none */
    uint64_t patient_ns; /* since when it, or the request that it serves, is patient (patience.h); 0: it is not */
    struct order_position order;
};
/* Thousands are open at a time, so each is met in memory again, not in the processor's cache. */
enum { REQUEST_LINE_BYTES = 64,
       REQUEST_HOT_MAX = 1000 }; /* keys of one answer to KVHOT */
static_assert(offsetof(struct request, done) % REQUEST_LINE_BYTES == 0, "what it ends with are two lines");
static inline void request_prefetch(const struct request *r)
{
    kv_prefetch(&r->done);
    kv_prefetch(&r->range_epoch);
    kv_prefetch(&r->order);
}
/* The next in its queue, or itself at the end: to prefetch along a short queue without a branch. */
static inline const struct request *request_next_or_last(const struct request *r)
{
    return r->queue_next != NULL ? r->queue_next : r;
}

/* ---- Life cycle: lifecycle.h and deadline.h have the rules. ---- */

static inline void request_enter(struct request *r, enum request_state next)
{
    assert((request_transitions[r->state] >> next & 1) != 0);
    r->state = next;
    bool may_be_followed = next != REQUEST_ROUTING && next != REQUEST_PARKED && next != REQUEST_QUEUED;
    if (r->order.is_awaited && may_be_followed) order_wake_successor(r);
}

static inline void request_advance(struct request *r, enum request_outcome outcome)
{
    if (outcome > r->outcome) r->outcome = outcome;
}

/* Notes that the request may have taken effect, whatever happens to it later. */
static inline void request_doubt(struct request *r)
{
    request_advance(r, REQUEST_IN_DOUBT);
}

/* Notes that the write was proposed or forwarded. An earlier attempt that was not refused leaves it in doubt. */
static inline void request_attempt_began(struct request *r)
{
    assert(r->outcome != REQUEST_DECIDED);
    if (r->is_in_flight) request_doubt(r);
    if (r->outcome == REQUEST_UNAPPLIED) r->attempted_wall_s = (uint32_t)(worker_event_wall_ms(r->w) / 1000);
    r->is_in_flight = true;
}

/* Notes that the latest attempt has had no effect, and never will. */
static inline void request_attempt_refused(struct request *r)
{
    r->is_in_flight = false;
}

static inline bool request_may_have_applied(const struct request *r)
{
    return r->is_in_flight || r->outcome != REQUEST_UNAPPLIED;
}

/* Returns what a failure must tell the client about the request's effect. */
static inline enum kv_applied request_applied(const struct request *r)
{
    return request_may_have_applied(r) ? KV_APPLIED_MAYBE : KV_APPLIED_NO;
}

static inline void request_update_deadline(struct request *r, enum deadline_event event, uint64_t ns)
{
    r->deadline_ns = deadline_after(r, event, ns);
}

/* ---- Routing ---- */

enum { REQUEST_DEADLINES_MS = 50 }; /* how often all open requests are walked if none of them is parked */
enum { KEYS_PER_MILLISECOND = 20 }; /* very many keys take time, so deadlines and locks grow at this rate */

/* A wait for a lock ends so long before the deadline, so that the reply reaches the node that forwarded the request. */
enum { REQUEST_REPLY_MARGIN_MS = 40 };

#define REQUEST_EVICTED_WHY   "the node is over limit.client_memory"
#define REQUEST_LOCKED_WHY    "a key stayed locked by a transaction; next: kvctl txn list"
#define REQUEST_REPLY_TOO_BIG "the reply is over limit.output; ask for less at a time"

struct group;
struct request *request_make(struct worker *w); /* NULL: over limit.queue or out of memory */
/* The oldest open one from *place on, which moves behind it; from 0: the oldest. NULL: there is none. */
struct request *request_open_next(const struct worker *w, uint64_t *place);
void request_start(struct request *r);                                     /* routes and runs it */
bool request_own(struct request *r);                                       /* copies the arguments; false: out of memory, and it has been answered */
void request_finish(struct request *r, struct kv_reply *reply);            /* whose id becomes the one its owner asked under */
void request_fail(struct request *r, enum kv_err err, const char *detail); /* says request_applied() */
void request_absent(struct request *r);                                    /* no replica of its partition is here: waits for one, inside its deadline */
/* Takes a request out of routing, to keep it beyond the current call. It must own its arguments if it still needs them.
 * Only its holder may resume it, and nobody may finish, park or route it before that. At its deadline, or when the node
 * stops, abandon() runs instead: the holder forgets the request, calls request_doubt() if it may take effect,
 * and does not finish it. The holder need not resume it then, but may. */
void request_suspend(struct request *r, void *holder, void (*abandon)(struct request *r, void *holder));
void request_resume(struct request *r, const void *holder);
void request_abandon(struct request *r, void *holder); /* runs abandon(), and resumes it */
void request_observe(struct request *r, struct request_observer *o,
                     void (*ended)(struct request_observer *o, struct request *r, struct kv_reply *reply));
/* A read at a level that any replica may serve, not only the leader. */
static inline bool request_is_anywhere(const struct request *r)
{
    return r->body.level != KV_LEVEL_LINEARIZABLE && !r->is_write && !kv_op_has(r->body.op, KV_CMD_LEADER);
}
static inline bool request_is_orphan(const struct request *r)
{
    return r->needs_client && r->w->routing->owner_is_gone(r);
}
static inline bool request_may_use_database(const struct request *r, uint32_t number, bool writes)
{
    assert(number <= KV_DATABASE_MAX);
    return ((writes ? r->denied.write : r->denied.read) >> number & 1) == 0;
}
/* True: the cluster has not reached that feature level, and the request has been refused. */
bool request_needs_feature(struct request *r, uint32_t level);
/* Whether it sets a value that no log entry holds, and that this node accepts (commands/types/long_value.h). */
bool request_has_long_value(const struct request *r);
void request_to_leader(struct request *r); /* such a read that this replica cannot serve: at once to the leader */
/* The partition that holds an encoded key; NULL: none is known. */
struct partition *request_partition(const struct worker *w, struct kv_slice encoded);
/* The same by user key. KV_TOO_BIG, KV_NOT_FOUND (a label nobody listed), KV_NO_LEADER: none is known. */
enum kv_err request_partition_of(const struct worker *w, const struct kv_key_rule *rule, struct kv_slice key, struct partition **out);
void request_refuse_key(struct request *r, const struct kv_key_rule *rule, enum kv_err err,
                        struct kv_slice key);           /* as above */
void request_forward(struct request *r, uint32_t node); /* to that node, whatever its partition */
void request_park(struct request *r, uint64_t delay_ns); /* waits for a leader inside its deadline */
bool request_is_patient_still(const struct request *r);  /* patience_lasts(), where it waits now */
/* It waits for a lock that is held for long. Without a deadline of its own, a client's request gets more time. False:
 * it was forwarded, and must be sent back, so that its sender does the same and then asks again. */
bool request_prolong(struct request *r);
void request_send_back_to_wait(struct request *r);
static inline bool reply_says_to_wait(const struct kv_reply *reply)
{
    return reply->err == KV_NOT_LEADER && reply->retry_after_ms != 0;
}
void request_reroute(struct request *r);                 /* after a wait, by its keys */
/* Its partition is not that of its keys any more, and nothing was done: routed anew by them, at once; a sender who named
 * the partition, or forwarded it, is told WRONG_SHARD. */
void request_redirect(struct request *r);
void request_wake(struct worker *w); /* route again what is parked and due */
/* request_collect.c: writes of this turn. All go on before anything is applied. */
void request_route_writes(struct partition *p);
bool request_route_next(struct worker *w);            /* those of another partition; false: there are none */
void request_tick(struct worker *w, uint64_t now_ns); /* deadlines and due retries */
void request_drop_all(struct worker *w);

/* peer_forward.c: requests sent to another node. */
struct peer;
/* KV_UNAVAILABLE: no link. The request is kept and answered or parked again later. */
enum kv_err peer_forward(struct peers *p, uint32_t node, struct request *r);
/* It was not applied there, and another node may lead: the request is to be routed again. */
bool peer_refuses(const struct kv_reply *reply);
void peer_forget(struct peers *p, struct request *r); /* its deadline passed */
void peer_forwards_park(struct worker *w, uint32_t node); /* the link is gone: all go again, elsewhere */
void peer_forward_reply(struct worker *w, uint32_t node, struct kv_slice body);
#endif
