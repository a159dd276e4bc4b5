#ifndef SERVER_GATE_RESP_DETACHED_H
#define SERVER_GATE_RESP_DETACHED_H
#include "server/protocol/gateway/gate.h"

/* KVREDIS: runs a Redis command about the node, such as INFO, for a connection of another protocol and with the rights
 * of its caller. `value` receives the reply inside a bulk string; `reply` borrows it, and the caller frees it.
 * A command that needs a Redis connection of its own fails with KV_BAD_ARGUMENT. */
void resp_detached_run(struct gate *g, const struct kv_request *request, struct kv_buf *value, struct kv_reply *reply);
#endif
