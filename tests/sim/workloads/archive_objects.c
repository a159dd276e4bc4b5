#include "tests/sim/workloads/archive_objects.h"

#include <stdio.h>
#include <stdlib.h>

static uint32_t object_place(const struct archive_objects *all, const char *name, bool *exists)
{
    uint32_t at = 0;
    while (at < all->count && strcmp(all->at[at].name, name) < 0) at++;
    *exists = at < all->count && strcmp(all->at[at].name, name) == 0;
    return at;
}

enum kv_err archive_objects_write(struct archive_objects *all, const char *name, struct kv_slice bytes, bool replaces)
{
    bool exists;
    uint32_t at = object_place(all, name, &exists);
    if (exists && !replaces) return KV_CONFLICT;
    if (!exists) {
        struct archive_object *grown = realloc(all->at, (all->count + 1) * sizeof *grown);
        assert(grown != NULL);
        memmove(grown + at + 1, grown + at, (all->count++ - at) * sizeof *grown);
        grown[at] = (struct archive_object){0};
        (void)snprintf(grown[at].name, sizeof grown[at].name, "%s", name);
        all->at = grown;
    }
    kv_buf_clear(&all->at[at].bytes);
    kv_buf_append_slice(&all->at[at].bytes, bytes);
    return KV_OK;
}

enum kv_err archive_objects_get(const struct archive_objects *all, const char *name, struct kv_buf *out)
{
    bool exists;
    uint32_t at = object_place(all, name, &exists);
    kv_buf_clear(out);
    if (exists) kv_buf_append_slice(out, kv_buf_slice(&all->at[at].bytes));
    return exists ? KV_OK : KV_NOT_FOUND;
}

void archive_objects_remove(struct archive_objects *all, const char *name)
{
    bool exists;
    uint32_t at = object_place(all, name, &exists);
    if (!exists) return;
    kv_buf_free(&all->at[at].bytes);
    memmove(all->at + at, all->at + at + 1, (--all->count - at) * sizeof *all->at);
}

void archive_objects_list(const struct archive_objects *all, const char *prefix, const char *after,
                          void (*each)(void *argument, const char *name), void *argument)
{
    for (uint32_t i = 0; i < all->count; i++) {
        const char *name = all->at[i].name;
        if (strncmp(name, prefix, strlen(prefix)) == 0 && (after == NULL || strcmp(name, after) > 0))
            each(argument, name);
    }
}

void archive_objects_list_sizes(const struct archive_objects *all, const char *prefix,
                                void (*each)(void *argument, const char *name, uint64_t bytes), void *argument)
{
    for (const struct archive_object *o = all->at; o < all->at + all->count; o++)
        if (strncmp(o->name, prefix, strlen(prefix)) == 0) each(argument, o->name, o->bytes.size);
}

void archive_objects_free(struct archive_objects *all)
{
    for (uint32_t i = 0; i < all->count; i++) kv_buf_free(&all->at[i].bytes);
    free(all->at);
    *all = (struct archive_objects){0};
}
