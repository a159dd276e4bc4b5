#include "server/keys/eviction/recency.h"

#include <stdlib.h>

#include "client/base/hash.h"

enum { WAYS = 8, KEYS_PER_BUCKET = 4, BUCKETS_MIN = 256 };

struct use {
    uint32_t hash; /* its low bits choose the bucket */
    uint32_t used_ms;
    uint16_t check; /* further bits of the hash */
    uint16_t count; /* as of used_ms; 0: the slot is free */
};

struct recency_bucket {
    struct use ways[WAYS];
};

void recency_reserve(struct recency *r, uint64_t keys, size_t bytes_max)
{
    uint32_t count = r->bucket_count == 0 ? BUCKETS_MIN : r->bucket_count;
    while (count < keys / KEYS_PER_BUCKET && 2 * (size_t)count * sizeof *r->buckets <= bytes_max) count *= 2;
    struct recency_bucket *buckets = count == r->bucket_count ? NULL : calloc(count, sizeof *buckets);
    if (buckets == NULL) return;
    for (uint32_t i = 0; i < r->bucket_count; i++)
        for (uint32_t way = 0; way < WAYS; way++) {
            const struct use *u = &r->buckets[i].ways[way];
            if (u->count != 0) buckets[u->hash & (count - 1)].ways[way] = *u;
        }
    free(r->buckets);
    r->buckets = buckets;
    r->bucket_count = count;
}

void recency_free(struct recency *r)
{
    free(r->buckets);
    *r = (struct recency){0};
}

static struct use *ways_of(const struct recency *r, uint64_t hash)
{
    return r->buckets[hash & (r->bucket_count - 1)].ways;
}

static struct use *find(const struct recency *r, uint64_t hash)
{
    if (r->buckets == NULL) return NULL;
    struct use *ways = ways_of(r, hash);
    for (struct use *u = ways; u < ways + WAYS; u++)
        if (u->hash == (uint32_t)hash && u->check == (uint16_t)(hash >> 32) && u->count != 0) return u;
    return NULL;
}

/* All counts are halved at the same instants, which keeps their order. */
static uint32_t count_now(const struct use *u, uint32_t now_ms)
{
    uint32_t halvings = (now_ms - u->used_ms / RECENCY_HALF_LIFE_MS * RECENCY_HALF_LIFE_MS) / RECENCY_HALF_LIFE_MS;
    return halvings < 16 ? (uint32_t)u->count >> halvings : 0;
}

static double worth_of(const struct recency *r, const struct use *u, uint32_t now_ms)
{
    if (u->count == 0) return 0;
    double freshness = 1 / (10.0 + (now_ms - u->used_ms));
    return r->policy == KV_EVICTION_LFU ? count_now(u, now_ms) + freshness : freshness;
}

static struct use *least_of(const struct recency *r, struct use *ways, uint32_t now_ms)
{
    struct use *least = ways;
    for (struct use *u = ways + 1; u < ways + WAYS && least->count != 0; u++)
        if (worth_of(r, u, now_ms) < worth_of(r, least, now_ms)) least = u;
    return least;
}

void recency_use(struct recency *r, struct kv_slice key, uint32_t now_ms)
{
    uint64_t hash = kv_hash64(key, 0);
    if (r->buckets == NULL || (hash == r->last_hash && now_ms == r->last_ms)) return;
    r->last_hash = hash;
    r->last_ms = now_ms;
    struct use *u = find(r, hash);
    uint32_t count = u == NULL ? 0 : count_now(u, now_ms);
    if (u == NULL) u = least_of(r, ways_of(r, hash), now_ms);
    *u = (struct use){(uint32_t)hash, now_ms, (uint16_t)(hash >> 32), (uint16_t)(count + (count < UINT16_MAX))};
}

void recency_forget(struct recency *r, struct kv_slice key)
{
    struct use *u = find(r, kv_hash64(key, 0));
    if (u != NULL) u->count = 0;
    r->last_hash = 0;
}

double recency_worth(const struct recency *r, struct kv_slice key, uint32_t now_ms)
{
    const struct use *u = find(r, kv_hash64(key, 0));
    return u == NULL ? 0 : worth_of(r, u, now_ms);
}
