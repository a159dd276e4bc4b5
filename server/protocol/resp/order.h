#ifndef SERVER_GATEWAY_ORDER_H
#define SERVER_GATEWAY_ORDER_H
#include "server/protocol/resp/gate_resp.h"

/* When a command may start although earlier ones of its connection are unanswered. Two things keep an order:
 *
 * - A partition's line (request/lines.h), for commands within one slot. A read stands in it only if it is logged
 *   (commands/logged_read.h). Other reads wait for the writes to their key, and writes wait for them.
 * - The connection's sequence (txn/schedule/sequencer.c), for *barriers*: scripts, EXEC, and writes to several slots.
 *   A barrier waits for all before it, and all behind it wait, unless they are in the sequence too. So other commands
 *   join an open sequence. They cost more there, so a long run of them returns to the lines. */

/* `is_reader`: it changes nothing. Sets request->is_logged and ->is_pipelined, and says whether it is a poll.
 * False: it has to wait. */
bool resp_order_admits(struct gate *g, const struct kv_op_info *info, struct kv_request *request, bool is_reader,
                       bool *is_barrier);
/* It was submitted, and has not been answered at once. */
void resp_order_track(struct resp_conn *c, const struct kv_op_info *info, const struct kv_request *request,
                      bool is_reader);
#endif
