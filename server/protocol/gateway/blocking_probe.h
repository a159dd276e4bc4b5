#ifndef SERVER_GATEWAY_BLOCKING_PROBE_H
#define SERVER_GATEWAY_BLOCKING_PROBE_H
#include "server/protocol/gateway/gate.h"
#include "server/request/request.h"

enum { BLOCKING_BATCH_MAX = 256 }; /* pops in one transaction */

/* A pop that has left this node cannot be called back, and may wait in a paused leader's socket while its client
 * closes and a new element arrives. So an attempt of a blocking pop first probes its keys with reads. It becomes a
 * write only if there is something to take, and only while its client is connected (request_is_orphan()).
 *
 * The write is narrowed: it leaves out the keys behind the one that had an element, which cannot change what it takes.
 * gate.pop_keys says so, because its null reply says nothing about those keys.
 *
 * If the probe sees elements for the pop's copies too (gate.pop_copies), and no client of this node waits for them, the
 * write becomes a transaction that repeats the pop. gate.pop_batch says so, because its reply is then an array.
 *
 * A poll across partitions that is expected to find nothing is probed too, since it would else take locks.
 *
 * This is routers.pop. True: it has taken the request. */
bool blocking_probe(struct request *r);
/* Ends the connection's attempt with a null reply, inside the call. False: it is not probing, and may have written. */
bool blocking_probe_cancel(struct gate *g);
#endif
