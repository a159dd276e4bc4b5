#ifndef STORAGE_LMDB_AHEAD_H
#define STORAGE_LMDB_AHEAD_H
#include <lmdb.h>

#include "storage/checkpoint/checkpoint.h"

/* checkpoint_ops.read_ahead for a named database, as a read transaction sees it. Errors are ignored. */
void lmdb_ahead(MDB_txn *txn, const char *database, const struct checkpoint_ahead *rows);
/* The same for the overflow pages of a value in the map. */
void lmdb_ahead_value(struct kv_slice value);
/* checkpoint_ops.read_range_ahead. `dbi` is the handle of the named database. */
void lmdb_ahead_range(MDB_txn *txn, MDB_dbi dbi, const char *database, struct kv_range range);
/* checkpoint_ops.read_file_ahead */
bool lmdb_ahead_file(MDB_txn *txn, uint64_t offset, uint64_t bytes, uint64_t file_bytes_max);
#endif
