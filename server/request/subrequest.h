#ifndef SERVER_REQUEST_SUBREQUEST_H
#define SERVER_REQUEST_SUBREQUEST_H
#include "server/request/request.h"

/* A subrequest does a part of the work of a request or of a transaction. It keeps no pointer to its parent, which may
 * end first. Both functions return a request that the caller must start, or nullptr if the node is over limit.queue or
 * out of memory. */
struct subrequest {
    enum kv_op op;
    const struct kv_slice *args; /* They are borrowed, as in request_start(). */
    uint32_t arg_count;
    uint64_t deadline_ns; /* It must end by this time. With 0, it gets the default timeout. */
    bool shares_key;      /* It uses the parent's idempotency key, so a retry of the parent finds its dedup record. */
    bool shares_level;    /* It reads at the parent's consistency level and read quorum, instead of linearizably. */
    void (*done)(struct request *r, const struct kv_reply *reply);
    void *owner;
    uint64_t owner_id;
};

/* What every subrequest inherits: its keyspace, and the way in which its client waits. */
struct subrequest_origin {
    uint32_t keyspace;
    bool roams;
    uint64_t patient_ns;
};

[[nodiscard]] struct request *subrequest_make(const struct request *parent, struct subrequest s);
/* Makes an internal request that has no single parent, such as a step of a batch of transactions. */
[[nodiscard]] struct request *subrequest_make_step(struct worker *w, struct subrequest_origin origin,
                                                   struct subrequest s);
#endif
