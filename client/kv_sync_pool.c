#include <assert.h>
#include <pthread.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "client/base/list.h"
#include "client/env/env.h"
#include "client/kv_pool.h"
#include "client/kv_txn.h"

/* A thread first gets one of handles_max permits, then an idle handle or a new one. A released permit goes straight to
 * the thread that has waited longest. Handles are opened and closed outside the lock.
 * A handle is opened only while none is idle, so there are never more than handles_max. */
enum { HANDLES_DEFAULT = 8, IDLE_MS_DEFAULT = 60000 };

struct idle {
    struct kv *kv;
    uint64_t since_ns;
};

struct waiter {
    struct kv_list in_line; /* unlinked once it has a permit */
    pthread_cond_t granted;
};

struct kv_pool {
    struct kv_options options; /* owns its strings */
    struct kv_pool_options pool_options;
    pthread_mutex_t lock; /* of all that follows */
    struct kv_list line;
    struct kv_pool_stats stats;
    struct idle idle[]; /* a stack, so that surplus handles age at the bottom */
};

static uint64_t now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return KV_SECONDS(t.tv_sec) + (uint64_t)t.tv_nsec;
}

static bool own(const char **text)
{
    if (*text == NULL) return true;
    *text = strdup(*text);
    return *text != NULL;
}

enum kv_err kv_pool_open(const struct kv_options *o, const struct kv_pool_options *pool_options, struct kv_pool **out,
                         char why[KV_TEXT_BYTES])
{
    struct kv_pool_options wanted = pool_options != NULL ? *pool_options : (struct kv_pool_options){0};
    if (wanted.handles_max == 0) wanted.handles_max = HANDLES_DEFAULT;
    if (wanted.idle_ms == 0) wanted.idle_ms = IDLE_MS_DEFAULT;
    struct kv *trial;
    enum kv_err err = kv_open(o, &trial, why); /* so that bad options are reported here */
    if (err != KV_OK) return err;
    kv_close(trial);

    (void)snprintf(why, KV_TEXT_BYTES, "out of memory");
    struct kv_pool *pool = calloc(1, sizeof *pool + wanted.handles_max * sizeof pool->idle[0]);
    if (pool == NULL) return KV_NO_SPACE;
    pool->options = *o;
    pool->options.key_file = NULL;
    pool->pool_options = wanted;
    pool->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    kv_list_init(&pool->line);
    const char **texts[] = {&pool->options.addresses, &pool->options.cluster_name, &pool->options.keyspace,
                            &pool->options.server_keys};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++)
        if (!own(texts[i])) err = KV_NO_SPACE;
    if (err == KV_OK) why[0] = 0;
    if (err == KV_OK && o->key_file != NULL) err = kv_key_file(o->key_file, pool->options.key, why);
    if (err == KV_OK) *out = pool;
    else kv_pool_close(pool);
    return err;
}

void kv_pool_close(struct kv_pool *pool)
{
    if (pool == NULL) return;
    assert(pool->stats.in_use == 0 && pool->stats.waiting == 0);
    for (uint32_t i = 0; i < pool->stats.idle; i++) kv_close(pool->idle[i].kv);
    free((void *)pool->options.addresses);
    free((void *)pool->options.cluster_name);
    free((void *)pool->options.keyspace);
    free((void *)pool->options.server_keys);
    sodium_memzero(pool->options.key, sizeof pool->options.key);
    pthread_mutex_destroy(&pool->lock);
    free(pool);
}

/* The next three run under the lock. */
static bool permit_await(struct kv_pool *pool, uint32_t wait_ms)
{
    uint64_t until_ns = now_ns() + KV_MS(wait_ms);
    struct timespec until = {.tv_sec = (time_t)(until_ns / KV_SECONDS(1)), .tv_nsec = (long)(until_ns % KV_SECONDS(1))};
    struct waiter self = {.granted = PTHREAD_COND_INITIALIZER};
    kv_list_append(&pool->line, &self.in_line);
    pool->stats.waiting++;
    while (kv_list_is_linked(&self.in_line))
        if (pthread_cond_clockwait(&self.granted, &pool->lock, CLOCK_MONOTONIC, &until) != 0) break;
    bool is_granted = !kv_list_is_linked(&self.in_line);
    kv_list_remove(&self.in_line);
    pool->stats.waiting--;
    pool->stats.refused += !is_granted;
    pthread_cond_destroy(&self.granted);
    return is_granted;
}

static bool permit_take(struct kv_pool *pool, uint32_t wait_ms)
{
    if (pool->stats.in_use == pool->pool_options.handles_max) return permit_await(pool, wait_ms);
    pool->stats.in_use++;
    return true;
}

static void permit_return(struct kv_pool *pool)
{
    struct kv_list *first = kv_list_pop(&pool->line);
    if (first != NULL) pthread_cond_signal(&container_of(first, struct waiter, in_line)->granted);
    else pool->stats.in_use--;
}

static enum kv_err handle_open(struct kv_pool *pool, struct kv **out, char why[KV_TEXT_BYTES])
{
    const struct kv_pool_options *o = &pool->pool_options;
    struct kv *kv = NULL;
    enum kv_err err = kv_open(&pool->options, &kv, why);
    if (err == KV_OK && o->prepare != NULL) err = o->prepare(kv, o->context, why);
    if (err == KV_OK) *out = kv;
    else kv_close(kv);
    pthread_mutex_lock(&pool->lock);
    if (err == KV_OK) pool->stats.opened++;
    else permit_return(pool);
    pthread_mutex_unlock(&pool->lock);
    return err;
}

enum kv_err kv_pool_acquire(struct kv_pool *pool, uint32_t wait_ms, struct kv **out, char why[KV_TEXT_BYTES])
{
    why[0] = 0;
    pthread_mutex_lock(&pool->lock);
    bool has_permit = permit_take(pool, wait_ms), is_reused = has_permit && pool->stats.idle > 0;
    if (is_reused) *out = pool->idle[--pool->stats.idle].kv;
    pthread_mutex_unlock(&pool->lock);
    if (has_permit) return is_reused ? KV_OK : handle_open(pool, out, why);
    (void)snprintf(why, KV_TEXT_BYTES, "all %u handles of the pool stayed in use for %u ms; next: raise handles_max",
                   pool->pool_options.handles_max, wait_ms);
    return KV_BUSY;
}

void kv_pool_release(struct kv_pool *pool, struct kv *kv)
{
    kv_set_timeout(kv, pool->options.timeout_ms);
    kv_set_quorums(kv, pool->options.read_quorum, pool->options.write_quorum);
    kv_set_receipts(kv, false);
    kv_set_node(kv, 0);
    (void)kv_set_idempotency_key(kv, kv_slice(NULL, 0));
    struct kv *aged = NULL;
    pthread_mutex_lock(&pool->lock);
    assert(pool->stats.in_use > 0 && pool->stats.idle < pool->pool_options.handles_max);
    uint64_t released_ns = now_ns();
    pool->idle[pool->stats.idle++] = (struct idle){kv, released_ns};
    if (released_ns - pool->idle[0].since_ns > KV_MS(pool->pool_options.idle_ms)) {
        aged = pool->idle[0].kv;
        memmove(pool->idle, pool->idle + 1, --pool->stats.idle * sizeof pool->idle[0]);
    }
    permit_return(pool);
    pthread_mutex_unlock(&pool->lock);
    kv_close(aged);
}

struct kv_pool_stats kv_pool_stats(struct kv_pool *pool)
{
    pthread_mutex_lock(&pool->lock);
    struct kv_pool_stats stats = pool->stats;
    pthread_mutex_unlock(&pool->lock);
    return stats;
}
