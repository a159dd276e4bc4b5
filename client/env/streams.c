#include "client/env/streams.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

void kv_streams_reserve(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) >= 0) continue;
        int opened = open("/dev/null", (fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) | O_CLOEXEC);
        if (opened < 0) opened = open("/", O_PATH | O_CLOEXEC); /* a chroot may have no /dev */
        if (opened > STDERR_FILENO) close(opened);              /* another thread was faster */
    }
}

const char *kv_stdout_flush(void)
{
    static int first_error; /* stdio drops what it could not write, so a second flush succeeds */
    if (fflush(stdout) == 0 && !ferror(stdout)) return NULL;
    if (first_error == 0) first_error = errno != 0 ? errno : EIO;
    return strerror(first_error);
}

int kv_stdout_finish(const char *program, int code)
{
    const char *why = kv_stdout_flush();
    if (why == NULL) return code;
    fprintf(stderr, "%s: stdout cannot be written: %s\n", program, why);
    return code == 0 ? 1 : code;
}
