#ifndef KVCTL_BACKUP_DIR_H
#define KVCTL_BACKUP_DIR_H
#include <jansson.h>
#include <limits.h>
#include <sodium.h>
#include <stdio.h>

#include "client/wire/message.h"
#include "storage/format/backup_record.h"

/* A backup directory: files of records, each of one keyspace, and `manifest.json`, which is written last and holds the
 * keyspaces' definitions and all checksums. Functions that return false have put the cause into `why`. */
enum { BACKUP_WHY_BYTES = PATH_MAX + 200 };

struct backup_dir {
    const char *path;
    json_t *manifest;
    char why[BACKUP_WHY_BYTES];
    bool is_damaged; /* as opposed to unreadable */
    /* private */
    bool was_created;
    FILE *file;
    json_t *entry; /* of `file`, in the manifest */
    crypto_generichash_state hash;
    uint64_t bytes, keys;
};
void backup_dir_close(struct backup_dir *d);
uint64_t backup_dir_total(const struct backup_dir *d, const char *field); /* "bytes" or "keys", of all files */

/* Writing. The directory must be empty, or not exist. */
bool backup_dir_create(struct backup_dir *d, const char *path);
void backup_dir_add_keyspace(struct backup_dir *d, const struct kv_keyspace *k);
void backup_dir_add_warning(struct backup_dir *d, const char *text); /* what may be missing */
/* Appends whole records to the current file, or to a new one if that is of another keyspace. */
bool backup_dir_write(struct backup_dir *d, const struct kv_keyspace *k, struct kv_slice records);
bool backup_dir_end_file(struct backup_dir *d);
bool backup_dir_finish(struct backup_dir *d); /* all of it is durable then */
void backup_dir_remove(struct backup_dir *d); /* what has been written */

/* Reading. */
bool backup_dir_open(struct backup_dir *d, const char *path);
size_t backup_dir_count(const struct backup_dir *d, const char *list); /* "keyspaces", "files" or "warnings" */
json_t *backup_dir_item(const struct backup_dir *d, const char *list, size_t index);
bool backup_dir_keyspace(struct backup_dir *d, size_t index, struct kv_arena *arena, struct kv_keyspace *out);
/* Calls `each` with one encoded record after the other until it returns false, which leaves `why` empty. The checksum
 * is compared at the end. */
bool backup_dir_read(struct backup_dir *d, size_t index, bool (*each)(void *context, struct kv_slice record),
                     void *context);
#endif
