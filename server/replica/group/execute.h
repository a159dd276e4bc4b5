#ifndef SERVER_GROUP_EXECUTE_H
#define SERVER_GROUP_EXECUTE_H
#include "server/replica/group/group.h"

/* What entries and reads share: a command runs on the applied state of a replica, in the worker's one struct exec. */

/* Readies that struct for the next command. The last one's reply and effects are gone. `events` may be NULL. */
struct exec *execute_prepare(struct group *g, enum kv_op op, uint64_t clock_ms, struct exec_events *events);
/* Between commands: frees what a large one has left in that struct's buffers. */
void execute_trim(struct worker *w);
/* As exec_run(), or by the operation's own function. The group is charged with the work. */
enum kv_err execute_run(struct group *g, const struct command *c, struct exec *x);
/* Stops the replica if its rows are damaged, and the node for any other fault. */
void execute_fault(struct group *g, const char *what, uint64_t index, enum kv_err err);
#endif
