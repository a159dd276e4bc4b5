#ifndef SERVER_GATE_RESP_UNSUPPORTED_H
#define SERVER_GATE_RESP_UNSUPPORTED_H
#include "client/base/buf.h"
#include "server/commands/missing_options.h"
#include "server/core/gateway_commands.h"

/* Appends the error for an unsupported command, or for one of a well-known module. False: it is neither. */
bool resp_refuse_unsupported(struct kv_slice name, struct kv_buf *out);
bool resp_refuse_unsupported_subcommand(const char *command, struct kv_slice name, struct kv_buf *out);
#endif
