#ifndef SERVER_REQUEST_HANDLER_H
#define SERVER_REQUEST_HANDLER_H
#include "server/core/node.h"

enum route_choice {
    ROUTE_TO,   /* to the partition given; NULL: none is known yet */
    ROUTE_TAKEN /* the handler finishes the request sooner or later */
};

/* How higher folders take part in an operation. node/wiring.c holds the table, worker.handlers, which is indexed by
 * operation code. Any member may be NULL. */
struct op_handler {
    /* Takes the request instead of the router, once its arity is checked, and finishes it sooner or later. */
    void (*start)(struct request *r);
    /* Runs each time the request is routed. True: it has taken the request, mostly to refuse it. */
    bool (*refuse)(struct request *r);
    /* Chooses the partition instead of request_locate(), for each attempt that is one read or one log entry. */
    enum route_choice (*route)(struct request *r, const struct kv_key_rule *rule, struct partition **out);
    /* Runs at the leader. Bytes written to `argument` replace the second of two arguments in the log entry (R7);
     * in a flush they follow it. False: it has refused and finished the request. */
    bool (*before_propose)(struct group *g, struct request *r, struct kv_buf *argument);
    bool carries_transaction; /* The request takes a transaction to the node where it joins a batch. */
    bool keeps_own_order;     /* The handler keeps such requests in order, so they need not wait for each other. */
};

/* The higher folders carry out the plans (planner.h) through this table, worker.routers. No member is NULL. */
struct routers {
    void (*quorum)(struct request *r, const struct kv_key_rule *rule);
    /* Starts PLAN_BATCH and PLAN_WHOLE. With ROUTE_TO, the decoded transaction has turned out to be one log entry. */
    enum route_choice (*transaction)(struct request *r, const struct kv_key_rule *rule, struct partition **out);
    /* Returns false if the request's keys cannot be divided, because a partition is not known. */
    bool (*fan_out)(struct request *r, const struct kv_key_rule *rule);
    /* `refusal` is the reply of an attempt that has proved too large, or zero. Returns false if it cannot start. */
    bool (*large)(struct request *r, const struct kv_reply *refusal);
    /* Runs before each attempt of a command with KV_CMD_POPS. Returns true if it has taken the request. */
    bool (*pop)(struct request *r);
};
#endif
