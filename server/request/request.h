#ifndef SERVER_REQUEST_H
#define SERVER_REQUEST_H
#include "client/base/prefetch.h"
#include "server/request/client_command.h"
#include "server/request/deadline.h"
#include "server/request/handler.h"
#include "server/request/lifecycle.h"
#include "server/request/order.h"
#include "server/request/planner.h"
#include "server/request/state.h"

/* A request is one call on its way through the node: for a client's command, for a part of one, or for the node itself.
 * It starts with borrowed arguments, so code that keeps it calls request_own() first. It ends exactly once, inside
 * request_start() or later. request_impl.h lists the files that it passes through. */
struct request {
    alignas(64) struct kv_request body;
    union {
        uint64_t retry_ns;                                /* PARKED, PACED: it goes on at this time. */
        void (*abandon)(struct request *r, void *holder); /* SUSPENDED: see request_suspend(). */
    };
    uint64_t context;      /* READING: the context of its ReadIndex. FORWARDED: its id on the link. */
    void *holder;          /* SUSPENDED: what holds it. PACED: a copy of its reply. */
    uint64_t scan_wall_ms; /* A read that may wait for the clock first ran here at this time, or it is 0. */

    /* The fields that are used again when a request ends share two cache lines. */
    void (*done)(struct request *r, const struct kv_reply *reply); /* The request is freed when this returns. */
    void *owner;                                                   /* These two are for `done`. */
    uint64_t owner_id;
    struct request *queue_next; /* The next request in the list in which it waits. */
    uint64_t index;             /* PROPOSED: the index of its entry. READING: the index that it waits for. */
    union {
        uint64_t term;     /* PROPOSED: the term of its entry. */
        uint64_t asked_ns; /* When it asked for its read index, was forwarded, or first waited for the catalog. */
    };
    void *memory;   /* It holds the arguments after request_own(). */
    uint64_t place; /* Its place among the open requests (request_open.c). */

    struct worker *w;
    struct client_command *command; /* The command that it works for, or nullptr. */
    uint64_t deadline_ns;           /* Only deadline.c changes it. */
    uint64_t patient_ns;            /* Since when it may outlast its deadline (patience.h), or 0. */
    uint32_t partition;             /* The partition to which it was last sent. */
    uint32_t range_epoch;           /* READING, PROPOSED: the epoch of that partition at the time. */
    uint32_t forward_node;
    uint32_t attempted_wall_s; /* The first attempt that may have applied began at this Unix time, or it is 0. */
    enum kv_phase phase;
    uint16_t tries;
    uint16_t allowed_ms; /* So much was added to its deadline for slow links. */
    enum request_state state;
    enum request_outcome outcome;
    enum request_plan plan; /* The plan of its latest attempt. */
    enum plan_reason reason;
    enum order_place held_in; /* SUSPENDED: where a successor could follow it. Its holder sets this. */
    enum catalog_progress catalog;
    bool is_write;
    bool is_in_flight : 1; /* Its latest attempt has not been refused (lifecycle.h). */
    bool stamped : 1;      /* It has an idempotency key of the node's session, and is being sent (session.h). */
    bool internal : 1;     /* The node itself asks, so it may use the system keyspace and the nodes' operations. */
    bool is_admitted : 1;  /* limit.service_rate has counted it (pace.h). */
    bool is_warmed : 1;    /* It has waited for its cold rows (ap/cold.c). */
    bool is_trial : 1;     /* It only asks whether a flush is allowed (fanout/flush_guard.h). */
};

/* Thousands of requests are open at a time, so a request has usually left the processor's cache when it ends. To make
 * it easy to prefetch, one allocation holds the request, then its position in a queue, and then its command. */
enum { REQUEST_LINE_BYTES = 64, REQUEST_COMMAND_OFFSET = sizeof(struct request) + ORDER_POSITION_BYTES };
static_assert(offsetof(struct request, done) == 2 * REQUEST_LINE_BYTES, "the hot fields begin a cache line");
static_assert(sizeof(struct request) == 4 * REQUEST_LINE_BYTES, "the hot fields fill two cache lines");

static inline void request_prefetch(const struct request *r)
{
    for (uintptr_t line = 2; line < 6; line++) kv_prefetch((const void *)((uintptr_t)r + line * REQUEST_LINE_BYTES));
}

/* Returns the next request in its list, or itself at the end, to prefetch along a short list without a branch. */
static inline const struct request *request_next_or_last(const struct request *r)
{
    return r->queue_next != nullptr ? r->queue_next : r;
}

static inline struct request *client_command_first_call(const struct client_command *c)
{
    return (struct request *)((uintptr_t)c - REQUEST_COMMAND_OFFSET);
}

static inline bool request_is_first_call(const struct request *r)
{
    return (uintptr_t)r->command == (uintptr_t)r + REQUEST_COMMAND_OFFSET;
}

/* Returns the command whose first call the request is. For any other request, it returns a command of zeros. */
static inline const struct client_command *request_client(const struct request *r)
{
    extern const struct client_command client_command_none;
    return request_is_first_call(r) ? r->command : &client_command_none;
}

/* ---- States and outcomes. lifecycle.h has the rules. ---- */

static inline void request_enter(struct request *r, enum request_state next)
{
    assert((request_transitions[r->state] >> next & 1) != 0);
    r->state = next;
    bool may_be_followed = next != REQUEST_ROUTING && next != REQUEST_PARKED && next != REQUEST_QUEUED;
    if (may_be_followed && r->command != nullptr) order_note_progress(r);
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

uint32_t request_time_s(struct worker *w); /* Returns the Unix time that this node believes (core/clock.h). */

/* Notes that the write was proposed or forwarded. An earlier attempt that was not refused leaves it in doubt. */
static inline void request_attempt_began(struct request *r)
{
    assert(r->outcome != REQUEST_DECIDED);
    if (r->is_in_flight) request_doubt(r);
    if (r->outcome == REQUEST_UNAPPLIED) r->attempted_wall_s = request_time_s(r->w);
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

/* Returns when the write was first sent, if that sending may have taken effect, and else 0. */
static inline uint32_t request_first_sent_s(const struct request *r)
{
    if (!r->is_write) return 0;
    return r->body.first_sent_s != 0 ? r->body.first_sent_s : request_may_have_applied(r) ? r->attempted_wall_s : 0;
}

/* Returns true, and leaves the write in doubt, if it must fail because the record of an earlier sending may be gone. */
bool request_may_be_forgotten(struct request *r);
#define REQUEST_FORGOTTEN_WHY "it was first sent too long ago to be repeated safely"

/* Returns what a failure must tell the client about the request's effect. */
static inline enum kv_applied request_applied(const struct request *r)
{
    return request_may_have_applied(r) ? KV_APPLIED_MAYBE : KV_APPLIED_NO;
}

/* ---- Beginning and ending ---- */

enum {
    REQUEST_HOT_MAX = 1000,      /* One reply to KVHOT has at most so many keys. */
    REQUEST_DEADLINES_MS = 50,   /* While no request is parked, deadlines are checked at this interval. */
    KEYS_PER_MILLISECOND = 20,   /* Very many keys take time, so deadlines and locks grow at this rate. */
    REQUEST_REPLY_MARGIN_MS = 40 /* A wait for a lock ends so early that its reply reaches the origin in time. */
};
#define REQUEST_EVICTED_WHY   "the node is over limit.client_memory"
#define REQUEST_MEMORY_WHY    "out of memory, or over limit.client_memory"
#define REQUEST_LOCKED_WHY    "a key stayed locked by a transaction; next: kvctl txn list"
#define REQUEST_REPLY_TOO_BIG "the reply is over limit.output; ask for less at a time"

struct group;
struct request *request_make(struct worker *w); /* Returns nullptr if over limit.queue or out of memory. */
void request_start(struct request *r);          /* Checks the request, and routes it. */
bool request_own(struct request *r); /* Copies the arguments. Returns false if it has failed the request instead. */
/* Gives the reply to the request's owner, under the owner's id, and frees the request. */
void request_finish(struct request *r, struct kv_reply *reply);
/* Ends an attempt of a routed request. The request is retried if the reply calls for that and a retry is safe.
 * Otherwise it finishes, at once or when a rate limit allows it. */
void request_conclude(struct request *r, struct kv_reply *reply);
void request_fail(struct request *r, enum kv_err err, const char *detail); /* Concludes it with request_applied(). */
/* Fails a request for lack of a right (KV_DENIED), or because this node is not ready (KV_LOADING). The reply has no
 * phase. With a phase, these errors mean that the keyspace takes no writes, or is being restored. */
void request_refuse(struct request *r, enum kv_err err, const char *detail);
/* Returns true if it has refused the request, because the cluster has not reached that feature level. */
bool request_needs_feature(struct request *r, uint32_t level);
/* Returns the oldest open request from *place on, or nullptr, and moves *place behind it. Begin with 0. */
struct request *request_open_next(const struct worker *w, uint64_t *place);
void request_drop_all(struct worker *w); /* Fails all open requests, because the node stops. */

/* Returns whether the request is a read at a level that any replica may serve. */
static inline bool request_is_anywhere(const struct request *r)
{
    return r->body.level != KV_LEVEL_LINEARIZABLE && !r->is_write && !kv_op_has(r->body.op, KV_CMD_LEADER);
}

static inline bool request_is_orphan(const struct request *r)
{
    return request_client(r)->needs_client && r->w->routing->owner_is_gone(r);
}

static inline bool request_may_use_database(const struct request *r, uint32_t number, bool writes)
{
    assert(number <= KV_DATABASE_MAX);
    return ((writes ? request_client(r)->denied.write : request_client(r)->denied.read) >> number & 1) == 0;
}

/* ---- Waiting ---- */

/* Takes a request out of routing. It must own its arguments if it still needs them. Only its holder may resume it, and
 * nobody may finish, park or route it before that. At its deadline, or when the node stops, abandon() runs instead.
 * The holder then forgets the request, calls request_doubt() if it may take effect, and does not finish it. */
void request_suspend(struct request *r, void *holder, void (*abandon)(struct request *r, void *holder));
void request_resume(struct request *r, const void *holder);
void request_abandon(struct request *r, void *holder); /* Runs abandon(), which may resume it, and resumes it. */
/* Routes the request again after the delay, or with 0 after request_wake(). A forwarded one returns to its origin. */
void request_park(struct request *r, uint64_t delay_ns);
void request_absent(struct request *r); /* Parks a request whose partition is not known, or has no replica here. */
void request_wake(struct worker *w);    /* Makes all parked requests due. */
void request_tick(struct worker *w, uint64_t now_ns);   /* Enforces deadlines, and routes the requests that are due. */
bool request_is_patient_still(const struct request *r); /* Asks patience_lasts() for the place where it waits. */
/* Gives a client's request more time, because it waits for a lock that is held for long. Returns false for a forwarded
 * request. That one must be sent back, so that its origin prolongs it and asks again. */
bool request_prolong(struct request *r);
void request_send_back_to_wait(struct request *r);
static inline bool reply_says_to_wait(const struct kv_reply *reply)
{
    return reply->err == KV_NOT_LEADER && reply->retry_after_ms != 0;
}

/* ---- Routing ---- */

/* Asks the planner, and notes its answer. The caller gives only the facts `spans_partitions` and `transaction`. */
enum request_plan request_plan(struct request *r, struct plan_facts facts);
void request_reroute(struct request *r); /* Plans and routes the request again, after a wait. */
/* Does the same for a request whose attempt in a batch has had no effect, and gives the planner a reason. */
void request_retry(struct request *r, enum plan_reason reason);
/* Does the same for a request whose keys have left its partition. A sender that has named the partition, or has
 * forwarded the request, gets KV_WRONG_SHARD instead. */
void request_redirect(struct request *r);
void request_to_leader(struct request *r);              /* Passes on a read that this replica cannot serve. */
void request_forward(struct request *r, uint32_t node); /* Sends it to that node, whatever its partition. */

/* Returns the partition that holds an encoded key, or nullptr if none is known. */
struct partition *request_partition(const struct worker *w, struct kv_slice encoded);
/* Finds the partition of a user's key. Returns KV_TOO_BIG for a long key, KV_NOT_FOUND for a label that is in no group,
 * and KV_NO_LEADER if no partition is known. request_refuse_key() fails a request with such an error. */
enum kv_err request_partition_of(const struct worker *w, const struct kv_key_rule *rule, struct kv_slice key,
                                 struct partition **out);
void request_refuse_key(struct request *r, const struct kv_key_rule *rule, enum kv_err err, struct kv_slice key);
bool request_has_one_partition(const struct worker *w, const struct kv_key_rule *rule); /* Knows only `default`. */
/* Returns false also if a key is invalid, or has no known partition. */
bool request_spans_partitions(const struct worker *w, const struct kv_request *body, const struct kv_key_rule *rule);

/* These route the writes that request_collect.c has collected: of one partition, or of the next one if there is one. */
void request_route_writes(struct partition *p);
bool request_route_next(struct worker *w);

/* ---- peer_forward.c ---- */

struct peer;
/* Sends the request, which is later concluded or parked. Returns KV_UNAVAILABLE if there is no link. */
enum kv_err peer_forward(struct peers *p, uint32_t node, struct request *r);
bool peer_refuses(const struct kv_reply *reply);          /* The request had no effect, and another node may lead. */
void peer_forget(struct peers *p, struct request *r);     /* Its reply is no longer awaited. */
void peer_forwards_park(struct worker *w, uint32_t node); /* The link is gone, so its requests are routed again. */
void peer_forward_reply(struct worker *w, uint32_t node, struct kv_slice body);
#endif
