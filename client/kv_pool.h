#ifndef KV_HANDLE_POOL_H
#define KV_HANDLE_POOL_H
#include "client/kv.h"

/* libkv: a bounded pool of handles, and so of their connections, for programs with many threads.
 *
 *     struct kv *kv;
 *     if (kv_pool_acquire(pool, 1000, &kv, why) != KV_OK) ...
 *     kv_incr(kv, kv_str("visits"), 1, &r);
 *     kv_pool_release(pool, kv);
 *
 * Any thread may call these functions. A handle belongs to one thread from acquire to release, and so does the value of
 * its last result. Handles are opened when needed, and threads that wait are served in order. */
struct kv_pool;

struct kv_pool_options {
    uint32_t handles_max; /* 0: 8 */
    uint32_t idle_ms;     /* a handle unused for so long is closed by a later release; 0: 60000 */
    /* NULL, or prepares each new handle, as with kv_set_cache(). An error fails the acquire. */
    enum kv_err (*prepare)(struct kv *kv, void *context, char why[KV_TEXT_BYTES]);
    void *context;
};
/* Copies the options; `pool_options` may be NULL. Connects to nothing. Errors as kv_open(). */
enum kv_err kv_pool_open(const struct kv_options *o, const struct kv_pool_options *pool_options, struct kv_pool **out,
                         char why[KV_TEXT_BYTES]);
void kv_pool_close(struct kv_pool *pool); /* every handle has been released; NULL is fine */

/* KV_BUSY: none became free within `wait_ms`. Else errors as kv_open() and `prepare`. */
enum kv_err kv_pool_acquire(struct kv_pool *pool, uint32_t wait_ms, struct kv **out, char why[KV_TEXT_BYTES]);
/* Timeout, quorums, receipts, node and idempotency key are reset. Close its scans and watches first. */
void kv_pool_release(struct kv_pool *pool, struct kv *kv);

struct kv_pool_stats {
    uint32_t in_use, idle, waiting; /* now */
    uint64_t opened, refused;       /* handles; acquires that ended with KV_BUSY */
};
struct kv_pool_stats kv_pool_stats(struct kv_pool *pool);
#endif
