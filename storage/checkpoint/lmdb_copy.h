#ifndef STORAGE_LMDB_COPY_H
#define STORAGE_LMDB_COPY_H
#include <lmdb.h>

#include "storage/checkpoint/checkpoint.h"

/* A dense copy of an LMDB environment that is written meanwhile. The copy proceeds in key order, in steps between the
 * source's write transactions, so it pins no old pages. The writer repeats here each change to a row that is already
 * copied. One thread does all of this. Functions return what LMDB does. */
enum { LMDB_COPY_TABLES_MAX = 16 };
struct lmdb_table {
    const char *name;
    unsigned flags;
    MDB_dbi dbi;      /* the same in source and copy */
    bool is_mirrored; /* else it is copied whole in the last step */
};
struct lmdb_copy;

/* Takes over `to`, a new environment that has the tables and was opened with MDB_NOSYNC. NULL: out of memory. */
struct lmdb_copy *lmdb_copy_create(MDB_env *from, MDB_env *to, const struct lmdb_table *tables, uint32_t count);
void lmdb_copy_destroy(struct lmdb_copy *c); /* NULL is fine */

/* Copies about `bytes_max`. Once it sets *out, that is the complete and durable copy, and the caller's. */
int lmdb_copy_step(struct lmdb_copy *c, uint64_t bytes_max, MDB_env **out);
uint64_t lmdb_copy_bytes(const struct lmdb_copy *c); /* of the rows copied so far */

/* The source's open transaction puts a row, or deletes it if `value` is NULL; and ends. These never fail that
 * transaction: the next step reports the error. `c` may be NULL. */
void lmdb_copy_mirror(struct lmdb_copy *c, MDB_dbi dbi, MDB_val key, const MDB_val *value);
void lmdb_copy_commit(struct lmdb_copy *c);
void lmdb_copy_abort(struct lmdb_copy *c);
#endif
