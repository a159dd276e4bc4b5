#ifndef SERVER_EXEC_FEED_H
#define SERVER_EXEC_FEED_H
#include "server/commands/exec.h"

/* The feed setting in a keyspace's catalog row. Leaders copy it into their partitions (server/keys/feed/feed.c). */

/* Sets the retention, 0 for no feed, under a new version. False: the command has been refused. */
bool exec_feed_set(struct exec *x, struct kv_keyspace *k, uint64_t feed_ms);
/* Appends `row` with those settings of `current` that need no job: ending an alter job brings back no older ones. */
bool exec_feed_keep(struct exec *x, struct kv_slice current, struct kv_slice row, struct kv_buf *out);
#endif
