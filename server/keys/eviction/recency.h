#ifndef SERVER_EVICTION_RECENCY_H
#define SERVER_EVICTION_RECENCY_H
#include "client/wire/message.h"

/* When and how often the keys of one keyspace were used on this node: a set-associative table of their hashes. It is
 * neither durable nor replicated. A full bucket forgets the key that is worth least.
 *
 * A key's *worth* is positive, and eviction takes the lowest first. Worths of one policy compare across nodes.
 *   lru   falls with the time since the last use
 *   lfu   the number of uses, halved every RECENCY_HALF_LIFE_MS; recency breaks ties
 * Times are milliseconds modulo 2^32. */
enum { RECENCY_HALF_LIFE_MS = 1 << 17 };

struct recency { /* zero: empty, and it notes nothing before recency_reserve() */
    struct recency_bucket *buckets;
    uint32_t bucket_count; /* a power of two */
    enum kv_eviction policy;
    uint64_t last_hash; /* a command that reads and writes a key uses it once */
    uint32_t last_ms;
};

/* Grows to hold so many keys, unless that takes more than `bytes_max`, or memory runs out. */
void recency_reserve(struct recency *r, uint64_t keys, size_t bytes_max);
void recency_free(struct recency *r);

/* Keys are encoded. */
void recency_use(struct recency *r, struct kv_slice key, uint32_t now_ms);
void recency_forget(struct recency *r, struct kv_slice key);
double recency_worth(const struct recency *r, struct kv_slice key, uint32_t now_ms); /* 0: the key is unknown */
#endif
