#ifndef SERVER_TXN_CACHE_H
#define SERVER_TXN_CACHE_H
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_step.h"
#include "server/txn/commit/extents.h"
#include "server/txn/commit/read_ahead.h"
#include "server/txn/commit/view.h"

/* The rows that a coordinator has fetched. Partitions send them as changes: a deleted row or range stands for what is
 * known to be absent. A read of anything else is a miss, which is noted and finds nothing. The execution goes on, to
 * meet as many misses as it can, and its result is dropped.
 *
 * txn_element_bytes bounds the values and heads, and also the elements and pieces that executions read. Elements
 * that were fetched and never read count toward neither: read-ahead keeps them within fetch_unread_bytes. Nor do packs
 * and open blocks, which come with their heads whether they are needed or not: txn_found_keys bounds them. */
struct txn_cache {
    struct overlay rows; /* execute over rows.state */
    struct exec_state below;
    const struct txn_plan *plan;
    enum kv_key_kind kind;
    struct kv_buf missed_keys;  /* txn_items: keys that the plan lacks */
    struct kv_buf missed_wants; /* txn_items: keys of the plan, each with a txn_need as data */
    uint32_t miss_count;        /* distinct ones */
    struct kv_buf *found;       /* gets each key that is missed once, even if another has missed it; may be NULL */
    struct txn_view *view;      /* txn_cache_use_view() sets it. */
    /* private */
    struct extents extents; /* ranges of elements; single ones are in `rows` */
    struct read_ahead ahead;
    struct kv_map missed;            /* hashes of the misses */
    size_t value_bytes, value_count; /* of the rows in `rows` that are no elements */
    size_t packed_bytes;             /* the part of value_bytes that is packs and open blocks */
    size_t single_bytes;             /* the memory of the elements in `rows` */
    size_t answered_bytes;           /* since the last fetch began */
    bool is_planned;                 /* missed_wants has its read-ahead */
    struct key_digest *digests;
    uint32_t digest_count;
};

#define TXN_CACHE_TOO_BIG "transaction writes more than 15 MiB, or reads more than 96 MiB of values or elements"

void txn_cache_init(struct txn_cache *c, const struct txn_plan *plan, enum kv_key_kind kind);
void txn_cache_clear(struct txn_cache *c); /* and frees its memory */
void txn_cache_forget_misses(struct txn_cache *c);
/* Takes the rows of a step's answer. KV_TOO_BIG: over a limit; KV_NO_MEMORY. */
enum kv_err txn_cache_add(struct txn_cache *c, struct kv_slice changes);
/* Lets executions read the elements of a key from a view, if that has the same head as the cache. NULL ends that. */
void txn_cache_use_view(struct txn_cache *c, struct txn_view *view);
/* These two set and return the row of a key of the plan. An empty row stands for a missing key. */
enum kv_err txn_cache_put(struct txn_cache *c, struct kv_slice key, struct kv_slice row);
struct kv_slice txn_cache_head(const struct txn_cache *c, struct kv_slice key);
size_t txn_cache_bytes(const struct txn_cache *c); /* its memory */
/* Before a fetch: adds read-ahead to missed_wants. False: out of memory. */
bool txn_cache_plan_fetch(struct txn_cache *c);
/* After a fetch. True: its answers were full, and missed_wants has what is left. Fetch that before executing again. */
bool txn_cache_resume_fetch(struct txn_cache *c);
/* The key whose lock covers a change, of whatever class. NULL: none of the plan, or out of memory. */
const struct txn_key *txn_cache_owner(struct txn_cache *c, const struct store_op *change);
bool txn_cache_has_expiry(struct txn_cache *c, uint64_t after_ms,
                          uint64_t until_ms); /* of any key, in (after, until] */
#endif
