/* Preloaded: adds WALL_CLOCK_OFFSET seconds to the wall clock. Unlike libfaketime it works under the sanitizers. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t offset_s;

__attribute__((constructor)) static void offset_read(void)
{
    const char *text = getenv("WALL_CLOCK_OFFSET");
    if (text != NULL) offset_s = strtol(text, NULL, 10);
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    int result = (int)syscall(SYS_clock_gettime, clock_id, tp);
    if (result == 0 && (clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE)) tp->tv_sec += offset_s;
    return result;
}
