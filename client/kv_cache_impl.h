#ifndef KV_CACHE_IMPL_H
#define KV_CACHE_IMPL_H
#include "client/kv_cache.h"

/* Between kv_sync.c and its near-cache, which asks the cluster through kv_command(). */
struct near_cache;

enum kv_err near_cache_open(struct kv *kv, const struct kv_cache_options *o, struct near_cache **cache,
                            struct kv_result *out);
void near_cache_close(struct near_cache *c); /* NULL is fine */
/* The handle's level must be linearizable. out->value is valid until the next call on the handle. */
enum kv_err near_cache_get(struct near_cache *c, struct kv_slice key, struct kv_result *out);
void near_cache_before_write(struct near_cache *c, enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
struct kv_cache_stats near_cache_stats(const struct near_cache *c);
#endif
