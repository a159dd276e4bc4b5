#ifndef STORAGE_KEY_INDEX_H
#define STORAGE_KEY_INDEX_H
#include "storage/checkpoint/deadlines.h"
#include "storage/store/store.h"

/* The key index: counts and deadlines of the rows of STORE_DATA, in the table STORE_INDEX of a format 3 checkpoint.
 * It is derived data. It changes in the same transaction as the rows, where their pages are at hand anyway, and it
 * knows no groups, so splits, merges and snapshots need not carry it. Layout: docs/reference/storage-formats.md.
 *
 *   blocks      the key space is cut into runs of at most INDEX_BLOCK_KEYS keys, each with its tally
 *   deadlines   each key with a TTL, in order of the time at which it may be removed (deadlines.h); and each hash at
 *               the earliest deadline of its fields, unless the key ends by then
 *   watermark   an index is built in key order, and covers the keys below this one */
enum { INDEX_BLOCK_KEYS = 1024 };

struct row_summary {          /* what the index knows of one row; zero: there is no row */
    struct store_tally tally; /* a WATCH placeholder has bytes, but is no key */
    uint64_t remove_ms;       /* 0: never */
    uint64_t fields_ms;       /* before that, some fields may be removed; 0: never */
};
struct row_summary row_summary(struct kv_slice key, struct kv_slice value); /* plain or stored */
void tally_add(struct store_tally *to, const struct store_tally *t, int64_t times);

static inline struct deadline summary_deadline(struct kv_slice key, const struct row_summary *summary)
{
    return (struct deadline){.remove_ms = summary->remove_ms, .is_key = summary->tally.keys != 0, .key = key};
}

static inline struct deadline summary_fields_deadline(struct kv_slice key, const struct row_summary *summary)
{
    return (struct deadline){.remove_ms = summary->fields_ms, .key = key};
}

/* Reading, in a view. */
bool index_is_complete(const struct checkpoint *c, struct checkpoint_view *v);
/* Sums the blocks that lie wholly inside `range`; *from and *to are the ends of what they cover. KV_NOT_FOUND: there
 * is no such block, or one is damaged. */
enum kv_err index_sum(const struct checkpoint *c, struct checkpoint_view *v, struct kv_range range,
                      struct store_tally *sum, struct row_key *from, struct row_key *to);
/* The tally of all rows of `range`. False: the index is not complete, or it could not be read. */
bool index_tally(const struct checkpoint *c, struct checkpoint_view *v, struct kv_range range, struct store_tally *sum);

/* A write transaction that keeps the index, and encodes plain rows. The calls stand for those of checkpoint_ops, which
 * must not be used for rows of STORE_DATA otherwise. After an error the caller aborts the transaction. */
struct indexer {
    struct checkpoint *c;
    bool is_compact; /* the state format allows stored rows and runs of deadlines */
    bool is_complete;
    struct row_key watermark; /* unless complete; empty: nothing is indexed */
    bool has_block, is_dirty; /* the block that the last row fell into */
    struct row_key from, to;
    struct store_tally tally;
};
enum kv_err indexer_begin(struct indexer *x, struct checkpoint *c);
enum kv_err indexer_put(struct indexer *x, const struct store_row *row);
enum kv_err indexer_del(struct indexer *x, const struct store_row *row);
enum kv_err indexer_delete_range(struct indexer *x, enum store_class class, struct kv_range range);
bool indexer_has(struct indexer *x, const struct store_row *row); /* with this very value; not STORE_DEDUP */
enum kv_err indexer_discard(struct indexer *x);                   /* the index is damaged, and has to be built again */
enum kv_err indexer_build(struct indexer *x, uint32_t rows_max); /* moves the watermark past so many rows */
enum kv_err indexer_commit(struct indexer *x);
#endif
