#ifndef SERVER_COMMANDS_BULK_ARCHIVE_LOAD_H
#define SERVER_COMMANDS_BULK_ARCHIVE_LOAD_H
#include "server/commands/entry.h"

/* Runs ARCHIVELOAD (archive/protocol.h). `has_locks`: the partition has lock rows. False: it is refused. Otherwise
 * *hold is the partition's from now on, and the effects are to be stored as they are, without cutting long strings. */
bool archive_load_run(const struct entry *e, bool has_locks, uint64_t *hold);
#endif
