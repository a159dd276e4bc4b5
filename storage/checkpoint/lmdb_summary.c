#include <stdio.h>
#include <sys/stat.h>

#include "client/base/endian.h"
#include "storage/checkpoint/lmdb_impl.h"
#include "storage/disk/mark.h"

static bool is_summarized(const char *database)
{
    return strcmp(database, "meta") == 0 || strcmp(database, "marks") == 0;
}

static enum kv_err on_row(void *context, const char *database, struct kv_slice key, struct kv_slice value,
                          uint64_t page)
{
    struct checkpoint_lmdb_summary *summary = context;
    struct checkpoint_mark m;
    (void)page;
    if (strcmp(database, "marks") == 0)
        summary->has_groups |= !mark_read(key, value, &m) || m.group != CHECKPOINT_NO_GROUP;
    else if (kv_slice_eq(key, kv_str("format")) && value.size == sizeof summary->format)
        summary->format = le32_get(value.data);
    return KV_OK;
}

static void on_damage(void *context, const struct lmdb_damage *d)
{
    struct checkpoint_lmdb_summary *summary = context;
    (void)d;
    summary->has_groups = true;
}

enum kv_err checkpoint_lmdb_summarize(const char *directory, struct checkpoint_lmdb_summary *out)
{
    char file[PATH_BYTES_MAX];
    struct stat st;
    *out = (struct checkpoint_lmdb_summary){0};
    if (snprintf(file, sizeof file, "%s/state/data.mdb", directory) >= (int)sizeof file) return KV_BAD_ARGUMENT;
    if (stat(file, &st) == 0 && st.st_size == 0) return KV_OK; /* LMDB creates the file before it writes to it */
    struct lmdb_walk walk = {.context = out, .row = on_row, .damage = on_damage, .is_wanted = is_summarized};
    enum kv_err err = lmdb_walk(file, &walk);
    return err == KV_NOT_FOUND || err == KV_CORRUPT ? KV_OK : err;
}
