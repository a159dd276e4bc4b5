#include "tests/sim/workloads/fiber.h"

#include <stdlib.h>

static void await(sem_t *s)
{
    while (sem_wait(s) != 0) continue; /* a script's watchdog may interrupt it */
}

static void *thread_run(void *argument)
{
    struct fiber *f = argument;
    await(&f->resumed);
    if (!f->is_cancelled) f->run(f);
    f->has_ended = true;
    sem_post(&f->yielded);
    return NULL;
}

static void resume(struct sim_event *event)
{
    struct fiber *f = container_of(event, struct fiber, event);
    sem_post(&f->resumed);
    await(&f->yielded);
}

void fiber_start(struct fiber *f)
{
    f->event.fire = resume;
    if (sem_init(&f->resumed, 0, 0) != 0 || sem_init(&f->yielded, 0, 0) != 0 ||
        pthread_create(&f->thread, NULL, thread_run, f) != 0)
        abort();
    sim_after(f->x->sim, f->x->host, &f->event, 1);
}

bool fiber_sleep(struct fiber *f, uint64_t ns)
{
    if (f->is_cancelled) return false;
    sim_after(f->x->sim, f->x->host, &f->event, ns);
    sem_post(&f->yielded);
    await(&f->resumed);
    return !f->is_cancelled;
}

void fiber_destroy(struct fiber *f)
{
    sim_cancel(f->x->sim, &f->event);
    f->is_cancelled = true;
    if (!f->has_ended) resume(&f->event);
    pthread_join(f->thread, NULL);
    sem_destroy(&f->resumed);
    sem_destroy(&f->yielded);
}
