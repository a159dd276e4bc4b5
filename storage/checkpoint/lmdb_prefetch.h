#ifndef STORAGE_LMDB_PREFETCH_H
#define STORAGE_LMDB_PREFETCH_H
#include <lmdb.h>

#include "storage/checkpoint/checkpoint.h"

/* Where a named database lies in the map, as a read transaction sees it. Valid as long as that transaction. */
struct lmdb_tree {
    const uint8_t *map; /* NULL: it is empty, or its pages are not as expected, and nothing is prefetched */
    uint64_t root, page_count;
    uint32_t page_bytes, depth;
};
struct lmdb_tree lmdb_tree_find(MDB_txn *txn, const char *database);
/* checkpoint_ops.prefetch. Returns in how many searches it met the key, for tests. */
uint32_t lmdb_tree_prefetch(const struct lmdb_tree *tree, const struct kv_slice *keys, uint32_t count);
#endif
