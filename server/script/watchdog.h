#ifndef SERVER_SCRIPT_WATCHDOG_H
#define SERVER_SCRIPT_WATCHDOG_H
#include <setjmp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

/* Bounds the processor time of a function on the calling thread. When the time is up, `expire` asks the function to
 * return. Lua cannot ask that of its own C functions, such as a pattern match that backtracks, so one that has not
 * returned a little later is left by a jump. It must therefore own nothing but memory that the caller can drop, and
 * shield all other work, calls of malloc() above all.
 *
 * This is the node's only clock outside client/env/env.h: simulated time stands still in an endless script. */
struct watchdog {
    void (*expire)(struct watchdog *w);         /* runs in a signal handler */
    volatile sig_atomic_t has_expired, shields; /* read only */
    /* private */
    timer_t timer;
    sigjmp_buf escape;
};

enum watchdog_outcome { WATCHDOG_RETURNED, WATCHDOG_EXPIRED, WATCHDOG_ABANDONED };

bool watchdog_init(struct watchdog *w, void (*expire)(struct watchdog *w)); /* false: no timer can be had */
void watchdog_free(struct watchdog *w);
/* Runs function(w), and subtracts the time that it took from *left_ns. */
enum watchdog_outcome watchdog_run(struct watchdog *w, uint64_t *left_ns, void (*function)(struct watchdog *w));
void watchdog_shield(struct watchdog *w); /* no jump until the matching watchdog_unshield() */
void watchdog_unshield(struct watchdog *w);
#endif
