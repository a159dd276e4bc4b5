#ifndef SERVER_SCRIPT_WATCHDOG_H
#define SERVER_SCRIPT_WATCHDOG_H
#include <setjmp.h>
#include <signal.h>
#include <time.h>

#include "client/env/env.h"

/* Bounds the time of a function on the calling thread. When the time is up, `expire` asks the function to return. Lua
 * cannot ask that of its own C functions, such as a pattern match that backtracks, so one that has not returned a
 * little later is left by a jump. It must therefore own nothing but memory that the caller can drop, and shield all
 * other work, calls of malloc() above all.
 *
 * It measures processor time itself, outside client/env/env.h: simulated time stands still in an endless script.
 * Its timer keeps running between runs, so a short one makes no system call. The first tick outside a run stops it. */
struct watchdog {
    void (*expire)(struct watchdog *w);         /* runs in a signal handler */
    volatile sig_atomic_t has_expired, shields; /* read only */
    /* private */
    struct env *env;
    struct watchdog_budget *budget;
    timer_t timer;
    sigjmp_buf escape;
    uint64_t began_ns; /* of this run, on the real clock */
    volatile sig_atomic_t ticks, moot_ticks;
};

/* Time for one or several runs. It is up after `limit_ns` on the processor. On a crowded machine it is also up after
 * twice that on the clock since `began_ns`, provided that the runs had the processor for a fifth of `limit_ns`. */
struct watchdog_budget {
    uint64_t limit_ns, began_ns;
    uint64_t used_ns; /* of the processor */
    /* May be NULL. Not zero: the run will be repeated, so it may go on for only `moot_ns`. */
    const volatile uint32_t *is_moot;
    uint64_t moot_ns;
};

bool watchdog_init(struct watchdog *w, struct env *env, void (*expire)(struct watchdog *w)); /* false: no timer */
void watchdog_free(struct watchdog *w);
/* Runs function(w). False: the time was up, and it may not have returned. */
bool watchdog_run(struct watchdog *w, struct watchdog_budget *budget, void (*function)(struct watchdog *w));
bool watchdog_is_running(const struct watchdog *w); /* this thread is inside that function */
[[noreturn]] void watchdog_leave(struct watchdog *w); /* jumps out of the function at once */
void watchdog_shield(struct watchdog *w); /* no jump until the matching watchdog_unshield() */
void watchdog_unshield(struct watchdog *w);
#endif
