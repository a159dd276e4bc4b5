#ifndef KVCTL_BACKUP_DIR_H
#define KVCTL_BACKUP_DIR_H
#include <jansson.h>
#include <limits.h>
#include <sodium.h>
#include <stdio.h>

#include "client/wire/message.h"
#include "server/core/access_table.h"
#include "storage/format/backup_record.h"

/* A backup directory: files of records, each of one keyspace, and `manifest.json`, which is written last and holds the
 * keyspaces' definitions and all checksums. Functions that return false have put the cause into `why`. */
enum { BACKUP_WHY_BYTES = PATH_MAX + 200 };

struct backup_dir {
    const char *path;
    json_t *manifest;
    char why[BACKUP_WHY_BYTES];
    bool is_damaged; /* as opposed to unreadable */
    int error;       /* the errno behind `why`, or 0 */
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
/* Keeps the users, keys, grants and limits of the table, and nothing that nodes published of their files. */
void backup_dir_set_access(struct backup_dir *d, const struct access_table *t);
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
/* The table is empty if the backup has none. Free it with access_table_free(). */
bool backup_dir_access(struct backup_dir *d, struct access_table *out);
bool backup_dir_is_of(const struct backup_dir *d, size_t index, struct kv_slice keyspace); /* that file */

struct backup_file { /* one file, being read */
    struct backup_dir *dir;
    size_t index;
    FILE *file;
    uint8_t *buffer;
    crypto_generichash_state hash;
};
bool backup_file_open(struct backup_file *f, struct backup_dir *d, size_t index); /* close it also after a failure */
/* One encoded record, valid until the next call. KV_NOT_FOUND: the end, and the checksum matches; KV_IO: see `why`. */
enum kv_err backup_file_next(struct backup_file *f, struct kv_slice *record);
void backup_file_close(struct backup_file *f);
/* Calls `each` with one encoded record after the other until it returns false, which leaves `why` empty. The checksum
 * is compared at the end. */
bool backup_dir_read(struct backup_dir *d, size_t index, bool (*each)(void *context, struct kv_slice record),
                     void *context);
#endif
