#include "server/keys/eviction/recency.h"

#include <stdlib.h>

#include "client/base/hash.h"

enum { KEYS_PER_BUCKET = 4, BUCKETS_MIN = 256 };

void recency_reserve(struct recency *r, uint64_t keys, size_t bytes_max)
{
    uint32_t count = r->bucket_count == 0 ? BUCKETS_MIN : r->bucket_count;
    while (count < keys / KEYS_PER_BUCKET && 2 * (size_t)count * sizeof *r->buckets <= bytes_max) count *= 2;
    struct recency_bucket *buckets = count == r->bucket_count ? NULL : calloc(count, sizeof *buckets);
    if (buckets == NULL) return;
    for (uint32_t i = 0; i < r->bucket_count; i++)
        for (uint32_t way = 0; way < RECENCY_WAYS; way++) {
            const struct recency_entry *u = &r->buckets[i].ways[way];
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

struct recency_entry recency_entry_of(struct kv_slice key, uint32_t used_ms)
{
    uint64_t hash = kv_hash64(key, 0);
    return (struct recency_entry){(uint32_t)hash, used_ms, (uint16_t)(hash >> 32), 1};
}

static struct recency_entry *ways_of(const struct recency *r, uint32_t hash)
{
    return r->buckets[hash & (r->bucket_count - 1)].ways;
}

static struct recency_entry *find(const struct recency *r, struct recency_entry wanted)
{
    if (r->buckets == NULL) return NULL;
    struct recency_entry *ways = ways_of(r, wanted.hash);
    for (struct recency_entry *u = ways; u < ways + RECENCY_WAYS; u++)
        if (u->hash == wanted.hash && u->check == wanted.check && u->count != 0) return u;
    return NULL;
}

const struct recency_entry *recency_find(const struct recency *r, struct kv_slice key)
{
    return find(r, recency_entry_of(key, 0));
}

/* All counts are halved at the same instants, which keeps their order. */
uint32_t recency_count(const struct recency_entry *u, uint32_t now_ms)
{
    uint32_t halvings = (now_ms - u->used_ms / RECENCY_HALF_LIFE_MS * RECENCY_HALF_LIFE_MS) / RECENCY_HALF_LIFE_MS;
    return halvings < 16 ? (uint32_t)u->count >> halvings : 0;
}

static double worth_of(const struct recency *r, const struct recency_entry *u, uint32_t now_ms)
{
    if (u->count == 0) return 0;
    double freshness = 1 / (10.0 + (now_ms - u->used_ms));
    return r->is_counted ? recency_count(u, now_ms) + freshness : freshness;
}

static struct recency_entry *least_of(const struct recency *r, struct recency_entry *ways, uint32_t now_ms)
{
    struct recency_entry *least = ways;
    for (struct recency_entry *u = ways + 1; u < ways + RECENCY_WAYS && least->count != 0; u++)
        if (worth_of(r, u, now_ms) < worth_of(r, least, now_ms)) least = u;
    return least;
}

/* Keeps the later time and the higher count of two entries of one key, and adds `added` to the count of `u`. */
static void combine(struct recency_entry *u, struct recency_entry other, uint32_t added, uint32_t now_ms)
{
    uint32_t latest_ms = now_ms - other.used_ms < now_ms - u->used_ms ? other.used_ms : u->used_ms;
    uint32_t own = recency_count(u, latest_ms) + added, count = recency_count(&other, latest_ms);
    if (own > count) count = own;
    u->used_ms = latest_ms;
    u->count = (uint16_t)(count < UINT16_MAX ? count : UINT16_MAX);
}

const struct recency_entry *recency_use(struct recency *r, struct recency_entry use, uint32_t now_ms)
{
    if (r->buckets == NULL) return NULL;
    struct recency_entry *u = find(r, use);
    if (u != NULL && u->used_ms == use.used_ms && u->count >= use.count) return NULL;
    if (u != NULL) combine(u, use, u->used_ms != use.used_ms, now_ms);
    else *(u = least_of(r, ways_of(r, use.hash), now_ms)) = use;
    return u;
}

void recency_merge(struct recency *r, struct recency_entry known, uint32_t now_ms)
{
    if (r->buckets == NULL) return;
    struct recency_entry *u = find(r, known);
    if (u != NULL) combine(u, known, 0, now_ms);
    else if ((u = least_of(r, ways_of(r, known.hash), now_ms))->count == 0) *u = known;
}

void recency_forget(struct recency *r, struct kv_slice key)
{
    struct recency_entry *u = find(r, recency_entry_of(key, 0));
    if (u != NULL) u->count = 0;
}

double recency_worth(const struct recency *r, struct kv_slice key, uint32_t now_ms)
{
    const struct recency_entry *u = recency_find(r, key);
    return u == NULL ? 0 : worth_of(r, u, now_ms);
}
