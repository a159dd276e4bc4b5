#ifndef SERVER_COMMANDS_EXEC_EMPTY_H
#define SERVER_COMMANDS_EXEC_EMPTY_H
#include "client/wire/txn.h"

/* Reads of a database that has no keyspace yet. */

bool exec_empty_runs(enum kv_op op); /* a read that waits for nothing and runs no script */
/* Appends what such a command replies in a keyspace without keys. Out of memory, it sets reply->failed. */
void exec_empty_run(const struct kv_txn_command *c, uint32_t value_bytes_max, struct kv_buf *reply);
#endif
