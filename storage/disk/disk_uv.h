#ifndef STORAGE_DISK_UV_H
#define STORAGE_DISK_UV_H
#include "storage/disk/disk.h"

/* The disk on real files: a directory (created 0700 if missing, locked against a
 * second process with an OFD lock on `LOCK`), a log thread and threads for
 * each lane (R5). Completions are queued; `wake` is called from those threads, and
 * the owner then calls disk_uv_poll() on its loop, which runs the done callbacks.
 * KV_BUSY: another process has it; otherwise errno says why it failed. */
struct disk_uv;
enum kv_err disk_uv_create(const char *directory, void (*wake)(void *context), void *context,
                           struct disk_uv **out);
/* The same for a reader, also of a read-only mount: it creates nothing, and opens files for reading only. It keeps a
 * node out, unless the directory has no `LOCK`. */
enum kv_err disk_uv_open_read_only(const char *directory, void (*wake)(void *context), void *context,
                                   struct disk_uv **out);
const char *disk_uv_failure(enum kv_err err); /* why disk_uv_create() has just failed */
struct disk *disk_uv_disk(struct disk_uv *d);
void disk_uv_poll(struct disk_uv *d);
uint64_t disk_uv_now_ns(void);           /* monotonic: how long a real device takes */
void disk_uv_destroy(struct disk_uv *d); /* waits for what runs, drops what waits */
#endif
