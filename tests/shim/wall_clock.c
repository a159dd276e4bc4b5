/* Preloaded: adds WALL_CLOCK_OFFSET seconds to the wall clock. With WALL_CLOCK_FILE, it reads the offset from that file
 * each time, so a test can set the clock of a running process. Unlike libfaketime it works under the sanitizers. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t offset_s;
static const char *offset_file;

__attribute__((constructor)) static void offset_read(void)
{
    const char *text = getenv("WALL_CLOCK_OFFSET");
    if (text != NULL) offset_s = strtol(text, NULL, 10);
    offset_file = getenv("WALL_CLOCK_FILE");
}

/* Uses system calls directly, because a sanitizer may ask for the time inside its own open() or read(). */
static time_t offset_now(void)
{
    if (offset_file == nullptr) return offset_s;
    char text[32] = {};
    long file = syscall(SYS_openat, AT_FDCWD, offset_file, O_RDONLY | O_CLOEXEC);
    if (file < 0 || syscall(SYS_read, file, text, sizeof text - 1) <= 0) abort();
    syscall(SYS_close, file);
    return strtol(text, nullptr, 10);
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    int result = (int)syscall(SYS_clock_gettime, clock_id, tp);
    if (result == 0 && (clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE)) tp->tv_sec += offset_now();
    return result;
}
