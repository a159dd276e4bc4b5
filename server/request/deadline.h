#ifndef SERVER_REQUEST_DEADLINE_H
#define SERVER_REQUEST_DEADLINE_H
#include "server/core/node.h"

/* A request fails at the first request_tick() after its deadline. Code that affects a deadline reports an event with
 * request_update_deadline(), and deadline_after() alone computes the result. */
struct request;

#define DEADLINE_NEVER UINT64_MAX
enum { DEADLINE_CANCELLED = 0 }; /* The request's replica was removed. That is no timeout, and gets no retry. */

enum deadline_event {
    /* These events come with the current time. */
    DEADLINE_STARTED,     /* The request begins, and gets request_timeout_ns(). */
    DEADLINE_RETRIED,     /* It timed out without effect during a failover, and gets resp.deadline. */
    DEADLINE_PROGRESSED,  /* One of its steps has ended. It gets resp.deadline, unless its client chose a deadline. */
    DEADLINE_APPLY_BEGAN, /* Its committed entry waited for memory. A client's default timeout begins anew. */
    DEADLINE_LOCK_HELD,   /* It waits for a lock that is held for long. A client's default timeout begins anew. */
    DEADLINE_FAILOVER,    /* It waits for a failover (patience.h), and keeps at least half of resp.deadline. */
    DEADLINE_QUEUED,      /* It has a predecessor on its connection, so its time has not begun to run. */
    DEADLINE_KEY_USED,    /* Its idempotency key may get a dedup record now. The request must not outlive that. */

    /* These events come with a point in time, from code that schedules the request itself. */
    DEADLINE_AT,
    DEADLINE_AT_LATEST,

    /* This event comes with a duration. */
    DEADLINE_EXTENDED
};

/* Returns the deadline that the request has after the event. It reads only the request and the configuration. */
uint64_t deadline_after(const struct request *r, enum deadline_event event, uint64_t ns);

/* Returns the timeout that the client chose, or else the default for the request's size. */
uint64_t request_timeout_ns(const struct request *r);

/* Returns kv_request.deadline_ms for a request that must end by `deadline_ns`. It rounds up, since 0 is the default. */
static inline uint32_t deadline_left_ms(uint64_t deadline_ns, uint64_t now_ns)
{
    return deadline_ns > now_ns ? (uint32_t)((deadline_ns - now_ns) / KV_MS(1) + 1) : 1;
}
#endif
