#ifndef SERVER_TXN_FETCH_H
#define SERVER_TXN_FETCH_H
#include "server/commands/txn/txn_step.h"

/* How a partition sends the elements of a collection to a coordinator: as changes, in which a deleted row or range
 * stands for what is absent. A range comes before the rows that lie in it. Failures are left in x->failed. */

/* A want and the far bound of the range that was missed. Its `rows` are needed only up to that bound; all others are
 * read-ahead, and are sent as far as they fit into its `bytes`. The bound travels in front of the want, as a want for a
 * single row that has `bytes`. */
struct txn_need {
    struct txn_want want;
    struct kv_slice end; /* empty: none */
};
void txn_need_put(struct kv_buf *out, const struct txn_need *need);
bool txn_need_next(struct kv_slice *wants, struct txn_need *out);

/* Appends what usually follows a head: all of a small collection or string, and the ends of a list, sorted set or
 * stream. */
void txn_fetch_ahead(struct exec *x, struct kv_slice key, const struct value *head, struct kv_buf *changes);
/* Appends what the item's txn_needs ask for. It may stop short, but adds something if `bytes_max` is not 0. */
void txn_fetch_wanted(struct exec *x, const struct txn_item *item, size_t bytes_max, struct kv_buf *changes);
#endif
