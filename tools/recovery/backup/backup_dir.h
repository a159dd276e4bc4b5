#ifndef KVCTL_BACKUP_DIR_H
#define KVCTL_BACKUP_DIR_H
#include <jansson.h>
#include <sodium.h>
#include <stdio.h>

#include "client/wire/message.h"
#include "server/core/access_table.h"
#include "storage/format/backup_record.h"
#include "tools/recovery/dest/dest.h"

/* A backup in a dest: files of records, each of one keyspace, and `manifest.json`, which is written last and holds the
 * keyspaces' definitions and all checksums. Their names begin with a prefix, which is "" or ends with '/'. The dest and
 * the prefix are borrowed. Functions that return false have put the cause into `why` and `err`. */
struct backup_dir {
    struct dest *dest;
    const char *prefix;
    json_t *manifest;
    char why[DEST_WHY_BYTES];
    enum kv_err err; /* as in dest.h; KV_CORRUPT: it is damaged; KV_BAD_ARGUMENT: it is the wrong place */
    uint64_t keys;   /* written so far */
    /* private */
    json_t *entry;      /* of the file that is being filled; NULL: none */
    struct kv_buf file; /* its records */
    uint64_t file_keys;
    size_t objects; /* the first so many files, and then the manifest, may exist and are ours */
    bool is_unconditional; /* The store takes no conditional writes. */
};
void backup_dir_close(struct backup_dir *d);
bool backup_dir_fail(struct backup_dir *d, enum kv_err err, const char *cause); /* returns false */
uint64_t backup_dir_total(const struct backup_dir *d, const char *field); /* "bytes" or "keys", of all files */

/* Writing. No object may have the prefix yet. */
bool backup_dir_create(struct backup_dir *d, struct dest *dest, const char *prefix);
void backup_dir_add_keyspace(struct backup_dir *d, const struct kv_keyspace *k);
void backup_dir_add_warning(struct backup_dir *d, const char *text); /* what may be missing */
/* Keeps the users, keys, grants and limits of the table, and removes its other rows. */
void backup_dir_set_access(struct backup_dir *d, struct access_table *t);
/* Appends whole records to the current file, or to a new one if that is full or of another keyspace. */
bool backup_dir_write(struct backup_dir *d, const struct kv_keyspace *k, struct kv_slice records);
bool backup_dir_end_file(struct backup_dir *d);
bool backup_dir_finish(struct backup_dir *d); /* all of it is durable then */
enum kv_err backup_dir_remove(struct backup_dir *d); /* what has been written */

/* Reading. */
bool backup_dir_open(struct backup_dir *d, struct dest *dest, const char *prefix);
size_t backup_dir_count(const struct backup_dir *d, const char *list); /* "keyspaces", "files" or "warnings" */
json_t *backup_dir_item(const struct backup_dir *d, const char *list, size_t index);
bool backup_dir_keyspace(struct backup_dir *d, size_t index, struct kv_arena *arena, struct kv_keyspace *out);
/* The table is empty if the backup has none. Free it with access_table_free(). */
bool backup_dir_access(struct backup_dir *d, struct access_table *out);
bool backup_dir_is_of(const struct backup_dir *d, size_t index, struct kv_slice keyspace); /* that file */
bool backup_dir_continues(const struct backup_dir *d, size_t index); /* it was begun because the one before was full */

struct backup_file { /* one file, being read */
    struct backup_dir *dir;
    size_t index;
    uint64_t offset; /* of the first byte that is not fetched yet */
    bool is_fetched;
    struct kv_buf bytes; /* fetched, and not handed out yet */
    crypto_generichash_state hash;
};
void backup_file_open(struct backup_file *f, struct backup_dir *d, size_t index);
/* One encoded record, valid until the next call. KV_NOT_FOUND: the end, and the checksum matches; KV_IO: see `why`. */
enum kv_err backup_file_next(struct backup_file *f, struct kv_slice *record);
void backup_file_close(struct backup_file *f);
/* Calls `each` with one encoded record after the other until it returns false, which leaves `why` empty. The checksum
 * is compared at the end. */
bool backup_dir_read(struct backup_dir *d, size_t index, bool (*each)(void *context, struct kv_slice record),
                     void *context);
#endif
