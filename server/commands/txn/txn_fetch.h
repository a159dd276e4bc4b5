#ifndef SERVER_TXN_FETCH_H
#define SERVER_TXN_FETCH_H
#include "server/commands/txn/txn_step.h"

/* How a partition sends the elements of a collection to a coordinator: as changes, in which a deleted row or range
 * stands for what is absent. A range comes before the rows that lie in it. Failures are left in x->failed. */

/* Appends the first elements of a small collection, which are usually all. */
void txn_fetch_ahead(struct exec *x, struct kv_slice key, const struct value *head, struct kv_buf *changes);
/* Appends what the item's txn_wants ask for. It may stop short, but adds something if `bytes_max` is not 0. */
void txn_fetch_wanted(struct exec *x, const struct txn_item *item, size_t bytes_max, struct kv_buf *changes);
#endif
