#include <stdlib.h>

#include "server/backup/ap_merge.h"
#include "tools/recovery/backup/backup.h"

/* An AP keyspace may have several nodes' copies: in a backup of survivors, or of an earlier release. */
struct copies {
    struct backup_file *files;
    bool (*each)(void *context, struct kv_slice record);
    void *context;
};

static enum kv_err copy_next(void *context, uint32_t copy, struct backup_record *out)
{
    struct kv_slice record;
    struct backup_file *f = &((struct copies *)context)->files[copy];
    enum kv_err err;
    while ((err = backup_file_next(f, &record)) == KV_NOT_FOUND && backup_dir_continues(f->dir, f->index + 1)) {
        backup_file_close(f);
        backup_file_open(f, f->dir, f->index + 1);
    }
    return err != KV_OK || backup_record_next(&record, out) ? err : KV_MALFORMED;
}

static enum kv_err merged(void *context, struct kv_slice record)
{
    struct copies *c = context;
    return c->each(c->context, record) ? KV_OK : KV_CLOSED;
}

static bool ap_records(struct backup_dir *d, const struct kv_keyspace *saved, struct copies *c)
{
    struct ap_merge m = {.keyspace = saved, .context = c, .next = copy_next, .each = merged};
    size_t count = backup_dir_count(d, "files");
    c->files = aligned_alloc(alignof(struct backup_file), (count + 1) * sizeof *c->files);
    enum kv_err err = c->files == NULL ? KV_NO_MEMORY : KV_OK;
    for (size_t i = 0; err == KV_OK && i < count; i++)
        if (backup_dir_is_of(d, i, saved->name) && !backup_dir_continues(d, i))
            backup_file_open(&c->files[m.copies++], d, i);
    if (err == KV_OK) err = ap_merge_run(&m);
    for (uint32_t i = 0; i < m.copies; i++) backup_file_close(&c->files[i]);
    free(c->files);
    if (err == KV_OK || err == KV_IO || err == KV_CLOSED) return err == KV_OK;
    d->err = err == KV_NO_MEMORY ? err : KV_CORRUPT;
    (void)snprintf(d->why, sizeof d->why, "%s: the rows of keyspace %.*s cannot be merged: %s", d->dest->location,
                   (int)saved->name.size, (const char *)saved->name.data, kv_err_text(err));
    return false;
}

bool backup_records(struct backup_dir *d, const struct kv_keyspace *saved,
                    bool (*each)(void *context, struct kv_slice record), void *context)
{
    d->why[0] = '\0';
    if (saved->mode == KV_MODE_AP) return ap_records(d, saved, &(struct copies){.each = each, .context = context});
    for (size_t i = 0; i < backup_dir_count(d, "files"); i++) {
        if (!backup_dir_is_of(d, i, saved->name)) continue;
        if (!backup_dir_read(d, i, each, context) || !each(context, kv_slice(NULL, 0))) return false;
    }
    return true;
}
