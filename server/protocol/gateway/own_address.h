#ifndef SERVER_GATEWAY_OWN_ADDRESS_H
#define SERVER_GATEWAY_OWN_ADDRESS_H
#include "server/protocol/gateway/gate.h"

struct request;

/* A node that listens on all interfaces and advertises nothing has 0.0.0.0 or :: as its host. A client is given the
 * address at which it has reached this node instead. Both return `host` if it is no wildcard, and else a text that is
 * valid until the thread's next call. */
const char *own_address_for(struct gate *g, const char *host);
const char *own_address_for_request(const struct request *r, const char *host); /* while it is being started */
#endif
