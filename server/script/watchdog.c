#include "server/script/watchdog.h"

#include <assert.h>
#include <stdatomic.h>
#include <unistd.h>

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid /* glibc lacks the documented name */
#endif

enum { SECOND_NS = 1000000000, GRACE_NS = 10000000 };

static _Thread_local struct watchdog *volatile running;

static void on_timer(int signal_number)
{
    (void)signal_number;
    struct watchdog *w = running;
    if (w == NULL) return;
    if (w->has_expired && w->shields == 0) siglongjmp(w->escape, 1);
    w->has_expired = true;
    w->expire(w);
}

bool watchdog_init(struct watchdog *w, void (*expire)(struct watchdog *w))
{
    *w = (struct watchdog){.expire = expire};
    /* With SA_NODEFER a jump out of the handler leaves the signal mask as it was. */
    struct sigaction action = {.sa_handler = on_timer, .sa_flags = SA_RESTART | SA_NODEFER};
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGVTALRM};
    event.sigev_notify_thread_id = gettid();
    sigset_t own;
    sigemptyset(&own);
    sigaddset(&own, SIGVTALRM);
    return sigaction(SIGVTALRM, &action, NULL) == 0 && sigprocmask(SIG_UNBLOCK, &own, NULL) == 0 &&
           timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &w->timer) == 0;
}

void watchdog_free(struct watchdog *w)
{
    (void)timer_delete(w->timer);
}

static uint64_t disarm(struct watchdog *w)
{
    struct itimerspec left = {0};
    running = NULL;
    (void)timer_settime(w->timer, 0, &(struct itimerspec){0}, &left);
    return w->has_expired ? 0 : (uint64_t)left.it_value.tv_sec * SECOND_NS + (uint64_t)left.it_value.tv_nsec;
}

enum watchdog_outcome watchdog_run(struct watchdog *w, uint64_t *left_ns, void (*function)(struct watchdog *w))
{
    assert(running == NULL);
    if (*left_ns == 0) return WATCHDOG_EXPIRED;
    w->has_expired = w->shields = 0;
    if (sigsetjmp(w->escape, 0) != 0) {
        *left_ns = disarm(w);
        return WATCHDOG_ABANDONED;
    }
    struct itimerspec limit = {.it_value = {(time_t)(*left_ns / SECOND_NS), (long)(*left_ns % SECOND_NS)},
                               .it_interval.tv_nsec = GRACE_NS};
    running = w;
    (void)timer_settime(w->timer, 0, &limit, NULL);
    function(w);
    *left_ns = disarm(w);
    return w->has_expired ? WATCHDOG_EXPIRED : WATCHDOG_RETURNED;
}

void watchdog_shield(struct watchdog *w)
{
    w->shields++;
    atomic_signal_fence(memory_order_seq_cst);
}

void watchdog_unshield(struct watchdog *w)
{
    atomic_signal_fence(memory_order_seq_cst);
    w->shields--;
}
