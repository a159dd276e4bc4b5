#ifndef SERVER_REQUEST_ORDER_H
#define SERVER_REQUEST_ORDER_H
#include "client/base/map.h"
#include "client/wire/message.h"

/* The order of a connection's commands. docs/design/request-order.md has the design.
 *
 * The open requests of a connection form a queue. A request takes effect only after its predecessor has ended, or
 * directly behind it in the same place: one partition's log, one partition's reads, or one batch of transactions.
 * Requests that follow each other in one place are a run. A request that cannot follow waits in REQUEST_QUEUED.
 *
 * A poll is a pop that the leader answers as a read if it finds nothing (replica/group/poll.h). It then leaves no dedup
 * record, so no request follows a poll.
 *
 *   order.c       keeps the queues, and wakes the requests that wait in them
 *   order_run.c   decides whether a request may follow its predecessor
 *   order_read.c  takes a read through the log, and repeats reads whose result cannot be used
 *   order_link.c  rebuilds the queues at a leader from the requests that another node forwards */
struct order_position;
struct partition;
struct request;
struct worker;

enum { ORDER_POSITION_BYTES = 40 };

/* These writes of a connection must not begin, because its client may have given up on them. */
enum order_pause : uint8_t { ORDER_PAUSES_NONE, ORDER_PAUSES_SUCCESSORS, ORDER_PAUSES_ALL };

/* A client's connection usually has one queue, whose id is 0. It has one for each partition on the cluster port, and
 * one for each key in an AP keyspace. Queue 0 and the others are never in use at the same time. */
struct order_connection {
    struct order_position *tail; /* The end of queue 0. */
    struct kv_map tails;         /* The end of each other queue, by the queue's id. */
    uint64_t map_generation; /* The shard map by which those queues were chosen. */
    uint64_t last_id;        /* The id of the latest request in any queue. */
    bool has_popped;         /* The latest pop has found an element. */
    bool is_scattered;       /* The latest head that was looked at was a write, and began a scattered pipeline. */
    enum order_pause pause;  /* The gateway sets it. */
};

/* The requests that have come over one link from another node. */
struct order_link {
    struct kv_map open; /* The open requests that may get a successor, by their id on the link. */
    uint64_t failed_id; /* The highest id that has ended without a dedup record. */
};

enum order_place : uint8_t { ORDER_NOWHERE, ORDER_IN_LOG, ORDER_AMONG_READS, ORDER_IN_BATCH };

/* Unless its comment says otherwise, a function accepts a request that is in no queue. Nothing restricts such a one. */

/* ---- order.c ---- */

/* Chooses the queue for a client's request. Returns false if the request must not be submitted yet. */
[[nodiscard]] bool order_choose_queue(struct order_connection *c, struct worker *w, const struct kv_request *body,
                                      uint64_t *queue_id);
/* Appends the command of a request that has not started. Returns false if memory is short. */
[[nodiscard]] bool order_append(struct order_connection *c, struct request *r, uint64_t queue_id);
void order_leave(struct request *r, const struct kv_reply *reply); /* The request has its final reply. */
void order_forget_call(struct request *r);                         /* The request no longer works for its command. */

/* Takes a queued request that cannot follow its predecessor. It is routed again when that one has moved on, or by the
 * next order_run() if it has none. A forwarded request that follows a failure is refused instead. */
void order_wait(struct request *r);
void order_note_progress(struct request *r); /* The request has entered a state in which it may be followed. */
/* Routes the requests that were woken, and returns whether there were any. No entry may be in the middle of apply. */
bool order_run(struct worker *w);

bool order_is_queued(const struct request *r);
bool order_has_predecessor(const struct request *r);
bool order_has_successor(const struct request *r);
bool order_is_paused(const struct request *r);        /* It is a write that must not begin yet (enum order_pause). */
bool order_follows_failure(const struct request *r);  /* Its leader must refuse it, because its predecessor failed. */
bool order_may_be_overtaken(const struct request *r); /* It was in a batch, and later commands have been submitted. */
enum kv_err order_shared_error(const struct request *r); /* Returns the timeout that it shares, or KV_OK. */
/* Returns the call of its predecessor if that is suspended in this place, and else nullptr. */
struct request *order_predecessor_in(const struct request *r, enum order_place place);
/* Returns the first call of its predecessor if that has been sent on as a TXRUN, and else nullptr. */
struct request *order_sent_predecessor(const struct request *r);

/* ---- order_run.c. The first three return false if they have passed the request to order_wait(). ---- */

/* Runs before each attempt. It may give the planner a reason to batch the request, or make it a poll. */
[[nodiscard]] bool order_admit(struct request *r);
[[nodiscard]] bool order_admit_start(struct request *r); /* Runs instead if the operation has a handler of its own. */
/* Runs when the request has found its partition, which may be unknown. It may take a read through the log. */
[[nodiscard]] bool order_follow(struct request *r, const struct partition *p);

/* These checks come directly before the request is sent or proposed. */
bool order_may_send(const struct request *r, uint32_t node);
bool order_may_propose(const struct request *r, uint32_t partition, uint64_t term, uint32_t range_epoch);

void order_enter_batch(struct request *r); /* The scheduler has just suspended it. */
/* Returns whether the request and the next ones change partitions so often that one two-phase batch is faster. The
 * request is the head of its queue, and its connection remembers the result. */
bool order_is_scattered(struct request *r);

/* ---- order_read.c ---- */

/* Runs when an attempt has its reply, which it may change. Returns true if the request is a read that runs again. */
[[nodiscard]] bool order_repeats_read(struct request *r, struct kv_reply *reply);

/* ---- order_link.c ---- */

/* At the origin, sets body.predecessor_gap for a sending with this id, and returns the order to send it with. */
enum kv_order order_note_sending(struct request *r, uint64_t id);
void order_note_reply(const struct request *r, const struct kv_reply *reply); /* A sending has come back. */
/* At the leader, appends a forwarded request behind the predecessor that it names. Returns false if memory is short. */
[[nodiscard]] bool order_link_append(struct order_link *l, struct request *r);
void order_link_reject(struct order_link *l, const struct kv_request *body); /* No request could be made for it. */
void order_note_unrecorded(struct request *r); /* The transaction has succeeded without a dedup record. */
void order_link_free(struct order_link *l);
#endif
