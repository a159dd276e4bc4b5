#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "tools/recovery/dest/backend.h"

/* A dest in a directory. An object is written and synced under a temporary name at the top, and then renamed. Folders
 * exist only for the objects in them. */
enum { ABANDONED_SECONDS = 3600, PLACE_ATTEMPTS = 10 };
static const char temporary_prefix[] = ".kvd-part-";

struct directory {
    int fd;
    bool was_created;
};

static enum kv_err fail_errno(struct dest *d, const char *name)
{
    int error = errno;
    (void)dest_fail(d, KV_IO, name, "%s", strerror(error));
    d->error = error;
    return KV_IO;
}

static int root_of(const struct dest *d)
{
    return ((const struct directory *)d->state)->fd;
}

static bool is_temporary(const char *name)
{
    return strncmp(name, temporary_prefix, sizeof temporary_prefix - 1) == 0;
}

static bool folder_sync(int root, const char *path)
{
    int fd = openat(root, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return false;
    int error = fsync(fd) == 0 ? 0 : errno;
    close(fd);
    errno = error;
    return error == 0;
}

/* A writer that was killed leaves its temporary file. */
static void abandoned_remove(int root)
{
    struct dirent **entries = NULL;
    int count = scandirat(root, ".", &entries, NULL, NULL);
    for (int i = 0; i < count; i++) {
        struct stat st;
        const char *name = entries[i]->d_name;
        if (is_temporary(name) && fstatat(root, name, &st, 0) == 0 && st.st_mtime + ABANDONED_SECONDS < time(NULL))
            (void)unlinkat(root, name, 0);
        free(entries[i]);
    }
    free((void *)entries);
}

static enum kv_err directory_open(struct dest *d, const struct dest_options *o)
{
    struct directory *dir = d->state = malloc(sizeof *dir);
    if (dir == NULL) return dest_fail(d, KV_NO_MEMORY, "", "out of memory");
    *dir = (struct directory){.fd = -1, .was_created = o->creates && mkdir(o->location, 0700) == 0};
    if (o->creates && !dir->was_created && errno != EEXIST) return fail_errno(d, "");
    dir->fd = open(o->location, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir->fd < 0 || (dir->was_created && !folder_sync(dir->fd, ".."))) return fail_errno(d, "");
    if (o->creates) abandoned_remove(dir->fd);
    return KV_OK;
}

static void directory_close(struct dest *d)
{
    struct directory *dir = d->state;
    if (dir->fd >= 0) close(dir->fd);
    if (dir->was_created) (void)rmdir(d->location);
    free(dir);
}

/* ---- writing ---- */

static bool file_write(int root, const char *name, struct kv_slice bytes)
{
    int fd = openat(root, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600), error = 0;
    if (fd < 0) return false;
    for (size_t done = 0; error == 0 && done < bytes.size;) {
        ssize_t size = write(fd, bytes.data + done, bytes.size - done);
        if (size >= 0) done += (size_t)size;
        else if (errno != EINTR) error = errno;
    }
    if (error == 0 && fsync(fd) != 0) error = errno;
    if (close(fd) != 0 && error == 0) error = errno;
    errno = error;
    return error == 0;
}

static bool folder_make(int root, const char *path)
{
    return mkdirat(root, path, 0700) == 0 || errno == EEXIST;
}

/* Calls `each` for the folders of a name, from the top down. */
static bool folders_each(int root, const char *name, bool (*each)(int root, const char *path))
{
    char path[DEST_NAME_BYTES];
    for (const char *slash = strchr(name, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        (void)snprintf(path, sizeof path, "%.*s", (int)(slash - name), name);
        if (!each(root, path)) return false;
    }
    return true;
}

/* NFS has links but no exclusive rename, and FAT has only the rename. */
static bool file_place(int root, const char *from, const char *to, bool is_exclusive)
{
    if (!is_exclusive) return renameat(root, from, root, to) == 0;
    if (renameat2(root, from, root, to, RENAME_NOREPLACE) == 0) return true;
    return errno == EINVAL && linkat(root, from, root, to, 0) == 0;
}

static enum kv_err directory_write(struct dest *d, const char *name, struct kv_slice bytes, bool is_exclusive)
{
    char temporary[sizeof temporary_prefix + 16];
    int root = root_of(d);
    (void)snprintf(temporary, sizeof temporary, "%s%08x%08x", temporary_prefix, randombytes_random(),
                   randombytes_random());
    enum kv_err err = file_write(root, temporary, bytes) ? KV_OK : fail_errno(d, name);
    for (int attempt = 1; err == KV_OK; attempt++) { /* another process may remove a folder while it is empty */
        if (folders_each(root, name, folder_make) && file_place(root, temporary, name, is_exclusive)) break;
        if (errno == EEXIST && is_exclusive) err = KV_CONFLICT;
        else if (errno != ENOENT || attempt == PLACE_ATTEMPTS) err = fail_errno(d, name);
    }
    (void)unlinkat(root, temporary, 0);
    if (err != KV_OK) return err;
    return folders_each(root, name, folder_sync) && fsync(root) == 0 ? KV_OK : fail_errno(d, name);
}

static enum kv_err directory_remove(struct dest *d, const char *name)
{
    char path[DEST_NAME_BYTES];
    int root = root_of(d);
    if (unlinkat(root, name, 0) != 0) return errno == ENOENT ? KV_OK : fail_errno(d, name);
    (void)snprintf(path, sizeof path, "%s", name);
    for (char *slash; (slash = strrchr(path, '/')) != NULL;) {
        *slash = '\0';
        if (unlinkat(root, path, AT_REMOVEDIR) == 0) continue;
        return folder_sync(root, path) || errno == ENOENT ? KV_OK : fail_errno(d, name);
    }
    return fsync(root) == 0 ? KV_OK : fail_errno(d, name);
}

/* ---- reading ---- */

static enum kv_err file_read(struct dest *d, const char *name, int fd, struct dest_range range, struct kv_buf *out)
{
    if (range.size > 0 && kv_buf_reserve(out, range.size) == NULL)
        return dest_fail(d, KV_NO_MEMORY, name, "out of memory");
    while (out->size < range.size) {
        size_t left = range.size - out->size;
        ssize_t size = pread(fd, kv_buf_reserve(out, left), left, (off_t)(range.offset + out->size));
        if (size == 0) break;
        if (size > 0) kv_buf_commit(out, (size_t)size);
        else if (errno != EINTR) return fail_errno(d, name);
    }
    return KV_OK;
}

static enum kv_err directory_read(struct dest *d, const char *name, const struct dest_range *range, struct kv_buf *out)
{
    struct stat st;
    int fd = openat(root_of(d), name, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO must not block */
    if (fd < 0) return errno == ENOENT ? dest_fail(d, KV_NOT_FOUND, name, "it is missing") : fail_errno(d, name);
    enum kv_err err;
    if (fstat(fd, &st) != 0) err = fail_errno(d, name);
    else if (range != NULL) err = file_read(d, name, fd, *range, out);
    else if (st.st_size <= DEST_STORED_BYTES_MAX)
        err = file_read(d, name, fd, (struct dest_range){0, (size_t)st.st_size}, out);
    else err = dest_fail(d, KV_TOO_BIG, name, "over %d MiB", DEST_OBJECT_BYTES_MAX >> 20);
    close(fd);
    return err;
}

/* ---- listing ---- */

struct entry {
    char *path; /* from the root; a folder's ends with '/', so that it sorts as its objects do */
    uint64_t bytes;
};

static int entry_compare(const void *a, const void *b)
{
    return strcmp(((const struct entry *)a)->path, ((const struct entry *)b)->path);
}

static bool begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Whether a path, or anything below it, may be listed. */
static bool is_wanted(const struct dest_listing *l, const char *path)
{
    return (begins_with(path, l->prefix) || begins_with(l->prefix, path)) && strncmp(path, l->after, strlen(path)) >= 0;
}

static enum kv_err entry_add(struct dest *d, const struct dest_listing *l, const char *folder, const char *name,
                             struct kv_buf *entries)
{
    char path[PATH_MAX], below[PATH_MAX + 1];
    struct stat st;
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0) return KV_OK;
    if (folder[0] == '\0' && (is_temporary(name) || strcmp(name, "lost+found") == 0)) return KV_OK;
    if (snprintf(path, sizeof path, "%s%s", folder, name) >= (int)sizeof path)
        return dest_fail(d, KV_IO, folder, "%s", strerror(ENAMETOOLONG));
    (void)snprintf(below, sizeof below, "%s/", path);
    if (!is_wanted(l, path)) return KV_OK;
    if (fstatat(root_of(d), path, &st, AT_SYMLINK_NOFOLLOW) != 0) return errno == ENOENT ? KV_OK : fail_errno(d, path);
    bool is_folder = S_ISDIR(st.st_mode);
    if (is_folder ? !is_wanted(l, below) : !begins_with(path, l->prefix) || strcmp(path, l->after) <= 0) return KV_OK;
    struct entry e = {strdup(is_folder ? below : path), (uint64_t)st.st_size};
    if (e.path != NULL) kv_buf_append(entries, &e, sizeof e);
    if (e.path != NULL && !entries->failed) return KV_OK;
    free(e.path);
    return dest_fail(d, KV_NO_MEMORY, folder, "out of memory");
}

static enum kv_err entries_read(struct dest *d, const struct dest_listing *l, const char *folder, struct kv_buf *out)
{
    struct dirent **names = NULL;
    int count = scandirat(root_of(d), folder[0] == '\0' ? "." : folder, &names, NULL, NULL);
    if (count < 0) return errno == ENOENT && folder[0] != '\0' ? KV_OK : fail_errno(d, folder);
    enum kv_err err = KV_OK;
    for (int i = 0; i < count; i++) {
        if (err == KV_OK) err = entry_add(d, l, folder, names[i]->d_name, out);
        free(names[i]);
    }
    free((void *)names);
    return err;
}

/* NOLINTNEXTLINE(misc-no-recursion): PATH_MAX bounds the depth */
static enum kv_err folder_list(struct dest *d, const struct dest_listing *l, const char *folder, bool *goes_on)
{
    struct kv_buf list = {0};
    enum kv_err err = entries_read(d, l, folder, &list);
    struct entry *entries = (void *)list.data;
    size_t count = list.size / sizeof *entries;
    if (count > 1) qsort(entries, count, sizeof *entries, entry_compare);
    for (size_t i = 0; i < count; i++) {
        char *path = entries[i].path;
        if (err == KV_OK && *goes_on) {
            if (path[strlen(path) - 1] == '/') err = folder_list(d, l, path, goes_on);
            else *goes_on = l->each(l->context, &(struct dest_object){path, entries[i].bytes});
        }
        free(path);
    }
    kv_buf_free(&list);
    return err;
}

static enum kv_err directory_list(struct dest *d, const struct dest_listing *l)
{
    return folder_list(d, l, "", &(bool){true});
}

static const struct dest_backend backend = {directory_open,   directory_close, directory_write,   directory_read,
                                            directory_remove, directory_list,  .is_remote = false};

enum kv_err dest_open_directory(struct dest *d, const struct dest_options *o)
{
    if (strstr(o->location, "://") == NULL) return dest_open_on(d, o, &backend);
    *d = (struct dest){.location = o->location};
    return dest_fail(d, KV_BAD_ARGUMENT, "",
                     "this is no directory; kvctl also takes s3://BUCKET/PREFIX, but no other URL");
}
