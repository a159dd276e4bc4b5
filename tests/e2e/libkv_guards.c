/* The pool, the near-cache and the circuit breaker of libkv against a real node, which it kills at the end.
 * Usage: libkv_guards ADDRESS KEY_FILE NODE_PID. The keyspace `cached` has a feed, and `default` has none. */
#include <dirent.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "client/base/text.h"
#include "client/env/env.h"
#include "client/kv_cache.h"
#include "client/kv_pool.h"

#define CHECK(condition) check(condition, #condition, __LINE__)
enum { THREADS = 12, HANDLES = 3, ROUNDS = 20, WRITES = 300, STALENESS_MS = 20 };
static struct kv_options options;

static void check(bool holds, const char *what, int line)
{
    if (holds) return;
    fprintf(stderr, "line %d: %s\n", line, what);
    _Exit(1);
}

static uint64_t now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return KV_SECONDS(t.tv_sec) + (uint64_t)t.tv_nsec;
}

static void pause_ms(long ms)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = ms * 1000000}, NULL);
}

static struct kv *open_in(const char *keyspace)
{
    char why[KV_TEXT_BYTES];
    struct kv *kv = NULL;
    struct kv_options o = options;
    o.keyspace = keyspace;
    CHECK(kv_open(&o, &kv, why) == KV_OK);
    return kv;
}

static int64_t number_at(struct kv *kv, const char *key, struct kv_result *r)
{
    int64_t number = 0;
    CHECK(kv_get(kv, kv_str(key), r) == KV_NOT_FOUND || (r->err == KV_OK && kv_parse_i64(r->value, &number)));
    return number;
}

/* ---- pool ---- */

static int descriptors(void)
{
    int count = 0;
    DIR *dir = opendir("/proc/self/fd");
    while (dir != NULL && readdir(dir) != NULL) count++;
    if (dir != NULL) closedir(dir);
    return count;
}

static void *count_through(void *pool)
{
    for (int i = 0; i < ROUNDS; i++) {
        char why[KV_TEXT_BYTES];
        struct kv *kv;
        struct kv_result r;
        CHECK(kv_pool_acquire(pool, 60000, &kv, why) == KV_OK);
        CHECK(kv_incr(kv, kv_str("pooled"), 1, &r) == KV_OK);
        kv_set_node(kv, 42); /* there is none: it must not reach the next borrower */
        kv_pool_release(pool, kv);
    }
    return NULL;
}

static void test_pool(void)
{
    char why[KV_TEXT_BYTES];
    struct kv_pool *pool;
    struct kv *held[HANDLES], *extra;
    struct kv_result r;
    pthread_t threads[THREADS];
    kv_close(open_in(NULL)); /* libuv keeps a few descriptors from its first loop on */
    int before = descriptors();
    CHECK(kv_pool_open(&(struct kv_options){.addresses = "nowhere"}, NULL, &pool, why) == KV_BAD_ARGUMENT);
    CHECK(kv_pool_open(&options, &(struct kv_pool_options){.handles_max = HANDLES}, &pool, why) == KV_OK);
    for (int i = 0; i < THREADS; i++) CHECK(pthread_create(&threads[i], NULL, count_through, pool) == 0);
    for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
    for (int i = 0; i < HANDLES; i++) CHECK(kv_pool_acquire(pool, 0, &held[i], why) == KV_OK);
    CHECK(number_at(held[0], "pooled", &r) == (int64_t)THREADS * ROUNDS);
    CHECK(kv_pool_acquire(pool, 10, &extra, why) == KV_BUSY && strstr(why, "all 3 handles") != NULL);
    for (int i = 0; i < HANDLES; i++) kv_pool_release(pool, held[i]);
    struct kv_pool_stats stats = kv_pool_stats(pool);
    CHECK(stats.opened == HANDLES && stats.idle == HANDLES && stats.in_use == 0 && stats.refused == 1);
    kv_pool_close(pool);

    CHECK(kv_pool_open(&options, &(struct kv_pool_options){.idle_ms = 1}, &pool, why) == KV_OK);
    for (int i = 0; i < 2; i++) CHECK(kv_pool_acquire(pool, 0, &held[i], why) == KV_OK);
    kv_pool_release(pool, held[0]);
    pause_ms(3);
    kv_pool_release(pool, held[1]);
    CHECK(kv_pool_stats(pool).idle == 1);
    kv_pool_close(pool);
    CHECK(descriptors() == before);
}

/* ---- near-cache ---- */

static _Atomic uint64_t acknowledged_ns[WRITES + 2]; /* by value; 0: not yet */

static void *write_counter(void *kv)
{
    struct kv_result r;
    for (int i = 1; i <= WRITES; i++) {
        CHECK(kv_incr(kv, kv_str("counter"), 1, &r) == KV_OK && r.number == i);
        acknowledged_ns[i] = now_ns();
        pause_ms(1);
    }
    return NULL;
}

/* A node that is slow to confirm the cache has it flushed, so a hit may take a while. */
static void await_hit(struct kv *kv, const char *key, int64_t number, long pause)
{
    struct kv_result r;
    for (int tries = 0; number_at(kv, key, &r) != number || r.tries > 0; tries++) {
        CHECK(tries < 500);
        pause_ms(pause);
    }
}

/* A value is stale from the moment its successor was acknowledged. */
static void test_staleness_bound(struct kv *kv, struct kv *writer)
{
    pthread_t thread;
    struct kv_result r;
    uint64_t stale_reads = 0;
    CHECK(pthread_create(&thread, NULL, write_counter, writer) == 0);
    for (int64_t value = 0, last = 0; value < WRITES; last = value) {
        uint64_t began_ns = now_ns();
        value = number_at(kv, "counter", &r);
        uint64_t replaced_ns = acknowledged_ns[value + 1];
        CHECK(value >= last && r.stale_ms <= STALENESS_MS);
        CHECK(replaced_ns == 0 || began_ns <= replaced_ns + KV_MS(r.stale_ms));
        stale_reads += replaced_ns != 0 && replaced_ns < began_ns;
        pause_ms(1);
    }
    pthread_join(thread, NULL);
    CHECK(stale_reads > 0 && kv_cache_stats(kv).invalidations > 0);

    pause_ms(2L * STALENESS_MS);
    await_hit(kv, "counter", WRITES, 2L * STALENESS_MS); /* an entry that did not change outlives the bound */
}

static void test_contents(struct kv *kv, struct kv *writer)
{
    struct kv_result r;
    CHECK(kv_set_cache(kv, &(struct kv_cache_options){.bytes_max = 4096, .staleness_ms = 600000}, &r) == KV_OK);
    CHECK(number_at(kv, "own", &r) == 0 && number_at(kv, "own", &r) == 0 && r.tries == 0);
    CHECK(kv_incr(kv, kv_str("own"), 1, &r) == KV_OK && number_at(kv, "own", &r) == 1);
    struct kv_slice pairs[] = {kv_str("another"), kv_str("5"), kv_str("own"), kv_str("7")};
    CHECK(kv_command(kv, KV_OP_MSET, pairs, 4, &r) == KV_OK && number_at(kv, "own", &r) == 7);
    await_hit(kv, "own", 7, STALENESS_MS);

    uint64_t began_ns = now_ns();
    for (int i = 0; i < 200000; i++) CHECK(kv_get(kv, kv_str("own"), &r) == KV_OK && r.tries == 0);
    printf("a near-cache hit takes %.0f ns\n", (double)(now_ns() - began_ns) / 200000);

    CHECK(kv_put(writer, kv_str("brief"), kv_str("1"), &(struct kv_put_options){.ttl_ms = 100}, &r) == KV_OK);
    for (int i = 0; number_at(kv, "brief", &r) != 0; i++) {
        CHECK(i < 1000);
        pause_ms(10);
    }
    for (int i = 0; i < 100; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "filler%d", i);
        CHECK(number_at(kv, key, &r) == 0 && kv_cache_stats(kv).bytes <= 4096);
        CHECK(number_at(kv, "own", &r) == 7 && r.tries == 0);
    }
    CHECK(kv_cache_stats(kv).evictions > 0);
}

/* ---- without the node ---- */

static void test_outage(struct kv *kv, pid_t node)
{
    struct kv_result r;
    struct kv_breaker_info breaker;
    for (int i = 0; i < KV_BREAKER_WINDOW; i++)
        CHECK(kv_cas_value(kv, kv_str("own"), kv_str("other"), kv_str("0"), &r) == KV_CONDITION);
    CHECK(kv_breaker_read(kv, 0, &breaker) && breaker.node == 1 && breaker.state == KV_BREAKER_CLOSED);
    CHECK(breaker.failures == 0 && breaker.outcomes == KV_BREAKER_WINDOW);

    CHECK(kv_set_cache(kv, &(struct kv_cache_options){.staleness_ms = STALENESS_MS}, &r) == KV_OK);
    await_hit(kv, "own", 7, STALENESS_MS);
    CHECK(kill(node, SIGKILL) == 0);
    pause_ms(2L * STALENESS_MS);
    kv_set_timeout(kv, 20);
    kv_set_fail_fast(kv, true);
    CHECK(kv_get(kv, kv_str("own"), &r) != KV_OK && kv_cache_stats(kv).entries == 0);
    for (int i = 0; r.tries > 0 || r.retry_after_ms == 0; i++)
        CHECK(i < 2000 && kv_get(kv, kv_str("own"), &r) != KV_OK);
    CHECK(r.err == KV_UNAVAILABLE && strstr(r.text, "circuit breaker") != NULL);
    CHECK(kv_breaker_read(kv, 0, &breaker) && breaker.state != KV_BREAKER_CLOSED && breaker.trips > 0);
    uint64_t began_ns = now_ns();
    for (int i = 0; i < 1000; i++) CHECK(kv_incr(kv, kv_str("own"), 1, &r) != KV_OK && r.applied == KV_APPLIED_NO);
    printf("a call fails at an open breaker in %.0f ns\n", (double)(now_ns() - began_ns) / 1000);
}

int main(int argc, char **argv)
{
    int64_t pid = 0;
    CHECK(argc == 4 && kv_parse_i64(kv_str(argv[3]), &pid) && pid > 1);
    options = (struct kv_options){.addresses = argv[1], .key_file = argv[2], .timeout_ms = 20000};
    test_pool();

    struct kv_result r;
    struct kv *plain = open_in(NULL), *kv = open_in("cached"), *writer = open_in("cached");
    CHECK(kv_set_cache(plain, &(struct kv_cache_options){0}, &r) == KV_NO_FEED && strstr(r.text, "--feed") != NULL);
    CHECK(kv_set_cache(kv, &(struct kv_cache_options){.staleness_ms = STALENESS_MS}, &r) == KV_OK);
    test_staleness_bound(kv, writer);
    test_contents(kv, writer);
    test_outage(kv, (pid_t)pid);
    kv_close(plain);
    kv_close(kv);
    kv_close(writer);
    return 0;
}
