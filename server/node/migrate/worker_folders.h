#ifndef SERVER_MIGRATE_WORKER_FOLDERS_H
#define SERVER_MIGRATE_WORKER_FOLDERS_H
#include "server/core/config.h"
#include "server/core/journal.h"
#include "storage/checkpoint/checkpoint.h"
#include "storage/disk/disk_uv.h"

/* worker_merge() on the real folders of c->node_data, whose own `disk` and `state` are open. It changes nothing in a
 * directory of one store. Blocking; an error sets `why`. */
enum kv_err worker_folders_merge(const struct config *c, struct disk_uv *disk, struct checkpoint *state, bool has_peers,
                                 struct journal *journal, char *why, size_t why_size);
#endif
