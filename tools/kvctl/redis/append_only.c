#include "tools/kvctl/redis/append_only.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <strings.h>
#include <sys/stat.h>

/* Redis syncs its append-only file after the last save of a shutdown. */
constexpr time_t SAME_TIME_SECONDS = 2;

static bool has_suffix(const char *name, const char *suffix)
{
    size_t size = strlen(name), suffix_size = strlen(suffix);
    return size >= suffix_size && strcasecmp(name + size - suffix_size, suffix) == 0;
}

static bool is_file_name(const char *name)
{
    return has_suffix(name, ".aof") || has_suffix(name, ".aof.manifest") || has_suffix(name, ".base.rdb");
}

/* Returns when a file of commands in the directory was last written; 0: it has none that is not empty. */
static time_t last_write(const char *directory, bool *has_files)
{
    time_t last = 0;
    DIR *listing = opendir(directory);
    int fd = listing == NULL ? -1 : dirfd(listing);
    for (const struct dirent *e; fd >= 0 && (e = readdir(listing)) != NULL;) {
        struct stat st;
        *has_files = *has_files || is_file_name(e->d_name);
        if (!has_suffix(e->d_name, ".aof") || fstatat(fd, e->d_name, &st, 0) != 0) continue;
        if (st.st_size > 0 && st.st_mtime > last) last = st.st_mtime;
    }
    if (listing != NULL) (void)closedir(listing);
    return last;
}

/* Looks at the directory, where Redis before 7.0 keeps its one file, and at its appendonlydir. */
static time_t last_write_below(struct kv_slice directory, bool *has_files)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%.*s", (int)directory.size, (const char *)directory.data);
    time_t outer = last_write(path, has_files);
    (void)snprintf(path, sizeof path, "%.*s/appendonlydir", (int)directory.size, (const char *)directory.data);
    time_t inner = last_write(path, has_files);
    return inner > outer ? inner : outer;
}

bool append_only_is_named(const char *path)
{
    bool has_files = false;
    (void)last_write_below(kv_str(path), &has_files);
    return has_files || is_file_name(path);
}

bool append_only_is_marked(struct kv_slice name, struct kv_slice value)
{
    return (kv_slice_eq(name, kv_str("aof-base")) || kv_slice_eq(name, kv_str("aof-preamble"))) &&
           kv_slice_eq(value, kv_str("1"));
}

int append_only_refuse(const struct kvctl *k, const char *path)
{
    return kvctl_usage(k,
                       "%s belongs to Redis's append-only files, where a base lacks all later writes; next: start "
                       "Redis on them with --appendonly yes, run SAVE, and import its dump.rdb",
                       path);
}

void append_only_warn_if_newer(const struct kvctl *k, const char *path)
{
    struct stat st;
    bool has_files = false;
    const char *slash = strrchr(path, '/');
    struct kv_slice directory = slash == NULL ? kv_str(".") : kv_slice(path, (size_t)(slash - path + 1));
    if (stat(path, &st) != 0 || last_write_below(directory, &has_files) <= st.st_mtime + SAME_TIME_SECONDS) return;
    kvctl_say(k, "warning: the append-only files beside %s are newer, so it may lack writes; next: SAVE in Redis",
              path);
}
