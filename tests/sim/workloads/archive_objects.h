#ifndef SIM_ARCHIVE_OBJECTS_H
#define SIM_ARCHIVE_OBJECTS_H
#include "tools/recovery/archive/chunk.h"

enum { ARCHIVE_SIM_GROUP_CHUNKS = 10 }; /* for `group_chunks` of every link to them, so that short runs have packs */

/* The objects of an archive in memory. The functions are those of struct archive_store, and never fail by chance. */
struct archive_objects {
    struct archive_object {
        char name[ARCHIVE_NAME_BYTES];
        struct kv_buf bytes;
    } *at; /* by name */
    uint32_t count;
};
enum kv_err archive_objects_write(struct archive_objects *all, const char *name, struct kv_slice bytes, bool replaces);
enum kv_err archive_objects_get(const struct archive_objects *all, const char *name, struct kv_buf *out);
void archive_objects_remove(struct archive_objects *all, const char *name);
void archive_objects_list(const struct archive_objects *all, const char *prefix, const char *after,
                          void (*each)(void *argument, const char *name), void *argument);
void archive_objects_list_sizes(const struct archive_objects *all, const char *prefix,
                                void (*each)(void *argument, const char *name, uint64_t bytes), void *argument);
void archive_objects_free(struct archive_objects *all);
#endif
