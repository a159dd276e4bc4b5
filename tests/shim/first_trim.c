#include <fcntl.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* Creates a file that says how many threads the process has at its first malloc_trim(). Trims nothing.
 *
 *   LD_PRELOAD=build/first_trim.so FIRST_TRIM_FILE=threads kvd .. */
int malloc_trim(size_t pad) // NOLINT(readability-inconsistent-declaration-parameter-name)
{
    (void)pad;
    struct stat tasks;
    const char *path = getenv("FIRST_TRIM_FILE");
    if (path == NULL || stat("/proc/self/task", &tasks) != 0) abort();
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) return 0;
    dprintf(fd, "%lu\n", (unsigned long)tasks.st_nlink - 2); /* a link for each thread, and two of its own */
    close(fd);
    return 0;
}
