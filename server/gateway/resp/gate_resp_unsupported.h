#ifndef SERVER_GATE_RESP_UNSUPPORTED_H
#define SERVER_GATE_RESP_UNSUPPORTED_H
#include "client/base/buf.h"

/* Commands of Redis that kvd refuses by name: X(command, the feature it belongs to). */
/* clang-format off */
#define RESP_UNSUPPORTED_COMMANDS(X) \
    X("FUNCTION", "functions") X("FCALL", "functions") X("FCALL_RO", "functions") \
    X("MODULE", "modules") \
    X("MIGRATE", "moves to other servers") \
    X("MOVE", "moves between databases")
/* clang-format on */

/* Appends the error for one of them, or for a command of a well-known module. False: it is neither. */
bool resp_refuse_unsupported(struct kv_slice name, struct kv_buf *out);
#endif
