#ifndef SERVER_TXN_CACHE_H
#define SERVER_TXN_CACHE_H
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_step.h"

/* The rows that a coordinator has fetched. Partitions send them as changes: a deleted row or range stands for what is
 * known to be absent. A read of anything else is a miss, which is noted and finds nothing. The execution goes on, to
 * meet as many misses as it can, and its result is dropped. */
struct txn_cache {
    struct overlay rows; /* execute over rows.state */
    struct exec_state below;
    const struct txn_plan *plan;
    enum kv_key_kind kind;
    struct kv_buf missed_keys;  /* txn_items: keys that the plan lacks */
    struct kv_buf missed_wants; /* txn_items: keys of the plan, each with a txn_want as data */
    uint32_t miss_count;
    /* private */
    struct key_digest *digests;
    uint32_t digest_count;
};

void txn_cache_init(struct txn_cache *c, const struct txn_plan *plan, enum kv_key_kind kind);
void txn_cache_clear(struct txn_cache *c); /* and frees its memory */
void txn_cache_forget_misses(struct txn_cache *c);
/* Takes the rows of a step's answer. KV_TOO_BIG: over txn_read_bytes in all; KV_IO: out of memory. */
enum kv_err txn_cache_add(struct txn_cache *c, struct kv_slice changes);
/* The key whose lock covers a change, of whatever class. NULL: none of the plan, or out of memory. */
const struct txn_key *txn_cache_owner(struct txn_cache *c, const struct store_op *change);
bool txn_cache_has_expiry(struct txn_cache *c, uint64_t after_ms,
                          uint64_t until_ms); /* of any key, in (after, until] */
#endif
