#ifndef SERVER_GATE_RESP_SUBCOMMAND_H
#define SERVER_GATE_RESP_SUBCOMMAND_H
#include "server/protocol/resp/gate_resp.h"

/* Commands whose key stands behind a subcommand: OBJECT, XGROUP and XINFO. */

/* Answers a subcommand that comes alone, such as HELP, and so has no key to route by. False: submit the command. */
bool resp_subcommand_answer(enum kv_op op, struct kv_slice subcommand, struct kv_buf *out);
/* Whether the gateway reports the command's syntax errors itself. Inside MULTI they then refuse the transaction. */
bool resp_subcommand_is_checked_early(enum kv_op op);
#endif
