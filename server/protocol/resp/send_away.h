#ifndef SERVER_GATEWAY_SEND_AWAY_H
#define SERVER_GATEWAY_SEND_AWAY_H
#include "server/protocol/resp/gate_resp.h"

/* A node that is cut off (request/reach.h), or whose disk has failed, sends its Redis clients to another. A Redis
 * library looks for another node only when its connection ends, so every refusal here also closes it.
 *
 * Connections that the node can still serve are left alone: those in an AP keyspace, and those that read at level any,
 * as long as they do nothing else. A new connection may log in, select such a keyspace and ask about the node. */

void resp_send_away(struct gate *g); /* gate_ops.send_away */
/* While gate_services.sends_away is set. `local` is NULL for a data command. True: the command is refused in `out`. */
bool resp_away_refuses(struct gate *g, enum kv_op op, const struct resp_command *local, struct kv_buf *out);
/* True: this node can serve no partition of the connection's keyspace, so the connection is closing. */
bool resp_away_if_unserved(struct gate *g);
/* For a request that has failed. True: its outcome is unknown because this node has lost touch. The connection then
 * ends without a reply, as if the node had died, since libraries treat any error that they do not know as fatal. */
bool resp_away_withholds(struct gate *g, const struct kv_reply *failure);
#endif
