#ifndef SERVER_COMMANDS_FULL_DISK_H
#define SERVER_COMMANDS_FULL_DISK_H
#include "client/base/op.h"

/* The one rule of a full disk (R15): a command is refused exactly if it may add data. Reads do not, nor do commands
 * that delete, trim, move elements or set deadlines, nor changes of the catalog other than new keyspaces and sagas.
 * A transaction adds data if one of its commands does. A script always may; its coordinator judges what it calls.
 * The arity has been checked. */
bool command_adds_data(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);

/* A keyspace's budget (eviction/quota.h) refuses the same commands, except those that Redis allows over `maxmemory`,
 * such as WATCH, GETEX and RENAME. A script is judged by what it calls. */
bool command_needs_budget(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
/* Returns the nonce of the large command of which this is a chunk, or 0 if it is no chunk that needs the budget. */
uint64_t command_stager(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
/* Whose write an entry is. */
enum write_source { WRITE_OF_CLIENT, WRITE_OF_TXN, WRITE_OF_UPKEEP };
enum write_source command_source(enum kv_op op);
#endif
