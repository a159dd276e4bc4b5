#ifndef SERVER_GATEWAY_RESP_KEY_FLAGS_H
#define SERVER_GATEWAY_RESP_KEY_FLAGS_H
#include "client/base/buf.h"
#include "client/base/op.h"

/* Appends what COMMAND GETKEYSANDFLAGS says of a command's key number `index`. `name` is in upper case, and has its
 * subcommand behind a '|'. The flags describe the command in Redis's terms, and govern nothing in kvd. */
void resp_put_key_flags(const char *name, bool writes, const struct kv_slice *args, uint32_t arg_count, uint32_t index,
                        struct kv_buf *out);
#endif
