#ifndef SERVER_ARCHIVE_CLIENT_ROWS_H
#define SERVER_ARCHIVE_CLIENT_ROWS_H
#include "client/base/map.h"
#include "storage/store/store.h"

/* Rows of one class in memory, in no order: a replay's copy of the catalog, and of the locks. */
struct archive_rows {
    struct kv_map chains; /* by the hash of the key */
};
struct archive_row {
    struct archive_row *next;
    struct kv_slice key, value; /* in the same allocation */
};

bool archive_rows_apply(struct archive_rows *rows, const struct store_op *op); /* false: out of memory */
const struct archive_row *archive_rows_find(const struct archive_rows *rows, struct kv_slice key);
/* Begin with *cursor 0 and `row` NULL. NULL: the end. */
const struct archive_row *archive_rows_next(const struct archive_rows *rows, uint32_t *cursor,
                                            const struct archive_row *row);
void archive_rows_free(struct archive_rows *rows);
#endif
