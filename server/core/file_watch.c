#include "server/core/file_watch.h"

#include <sys/stat.h>

#include "client/base/hash.h"

static uint64_t fingerprint(const struct file_watch *watch)
{
    uint64_t hash = 0;
    for (uint32_t i = 0; i < FILE_WATCH_PATHS_MAX; i++) {
        struct stat st;
        if (watch->paths[i] == nullptr || stat(watch->paths[i], &st) != 0) st = (struct stat){};
        const uint64_t facts[] = {st.st_dev, st.st_ino, (uint64_t)st.st_size, (uint64_t)st.st_ctim.tv_sec,
                                  (uint64_t)st.st_ctim.tv_nsec};
        hash = kv_hash64(kv_slice(facts, sizeof facts), hash);
    }
    return hash;
}

void file_watch_reset(struct file_watch *watch)
{
    watch->read = watch->polled = fingerprint(watch);
}

bool file_watch_poll(struct file_watch *watch)
{
    uint64_t before = watch->polled;
    watch->polled = fingerprint(watch);
    return watch->polled != watch->read && watch->polled == before;
}
