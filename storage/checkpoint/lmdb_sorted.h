#ifndef STORAGE_LMDB_SORTED_H
#define STORAGE_LMDB_SORTED_H
#include <lmdb.h>

#include "storage/checkpoint/sorted_runs.h"
#include "client/base/buf.h"

/* What the LMDB checkpoint needs of the sorted runs. Functions return what LMDB does. */
struct checkpoint_lmdb;
struct run_list;   /* the runs and their filters; it is immutable and counts its references */
struct run_cursor; /* reads the runs and the tree in key order */

struct lmdb_sorted {
    MDB_dbi dbi;
    struct run_list *list; /* guarded by the checkpoint's mutex; never NULL after sorted_open() */
    uint32_t number;       /* of the run that the open transaction appends to; numbers are not reused */
    struct kv_buf hashes;  /* of that run's keys */
    MDB_cursor *append;    /* NULL: the transaction has appended nothing */
    bool has_removed;      /* the transaction may have emptied a run */
    struct row_key hand;   /* where the next merge begins */
};

int sorted_open(struct checkpoint_lmdb *l); /* reads all runs to build their filters */
void sorted_close(struct checkpoint_lmdb *l);
int sorted_before_commit(struct checkpoint_lmdb *l);
void sorted_after_transaction(struct checkpoint_lmdb *l); /* committed or not */

struct run_list *run_list_acquire(struct checkpoint_lmdb *l);
void run_list_release(struct run_list *list);
bool run_list_is_empty(const struct run_list *list);

/* Finds the newest row of the key in any run; a deletion has an empty value. MDB_NOTFOUND: ask the tree. */
int sorted_get(const struct checkpoint_lmdb *l, MDB_txn *txn, const struct run_list *list, struct kv_slice key,
               MDB_val *value);
void sorted_hint(const struct run_list *list, struct kv_slice key); /* prefetches its words of the filters */
/* Starts at the first key at or after `from`, or if it descends, at the last key before it. */
int run_cursor_open(const struct checkpoint_lmdb *l, MDB_txn *txn, const struct run_list *list, struct kv_slice from,
                    bool descends, struct run_cursor **out);
int run_cursor_next(struct run_cursor *i, MDB_val *key, MDB_val *value); /* skips deletions */
void run_cursor_close(struct run_cursor *i);                             /* NULL is fine */
#endif
