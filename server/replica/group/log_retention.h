#ifndef SERVER_GROUP_LOG_RETENTION_H
#define SERVER_GROUP_LOG_RETENTION_H
#include "server/core/node.h"

/* Releases checkpointed entries from the worker's log, oldest segment first. What stays:
 * - raft.log_keep for slow followers, where there are any;
 * - what receivers of snapshots need, up to LOG_TRANSFER_SEGMENTS times storage.segment_max beyond that;
 * - on a full disk neither of these, but only the newest segment. */
enum { LOG_TRANSFER_SEGMENTS = 128 };
void log_retention_apply(struct worker *w);
#endif
