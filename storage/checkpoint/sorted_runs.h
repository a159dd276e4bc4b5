#ifndef STORAGE_SORTED_RUNS_H
#define STORAGE_SORTED_RUNS_H
#include "storage/checkpoint/checkpoint.h"

/* Sorted runs in front of the tree of STORE_DATA. This is a prototype: only the LMDB checkpoint has runs.
 *
 * Random keys written into a large tree cost a page each. So a transaction appends its rows to a new run instead, and
 * merges move them into the tree later, several to a page. Views see the runs and the tree as one table. The write
 * operations of checkpoint_ops, and its find(), see only the tree. All calls need an open write transaction. */
enum { SORTED_TREE_BYTES_MIN = 64 << 20 }; /* a smaller tree is written directly */

/* Whether this transaction has to write rows of STORE_DATA with sorted_append(). */
bool sorted_is_used(struct checkpoint *c);
/* Adds a row in stored form to this transaction's run, in ascending key order. An empty value is a deletion. */
[[nodiscard]] enum kv_err sorted_append(struct checkpoint *c, const struct store_row *row);
/* Removes the rows of the range from all runs. */
[[nodiscard]] enum kv_err sorted_delete_range(struct checkpoint *c, struct kv_range range);
/* Whether the runs have outgrown their share of the tree. */
bool sorted_wants_merge(struct checkpoint *c);
/* Removes the next key range from all runs, and passes the newest row of each key to `write`, which puts it into the
 * tree or deletes it there. The transaction must have written nothing yet. */
typedef enum kv_err sorted_write_fn(void *context, const struct store_row *row);
[[nodiscard]] enum kv_err sorted_merge(struct checkpoint *c, sorted_write_fn *write, void *context);
#endif
