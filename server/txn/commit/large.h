#ifndef SERVER_TXN_LARGE_H
#define SERVER_TXN_LARGE_H
#include "server/request/request.h"

/* The node that has received a large command coordinates it as a long transaction, a chunk at a time
 * (docs/reference/large-commands.md). This is routers.large (request/handler.h). */
bool large_take(struct request *r, const struct kv_reply *refusal);
#endif
