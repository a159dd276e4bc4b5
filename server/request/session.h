#ifndef SERVER_REQUEST_SESSION_H
#define SERVER_REQUEST_SESSION_H
#include "client/wire/message.h"

/* The idempotency keys that a node gives to the writes that it forwards, and the release of their records.
 *
 * A record is needed only if its key is used twice. So a write has a key of the session only while its one sending is
 * under way:
 * (1) An answer that says whether it was applied takes the key away. A later sending gets a new one.
 * (2) In any other case the write keeps its key, and the session ends, with its floor at or below that key.
 * (3) Heartbeats announce the floor, below which no key is in use. Replicas then drop those records. They do so at
 *     different times, but no entry asks for one again, so they still apply alike. */
struct request;
struct worker;

enum { SESSION_PROCESS_BYTES = 8 }; /* an id begins with so much of routing.client_id, then a tag and a counter */

struct session_state {
    uint8_t id[KV_CLIENT_BYTES];
    uint64_t floor; /* 0: none to announce yet */
};

void session_begin(struct worker *w);
void session_stamp(struct request *r);                    /* a write without a key, which is about to be sent */
void session_settle(struct request *r, bool is_answered); /* its sending has ended, by (1) or else by (2) */
uint64_t session_floor_with(const struct request *r, uint64_t floor); /* lowered to its key, if that is in use */
void session_raise_floor(struct worker *w, uint64_t floor);
#endif
