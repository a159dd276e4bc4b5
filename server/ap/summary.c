#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/ap/ap.h"

enum { BITS_MIN = 2, RANK_MAX = 63, ROTTEN_BYTES_MAX = 16 << 10 };
/* What one tick reads on the event loop. A cold store waits for the disk, and reads less. */
enum { TICK_BYTES = 1 << 20, COLD_TICK_BYTES = 64 << 10, ROW_COST_BYTES = 128 };
/* Dividing buckets at once costs about two row reads for each new key, and makes the memtable keep its rows in order.
 * During a bulk load, from about 3,000 new keys a second, they wait, so that one reading makes many divisions. */
enum { NEW_KEYS_DECAY = 16, BULK_NEW_KEYS = 512 };

struct ap_bucket { /* keys from `from` up to the next bucket's */
    uint64_t hash;
    bool is_known;
    uint8_t rank; /* it is a boundary for up to so many bits */
    uint16_t size;
    uint8_t from[];
};

static const uint8_t first_key[] = {0, 0, 0, 1}; /* keyspace 0 holds the node's own rows */

static struct kv_slice start_of(const struct ap_bucket *b)
{
    return kv_slice(b->from, b->size);
}

static uint8_t rank_of(struct kv_slice key)
{
    return (uint8_t)__builtin_ctzll(kv_hash64(key, 0) | UINT64_C(1) << RANK_MAX);
}

static uint64_t key_prefix(struct kv_slice key) /* its first bytes, as a number of the same order */
{
    uint8_t bytes[sizeof(uint64_t)] = {0};
    if (key.size > 0) memcpy(bytes, key.data, key.size < sizeof bytes ? key.size : sizeof bytes);
    return be64_get(bytes);
}

static uint32_t buckets_up_to(const struct ap_summary *s, struct kv_slice key) /* that begin at or before it */
{
    uint32_t low = 0, high = s->count;
    uint64_t prefix = key_prefix(key);
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        bool is_tie = s->prefixes[middle] == prefix;
        if (is_tie ? kv_slice_cmp(start_of(s->buckets[middle]), key) <= 0 : s->prefixes[middle] < prefix)
            low = middle + 1;
        else high = middle;
    }
    return low;
}

/* ---- boundaries ---- */

/* Moves the buckets from `first` on, so that they stand from `to` on. */
static void shift(struct ap_summary *s, uint32_t first, uint32_t to)
{
    memmove(s->buckets + to, s->buckets + first, (s->count - first) * sizeof(struct ap_bucket *));
    memmove(s->prefixes + to, s->prefixes + first, (s->count - first) * sizeof *s->prefixes);
    s->count = s->count - first + to;
}

/* An unknown bucket. False: out of memory. */
static bool insert(struct ap_summary *s, uint32_t at, struct kv_slice from, uint8_t rank)
{
    if (s->count == s->capacity) {
        uint32_t capacity = 2 * s->capacity + 16;
        struct ap_bucket **more = realloc(s->buckets, capacity * sizeof(struct ap_bucket *));
        if (more == NULL) return false;
        s->buckets = more;
        uint64_t *prefixes = realloc(s->prefixes, capacity * sizeof *prefixes);
        if (prefixes == NULL) return false;
        s->prefixes = prefixes;
        s->capacity = capacity;
    }
    struct ap_bucket *b = malloc(sizeof *b + from.size);
    if (b == NULL) return false;
    *b = (struct ap_bucket){.rank = rank, .size = (uint16_t)from.size};
    memcpy(b->from, from.data, from.size);
    shift(s, at, at + 1);
    s->prefixes[at] = key_prefix(from);
    s->buckets[at] = b;
    s->unknown++;
    return true;
}

static void forget(struct ap_summary *s, struct ap_bucket *b)
{
    s->unknown += b->is_known;
    b->is_known = false;
    if (s->reading == b) s->reading = NULL;
}

/* Frees `right`; the caller takes it out of the array. */
static void join(struct ap_summary *s, struct ap_bucket *left, struct ap_bucket *right)
{
    if (!right->is_known) forget(s, left);
    if (left->is_known) left->hash ^= right->hash;
    forget(s, right);
    s->unknown--;
    free(right);
}

static void join_with_left(struct ap_summary *s, uint32_t first, uint32_t end)
{
    assert(first > 0 && first <= end && end <= s->count);
    for (uint32_t i = first; i < end; i++) join(s, s->buckets[first - 1], s->buckets[i]);
    shift(s, end, first);
}

static void coarsen(struct ap_summary *s)
{
    uint32_t kept = 1;
    s->bits++;
    for (uint32_t i = 1; i < s->count; i++) {
        if (s->buckets[i]->rank < s->bits) {
            join(s, s->buckets[kept - 1], s->buckets[i]);
            continue;
        }
        s->prefixes[kept] = s->prefixes[i];
        s->buckets[kept++] = s->buckets[i];
    }
    s->count = kept;
}

/* ---- corrupt rows ---- */

/* With `is_exact` the range stands for its first key alone. */
static bool covers(struct kv_range range, bool is_exact, struct kv_slice key)
{
    return is_exact ? kv_slice_eq(range.from, key) : kv_range_has(range, key);
}

static bool rotten_has(const struct ap_summary *s, struct kv_range range, bool is_exact)
{
    for (struct kv_slice pairs = kv_buf_slice(&s->rotten), key, none; ap_pair_next(&pairs, &key, &none);)
        if (covers(range, is_exact, key)) return true;
    return false;
}

static void rotten_remove(struct ap_summary *s, struct kv_range range, bool is_exact)
{
    struct kv_buf kept = {0};
    if (!rotten_has(s, range, is_exact)) return;
    for (struct kv_slice pairs = kv_buf_slice(&s->rotten), key, none; ap_pair_next(&pairs, &key, &none);)
        if (!covers(range, is_exact, key)) ap_pair_put(&kept, key, none);
    kv_buf_free(&s->rotten);
    s->rotten = kept;
}

bool ap_summary_has_rot(const struct ap_summary *s, struct kv_range range)
{
    return rotten_has(s, range, false);
}

/* ---- changes ---- */

static bool is_hashed(const struct ap_summary *s, const struct ap_bucket *b, struct kv_slice key)
{
    return b->is_known || (b == s->reading && kv_slice_cmp(key, kv_key_slice(&s->read_to)) < 0);
}

void ap_summary_rotten(struct ap_summary *s, struct kv_slice key)
{
    uint32_t next = buckets_up_to(s, key);
    if (next == 0 || rotten_has(s, (struct kv_range){.from = key}, true)) return;
    if (is_hashed(s, s->buckets[next - 1], key)) forget(s, s->buckets[next - 1]);
    if (s->rotten.size >= ROTTEN_BYTES_MAX) return;
    ap_pair_put(&s->rotten, key, kv_slice(NULL, 0));
    s->rotten_found++;
}

void ap_summary_changed(struct ap_summary *s, struct kv_slice key, uint64_t old_hash, uint64_t new_hash)
{
    uint32_t next = buckets_up_to(s, key);
    if (next == 0) return;
    struct ap_bucket *b = s->buckets[next - 1];
    s->new_keys += old_hash == 0;
    rotten_remove(s, (struct kv_range){.from = key}, true);
    if (is_hashed(s, b, key)) {
        b->hash ^= old_hash ^ new_hash;
        if (old_hash == 0 && new_hash != 0 && rank_of(key) >= s->bits) forget(s, b);
    }
    if (new_hash == 0 && next > 1 && kv_slice_eq(start_of(b), key)) join_with_left(s, next - 1, next);
}

void ap_summary_cleared(struct ap_summary *s, struct kv_range range)
{
    uint32_t first = buckets_up_to(s, range.from), end = buckets_up_to(s, range.to);
    if (end == 0) return;
    if (first == 0) first = 1;
    rotten_remove(s, range, false);
    forget(s, s->buckets[first - 1]);
    join_with_left(s, first, end); /* reading it finds a boundary at the range's end again */
}

/* ---- reading unknown buckets ---- */

static void reading_begin(struct ap_summary *s, struct ap_bucket *b)
{
    assert(!b->is_known);
    s->reading = b;
    b->hash = 0;
    ap_key_set(&s->read_to, start_of(b));
}

static void reading_end(struct ap_summary *s)
{
    s->reading->is_known = true;
    s->reading = NULL;
    s->unknown--;
}

/* Goes on with s->reading, and divides it at the boundaries that it meets. Returns what is left of the budget. */
static size_t read_on(struct ap_table *t, size_t budget)
{
    static const uint8_t last_key[] = {0xFF, 0xFF, 0xFF, 0xFF};
    struct ap_summary *s = &t->summary;
    struct kv_key from = s->read_to;
    uint32_t next = buckets_up_to(s, kv_key_slice(&from));
    struct kv_slice key, to = next < s->count ? start_of(s->buckets[next]) : kv_slice(last_key, sizeof last_key);
    struct store_iterator it;
    struct ap_stored stored;
    enum kv_err err;
    store_iterator_open(&it, t->w->store, STORE_AP, (struct kv_range){kv_key_slice(&from), to}, STORE_ASCENDING);
    while ((err = ap_table_next(t, &it, &key, &stored)) == KV_OK && budget > 0 && s->reading != NULL) {
        uint8_t rank = rank_of(key);
        if (rank >= s->bits && !kv_slice_eq(key, start_of(s->reading)) && insert(s, next, key, rank)) {
            reading_end(s);
            reading_begin(s, s->buckets[next++]);
        }
        s->reading->hash ^= ap_row_hash(key, stored.row);
        size_t cost = ROW_COST_BYTES + stored.row.size;
        budget -= cost < budget ? cost : budget;
    }
    store_iterator_close(&it);
    if (s->reading == NULL) return 0;
    if (err == KV_OK) ap_key_set(&s->read_to, key);
    else if (err == KV_NOT_FOUND) reading_end(s);
    else s->reading = NULL;
    return err == KV_NOT_FOUND && budget > ROW_COST_BYTES ? budget - ROW_COST_BYTES : 0;
}

static size_t tick_budget(const struct ap_table *t)
{
    if (t->summary.is_built && t->summary.new_keys >= BULK_NEW_KEYS) return 0;
    return store_is_cold(t->w->store) ? COLD_TICK_BYTES : TICK_BYTES;
}

void ap_summary_tick(struct ap_table *t)
{
    struct ap_summary *s = &t->summary;
    if (s->count == 0) {
        s->bits = BITS_MIN;
        s->buckets_max = AP_SUMMARY_BUCKETS_MAX;
        if (!insert(s, 0, kv_slice(first_key, sizeof first_key), RANK_MAX)) return;
    }
    for (size_t budget = tick_budget(t); s->unknown > 0 && budget > 0;) {
        while (s->reading == NULL) {
            s->sweep = (s->sweep + 1) % s->count;
            if (!s->buckets[s->sweep]->is_known) reading_begin(s, s->buckets[s->sweep]);
        }
        budget = read_on(t, budget);
    }
    while (s->count > s->buckets_max && s->bits < RANK_MAX) coarsen(s);
    s->new_keys -= s->new_keys / NEW_KEYS_DECAY;
    s->is_built |= s->unknown == 0;
}

void ap_summary_free(struct ap_summary *s)
{
    for (uint32_t i = 0; i < s->count; i++) free(s->buckets[i]);
    free(s->buckets);
    free(s->prefixes);
    kv_buf_free(&s->rotten);
}

/* ---- queries ---- */

struct kv_slice ap_summary_boundary(const struct ap_summary *s, struct kv_range range, uint32_t bits)
{
    for (uint32_t i = buckets_up_to(s, range.from); i < s->count; i++) {
        if (kv_slice_cmp(start_of(s->buckets[i]), range.to) >= 0) break;
        if (s->buckets[i]->rank >= bits) return start_of(s->buckets[i]);
    }
    return range.to;
}

bool ap_summary_hash(const struct ap_summary *s, struct kv_range range, uint64_t *out)
{
    uint32_t next = buckets_up_to(s, range.from);
    *out = 0;
    if (next == 0 || !kv_slice_eq(start_of(s->buckets[next - 1]), range.from)) return false;
    for (; next < s->count && s->buckets[next - 1]->is_known; next++) {
        *out ^= s->buckets[next - 1]->hash;
        int order = kv_slice_cmp(start_of(s->buckets[next]), range.to);
        if (order >= 0) return order == 0;
    }
    return false;
}
