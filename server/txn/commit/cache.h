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
    struct overlay rows; /* Executions read from rows.state. */
    struct exec_state below;
    const struct txn_plan *plan;
    enum kv_key_kind kind;
    struct kv_buf missed_keys;  /* These txn_items name the keys that the plan lacks. */
    struct kv_buf missed_wants; /* These txn_items name keys of the plan, each with a txn_need as data. */
    uint32_t miss_count;        /* This counts distinct misses. */
    struct kv_buf *found;       /* Unless it is NULL, this gets each key that the running member misses. */
    struct txn_view *view;      /* txn_cache_use_view() sets it. */
    /* Only cache.c uses these fields. */
    struct extents extents; /* These are the fetched ranges of elements. Single elements are in `rows`. */
    struct read_ahead ahead;
    struct kv_map missed;            /* This table has the hashes of the misses. */
    size_t value_bytes, value_count; /* These count the rows in `rows` that are no elements. */
    size_t packed_bytes;             /* So much of value_bytes is in packs and open blocks. */
    size_t single_bytes;             /* The elements in `rows` take so much memory. */
    size_t answered_bytes;           /* So much has arrived since the last fetch began. */
    bool is_planned;                 /* The read-ahead has been added to missed_wants. */
    struct key_digest *digests;
    uint32_t digest_count;
};

#define TXN_CACHE_TOO_BIG "transaction writes more than 15 MiB, or reads more than 96 MiB of values or elements"

void txn_cache_init(struct txn_cache *c, const struct txn_plan *plan, enum kv_key_kind kind);
void txn_cache_clear(struct txn_cache *c); /* Also frees its memory. */
void txn_cache_forget_misses(struct txn_cache *c);
/* Takes the rows of a step's answer. Returns KV_TOO_BIG over a limit, or KV_NO_MEMORY. */
enum kv_err txn_cache_add(struct txn_cache *c, struct kv_slice changes);
/* Lets executions read the elements of a key from a view, if that has the same head as the cache. NULL ends that. */
void txn_cache_use_view(struct txn_cache *c, struct txn_view *view);
/* These two set and return the row of a key of the plan. An empty row stands for a missing key. */
enum kv_err txn_cache_put(struct txn_cache *c, struct kv_slice key, struct kv_slice row);
struct kv_slice txn_cache_head(const struct txn_cache *c, struct kv_slice key);
size_t txn_cache_bytes(const struct txn_cache *c);
/* Adds the read-ahead to missed_wants before a fetch. Returns false if memory is short. */
bool txn_cache_plan_fetch(struct txn_cache *c);
/* Returns true if the answers to the last fetch were full. missed_wants then has the rest, which must be fetched before
 * the next execution. */
bool txn_cache_resume_fetch(struct txn_cache *c);
/* Returns the key whose lock covers a change of any class, or NULL if the plan has none or memory is short. */
const struct txn_key *txn_cache_owner(struct txn_cache *c, const struct store_op *change);
/* Returns whether any key expires in (after_ms, until_ms]. */
bool txn_cache_has_expiry(struct txn_cache *c, uint64_t after_ms, uint64_t until_ms);
#endif
