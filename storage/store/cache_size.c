#include "storage/store/store_impl.h"

/* The size of the row cache. It follows the state, so a small store stays small. It changes in large steps, because
 * the rows have to move to the new cache. Both caches exist until they have.
 *
 * Beyond store_options.cache_bytes_max it may borrow memory that the machine can spare. It takes at most half of that,
 * so that nodes which share a machine leave some to each other. It gives it back as soon as a cache of that size would
 * no longer fit, and then rests before it grows again. */
#define LOOK_NS UINT64_C(1000000000)
#define REST_NS UINT64_C(60000000000)

static void cache_destroy(void *cache)
{
    row_cache_destroy(cache);
}

void cache_free(struct store *s, struct row_cache *cache)
{
    if (cache != NULL) store_free_memory(s, cache_destroy, cache, row_cache_bytes_used(cache));
}

/* The cache holds plain rows, so it needs room for what the state expands to, judging by the rows read so far. */
uint64_t cache_state_bytes(const struct store *s)
{
    double ratio = (double)(s->read_plain_bytes + CACHE_BYTES_MIN) / (double)(s->read_stored_bytes + CACHE_BYTES_MIN);
    return (uint64_t)((double)s->budget.state_bytes * ratio);
}

/* The kernel's cache of the state comes first, and so does what the rest of the store may yet take. */
static uint64_t room_bytes(const struct store *s)
{
    uint64_t free = s->o.spare_bytes() + (s->cache == NULL ? 0 : row_cache_bytes_used(s->cache));
    uint64_t kept = s->budget.state_bytes + s->o.memtable_bytes_max + s->o.transaction_bytes_max;
    return free > kept ? free - kept : 0;
}

static void loan_review(struct store *s, uint64_t wanted)
{
    struct cache_loan *l = &s->loan;
    if (!s->o.may_borrow || (wanted <= s->o.cache_bytes_max && s->cache_bytes_asked <= s->o.cache_bytes_max)) return;
    uint64_t now_ns = store_now(s);
    if (now_ns < l->look_ns) return;
    l->look_ns = now_ns + LOOK_NS;
    uint64_t room = room_bytes(s), share = 0;
    for (uint64_t bytes = CACHE_BYTES_MIN; bytes <= room / 2; bytes *= 2) share = bytes;
    if (l->bytes_max > room) {
        l->bytes_max = share;
        if (s->cache_bytes_asked > s->o.cache_bytes_max) l->grow_ns = now_ns + REST_NS;
    } else if (share > l->bytes_max && now_ns >= l->grow_ns) {
        l->bytes_max = share;
    }
}

static void cache_resize(struct store *s)
{
    uint64_t wanted = CACHE_BYTES_MIN, state_bytes = cache_state_bytes(s), asked = s->cache_bytes_asked;
    while (wanted < state_bytes + state_bytes / 2) wanted *= 2;
    loan_review(s, wanted);
    uint64_t allowed = s->loan.bytes_max > s->o.cache_bytes_max ? s->loan.bytes_max : s->o.cache_bytes_max;
    if (wanted > allowed / 2) wanted = allowed; /* Both caches then fit in the limit during the last move. */
    bool must_give_back = asked > allowed, is_moving = s->cache != NULL && row_cache_is_moving(s->cache);
    if (!must_give_back && (is_moving || (wanted <= asked && wanted > asked / 8))) return;
    struct row_cache *previous = s->cache;
    s->cache_bytes_asked = wanted;
    s->cache = row_cache_create(wanted); /* without memory the store does without */
    if (s->cache != NULL && previous != NULL && !must_give_back) row_cache_succeed(s->cache, previous);
    else cache_free(s, previous);
    if (s->cache == NULL && wanted > s->o.cache_bytes_max)
        s->loan = (struct cache_loan){.grow_ns = store_now(s) + REST_NS}; /* the next step asks for less */
}

void cache_step(struct store *s)
{
    cache_resize(s);
    if (s->cache != NULL) row_cache_evict(s->cache);
}
