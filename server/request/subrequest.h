#ifndef SERVER_REQUEST_SUBREQUEST_H
#define SERVER_REQUEST_SUBREQUEST_H
#include "server/request/request.h"

/* A subrequest does a part of its parent's work. It always inherits the parent's keyspace, and all that says how the
 * parent's client waits. It keeps no pointer to the parent, which may end first. */
struct subrequest {
    enum kv_op op;
    const struct kv_slice *args; /* They are borrowed, as in request_start(). */
    uint32_t arg_count;
    uint32_t deadline_ms; /* It comes from deadline_left_ms(). With 0, the subrequest gets the default timeout. */
    bool shares_key;      /* It uses the parent's idempotency key, so a retry of the parent finds its dedup record. */
    bool shares_level;    /* It reads at the parent's consistency level and read quorum, instead of linearizably. */
    void (*done)(struct request *r, const struct kv_reply *reply);
    void *owner;
    uint64_t owner_id;
};

/* Returns a request that the caller must start, or NULL if the node is over limit.queue or out of memory. */
[[nodiscard]] struct request *subrequest_make(const struct request *parent, struct subrequest s);
#endif
