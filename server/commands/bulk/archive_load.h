#ifndef SERVER_COMMANDS_BULK_ARCHIVE_LOAD_H
#define SERVER_COMMANDS_BULK_ARCHIVE_LOAD_H
#include "server/commands/entry.h"

/* Runs ARCHIVELOAD (archive/protocol.h). `has_locks`: the partition has lock rows. False: it is refused. Otherwise
 * *hold is the partition's from now on, and the effects are to be stored as they are, without cutting long strings.
 * The reply is KV_CURSOR_EXPIRED if the partition replaces a lost one, and the sender has not begun anew. */
bool archive_load_run(const struct entry *e, bool has_locks, uint64_t *hold);
#endif
