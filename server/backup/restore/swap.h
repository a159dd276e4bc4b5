#ifndef SERVER_BACKUP_RESTORE_SWAP_H
#define SERVER_BACKUP_RESTORE_SWAP_H
#include "server/core/node.h"

/* The coordinator's part in restores (docs/design/recovery.md). It swaps the one that is committed, cancels those whose
 * client has gone or that fill a disk, and drops the hidden keyspaces that no restore needs. */
void swap_tick(struct worker *w, uint64_t now_ns);
/* Returns the id of the restore whose swap runs, by this node's replica of partition 0. 0: there is none. */
uint32_t swap_running(const struct worker *w);
#endif
