#ifndef SERVER_GATE_RESP_BLOCKING_H
#define SERVER_GATE_RESP_BLOCKING_H
#include "server/protocol/resp/gate_resp.h"

/* BLPOP and its kin, and XREAD and XREADGROUP with BLOCK, as a loop over attempts that never wait. While
 * resp_conn.blocked is set, that command is the only one open on the connection. Its first attempt may also serve
 * identical pops behind it (pop_batch.h). */

/* As resp_submit(), for a command with KV_CMD_BLOCKS. */
enum kv_err resp_blocking_start(struct gate *g, struct kv_request *request);
/* False: the reply ends the command, and is the caller's to send. */
bool resp_blocking_reply(struct gate *g, const struct kv_reply *reply);
void resp_blocking_reset(struct gate *g); /* forgets the command */
void resp_blocking_input_ended(struct gate *g); /* cancels the command, unless an attempt is under way */
bool resp_blocking_is_allowed(struct gate *g);  /* Returns whether its user may still run the command. */
size_t resp_blocking_bytes(const struct resp_blocked *b);
/* CLIENT UNBLOCK id [TIMEOUT | ERROR] */
enum resp_ran resp_blocking_unblock(struct gate *g, const struct kv_slice *args, uint32_t count, struct kv_buf *out);
#endif
