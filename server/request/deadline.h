#ifndef SERVER_REQUEST_DEADLINE_H
#define SERVER_REQUEST_DEADLINE_H
#include "server/core/node.h"

/* A request fails at the first request_tick() after its deadline. Code that affects a deadline reports an event, and
 * deadline_after() alone computes the result. */
struct request;

#define DEADLINE_NEVER UINT64_MAX
enum { DEADLINE_GRACE_MS = 200 }; /* A request outlives its steps by so much, since their errors say more. */

enum deadline_event {
    DEADLINE_STARTED,     /* The request begins, and gets request_timeout_ns(). */
    DEADLINE_RETRIED,     /* It timed out without effect during a failover, and gets resp.deadline. */
    DEADLINE_PROGRESSED,  /* One of its steps has ended. It gets resp.deadline, unless its client chose a deadline. */
    DEADLINE_APPLY_BEGAN, /* Its committed entry waited for memory. A client's default timeout begins anew. */
    DEADLINE_LOCK_HELD,   /* It waits for a lock that is held for long. A client's default timeout begins anew. */
    DEADLINE_FAILOVER,    /* It waits for a failover (patience.h), and keeps at least half of resp.deadline. */
    DEADLINE_QUEUED,      /* It has a predecessor on its connection, so its time has not begun to run. */
    DEADLINE_KEY_USED,    /* Its idempotency key may get a dedup record now. The request must not outlive that. */
    DEADLINE_DELEGATED,   /* The steps of a transaction have taken its deadline, and it must outlive them. */
    DEADLINE_SENT_HOME,   /* It is a TXRUN, and must end after the steps at the home but before its command. */
    DEADLINE_WAIVED,      /* Its holder always answers in time, so it needs no deadline. */
    DEADLINE_CANCELLED,   /* Its replica was removed. It ends now, and a failover does not revive it. */
    DEADLINE_GIVEN_UP,    /* Waiting has become useless. It ends now, and loses its patience. */
    DEADLINE_SHARED       /* The same, because its predecessor has timed out. A refusal on its way may still arrive. */
};

/* Returns the deadline that the request has after the event. It reads only the request and the configuration. */
uint64_t deadline_after(const struct request *r, enum deadline_event event, uint64_t now_ns);
void request_update_deadline(struct request *r, enum deadline_event event);
/* Lets a request end after a timeout of its own, such as that of a question to one node. */
void request_set_timeout(struct request *r, uint64_t timeout_ns);
/* The holder of a suspended request may replace its deadline for a part of the work, by an event or by a timeout. This
 * gives the request the deadline back that the holder has saved. */
void request_restore_deadline(struct request *r, uint64_t saved_ns);

/* Returns the timeout that the client chose, or else the default for the request's size. */
uint64_t request_timeout_ns(const struct request *r);
bool request_is_cancelled(const struct request *r);

static inline uint64_t deadline_left_ns(uint64_t deadline_ns, uint64_t now_ns)
{
    return deadline_ns > now_ns ? deadline_ns - now_ns : 0;
}

/* Returns kv_request.deadline_ms for a request that must end by `deadline_ns`. It rounds up, since 0 is the default. */
static inline uint32_t deadline_left_ms(uint64_t deadline_ns, uint64_t now_ns)
{
    return (uint32_t)(deadline_left_ns(deadline_ns, now_ns) / KV_MS(1) + 1);
}
#endif
