#include "storage/store/row_cache.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "client/base/prefetch.h"
#include "storage/memtable/memtable_arena.h"

/* Rows are appended to a ring, and found through a set-associative index. A position is a lap number above an offset
 * in the ring, so positions only grow, and rows are dropped by raising a bound instead of visiting them. A row that is
 * read shortly before the ring overwrites it is appended again, which gives it a second chance as CLOCK does.
 *
 * (1) A row is valid if its position is not below `floor`, its class's floor, or the floor of any of its prefixes.
 * (2) Floors never fall, and a key has at most one valid row in the indexes of a cache and its `previous`.
 * (3) Appends stay below `limit`, which is one lap above `floor`, so they overwrite no valid row. */
enum {
    WAYS = 8,        /* entries of a bucket: one cache line */
    TAG_BITS = 16,   /* an entry is a position above these bits of the hash; 0 is empty */
    INDEX_SHARE = 8, /* of the memory */
    FLOORS_SHARE = 512,
    RESERVE_SHARE = 16, /* of the ring, as are the next two */
    OLD_SHARE = 4,
    ROW_SHARE = 16,
    ROW_ALIGN = 8,
    LINE_BYTES = 64,
};
#define POSITION_MAX (UINT64_C(1) << (63 - TAG_BITS))

/* A deleted range whose keys all begin alike raises only the floor of that prefix. These lengths tell the elements of
 * two collections apart, in a hash keyspace and in the others. */
static const size_t prefix_sizes[] = {16, 142};
enum { PREFIXES = sizeof prefix_sizes / sizeof *prefix_sizes };

struct cached {
    uint16_t key_size, value_size, value_room;
    uint8_t class;
    bool exists;
    uint8_t bytes[]; /* key, value */
};
static_assert(ROW_CACHE_VALUE_BYTES_MAX + ROW_ALIGN <= UINT16_MAX && STORE_KEY_BYTES_MAX <= UINT16_MAX, "sizes fit");

struct row_cache {
    uint64_t *index, *prefix_floors; /* one mapping, with the ring behind them */
    uint8_t *ring;
    uint64_t bucket_count, prefix_floor_count, ring_bytes, lap;
    uint64_t head, limit, floor, old; /* old: rows below it are appended again when they are read */
    size_t bytes;
    struct row_cache *previous; /* This cache is from before a resize. It is NULL once its rows have moved. */
    uint64_t buckets_moved;     /* So many buckets of `previous` have moved. */
    struct cached_class {
        uint64_t end; /* of its newest row */
        uint64_t floor, prefix_floor_max;
    } classes[STORE_CLASSES];
};

static uint64_t offset_of(const struct row_cache *c, uint64_t position)
{
    return position & (c->lap - 1);
}

static uint64_t advanced(const struct row_cache *c, uint64_t position, uint64_t bytes)
{
    return position + bytes + (offset_of(c, position) + bytes < c->ring_bytes ? 0 : c->lap - c->ring_bytes);
}

void row_cache_evict(struct row_cache *c)
{
    if (c->head >= POSITION_MAX) { /* after days of misses at the highest rate */
        memset(c->index, 0, c->bytes - c->ring_bytes);
        memset(c->classes, 0, sizeof c->classes);
        c->head = 2 * c->lap;
    }
    c->limit = advanced(c, c->head, c->ring_bytes / RESERVE_SHARE);
    c->floor = c->limit - c->lap;
    c->old = advanced(c, c->head, c->ring_bytes / OLD_SHARE) - c->lap;
}

struct row_cache *row_cache_create(size_t bytes)
{
    assert(bytes >= ROW_CACHE_BYTES_MIN);
    struct row_cache *c = calloc(1, sizeof *c);
    if (c == NULL) return NULL;
    c->bytes = bytes - bytes % (bytes >= 8 * ARENA_HUGE_BYTES ? ARENA_HUGE_BYTES : ROW_CACHE_BYTES_MIN);
    c->index = pages_map(c->bytes);
    if (c->index == NULL) {
        free(c);
        return NULL;
    }
    c->bucket_count = c->bytes / INDEX_SHARE / LINE_BYTES;
    c->prefix_floor_count = c->bytes / FLOORS_SHARE / sizeof *c->prefix_floors;
    c->prefix_floors = c->index + c->bucket_count * WAYS;
    c->ring = (uint8_t *)(c->prefix_floors + c->prefix_floor_count);
    c->ring_bytes = c->bytes - (size_t)(c->ring - (uint8_t *)c->index);
    for (c->lap = 1; c->lap < c->ring_bytes;) c->lap *= 2;
    c->head = c->lap;
    row_cache_evict(c);
    return c;
}

void row_cache_destroy(struct row_cache *c)
{
    if (c == NULL) return;
    if (c->previous != NULL) munmap(c->previous->index, c->previous->bytes);
    munmap(c->index, c->bytes);
    free(c->previous);
    free(c);
}

size_t row_cache_bytes(const struct row_cache *c)
{
    return c->bytes;
}

static size_t own_bytes_used(const struct row_cache *c)
{
    if (c->head == c->lap) return 0;
    return c->head >= 2 * c->lap ? c->bytes : c->bytes - c->ring_bytes + offset_of(c, c->head);
}

size_t row_cache_bytes_used(const struct row_cache *c)
{
    return own_bytes_used(c) + (c->previous == NULL ? 0 : own_bytes_used(c->previous));
}

static uint64_t *bucket_of(const struct row_cache *c, uint32_t hash)
{
    return c->index + (hash * c->bucket_count >> 32) * WAYS;
}

static struct cached *row_at(const struct row_cache *c, uint64_t entry)
{
    return (struct cached *)(void *)(c->ring + offset_of(c, entry >> TAG_BITS));
}

static bool entry_matches(const struct row_cache *c, uint64_t entry, uint32_t hash)
{
    return (uint16_t)entry == (uint16_t)hash && entry >> TAG_BITS >= c->floor;
}

static uint64_t *prefix_floor(const struct row_cache *c, enum store_class class, struct kv_slice key, size_t size)
{
    return &c->prefix_floors[(uint64_t)kv_hash32(kv_slice(key.data, size), class) * c->prefix_floor_count >> 32];
}

static bool is_forgotten(const struct row_cache *c, uint64_t position, enum store_class class, struct kv_slice key)
{
    if (position < c->classes[class].floor) return true;
    if (position >= c->classes[class].prefix_floor_max) return false;
    for (size_t i = 0; i < PREFIXES && key.size >= prefix_sizes[i]; i++)
        if (position < *prefix_floor(c, class, key, prefix_sizes[i])) return true;
    return false;
}

/* The index entry of the key's valid row, or NULL. */
static uint64_t *find(struct row_cache *c, uint32_t hash, enum store_class class, struct kv_slice key)
{
    if (c->classes[class].end <= c->classes[class].floor) return NULL;
    for (uint64_t *entry = bucket_of(c, hash), *end = entry + WAYS; entry < end; entry++) {
        if (!entry_matches(c, *entry, hash)) continue;
        const struct cached *r = row_at(c, *entry);
        if (r->class != class || !kv_slice_eq(kv_slice(r->bytes, r->key_size), key)) continue;
        if (!is_forgotten(c, *entry >> TAG_BITS, class, key)) return entry;
        *entry = 0;
    }
    return NULL;
}

/* The same, but it also searches `previous`. Sets *c to the cache that has the row. */
static uint64_t *find_in_both(struct row_cache **c, uint32_t hash, enum store_class class, struct kv_slice key)
{
    uint64_t *entry = find(*c, hash, class, key);
    if (entry != NULL || (*c)->previous == NULL) return entry;
    *c = (*c)->previous;
    return find(*c, hash, class, key);
}

static void value_set(struct cached *r, const struct kv_slice *value)
{
    r->exists = value != NULL;
    r->value_size = value == NULL ? 0 : (uint16_t)value->size;
    if (r->value_size > 0) memmove(r->bytes + r->key_size, value->data, value->size);
}

/* Points the entry at a new row. Without room it stays as it is. */
static void append(struct row_cache *c, uint64_t *entry, uint32_t hash, enum store_class class, struct kv_slice key,
                   const struct kv_slice *value)
{
    size_t before_value = sizeof(struct cached) + key.size;
    size_t size = (before_value + (value == NULL ? 0 : value->size) + ROW_ALIGN - 1) / ROW_ALIGN * ROW_ALIGN;
    uint64_t left = c->ring_bytes - offset_of(c, c->head);
    uint64_t position = size <= left ? c->head : advanced(c, c->head, left);
    if (size > c->ring_bytes / ROW_SHARE || position + size > c->limit) return;
    c->head = c->classes[class].end = advanced(c, position, size);
    *entry = position << TAG_BITS | (uint16_t)hash;
    struct cached *r = row_at(c, *entry);
    *r = (struct cached){
        .key_size = (uint16_t)key.size, .value_room = (uint16_t)(size - before_value), .class = (uint8_t) class};
    if (key.size > 0) memcpy(r->bytes, key.data, key.size);
    value_set(r, value);
}

enum memtable_found row_cache_get(struct row_cache *c, uint32_t hash, enum store_class class, struct kv_slice key,
                                  struct kv_slice *value)
{
    uint64_t *entry = find_in_both(&c, hash, class, key);
    if (entry == NULL) return MEMTABLE_NOTHING;
    const struct cached *r = row_at(c, *entry);
    if (r->exists) *value = kv_slice(r->bytes + r->key_size, r->value_size);
    if (*entry >> TAG_BITS < c->old) append(c, entry, hash, class, key, r->exists ? value : NULL);
    return r->exists ? MEMTABLE_VALUE : MEMTABLE_DELETED;
}

void row_cache_add(struct row_cache *c, uint32_t hash, enum store_class class, struct kv_slice key,
                   const struct kv_slice *value)
{
    if (key.size > STORE_KEY_BYTES_MAX || (value != NULL && value->size > ROW_CACHE_VALUE_BYTES_MAX)) return;
    uint64_t *bucket = bucket_of(c, hash), *oldest = bucket;
    for (size_t way = 1; way < WAYS; way++)
        if (bucket[way] < *oldest) oldest = &bucket[way];
    append(c, oldest, hash, class, key, value);
}

void row_cache_write(struct row_cache *c, uint32_t hash, enum store_class class, struct kv_slice key,
                     const struct kv_slice *value)
{
    uint64_t *entry = find_in_both(&c, hash, class, key);
    if (entry == NULL) return;
    struct cached *r = row_at(c, *entry);
    if (value == NULL || value->size <= r->value_room) value_set(r, value);
    else if (!MUTANT(cache_keeps_outgrown_row)) *entry = 0;
}

static void forget(struct row_cache *c, enum store_class class, struct kv_range range)
{
    struct cached_class *of = &c->classes[class];
    size_t shared = 0, prefixes = 0;
    if (of->end <= of->floor || MUTANT(cache_ignores_range_delete)) return;
    while (shared < range.from.size && shared < range.to.size && range.from.data[shared] == range.to.data[shared])
        shared++;
    while (prefixes < PREFIXES && prefix_sizes[prefixes] <= shared) prefixes++;
    if (prefixes == 0) of->floor = c->head;
    else of->prefix_floor_max = *prefix_floor(c, class, range.from, prefix_sizes[prefixes - 1]) = c->head;
}

void row_cache_forget(struct row_cache *c, enum store_class class, struct kv_range range)
{
    forget(c, class, range);
    if (c->previous != NULL) forget(c->previous, class, range);
}

void row_cache_succeed(struct row_cache *c, struct row_cache *previous)
{
    assert(c->head == c->lap && c->previous == NULL && previous->previous == NULL);
    c->previous = previous;
    c->buckets_moved = own_bytes_used(previous) == 0 ? previous->bucket_count : 0;
    previous->old = 0; /* That cache then appends nothing, so a row keeps its place until it moves. */
}

bool row_cache_is_moving(const struct row_cache *c)
{
    return c->previous != NULL;
}

/* Moves the valid rows of the next bucket of `previous`, and returns their bytes. */
static size_t bucket_move(struct row_cache *c)
{
    enum { BUCKETS_AHEAD = 2 };
    struct row_cache *from = c->previous;
    uint64_t *bucket = from->index + c->buckets_moved++ * WAYS;
    bool has_ahead = c->buckets_moved + BUCKETS_AHEAD <= from->bucket_count;
    size_t bytes = 0;
    for (size_t way = 0; way < WAYS; way++) {
        if (has_ahead) kv_prefetch(row_at(from, bucket[way + (size_t)BUCKETS_AHEAD * WAYS]));
        uint64_t position = bucket[way] >> TAG_BITS;
        if (position < from->floor) continue;
        const struct cached *r = row_at(from, bucket[way]);
        struct kv_slice key = kv_slice(r->bytes, r->key_size), value = kv_slice(r->bytes + r->key_size, r->value_size);
        enum store_class class = r->class;
        bucket[way] = 0;
        if (is_forgotten(from, position, class, key)) continue;
        row_cache_add(c, memtable_hash(class, key, kv_slice(NULL, 0)), class, key, r->exists ? &value : NULL);
        bytes += key.size + value.size;
    }
    return bytes;
}

struct row_cache *row_cache_move(struct row_cache *c, size_t bytes_max)
{
    struct row_cache *previous = c->previous;
    if (previous == NULL) return NULL;
    for (size_t bytes = 0; bytes < bytes_max && c->buckets_moved < previous->bucket_count;)
        bytes += LINE_BYTES + bucket_move(c);
    if (c->buckets_moved < previous->bucket_count) return NULL;
    c->previous = NULL;
    return previous;
}

void row_cache_hint(const struct row_cache *c, uint32_t hash)
{
    if (c->previous != NULL) kv_prefetch(bucket_of(c->previous, hash));
    if (c->head != c->lap) kv_prefetch(bucket_of(c, hash));
}

bool row_cache_hint_row(const struct row_cache *c, uint32_t hash)
{
    if (c->head == c->lap) return false;
    for (const uint64_t *entry = bucket_of(c, hash), *end = entry + WAYS; entry < end; entry++) {
        if (!entry_matches(c, *entry, hash)) continue;
        for (size_t line = 0; line < 4; line++) kv_prefetch((const uint8_t *)row_at(c, *entry) + line * LINE_BYTES);
        return true;
    }
    return false;
}
