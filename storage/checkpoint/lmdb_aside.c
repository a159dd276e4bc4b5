#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/checkpoint/lmdb_impl.h"

/* Sets a damaged checkpoint aside. Its marks cannot prove that other nodes have its data: they may be unreadable, and
 * members may have left since. The rebuild discards the entries behind those marks, so a copy of the log goes along.
 * The copies are durable inside `state` before it is renamed. `identity` comes last, and shows that they are complete.
 * Those stay until a node has opened the state again: they may have entries that the log has discarded since. */
enum { COPY_BYTES = 64 << 10 };

/* What kvlog needs beside the checkpoint, to replay the log and to tell whose it is. */
static bool is_kept(const char *name)
{
    static const char *const names[] = {"membership", "applying", "voided"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (strcmp(name, names[i]) == 0) return true;
    return strncmp(name, "log-", 4) == 0;
}

/* These return 0 or an errno. Zeros become holes, since spare segments hold little else. */
static int bytes_copy(int from, int to)
{
    uint8_t bytes[COPY_BYTES];
    for (off_t at = 0;;) {
        ssize_t size = pread(from, bytes, sizeof bytes, at);
        if (size == 0) return ftruncate(to, at) == 0 && fsync(to) == 0 ? 0 : errno;
        bool has_data = size > 0 && (bytes[0] != 0 || memcmp(bytes, bytes + 1, (size_t)size - 1) != 0);
        if (has_data) size = pwrite(to, bytes, (size_t)size, at);
        if (size < 0) return errno;
        at += size;
    }
}

static int file_copy(DIR *store, DIR *state, const char *name, const char *copy)
{
    int from = openat(dirfd(store), name, O_RDONLY | O_CLOEXEC);
    if (from < 0) return errno;
    int to = openat(dirfd(state), copy, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    int error = to < 0 ? errno : bytes_copy(from, to);
    if (to >= 0) (void)close(to);
    (void)close(from);
    return error;
}

static const char *kept_next(DIR *directory) /* NULL: at the end, with errno 0, or after an error */
{
    errno = 0;
    const struct dirent *entry = readdir(directory);
    while (entry != NULL && !is_kept(entry->d_name)) entry = readdir(directory);
    return entry == NULL ? NULL : entry->d_name;
}

static int copies_make(DIR *store, DIR *state)
{
    for (const char *name; (name = kept_next(store)) != NULL;) {
        int error = file_copy(store, state, name, name);
        if (error != 0) return error;
    }
    return errno == 0 && fsync(dirfd(state)) == 0 ? 0 : errno;
}

static int copies_remove(DIR *state)
{
    rewinddir(state);
    for (const char *name; (name = kept_next(state)) != NULL;)
        if (unlinkat(dirfd(state), name, 0) != 0) break;
    return errno;
}

static int state_rename(DIR *store, char name[CHECKPOINT_ASIDE_NAME_BYTES])
{
    struct stat st;
    (void)snprintf(name, CHECKPOINT_ASIDE_NAME_BYTES, "state.damaged");
    for (unsigned number = 2; fstatat(dirfd(store), name, &st, AT_SYMLINK_NOFOLLOW) == 0; number++)
        (void)snprintf(name, CHECKPOINT_ASIDE_NAME_BYTES, "state.damaged.%u", number);
    return errno == ENOENT && renameat(dirfd(store), "state", dirfd(store), name) == 0 ? 0 : errno;
}

static int identity_copy(DIR *store, DIR *state)
{
    int error = file_copy(store, state, "identity", "identity.tmp");
    if (error != 0) return error == ENOENT ? 0 : error;
    return renameat(dirfd(state), "identity.tmp", dirfd(state), "identity") == 0 ? 0 : errno;
}

static int log_keep(DIR *store, DIR *state)
{
    if (faccessat(dirfd(state), "identity", F_OK, 0) == 0) return 0;
    int error = copies_remove(state);
    if (error == 0) error = copies_make(store, state);
    if (error == 0) error = identity_copy(store, state);
    if (error != 0) (void)copies_remove(state);
    return error;
}

static int set_aside(DIR *store, DIR *state, char name[CHECKPOINT_ASIDE_NAME_BYTES])
{
    int error = log_keep(store, state);
    if (error == 0) error = fsync(dirfd(state)) == 0 ? state_rename(store, name) : errno;
    return error == 0 && fsync(dirfd(store)) != 0 ? errno : error;
}

enum kv_err checkpoint_lmdb_set_aside(const char *directory, char name[CHECKPOINT_ASIDE_NAME_BYTES])
{
    char path[PATH_BYTES_MAX];
    if (snprintf(path, sizeof path, "%s/state", directory) >= (int)sizeof path) return KV_BAD_ARGUMENT;
    DIR *store = opendir(directory);
    if (store == NULL) return lmdb_error(errno);
    DIR *state = opendir(path);
    int error = state == NULL ? errno : set_aside(store, state, name);
    if (state != NULL) (void)closedir(state);
    (void)closedir(store);
    return lmdb_error(error);
}
