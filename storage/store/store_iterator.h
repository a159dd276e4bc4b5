#ifndef STORAGE_STORE_ITERATOR_H
#define STORAGE_STORE_ITERATOR_H
#include "storage/memtable/memtable.h"
#include "storage/store/store.h"

/* A synchronous iterator over the live rows of one class, for commands that need order while they execute. It merges
 * both memtables and the checkpoint, so its result does not depend on when checkpoints happened. Deleted rows
 * cost time once; later iterators skip them.
 *
 * It runs on the loop and may wait for the disk: long reads belong in store_scan(). Close it before the next
 * store_apply() and before returning to the loop. Rows stay valid until then, even after the iterator is closed. */
enum store_order {
    STORE_ASCENDING,
    STORE_DESCENDING,
};

enum { STORE_LAYERS = 3 };
struct store_iterator {
    uint64_t visits; /* rows and tree nodes looked at, deleted ones included; the other fields are private */
    struct store *store;
    enum store_class class;
    enum store_order order;
    struct kv_range range;
    enum kv_err err;
    bool is_passing, omits_values;
    struct store_layer {
        struct memtable *table; /* NULL: the checkpoint */
        struct memtable_cursor position;
        struct checkpoint_cursor *cursor;
        struct store_row row;
        bool has_row;
        bool has_any_row; /* a table: it has a row in the range, perhaps a deleted one */
        enum { STORE_RANGES_UNKNOWN, STORE_RANGES_NONE, STORE_RANGES_SOME } ranges; /* a table: hidden, in the range */
    } layers[STORE_LAYERS]; /* newest first */
    uint32_t layer_count;
    struct kv_slice run_first, run_last; /* hidden rows of older layers, passed since the last visible one */
    uint32_t run_steps;
};

/* `class` is not STORE_DEDUP. `range` is borrowed until close. A failure is reported by store_iterator_next(). */
void store_iterator_open(struct store_iterator *it, struct store *s, enum store_class class, struct kv_range range,
                         enum store_order order);
/* Before the first row: its rows are also invalidated by the next call of this function. */
void store_iterator_pass(struct store_iterator *it);
/* Before the first row: its rows come with empty values, which are neither read nor decompressed. */
void store_iterator_omit_values(struct store_iterator *it);
/* KV_NOT_FOUND: the end. KV_NO_MEMORY. KV_CORRUPT, KV_IO: the store is now poisoned. Row checksums are the
 * caller's to verify. */
enum kv_err store_iterator_next(struct store_iterator *it, struct store_row *row);
void store_iterator_close(struct store_iterator *it);

/* The first row that such an iterator returns. */
enum kv_err store_first(struct store *s, enum store_class class, struct kv_range range, enum store_order order,
                        struct store_row *row);
#endif
