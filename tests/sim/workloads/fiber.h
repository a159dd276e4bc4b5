#ifndef SIM_FIBER_H
#define SIM_FIBER_H
#include <pthread.h>
#include <semaphore.h>

#include "tests/sim/workloads/workload_plugin.h"

/* Runs blocking client code in the simulator. It has a thread for its stack, but runs only inside a simulated event,
 * while the simulator waits. So runs stay deterministic. */
struct fiber {
    struct workload_context *x;
    void (*run)(struct fiber *f);
    bool has_ended;
    /* private */
    bool is_cancelled;
    struct sim_event event;
    pthread_t thread;
    sem_t resumed, yielded;
};
void fiber_start(struct fiber *f);
bool fiber_sleep(struct fiber *f, uint64_t ns); /* from inside it. False: it is to return */
void fiber_destroy(struct fiber *f);            /* lets it return first */
#endif
