#include <dirent.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>

/* ThreadSanitizer sees open() and not openat(), and libuv closes sockets by the system call, which it does
 * not see either: a file on a lane looks like the socket that had its number before on the loop, and
 * each use of it like a race. This opens the same file in a way it sees. It is linked into the programs, since
 * tests set LD_PRELOAD for their own libraries. It hides the path from the preloaded disk of jepsen/, which therefore
 * needs a kvd without it. */
int openat(int directory, const char *name, int flags, ...)
{
    va_list list;
    char path[4096];
    va_start(list, flags);
    mode_t mode = (flags & O_CREAT) != 0 ? va_arg(list, mode_t) : 0;
    va_end(list);
    if (directory == AT_FDCWD || name[0] == '/') return open(name, flags, mode);
    snprintf(path, sizeof path, "/proc/self/fd/%d/%s", directory, name);
    return open(path, flags, mode);
}

DIR *opendir(const char *name)
{
    int fd = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd < 0 ? NULL : fdopendir(fd);
}
