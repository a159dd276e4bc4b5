#include "server/script/watchdog.h"

#include <assert.h>
#include <stdatomic.h>
#include <unistd.h>

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid /* glibc lacks the documented name */
#endif

enum { TICK_NS = 5000000, FAIR_SHARE = 5, MOOT_SHARE = 5 };

static _Thread_local struct watchdog *volatile running;

static bool is_spent(const struct watchdog *w)
{
    const struct watchdog_budget *b = w->budget;
    uint64_t used_ns = b->used_ns + (uint64_t)w->ticks * TICK_NS;
    if (used_ns >= b->limit_ns) return true;
    if ((uint64_t)w->moot_ticks * TICK_NS >= (b->limit_ns - b->used_ns) / MOOT_SHARE && w->moot_ticks > 0) return true;
    return used_ns >= b->limit_ns / FAIR_SHARE && env_now_ns(w->env) - b->began_ns >= b->limit_ns;
}

void watchdog_leave(struct watchdog *w)
{
    siglongjmp(w->escape, 1);
}

static void on_tick(int signal_number, siginfo_t *info, void *context)
{
    (void)signal_number, (void)context;
    struct watchdog *w = running;
    if (w == NULL) return;
    if (w->has_expired && w->shields == 0) watchdog_leave(w);
    w->ticks += 1 + info->si_overrun;
    if (w->budget->is_moot != NULL && *w->budget->is_moot != 0) w->moot_ticks += 1 + info->si_overrun;
    if (!is_spent(w)) return;
    w->has_expired = true;
    w->expire(w);
}

bool watchdog_init(struct watchdog *w, struct env *env, void (*expire)(struct watchdog *w))
{
    *w = (struct watchdog){.expire = expire, .env = env};
    /* With SA_NODEFER a jump out of the handler leaves the signal mask as it was. */
    struct sigaction action = {.sa_sigaction = on_tick, .sa_flags = SA_SIGINFO | SA_RESTART | SA_NODEFER};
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

bool watchdog_run(struct watchdog *w, struct watchdog_budget *budget, void (*function)(struct watchdog *w))
{
    assert(running == NULL);
    w->budget = budget;
    w->has_expired = w->shields = w->ticks = w->moot_ticks = 0;
    if (is_spent(w)) return false;
    if (sigsetjmp(w->escape, 0) == 0) {
        running = w;
        (void)timer_settime(w->timer, 0, &(struct itimerspec){{0, TICK_NS}, {0, TICK_NS}}, NULL);
        function(w);
    }
    running = NULL;
    struct itimerspec left = {0};
    (void)timer_settime(w->timer, 0, &(struct itimerspec){0}, &left);
    budget->used_ns += ((uint64_t)w->ticks + 1) * TICK_NS - (uint64_t)left.it_value.tv_nsec;
    return !w->has_expired;
}

void watchdog_shield(struct watchdog *w)
{
    w->shields++;
    atomic_signal_fence(memory_order_seq_cst);
}

void watchdog_unshield(struct watchdog *w)
{
    atomic_signal_fence(memory_order_seq_cst);
    if (--w->shields == 0 && w->has_expired) watchdog_leave(w);
}
