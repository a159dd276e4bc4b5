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
struct partition;
struct request;
struct worker;

/* A client's connection usually has one queue, whose id is 0. It has one for each partition on the cluster port, and
 * one for each key in an AP keyspace. Queue 0 and the others are never in use at the same time. */
struct order_connection {
    struct request *tail;    /* The last request of queue 0. */
    struct kv_map tails;     /* The last request of each other queue, by the queue's id. */
    uint64_t map_generation; /* The shard map by which those queues were chosen. */
    uint64_t last_id;        /* The id of the latest request in any queue. */
    bool has_popped;         /* The latest pop has found an element. */
    bool is_scattered;       /* The latest head that was looked at was a write, and began a scattered pipeline. */
};

/* The requests that have come over one link from another node. */
struct order_link {
    struct kv_map open; /* The open requests that may get a successor, by their id on the link. */
    uint64_t failed_id; /* The highest id that has ended without a dedup record; see order_has_succeeded(). */
};

enum order_place : uint8_t { ORDER_NOWHERE, ORDER_IN_LOG, ORDER_AMONG_READS, ORDER_IN_BATCH };

/* A request's position in its queue. It is zero for a request that keeps no order. */
struct order_position {
    struct request *before, *after;
    union {
        struct order_connection *connection; /* The request was received from a client. */
        struct order_link *link;             /* The request was forwarded here. */
    };
    struct request *delegator; /* The request for which this one holds the position; see order_delegate(). */
    uint64_t queue_id;
    uint32_t batch_turn;    /* The event-loop iteration in which the scheduler took it, or 0. */
    enum order_place place; /* Where it is while it is suspended. Its holder sets this. */
    uint8_t shared_err;     /* The enum kv_err of an earlier request's timeout that this one shares, or KV_OK. */
    bool is_awaited : 1;    /* Its successor waits for its next change of state. */
    bool is_ready : 1;      /* It is in the list that order_run() works off. */
    bool has_begun : 1;     /* It was allowed to go on, and has not been queued since. */
    bool awaits_start : 1;  /* It goes on in request_start() instead of request_dispatch(). */
    bool may_overlap : 1;   /* It is a kind of request that can be part of a run. */
    bool only_reads : 1;    /* It leaves no dedup record, so a repeat would see the writes behind it. */
    bool is_unrecorded : 1; /* It is a transaction that has succeeded without writing anything. */
    bool follows_failure : 1; /* It was forwarded behind a request that has failed, so the leader refuses it. */
};

/* ---- order.c ---- */

/* Chooses the queue for a client's request. Returns false if the request must not be submitted yet. */
[[nodiscard]] bool order_choose_queue(struct order_connection *c, struct worker *w, const struct kv_request *body,
                                      uint64_t *queue_id);
/* Appends a request that has not started. Returns false if memory is short. */
[[nodiscard]] bool order_append(struct order_connection *c, struct request *r, uint64_t queue_id);
void order_leave(struct request *r, const struct kv_reply *reply); /* The request has its final reply. */
/* Gives the position of `r` to a subrequest that does all its work. The position returns when that one ends. */
void order_delegate(struct request *r, struct request *subrequest);
void order_undelegate(struct request *subrequest); /* Returns the position early. */

/* Takes a request that cannot follow its predecessor. It is routed again when that one has moved on, or by the next
 * order_run() if it has none. A forwarded request that follows a failure is refused instead. */
void order_wait(struct request *r);
void order_wake_successor(struct request *r);
/* Routes the requests that were woken, and returns whether there were any. No entry may be in the middle of apply. */
bool order_run(struct worker *w);
bool order_is_last(const struct request *r); /* Its connection has submitted nothing after it. */

/* ---- order_run.c. The first two return false if they have passed the request to order_wait(). ---- */

/* Runs each time a request is routed. It may turn the request into a member of a batch, or into a poll. */
[[nodiscard]] bool order_admit(struct request *r);
/* Runs when a request with a predecessor has found its partition, which may be unknown. It may log a read. */
[[nodiscard]] bool order_follow(struct request *r, const struct partition *p);

/* These checks come directly before the request is started by a handler, sent, or proposed. */
bool order_may_start(struct request *r);
bool order_may_send(const struct request *r, uint32_t node);
bool order_may_propose(const struct request *r, uint32_t partition, uint64_t term, uint32_t range_epoch);

void order_enter_batch(struct request *r); /* The scheduler has just suspended it. */
/* Returns whether the request and the next ones change partitions so often that one two-phase batch is faster. The
 * request is the head of its queue, and its connection remembers the result. */
bool order_is_scattered(struct request *r);
/* Returns the partition of one of the request's keys, or nullptr if it is not known. */
const struct partition *order_partition_of(const struct request *r, struct kv_slice key);

/* ---- order_read.c ---- */

[[nodiscard]] bool order_log_read(struct request *r); /* Returns false if it has failed the request. */
/* Runs before a request in a queue ends. Returns true if it is a read that runs again. It may change the reply. */
[[nodiscard]] bool order_repeats_read(struct request *r, struct kv_reply *reply);

/* ---- order_link.c ---- */

/* Appends a forwarded request behind the predecessor that it names. Returns false if memory is short. */
[[nodiscard]] bool order_link_append(struct order_link *l, struct request *r);
void order_link_reject(struct order_link *l, const struct kv_request *body); /* No request could be made for it. */
void order_link_leave(struct request *r, const struct kv_reply *reply);
void order_link_free(struct order_link *l);
/* Returns whether a successor may rely on the request. If its reply is lost, a repeat must not take effect again. */
bool order_has_succeeded(const struct request *r, const struct kv_reply *reply);
/* At the origin, after the request has come back without success: its leader will refuse the successors too. */
void order_recall_successors(const struct request *r);
#endif
