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
    /* Chooses the partition instead of request_locate(), each time the request takes the partition path. */
    enum route_choice (*route)(struct request *r, const struct kv_key_rule *rule, struct partition **out);
    /* Runs at the leader. Bytes written to `argument` replace the second of two arguments in the log entry (R7);
     * in a flush they follow it. False: it has refused and finished the request. */
    bool (*before_propose)(struct group *g, struct request *r, struct kv_buf *argument);
    bool carries_transaction; /* The request takes a transaction to the node where it joins a batch. */
    bool keeps_own_order;     /* The handler keeps such requests in order, so they need not wait for each other. */
};

/* What higher folders do for whole classes of requests: worker.routers. No member is NULL. */
struct routers {
    /* PATH_QUORUM (path.h). It finishes the request sooner or later. */
    void (*quorum)(struct request *r, const struct kv_key_rule *rule);
    /* PATH_TRANSACTION. ROUTE_TO: the request is one log entry of that partition. */
    enum route_choice (*transaction)(struct request *r, const struct kv_key_rule *rule, struct partition **out);
    /* Runs before the partition of a request's keys is looked up. True: it has taken the request (fanout/fan.h). */
    bool (*fan_out)(struct request *r, const struct kv_key_rule *rule);
    /* Runs each time a command with KV_CMD_POPS is routed. True: it has taken the request. */
    bool (*pop)(struct request *r);
    /* Runs before a request ends with KV_TOO_BIG. True: it has taken the request. */
    bool (*too_big)(struct request *r, const struct kv_reply *refusal);
};
#endif
