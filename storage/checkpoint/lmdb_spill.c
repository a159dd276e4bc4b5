#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "storage/checkpoint/lmdb_impl.h"

/* Decoded rows that a long command keeps, in files without a name. The kernel can page them out as it can the
 * checkpoint's own rows. They are written with pwrite(), so a full disk is an error and no SIGBUS. */
enum { SEGMENT_BYTES = 64 << 20, LEFT_BYTES_MIN = 64 << 20 /* of the disk, for the log and a checkpoint */ };

struct lmdb_spill {
    struct lmdb_spill *older;
    int file; /* open only in the newest */
    uint8_t *map;
    size_t used_bytes, map_bytes;
};

static struct lmdb_spill *segment_add(struct checkpoint_lmdb *l, size_t bytes)
{
    char path[PATH_BYTES_MAX + sizeof "/spill"];
    struct statvfs disk;
    if (statvfs(l->path, &disk) != 0 || (uint64_t)disk.f_bavail * disk.f_frsize < bytes + LEFT_BYTES_MIN) return NULL;
    (void)snprintf(path, sizeof path, "%s/spill", l->path);
    int file = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (file < 0) return NULL;
    struct lmdb_spill *s = unlink(path) == 0 ? malloc(sizeof *s) : NULL;
    void *map = s == NULL ? MAP_FAILED : mmap(NULL, bytes, PROT_READ, MAP_SHARED, file, 0);
    if (map == MAP_FAILED) {
        free(s);
        close(file);
        return NULL;
    }
    if (l->spill != NULL) close(l->spill->file);
    *s = (struct lmdb_spill){.older = l->spill, .file = file, .map = map, .map_bytes = bytes};
    return l->spill = s;
}

bool lmdb_spill(struct checkpoint *c, struct kv_slice *value)
{
    struct lmdb_spill *s = lmdb(c)->spill;
    if (s == NULL || value->size > s->map_bytes - s->used_bytes)
        s = segment_add(lmdb(c), value->size > SEGMENT_BYTES ? value->size : SEGMENT_BYTES);
    if (s == NULL || pwrite(s->file, value->data, value->size, (off_t)s->used_bytes) != (ssize_t)value->size)
        return false;
    value->data = s->map + s->used_bytes;
    s->used_bytes += value->size;
    return true;
}

void lmdb_spill_release(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    if (l->spill != NULL) close(l->spill->file);
    while (l->spill != NULL) {
        struct lmdb_spill *s = l->spill;
        l->spill = s->older;
        munmap(s->map, s->map_bytes);
        free(s);
    }
}
