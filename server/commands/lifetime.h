#ifndef SERVER_COMMANDS_LIFETIME_H
#define SERVER_COMMANDS_LIFETIME_H
#include "client/base/op.h"

/* A lifetime counts from the partition's clock. While a node's time is CLOCK_UNKNOWN, that clock lacks the time since
 * the partition's last entry, and the lifetime would end so much too early. Such commands are refused meanwhile. */
#define LIFETIME_REFUSAL "this node has not checked its clock, so it sets no lifetime; next: start another node"

/* A transaction may if one of its commands may, and a script that can write always may. */
bool command_may_set_lifetime(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
#endif
