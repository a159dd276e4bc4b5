#include "server/core/crash.h"

#include <assert.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/env/env_uv_stderr.h"

static const int signals[] = {SIGSEGV, SIGBUS, SIGABRT, SIGFPE, SIGILL};
enum { SIGNALS = sizeof signals / sizeof *signals };

/* The program's only variables that hang from nothing: a signal handler is given nothing else. */
static volatile sig_atomic_t watched = -1, was_contained;
static struct sigaction before[SIGNALS];
static thread_local struct crash_hook *volatile thread_hook;

struct crash_hook *crash_hook_set(struct crash_hook *hook)
{
    struct crash_hook *earlier = thread_hook;
    thread_hook = hook;
    return earlier;
}

void crash_contain(void)
{
    sigset_t blocked;
    sigemptyset(&blocked);
    for (int i = 0; i < SIGNALS; i++) sigaddset(&blocked, signals[i]);
    (void)sigprocmask(SIG_UNBLOCK, &blocked, NULL);
    if (!was_contained) {
        was_contained = true;
        (void)kill(getpid(), SIGTERM);
    }
}

bool crash_was_contained(void)
{
    return was_contained;
}

void *crash_stack_open(void)
{
    enum { STACK_BYTES = 128 << 10 };
    stack_t stack;
    if (sigaltstack(NULL, &stack) != 0 || (stack.ss_flags & SS_DISABLE) == 0) return NULL;
    stack = (stack_t){.ss_sp = malloc(STACK_BYTES), .ss_size = STACK_BYTES};
    if (stack.ss_sp != NULL && sigaltstack(&stack, NULL) == 0) return stack.ss_sp;
    free(stack.ss_sp);
    return NULL;
}

void crash_stack_close(void *stack)
{
    stack_t current;
    if (stack != NULL && sigaltstack(NULL, &current) == 0 && current.ss_sp == stack)
        (void)sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    free(stack);
}

static void crashed(int signum)
{
    struct crash_hook *hook = thread_hook;
    thread_hook = NULL;
    if (hook != NULL) hook->run(hook);
    if (watched >= 0 && pwrite(watched, "!", 1, 0) == 1) fsync(watched);
    env_stderr_drain();
    for (int i = 0; i < SIGNALS; i++)
        if (signals[i] == signum) sigaction(signum, &before[i], NULL);
    raise(signum); /* delivered on return, to whoever had it before */
}

void crash_watch(int fd)
{
    struct sigaction act = {.sa_handler = crashed, .sa_flags = SA_ONSTACK};
    assert(fd < 0 || watched < 0);
    watched = fd;
    for (int i = 0; fd >= 0 && i < SIGNALS; i++) sigaction(signals[i], &act, &before[i]);
}
