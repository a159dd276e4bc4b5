#ifndef SERVER_TXN_LARGE_H
#define SERVER_TXN_LARGE_H
#include "server/request/request.h"

/* Large commands (docs/reference/large-commands.md). A command with KV_CMD_LARGE takes the ordinary path first. If that
 * refuses it for its size, the node that received it coordinates it as a long transaction, a chunk at a time.
 *
 * routers.too_big: `refusal` is what the request was about to end with. True: it is taken, and ends later. */
bool large_take(struct request *r, const struct kv_reply *refusal);
#endif
