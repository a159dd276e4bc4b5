#ifndef SERVER_CORE_FILE_WATCH_H
#define SERVER_CORE_FILE_WATCH_H
#include <stdint.h>

/* Notices by polling that files have changed. It follows symbolic links, so it also notices when one is swapped, as
 * Kubernetes does with a mounted secret. The calls block for one stat() of each file. */
constexpr uint32_t FILE_WATCH_PATHS_MAX = 3;

struct file_watch {
    const char *paths[FILE_WATCH_PATHS_MAX]; /* They are borrowed; nullptr and "" are left out. */
    uint64_t read, polled;                   /* The fingerprints of the files when they were last read and polled. */
};

/* Call this just before reading the files. */
void file_watch_reset(struct file_watch *watch);
/* Returns true if the files have changed since the reset, but not since the previous poll. So files that are being
 * written, or replaced one after the other, are left alone until that has ended. */
bool file_watch_poll(struct file_watch *watch);
#endif
