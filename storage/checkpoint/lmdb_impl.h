#ifndef STORAGE_LMDB_IMPL_H
#define STORAGE_LMDB_IMPL_H
#include <lmdb.h>
#include <pthread.h>

#include "storage/checkpoint/checkpoint_lmdb.h"
#include "storage/checkpoint/lmdb_check.h"
#include "storage/checkpoint/lmdb_copy.h"
#include "storage/checkpoint/lmdb_runs.h"

/* What checkpoint_lmdb.c (transactions and views) and lmdb_files.c (opening, checking, compacting) share. */
enum { PATH_BYTES_MAX = 4096 };

struct lmdb_reader { /* a read transaction, shared by the views of its commit */
    MDB_txn *txn;
    uint64_t views;
};

struct checkpoint_lmdb {
    struct checkpoint base;
    pthread_mutex_t mutex;          /* guards the next three lines; only the writing thread changes `env` */
    MDB_env *env, *replaced;        /* replaced: by a compaction, and open until its last view ends; or NULL */
    uint32_t readers, replaced_readers, readers_max; /* that are open in each; slots that they may use */
    struct lmdb_reader *latest;                      /* the newest one in `env`, or NULL */
    struct lmdb_copy *copy;         /* of a compaction; NULL: none */
    int leftover;                   /* the replaced file once it is closed, until its blocks are free; or -1 */
    bool is_replaced;               /* by a compaction whose last step is yet to come */
    bool has_waited;                /* for the views of `replaced` */
    bool is_broken;                 /* which file has the name is not known to be durable */
    MDB_dbi classes[STORE_TABLES], marks, meta;
    MDB_txn *write;                    /* NULL: none */
    MDB_cursor *cursors[STORE_TABLES]; /* of `write`; sorted puts stay on their page */
    struct lmdb_runs runs;             /* as of `write`; what it puts goes into the last, */
    uint64_t run_records, run_max;     /* which has so many of this process, and gets no more than run_max */
    uint64_t map_bytes, writes;        /* writes, but for records: since the environment was opened, */
    uint64_t written;                  /* and as `write` began */
    uint64_t records;                  /* put or deleted since the environment was opened, */
    uint64_t put, deleted;             /* and by `write` */
    uint64_t used_bytes;               /* lmdb_pages_bytes() as `write` began */
    uint32_t format;                   /* `write` is known to have at least this one */
    char path[PATH_BYTES_MAX];
    bool (*is_intact)(enum store_class class, struct kv_slice key, struct kv_slice value);
    int suspect;             /* file descriptor of `suspect`; -1: none */
    struct lmdb_check check; /* what the start found */
    bool may_mend;
    struct lmdb_spill *spill; /* the newest segment; NULL: none */
};

static inline struct checkpoint_lmdb *lmdb(const struct checkpoint *c)
{
    return container_of((struct checkpoint *)(uintptr_t)c, struct checkpoint_lmdb, base);
}

static inline MDB_val to_val(struct kv_slice s)
{
    return (MDB_val){.mv_size = s.size, .mv_data = (void *)(uintptr_t)s.data};
}

static inline struct kv_slice to_slice(MDB_val v)
{
    return kv_slice(v.mv_data, v.mv_size);
}

/* checkpoint_lmdb.c */
extern const struct checkpoint_ops lmdb_ops;
enum kv_err lmdb_error(int rc);
enum kv_err lmdb_error_of(const struct checkpoint_lmdb *l, int rc); /* also makes the file suspect if it is corrupt */
int lmdb_transaction_commit(MDB_txn *txn); /* it is gone either way; ENOSPC also for a short write */
uint64_t lmdb_pages_bytes(const struct checkpoint_lmdb *l, MDB_txn *txn); /* of the pages that hold rows */
int lmdb_format_get(const struct checkpoint_lmdb *l, MDB_txn *txn, uint32_t *format);
int lmdb_format_put(const struct checkpoint_lmdb *l, MDB_txn *txn, uint32_t format);

/* lmdb_readers.c. Only an urgent caller gets one of the last slots. */
int lmdb_reader_acquire(struct checkpoint_lmdb *l, bool is_urgent, struct lmdb_reader **out);
void lmdb_reader_release(struct checkpoint_lmdb *l, struct lmdb_reader *r);

/* lmdb_files.c: see checkpoint_ops */
enum kv_err lmdb_verify(struct checkpoint *c, char *why, size_t why_size);
void lmdb_rotten(const struct checkpoint *c, void (*each)(void *context, struct kv_slice key, const char *where),
                 void *context);
enum kv_err lmdb_sizes(struct checkpoint *c, struct checkpoint_size *of, uint32_t count);
uint64_t lmdb_bytes(const struct checkpoint *c);
/* Before a transaction: closes a replaced file if its views end soon, or the dirty pages of both files add up. */
void lmdb_replaced_await(struct checkpoint_lmdb *l);
enum kv_err lmdb_trim(struct checkpoint *c);
enum kv_err lmdb_compact(struct checkpoint *c, struct checkpoint_compaction *step);
void lmdb_destroy(struct checkpoint *c);

/* lmdb_spill.c: see checkpoint_ops */
bool lmdb_spill(struct checkpoint *c, struct kv_slice *value);
void lmdb_spill_release(struct checkpoint *c);

/* lmdb_reclaim.c: see checkpoint_ops */
enum kv_err lmdb_reclaim(struct checkpoint *c, struct checkpoint_reclaim *step);
enum kv_err lmdb_floor_check(struct checkpoint *c, uint64_t floor_bytes);
#endif
