#include "server/txn/commit/read_ahead.h"

#include "client/base/hash.h"

/* Every fetch costs another execution, so the number of fetches must stay small. Read-ahead has two parts:
 * - Earned: a multiple of what executions have read from the collection since its last fetch. A scan or a loop of pops
 *   thus takes a logarithmic number of fetches, and all its executions together cost a constant times the last.
 * - Guessed: a little, for the first miss in each collection. It grows by the same amount with each fetch, so a script
 *   that keeps missing at unrelated places soon has all of a small collection, and wastes little on a large one. */
enum {
    GROWTH = 4,
    EARLY_GROWTH = 16,     /* while all that is earned is less than one round of guesses */
    GUESSES_PER_ROUND = 64 /* times fetch_first_bytes; more collections share that */
};

/* Of one collection. */
struct usage {
    size_t read_bytes;                      /* since its last fetch */
    size_t earned_bytes;                    /* those, for this fetch */
    uint32_t range_count, last_range_count; /* missed for this fetch; for the one before */
    uint32_t fetch_count;
    uint32_t pass; /* the last one over the misses that met it */
};

void read_ahead_clear(struct read_ahead *r)
{
    kv_map_free(&r->collections);
    kv_arena_free(&r->memory);
    *r = (struct read_ahead){.prefix_size = r->prefix_size};
}

size_t read_ahead_bytes(const struct read_ahead *r)
{
    return r->memory.size + r->collections.capacity * sizeof *r->collections.at;
}

/* Collections with the same hash share their usage, which changes only the size of fetches. */
static struct usage *usage_of(struct read_ahead *r, struct kv_slice element)
{
    uint64_t hash = kv_hash64(kv_slice(element.data, element.size < r->prefix_size ? element.size : r->prefix_size), 0);
    struct usage *u = kv_map_get(&r->collections, hash);
    if (u != NULL) return u;
    u = kv_arena_alloc(&r->memory, sizeof *u);
    if (u == NULL || !kv_map_put(&r->collections, hash, u)) return NULL;
    *u = (struct usage){0};
    return u;
}

size_t *read_ahead_counter(struct read_ahead *r, struct kv_slice element)
{
    struct usage *u = usage_of(r, element);
    return u == NULL ? NULL : &u->read_bytes;
}

void read_ahead_put(struct kv_buf *out, struct kv_slice key, const struct txn_need *need)
{
    struct kv_buf bytes = {0};
    txn_need_put(&bytes, need);
    txn_item_put(out, &(struct txn_item){.key = key, .data = kv_buf_slice(&bytes)});
    if (bytes.failed) out->failed = true;
    kv_buf_free(&bytes);
}

struct miss {
    struct kv_slice key;
    struct txn_need need;
    struct usage *usage;
    bool is_first; /* of its collection */
};

/* False: none is left, or memory ran out, which sets out->failed. */
static bool next_miss(struct read_ahead *r, struct kv_slice *missed, struct miss *m, struct kv_buf *out)
{
    struct txn_item item;
    if (out->failed || !txn_item_next(missed, &item) || !txn_need_next(&item.data, &m->need)) return false;
    m->key = item.key;
    m->usage = usage_of(r, m->need.want.is_descending ? m->need.end : m->need.want.key); /* the lower bound */
    if (m->usage == NULL) {
        out->failed = true;
        return false;
    }
    m->is_first = m->usage->pass != r->pass;
    m->usage->pass = r->pass;
    return true;
}

static void count_misses(struct read_ahead *r, struct kv_slice missed, struct kv_buf *out)
{
    r->pass++;
    for (struct miss m; next_miss(r, &missed, &m, out);) {
        struct usage *u = m.usage;
        if (m.is_first)
            *u = (struct usage){.earned_bytes = u->read_bytes,
                                .last_range_count = u->range_count,
                                .fetch_count = u->fetch_count + 1,
                                .pass = u->pass};
        u->range_count += m.need.want.rows > 0;
    }
}

struct demand {
    uint64_t earned_bytes, guessed_bytes;
};

/* Ranges share what their collection has earned. A single row gets its neighbours on both sides, but only in a
 * collection that was read or fetched before, as by a loop of pops. */
static struct demand demand_of(const struct miss *m)
{
    const struct usage *u = m->usage;
    uint64_t guess = m->is_first ? (uint64_t)server_limits.fetch_first_bytes * u->fetch_count : 0;
    uint32_t ranges = u->range_count > u->last_range_count ? u->range_count : u->last_range_count;
    if (m->need.want.rows > 0) return (struct demand){u->earned_bytes / (ranges > 0 ? ranges : 1), guess};
    if (!m->is_first || (u->fetch_count == 1 && u->earned_bytes == 0)) return (struct demand){0};
    return (struct demand){2 * u->earned_bytes, guess};
}

static struct demand sum_demands(struct read_ahead *r, struct kv_slice missed, struct kv_buf *out)
{
    struct demand all = {0};
    r->pass++;
    for (struct miss m; next_miss(r, &missed, &m, out);) {
        all.earned_bytes += demand_of(&m).earned_bytes;
        all.guessed_bytes += demand_of(&m).guessed_bytes;
    }
    return all;
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t share(uint64_t part, uint64_t whole, uint64_t granted)
{
    return whole == 0 ? 0 : part * granted / whole;
}

void read_ahead_plan(struct read_ahead *r, struct kv_slice missed, size_t bytes_max, struct kv_buf *out)
{
    count_misses(r, missed, out);
    struct demand all = sum_demands(r, missed, out), granted;
    uint64_t guesses_max = (uint64_t)GUESSES_PER_ROUND * server_limits.fetch_first_bytes;
    uint64_t growth = all.earned_bytes < guesses_max ? EARLY_GROWTH : GROWTH;
    granted.earned_bytes = least(all.earned_bytes * growth, bytes_max);
    granted.guessed_bytes = least(least(all.guessed_bytes, guesses_max), bytes_max - granted.earned_bytes);
    r->pass++;
    for (struct miss m; next_miss(r, &missed, &m, out);) {
        struct demand d = demand_of(&m);
        uint32_t bytes = (uint32_t)(share(d.earned_bytes, all.earned_bytes, granted.earned_bytes) +
                                    share(d.guessed_bytes, all.guessed_bytes, granted.guessed_bytes));
        if (m.need.want.rows > 0) m.need.want.bytes = bytes;
        read_ahead_put(out, m.key, &m.need);
        if (m.need.want.rows > 0 || bytes == 0) continue;
        struct txn_need beside = {{.key = m.need.want.key, .rows = 1, .bytes = bytes / 2}, .end = m.need.want.key};
        read_ahead_put(out, m.key, &beside);
        beside.want.is_descending = true;
        read_ahead_put(out, m.key, &beside);
    }
}
