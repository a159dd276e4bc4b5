#ifndef SERVER_NET_LINK_DELAY_H
#define SERVER_NET_LINK_DELAY_H
#include "client/base/buf.h"
#include "client/env/env.h"

/* The injected delay of one link (fault.h). The node that dialled a connection delays both of its directions. Bytes
 * keep their order when the delay changes. A link that holds more than 128 MiB in one direction is dropped. */
struct link_delay {
    struct kv_buf outbound, inbound; /* queues of chunks, each with the time it was queued */
    struct env_timer timer;
};

struct peer;
/* Queues peer->out. Then, if `can_write`, refills it with the bytes that are due; the caller must write them all. */
void link_delay_outbound(struct peer *peer, bool can_write);
/* True: the bytes are queued, and will be given to link_receive() when they are due. */
bool link_delay_inbound(struct peer *peer, struct kv_slice bytes);
/* Discards all that is queued. */
void link_delay_reset(struct peer *peer);
#endif
