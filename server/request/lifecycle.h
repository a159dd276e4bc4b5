#ifndef SERVER_REQUEST_LIFECYCLE_H
#define SERVER_REQUEST_LIFECYCLE_H
#include <stdint.h>

/* The life cycle of a request has two parts. The state says where the request waits, and the outcome says whether it
 * may have taken effect. Only the functions below "States and outcomes" in request.h change them.
 *
 * (1) The state changes only as request_transitions[] allows. A request that is taken out of a queue keeps its state
 *     until it enters the next one, so request_conclude() still sees where the request failed.
 * (2) A request ends exactly once.
 * (3) The outcome only advances.
 * (4) An attempt is one proposal of a write, or one sending of it to another node. While an attempt is in flight, the
 *     write may take effect. An attempt that is refused leaves the outcome as it was. An attempt that gets no verdict
 *     puts the request in doubt, and no later refusal removes that doubt. */
enum request_state : uint8_t {
    REQUEST_ROUTING,   /* The request is in no queue; the running code has it. */
    REQUEST_QUEUED,    /* It waits for an earlier request of its connection (order.h). */
    REQUEST_PARKED,    /* It waits until it is routed again, usually for a leader. */
    REQUEST_COLLECTED, /* It waits with its partition's other writes for the end of the event-loop iteration. */
    REQUEST_PROPOSED,  /* It waits until its log entry is applied. */
    REQUEST_READING,   /* It waits until its read index is confirmed and applied. */
    REQUEST_FORWARDED, /* It waits for another node's reply. */
    REQUEST_SUSPENDED, /* It waits for a holder, such as a lock queue or a transaction: see request_suspend(). */
    REQUEST_AWAITING,  /* It is a WAIT, and waits until followers acknowledge an index. */
    REQUEST_PACED,     /* It has its reply, which a rate limit or backpressure delays. */
    REQUEST_ENDED      /* Its owner is being told, and then it is freed. */
};

enum request_outcome : uint8_t {
    REQUEST_UNAPPLIED, /* The request was never sent, or every earlier attempt was refused. */
    REQUEST_IN_DOUBT,  /* It may have taken effect, so it may be repeated only under the same idempotency key. */
    REQUEST_DECIDED    /* Its reply says that it was applied, so it is never attempted again. */
};

/* Bit N of row S says that a request in state S may enter state N. */
extern const uint16_t request_transitions[REQUEST_ENDED + 1];
#endif
