#include "tools/kvctl/redis/rdb_file.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

bool rdb_file_is_named(const struct args *a, const char *path)
{
    const char *format = args_get(a, "format"), *extension = strrchr(path, '.');
    if (format != NULL) return strcasecmp(format, "rdb") == 0;
    return extension != NULL && strcasecmp(extension, ".rdb") == 0;
}

FILE *rdb_spool_open(const struct kvctl *k)
{
    char path[PATH_MAX];
    const char *directory = getenv("TMPDIR");
    if (directory == NULL || directory[0] == '\0') directory = "/tmp";
    (void)snprintf(path, sizeof path, "%s/kvctl-XXXXXX", directory);
    int fd = mkstemp(path);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "w+b");
    if (file == NULL) kvctl_say(k, "a temporary file in %s: %s; next: set TMPDIR", directory, strerror(errno));
    if (fd >= 0) (void)unlink(path);
    if (fd >= 0 && file == NULL) close(fd);
    return file;
}

int rdb_options_refuse(const struct kvctl *k, const struct args *a, const char *const *names, const char *why)
{
    for (; *names != NULL; names++)
        if (args_get(a, *names) != NULL) return kvctl_usage(k, "--%s %s", *names, why);
    return EXIT_OK;
}
