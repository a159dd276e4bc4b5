#ifndef KV_EVICTION_H
#define KV_EVICTION_H
#include "client/wire/message.h"

/* The names of eviction policies, and the least budget. A smaller one is probably a size without its unit. */
enum { KV_BUDGET_BYTES_MIN = 4096 };

static inline const char *kv_eviction_text(enum kv_eviction policy)
{
    static const char *const names[] = {"none", "lru", "lfu", "ttl", "volatile-lru", "volatile-lfu"};
    return names[policy];
}

/* As Redis's maxmemory-policy. */
static inline const char *kv_eviction_redis_text(enum kv_eviction policy)
{
    static const char *const names[] = {"noeviction",   "allkeys-lru",  "allkeys-lfu",
                                        "volatile-ttl", "volatile-lru", "volatile-lfu"};
    return names[policy];
}

#define KV_EVICTION_NAMES "none, lru, lfu, ttl, volatile-lru or volatile-lfu"

/* Returns whether the policy spares keys that have no deadline. */
static inline bool kv_eviction_needs_deadline(enum kv_eviction policy)
{
    return policy >= KV_EVICTION_TTL;
}

/* Returns whether the policy goes by how often keys are used. */
static inline bool kv_eviction_counts(enum kv_eviction policy)
{
    return policy == KV_EVICTION_LFU || policy == KV_EVICTION_VOLATILE_LFU;
}

/* Takes kvd's name of a policy, or Redis's. */
static inline bool kv_eviction_parse(struct kv_slice text, enum kv_eviction *out)
{
    for (int policy = KV_EVICTION_NONE; policy <= KV_EVICTION_VOLATILE_LFU; policy++) {
        if (!kv_slice_eq(text, kv_str(kv_eviction_text((enum kv_eviction)policy))) &&
            !kv_slice_eq(text, kv_str(kv_eviction_redis_text((enum kv_eviction)policy))))
            continue;
        *out = (enum kv_eviction)policy;
        return true;
    }
    return false;
}
#endif
