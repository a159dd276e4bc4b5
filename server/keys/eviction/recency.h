#ifndef SERVER_EVICTION_RECENCY_H
#define SERVER_EVICTION_RECENCY_H
#include "client/wire/message.h"

/* When and how often the keys of one keyspace were used on this node: a set-associative table of their hashes. It is
 * not durable; uses.h shares it among replicas. A full bucket forgets the key that is worth least.
 *
 * A key's *worth* is positive, and eviction takes the lowest first. Worths of one policy compare across nodes.
 *   lru   falls with the time since the last use
 *   lfu   the number of uses, halved every RECENCY_HALF_LIFE_MS; recency breaks ties
 * Times are milliseconds modulo 2^32. */
enum { RECENCY_HALF_LIFE_MS = 1 << 17 };

struct recency { /* zero: empty, and it notes nothing before recency_reserve() */
    struct recency_bucket *buckets;
    uint32_t bucket_count; /* a power of two */
    bool is_counted;       /* the policy is lfu, and not lru */
};

struct recency_entry {
    uint32_t hash; /* its low bits choose the bucket */
    uint32_t used_ms;
    uint16_t check; /* further bits of the hash */
    uint16_t count; /* as of used_ms; 0: the slot is free */
};
enum { RECENCY_WAYS = 8 };
struct recency_bucket {
    struct recency_entry ways[RECENCY_WAYS];
};

/* Grows to hold so many keys, unless that takes more than `bytes_max`, or memory runs out. */
void recency_reserve(struct recency *r, uint64_t keys, size_t bytes_max);
void recency_free(struct recency *r);

/* Keys are encoded. */
struct recency_entry recency_entry_of(struct kv_slice key, uint32_t used_ms); /* of one use */
/* Counts a use, and raises the key's count to that of `use` if it is lower. Returns the key's entry. NULL: nothing is
 * new, since all uses within one millisecond count as one. */
const struct recency_entry *recency_use(struct recency *r, struct recency_entry use, uint32_t now_ms);
/* Takes what another node knows of a key, if that is more and there is a free slot. */
void recency_merge(struct recency *r, struct recency_entry known, uint32_t now_ms);
const struct recency_entry *recency_find(const struct recency *r, struct kv_slice key); /* NULL: it is unknown */
uint32_t recency_count(const struct recency_entry *u, uint32_t now_ms);
void recency_forget(struct recency *r, struct kv_slice key);
double recency_worth(const struct recency *r, struct kv_slice key, uint32_t now_ms); /* 0: the key is unknown */
#endif
