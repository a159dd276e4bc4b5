#ifndef SERVER_REQUEST_BACKPRESSURE_H
#define SERVER_REQUEST_BACKPRESSURE_H
#include "server/core/node.h"

/* Slows writers down while checkpoints lag, by delaying the replies to writes that have already been applied. Clients
 * have a bounded number of requests in flight, so their rate falls. Nothing is reordered or refused, and neither reads
 * nor Raft wait. A reply is delayed for at most a second, and at most half of the time left until its deadline. */
struct backpressure {
    bool is_on;
    struct request *head, *tail;
    uint64_t due_ns;  /* no reply is due before */
    uint64_t delayed; /* replies, since the start */
};

/* Returns true if it has copied the reply and will finish the request later. */
bool backpressure_delay(struct request *r, const struct kv_reply *reply);
/* Once a turn: follows the store, and releases the replies that need not wait any longer. */
void backpressure_step(struct worker *w);
void backpressure_release_all(struct worker *w);
#endif
