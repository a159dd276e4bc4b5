#ifndef SERVER_EVICTION_GROWTH_H
#define SERVER_EVICTION_GROWTH_H
#include "server/replica/group/group.h"

/* What a write adds to its keyspace is known only once it is applied. Until then its leader charges the budget with an
 * estimate, which errs on the high side. Beside its arguments, the estimate covers what a write makes from little:
 * a string that it pads up to an offset, a copy of other keys, and a payload that it unpacks.
 *
 * A key that is copied may itself be growing, so the estimates are also summed by the hashes of their keys. */
enum { GROWTH_KEY_BUCKETS = 128 };
struct growth_batch {
    uint64_t bytes;
    uint32_t by_key[GROWTH_KEY_BUCKETS];
};
struct growth {                  /* What the proposed writes of one leader may add. A zeroed struct holds no write. */
    struct growth_batch earlier; /* up to the index `earlier_to` */
    struct growth_batch later;
    uint64_t earlier_to;
};

/* Adds the estimate of a write that `g` is about to propose, and returns it. */
uint64_t growth_admit(struct growth *growth, struct group *g, const struct kv_txn_command *write);
/* Drops the estimates of writes that `g` has applied, and returns the sum of the others. */
uint64_t growth_unapplied_bytes(struct growth *growth, const struct group *g);
/* Returns the size of a key with its elements, as MEMORY USAGE estimates it. 0: it is missing, or cannot be read. */
uint64_t growth_key_bytes(struct group *g, struct kv_slice user_key);
#endif
