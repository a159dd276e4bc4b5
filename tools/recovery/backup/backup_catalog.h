#ifndef KVCTL_BACKUP_CATALOG_H
#define KVCTL_BACKUP_CATALOG_H
#include "tools/recovery/backup/backup_dir.h"

/* What a backup keeps of partition 0 beside keyspaces and users: the member `catalog` of its manifest, which maps the
 * names of rows to their payloads in base64. server/backup/state_classes.h says which rows those are. */

/* Call it with every live row; out of key order, it may keep a script that only EVAL has cached.
 * `only` is the id of the one keyspace that the backup has, of
 * which it keeps the sagas alone; 0: it has all. */
bool backup_catalog_add(struct backup_dir *d, uint32_t only, struct kv_slice user_key, struct kv_slice payload);

struct backup_catalog_row {
    struct kv_slice key, payload;
};
/* The rows and their bytes lie in the arena. */
bool backup_catalog_read(struct backup_dir *d, struct kv_arena *arena, struct backup_catalog_row **rows, size_t *count);
#endif
