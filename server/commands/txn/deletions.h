#ifndef SERVER_DELETIONS_H
#define SERVER_DELETIONS_H
#include "client/base/hash.h"
#include "storage/store/store.h"

/* A missing key has no version. Two reads that both miss it know that it did not exist in between if they get the
 * same token from these counters. They live in one leader's memory; a false alarm only costs a retry. */
enum { DELETIONS_BUCKETS = 128 };
struct deletions {
    uint64_t base; /* random, and drawn again whenever rows may have changed uncounted */
    uint32_t counts[DELETIONS_BUCKETS];
    bool has_locks; /* during a read; false saves it the search for them */
};

static inline void deletions_count(struct deletions *d, const struct store_op *deletion)
{
    if (deletion->kind == STORE_DELETE_RANGE) d->base++;
    else d->counts[kv_hash64(deletion->row.key, 0) % DELETIONS_BUCKETS]++;
}

static inline uint64_t deletions_token(const struct deletions *d, struct kv_slice key)
{
    return d->base + d->counts[kv_hash64(key, 0) % DELETIONS_BUCKETS];
}
#endif
