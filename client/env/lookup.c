#include "client/env/lookup.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

constexpr size_t STACK_BYTES = 1 << 20;

struct lookup {
    char host[NI_MAXHOST], port[NI_MAXSERV];
    void *context;
    pthread_mutex_t lock; /* guards the following fields */
    pthread_cond_t answered;
    void (*wake)(void *);
    bool is_ended;
    int error; /* EAI_INPROGRESS while the thread uses this struct */
    struct addrinfo *list;
};

static void lookup_free(struct lookup *l)
{
    if (l->error == 0) freeaddrinfo(l->list);
    free(l);
}

static void *resolve(void *context)
{
    struct lookup *l = context;
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    int error = getaddrinfo(l->host, l->port[0] != '\0' ? l->port : nullptr, &hints, &l->list);
    pthread_mutex_lock(&l->lock);
    l->error = error;
    bool is_ended = l->is_ended;
    if (!is_ended && l->wake != nullptr) l->wake(l->context);
    pthread_cond_signal(&l->answered);
    pthread_mutex_unlock(&l->lock);
    if (is_ended) lookup_free(l);
    return nullptr;
}

struct lookup *lookup_start(const char *host, const char *port, void (*wake)(void *), void *context)
{
    struct lookup *l = malloc(sizeof *l);
    pthread_attr_t attributes;
    pthread_t thread;
    if (l == nullptr || pthread_attr_init(&attributes) != 0) return free(l), nullptr;
    *l = (struct lookup){.context = context,
                         .lock = PTHREAD_MUTEX_INITIALIZER,
                         .answered = PTHREAD_COND_INITIALIZER,
                         .wake = wake,
                         .error = EAI_INPROGRESS};
    (void)snprintf(l->host, sizeof l->host, "%s", host);
    (void)snprintf(l->port, sizeof l->port, "%s", port != nullptr ? port : "");
    (void)pthread_attr_setstacksize(&attributes, STACK_BYTES);
    (void)pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    bool runs = pthread_create(&thread, &attributes, resolve, l) == 0;
    pthread_attr_destroy(&attributes);
    if (!runs) free(l);
    return runs ? l : nullptr;
}

int lookup_wait(struct lookup *l, uint32_t ms, const struct addrinfo **list)
{
    struct timespec end;
    *list = nullptr;
    if (l == nullptr) return EAI_MEMORY;
    (void)clock_gettime(CLOCK_MONOTONIC, &end);
    int64_t ns = end.tv_nsec + ms * INT64_C(1'000'000);
    end = (struct timespec){.tv_sec = end.tv_sec + ns / 1'000'000'000, .tv_nsec = ns % 1'000'000'000};
    pthread_mutex_lock(&l->lock);
    for (bool waits = ms > 0; waits && l->error == EAI_INPROGRESS;)
        waits = pthread_cond_clockwait(&l->answered, &l->lock, CLOCK_MONOTONIC, &end) == 0;
    int error = l->error;
    if (error == 0) *list = l->list;
    pthread_mutex_unlock(&l->lock);
    return error;
}

void lookup_end(struct lookup *l)
{
    if (l == nullptr) return;
    pthread_mutex_lock(&l->lock);
    l->is_ended = true;
    bool is_answered = l->error != EAI_INPROGRESS;
    pthread_mutex_unlock(&l->lock);
    if (is_answered) lookup_free(l);
}
