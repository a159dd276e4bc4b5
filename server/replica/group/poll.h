#ifndef SERVER_GROUP_READ_POLL_H
#define SERVER_GROUP_READ_POLL_H
#include "server/replica/group/group.h"
#include "server/request/request.h"

/* A pop that finds nothing changes nothing, so the leader serves it as a linearizable read and logs no entry. It then
 * leaves no dedup record either, which is safe for a poll (kv_request.is_poll):
 *
 * (1) It is sent for the first time. No earlier copy can take an element that the client would never get. If the reply
 *     is lost, the next copy is logged, and only its reply counts.
 * (2) Its connection has no earlier write open, which the read could overtake.
 * (3) Its connection starts no later write before it ends, which a second copy could follow.
 *
 * A poll that meets an element, a lock or an error at any step of the read becomes an ordinary write. */

bool poll_may_be_read(const struct request *r); /* of one that has is_poll */
/* A guess from the applied state, so that a pop with work to do never waits for a ReadIndex. */
bool poll_looks_empty(struct group *g, struct request *r);
bool poll_was_empty(const struct group *g, const struct kv_reply *reply); /* right after apply_read() */
void poll_write(struct group *g, struct request *r);                      /* takes the request */
#endif
