#include "server/cluster/original.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { RECORD_BYTES = 64 };

/* Describes an open file. All records have the same size. Returns that size, or 0 if the file system cannot tell. */
static size_t describe(int fd, char record[RECORD_BYTES])
{
    constexpr unsigned WANTED = STATX_INO | STATX_BTIME;
    struct statx s;
    if (statx(fd, "", AT_EMPTY_PATH, WANTED, &s) != 0 || (s.stx_mask & WANTED) != WANTED) return 0;
    return (size_t)snprintf(record, RECORD_BYTES, "%020llu %020lld.%09u\n", s.stx_ino, s.stx_btime.tv_sec,
                            s.stx_btime.tv_nsec);
}

bool original_is_copied(const char *directory)
{
    char path[PATH_MAX], actual[RECORD_BYTES], stored[RECORD_BYTES];
    (void)snprintf(path, sizeof path, "%s/" ORIGINAL_FILE, directory);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    size_t size = describe(fd, actual);
    bool is_whole = size > 0 && read(fd, stored, sizeof stored) == (ssize_t)size && stored[size - 1] == '\n';
    close(fd);
    return is_whole && memcmp(stored, actual, size) != 0;
}

void original_record(const char *directory)
{
    char path[PATH_MAX], temporary[PATH_MAX], record[RECORD_BYTES];
    (void)snprintf(path, sizeof path, "%s/" ORIGINAL_FILE, directory);
    (void)snprintf(temporary, sizeof temporary, "%s/" ORIGINAL_FILE ".tmp", directory);
    (void)unlink(temporary);
    int fd = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) return;
    size_t size = describe(fd, record);
    bool is_written = size > 0 && write(fd, record, size) == (ssize_t)size && fdatasync(fd) == 0;
    close(fd);
    if (!is_written || rename(temporary, path) != 0) (void)unlink(temporary);
}
