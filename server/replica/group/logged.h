#ifndef SERVER_GROUP_READ_LOGGED_H
#define SERVER_GROUP_READ_LOGGED_H
#include "server/replica/group/apply.h"

/* A read that is a log entry (commands/logged_read.h). */

enum kv_err logged_read_execute(struct group *g, const struct command *c, struct exec *x); /* group_op.execute */
/* Completes the reply of the entry that was just applied, for a request that waits here. It reuses a->x. The value
 * stays empty if this is a repeat whose reply is lost. */
void logged_read_answer(struct applying *a, bool is_repeat);
#endif
