#ifndef SERVER_GATEWAY_BLOCKING_PROBE_H
#define SERVER_GATEWAY_BLOCKING_PROBE_H
#include "server/request/request.h"

/* A pop that has left this node cannot be called back, and may wait in a paused leader's socket while its client
 * closes and a new element arrives. So an attempt of a blocking pop first probes its keys with reads. It becomes a
 * write only if there is something to take, and only while its client is connected (request_is_orphan()).
 *
 * This is routers.blocking_write of those commands. True: it has taken the request. */
bool blocking_probe(struct request *r);
#endif
