#ifndef SERVER_LONG_VALUE_H
#define SERVER_LONG_VALUE_H
#include "client/base/op.h"

/* A value over VALUE_WHOLE_BYTES_MAX fits no log entry. SET and its relatives take one all the same, as large commands
 * (txn/commit/large.h): the node that has received the value stages it piece by piece. */

/* Returns the index of the argument that may be such a value; 0: the operation has none. */
uint32_t long_value_index(enum kv_op op);
/* Returns the size of the command's value if it is such a one, and else 0. */
size_t long_value_size(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
#endif
