#ifndef SERVER_DELETIONS_H
#define SERVER_DELETIONS_H
#include "client/base/hash.h"
#include "storage/store/store.h"

/* A missing key has no version, so its token is the moment of the read: the range epoch and applied index of any
 * replica. If a later read misses it too, and the key cannot have been deleted since then, it did not exist in between.
 * The moments of deletions live in a replica's memory; a false alarm only costs a retry. */
enum { DELETIONS_BUCKETS = 128, DELETIONS_INDEX_BITS = 44 };
struct deletions {
    uint64_t now;                     /* during a read */
    uint64_t floor;                   /* up to this moment any key may have been deleted */
    uint64_t last[DELETIONS_BUCKETS]; /* by the hash of the key */
    bool has_locks;                   /* during a read; false saves it the search for them */
};

/* UINT64_MAX: it does not fit, and proves nothing. */
static inline uint64_t deletions_moment(uint32_t range_epoch, uint64_t index)
{
    bool fits = index >> DELETIONS_INDEX_BITS == 0 && range_epoch >> (64 - DELETIONS_INDEX_BITS) == 0;
    return fits ? (uint64_t)range_epoch << DELETIONS_INDEX_BITS | index : UINT64_MAX;
}

static inline void deletions_note(struct deletions *d, const struct store_op *deletion, uint64_t moment)
{
    if (deletion->kind == STORE_DELETE_RANGE) d->floor = moment;
    else d->last[kv_hash64(deletion->row.key, 0) % DELETIONS_BUCKETS] = moment;
}

/* Of a missing key. `earlier` is the token of an earlier read, or 0. It is returned only if it still holds. */
static inline uint64_t deletions_token(const struct deletions *d, struct kv_slice key, uint64_t earlier)
{
    if (earlier == 0) return d->now;
    uint64_t deleted = d->last[kv_hash64(key, 0) % DELETIONS_BUCKETS];
    bool holds = earlier >= d->floor && earlier >= deleted && earlier <= d->now && d->now != UINT64_MAX;
    return holds ? earlier : ~earlier | 1;
}
#endif
