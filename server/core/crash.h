#ifndef SERVER_CRASH_H
#define SERVER_CRASH_H
#include <stdbool.h>

/* A crash may have happened inside LMDB, on a damaged page (R21). From now on, if the process crashes, a byte
 * is written to `fd` too and synced, so that the next start reads everything before it trusts anything;
 * then the crash goes on as it would have. Once in a process. -1: to none any more. */
void crash_watch(int fd);

/* What else a crash of this thread does first, inside the signal handler and only while crash_watch() is on. */
struct crash_hook {
    void (*run)(struct crash_hook *hook);
};
struct crash_hook *crash_hook_set(struct crash_hook *hook); /* NULL: nothing. Returns the hook before */

/* For a hook that then jumps out of the handler. Memory may be damaged, so the process is sent SIGTERM: it answers what
 * it has begun, and ends with a failure. */
void crash_contain(void);
bool crash_was_contained(void);

/* A stack for this thread's handler, so that it also runs after an overflow. NULL: it has one, or memory is out. */
void *crash_stack_open(void);
void crash_stack_close(void *stack); /* takes NULL; from the same thread, or once that has ended */
#endif
