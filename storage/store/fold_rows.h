#ifndef STORAGE_FOLD_ROWS_H
#define STORAGE_FOLD_ROWS_H
#include "storage/memtable/memtable.h"

/* The rows of one class of a frozen memtable, in order, for the thread that checkpoints them. The pages that they will
 * be written to are read ahead, so that the thread does not wait for each alone. */
struct fold_rows {
    struct store_row row;
    bool deleted, valid; /* valid: `row` is one */
    struct fold_window *window;
};

/* Goes to the first row. False: no memory. Closing is right either way, and for a zeroed struct. */
bool fold_rows_open(struct fold_rows *r, struct checkpoint *c, const struct memtable *table, enum store_class class);
void fold_rows_next(struct fold_rows *r);
void fold_rows_close(struct fold_rows *r);
#endif
