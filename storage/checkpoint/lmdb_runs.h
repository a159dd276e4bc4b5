#ifndef STORAGE_LMDB_RUNS_H
#define STORAGE_LMDB_RUNS_H
#include <lmdb.h>

#include "storage/checkpoint/checkpoint.h"

/* Idempotency records in LMDB. Each request leaves one at its key, hardly any is ever asked for, and after minutes all go again. In one
 * tree by key each would change a page of its own twice. So they lie in runs, as in a log-structured merge-tree (O'Neil and others, 1996,
 * here without merging): what comes goes into the newest, whose pages fill up one after the other, and of the oldest all go together.
 * A run's records are in order of (key, sub); of equal ones in several runs the newest counts.
 *
 * The key in LMDB: number of the run, u32 with the highest bit set, big-endian; encoded key. The first run has no number in front of its keys: it is
 * what format 1 wrote, and gets no more. Keyspaces, with which keys begin, are numbered below 2^31. The datum: sub, value.
 *
 * Functions return what LMDB does; MDB_CORRUPTED also if a datum has no sub, or there are too many runs. */
enum { LMDB_RUNS_MAX = 32,
       LMDB_RUN_FIRST = 1 /* 0: none, or any */ };
struct lmdb_runs { /* that have records, the oldest first */
    uint32_t count, numbers[LMDB_RUNS_MAX];
};
int lmdb_runs_find(MDB_cursor *c, struct lmdb_runs *out);
struct kv_slice lmdb_runs_key(struct kv_slice key, uint32_t *run); /* the encoded key, in the same memory */

int lmdb_runs_put(MDB_cursor *c, uint32_t run, const struct store_row *record);
int lmdb_runs_del(MDB_cursor *c, const struct lmdb_runs *r, const struct store_row *record); /* absent is fine */
int lmdb_runs_delete_range(MDB_cursor *c, const struct lmdb_runs *r, struct kv_range range);
int lmdb_runs_get(MDB_cursor *c, const struct lmdb_runs *r, struct kv_slice key, struct kv_slice sub, MDB_val *datum);
/* To the first record of that run, or of a later one, at or after `from`. */
int lmdb_runs_seek(MDB_cursor *c, uint32_t run, struct kv_slice from, MDB_val *key, MDB_val *datum);

/* All runs as if they were one. */
struct lmdb_merge;
int lmdb_merge_open(MDB_cursor *any, const struct lmdb_runs *r, struct kv_slice from, struct kv_slice sub,
                    struct lmdb_merge **out);
int lmdb_merge_next(struct lmdb_merge *m, MDB_val *key, MDB_val *datum); /* MDB_NOTFOUND: the end */
void lmdb_merge_close(struct lmdb_merge *m);
#endif
