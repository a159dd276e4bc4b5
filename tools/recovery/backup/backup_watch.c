#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

#include "tools/recovery/commands/archive.h"

/* A restore may wait for its dest for a long time, so a thread with a connection of its own renews the restore's lease.
 * It also learns first that the restore was cancelled, and cancels it after SIGINT or SIGTERM. A signal that comes once
 * the swap has begun does not stop kvctl, since users and sagas are still to be restored. A second signal does. */
enum { LOOK_MS = 50, RENEW_MS = 1000, CALL_MS = 2000 };

struct restore_watch {
    uint32_t id;
    struct kvctl k;
    struct session session;
    pthread_t thread;
    sem_t ended;
    struct sigaction before[2];
    atomic_int code;
    char why[RESTORE_WHY_BYTES_MAX + 1]; /* written before `code` */
};

static const int signals[] = {SIGINT, SIGTERM};
static atomic_bool is_signalled;

static void signalled(int)
{
    atomic_store(&is_signalled, true);
}

/* False: the restore has stopped. */
static bool look(struct restore_watch *w, bool cancels)
{
    struct kv_arena arena = {0};
    struct restore_record asked = {.id = w->id}, r;
    if (cancels) asked = (struct restore_record){.id = w->id, .step = 1, .why = kv_str("it was interrupted")};
    enum kv_err err = restore_call(&w->session.link, cancels ? "CANCEL" : "RENEW", &asked, &arena, &r);
    bool has_stopped = err == KV_OK ? r.is_cancelled : cancels && err != KV_CONFLICT;
    if (cancels && err == KV_CONFLICT)
        kvctl_say(&w->k, "the swap has begun, and ends soon; to turn it back: kvctl backup undo %u", w->id);
    struct kv_slice why = err == KV_OK ? r.why : asked.why;
    if (has_stopped) (void)snprintf(w->why, sizeof w->why, "%.*s", (int)why.size, (const char *)why.data);
    if (has_stopped) atomic_store(&w->code, cancels ? EXIT_INTERRUPTED : EXIT_CONDITION);
    kv_arena_free(&arena);
    return !has_stopped;
}

static void *watch(void *argument)
{
    struct restore_watch *w = argument;
    for (uint64_t renewed_ms = kvctl_now_ms();;) {
        struct timespec until;
        (void)clock_gettime(CLOCK_MONOTONIC, &until);
        until.tv_nsec += LOOK_MS * 1000000L;
        until.tv_sec += until.tv_nsec / 1000000000;
        until.tv_nsec %= 1000000000;
        if (sem_clockwait(&w->ended, CLOCK_MONOTONIC, &until) == 0) break;
        bool cancels = atomic_exchange(&is_signalled, false);
        if (!cancels && kvctl_now_ms() < renewed_ms + RENEW_MS) continue;
        renewed_ms = kvctl_now_ms();
        if (!look(w, cancels)) break;
    }
    return nullptr;
}

struct restore_watch *restore_watch_start(struct kvctl *k, uint32_t id, bool takes_signals)
{
    struct restore_watch *w = calloc(1, sizeof *w);
    if (w == nullptr) return nullptr;
    w->id = id;
    w->k = *k;
    w->k.kv = nullptr;
    w->k.timeout_ms = kvctl_allow_distance(k, CALL_MS);
    session_init(&w->session, &w->k, nullptr);
    (void)sem_init(&w->ended, 0, 0);
    atomic_store(&is_signalled, false);
    if (session_connect(&w->session) == EXIT_OK && pthread_create(&w->thread, nullptr, watch, w) == 0) {
        const struct sigaction action = {.sa_handler = signalled, .sa_flags = (int)(SA_RESETHAND | SA_RESTART)};
        for (size_t i = 0; i < 2; i++) (void)sigaction(signals[i], takes_signals ? &action : nullptr, &w->before[i]);
        return w;
    }
    (void)sem_destroy(&w->ended);
    kvctl_close(&w->k);
    free(w);
    return nullptr;
}

int restore_watch_code(const struct restore_watch *w, const char **why)
{
    int code = w == nullptr ? EXIT_OK : atomic_load(&w->code);
    if (code != EXIT_OK && why != nullptr) *why = w->why;
    return code;
}

void restore_watch_end(struct restore_watch *w)
{
    if (w == nullptr) return;
    (void)sem_post(&w->ended);
    (void)pthread_join(w->thread, nullptr);
    for (size_t i = 0; i < 2; i++) (void)sigaction(signals[i], &w->before[i], nullptr);
    (void)sem_destroy(&w->ended);
    kvctl_close(&w->k);
    free(w);
}
