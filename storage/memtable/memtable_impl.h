#ifndef STORAGE_MEMTABLE_IMPL_H
#define STORAGE_MEMTABLE_IMPL_H
#include "storage/memtable/memtable_tree.h"

/* What the files of the memtable share: memtable.c (rows), memtable_ranges.c (deleted and shadowed ranges) and
 * memtable_sorted.c (the order for a checkpoint). */
struct memtable {
    struct memtable_arena arena;
    struct row **chains;
    uint32_t chain_mask;
    bool frozen;
    struct table_class {
        struct row *newest;  /* all rows by `older` */
        struct row *backlog; /* from here on `backlog_rows` are not in the tree */
        uint32_t backlog_rows, batch_rows;
        bool sought, eager; /* in this table; in the one before: the tree keeps up */
        uint64_t rows;
        struct row_tree order;
        struct row_tree deleted, shadowed; /* ranges */
        struct row *batch[TREE_BATCH_ROWS]; /* `batch_rows` more that are not in the tree */
    } classes[STORE_TABLES];
};

/* A row in no index, with the key and sub of `from` and room for its value. NULL: no memory. */
struct row *memtable_row_alloc(struct memtable *t, const struct store_row *from);
/* False: no memory; the row is unchanged. */
bool memtable_row_set(struct memtable *t, struct row *r, struct kv_slice value);

static inline bool row_out(const struct row *r, struct store_row *row, bool *deleted)
{
    if (r == NULL) return false;
    *row = (struct store_row){
        .class = (enum store_class)r->class,
        .key = row_key(r),
        .sub = row_sub(r),
        .value = kv_slice(r->value, r->value_size),
    };
    *deleted = r->deleted;
    return true;
}
#endif
