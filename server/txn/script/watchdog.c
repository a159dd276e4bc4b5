#include "server/txn/script/watchdog.h"

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <unistd.h>

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid /* glibc lacks the documented name */
#endif

enum { TICK_NS = 5000000, FAIR_SHARE = 5, CLOCK_FACTOR = 2 };

static thread_local struct watchdog *volatile running;
static thread_local volatile sig_atomic_t is_ticking;
static thread_local timer_t ticking; /* a thread of the simulator has several watchdogs */

static uint64_t real_now_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/* A run begins anywhere between two ticks, so both the ticks and the clock give only upper bounds. */
static uint64_t run_ns(const struct watchdog *w, uint64_t ticks)
{
    uint64_t elapsed_ns = real_now_ns() - w->began_ns;
    return elapsed_ns < ticks * TICK_NS ? elapsed_ns : ticks * TICK_NS;
}

static void stop_ticking(void)
{
    if (is_ticking) (void)timer_settime(ticking, 0, &(struct itimerspec){0}, NULL);
    is_ticking = false;
}

static void keep_ticking(const struct watchdog *w)
{
    if (is_ticking && ticking == w->timer) return;
    stop_ticking();
    ticking = w->timer;
    atomic_signal_fence(memory_order_seq_cst);
    is_ticking = true;
    (void)timer_settime(ticking, 0, &(struct itimerspec){{0, TICK_NS}, {0, TICK_NS}}, NULL);
}

static bool is_spent(const struct watchdog *w)
{
    const struct watchdog_budget *b = w->budget;
    uint64_t used_ns = b->used_ns + (w->ticks > 0 ? run_ns(w, (uint64_t)w->ticks) : 0);
    if (used_ns >= b->limit_ns) return true;
    if (w->moot_ticks > 0 && run_ns(w, (uint64_t)w->moot_ticks) >= b->moot_ns) return true;
    return used_ns >= b->limit_ns / FAIR_SHARE && env_now_ns(w->env) - b->began_ns >= CLOCK_FACTOR * b->limit_ns;
}

bool watchdog_is_running(const struct watchdog *w)
{
    return running == w;
}

void watchdog_leave(struct watchdog *w)
{
    siglongjmp(w->escape, 1);
}

static void on_tick(int signal_number, siginfo_t *info, void *context)
{
    (void)signal_number, (void)context;
    struct watchdog *w = running;
    if (w == NULL) {
        int saved = errno;
        stop_ticking();
        errno = saved;
        return;
    }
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
    if (ticking == w->timer) stop_ticking();
    (void)timer_delete(w->timer);
}

bool watchdog_run(struct watchdog *w, struct watchdog_budget *budget, void (*function)(struct watchdog *w))
{
    assert(running == NULL);
    w->budget = budget;
    w->has_expired = w->shields = w->ticks = w->moot_ticks = 0;
    if (is_spent(w)) return false;
    w->began_ns = real_now_ns();
    if (sigsetjmp(w->escape, 0) == 0) {
        atomic_signal_fence(memory_order_seq_cst);
        running = w; /* first, so that no tick stops the timer any more */
        keep_ticking(w);
        function(w);
    }
    running = NULL;
    budget->used_ns += run_ns(w, (uint64_t)w->ticks + 1);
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
