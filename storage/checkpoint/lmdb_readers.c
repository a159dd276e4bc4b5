#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "storage/checkpoint/lmdb_impl.h"

/* LMDB has a fixed number of reader slots, and a node may have any number of views: one for each partition and request.
 * So all views of one commit share one read transaction.
 *
 * Several threads then read through one MDB_txn, which is safe only while nothing writes to it. A read transaction
 * does not track its cursors. The only thing that mdb.c changes in it is the record of a database, which it loads on
 * first use (DB_STALE). reader_load() loads them all before the transaction is shared. */
enum { SLOTS_RESERVED = 8 }; /* for renewing a view, a compaction and reclaiming, none of which may be refused */

static int reader_load(const struct checkpoint_lmdb *l, MDB_txn *txn)
{
    MDB_stat unused;
    int rc = mdb_stat(txn, l->meta, &unused);
    if (rc == 0) rc = mdb_stat(txn, l->marks, &unused);
    for (int k = 0; k < STORE_TABLES && rc == 0; k++) rc = mdb_stat(txn, l->classes[k], &unused);
    return rc;
}

/* With the mutex held. Makes l->latest a reader of the last commit. */
static int latest_update(struct checkpoint_lmdb *l, bool is_urgent)
{
    MDB_txn *txn;
    int rc = mdb_txn_begin(l->env, NULL, MDB_RDONLY, &txn);
    if (rc != 0) return rc;
    if (l->latest != NULL && mdb_txn_id(l->latest->txn) == mdb_txn_id(txn)) {
        mdb_txn_abort(txn);
        return 0;
    }
    rc = is_urgent || l->readers + SLOTS_RESERVED < l->readers_max ? reader_load(l, txn) : MDB_READERS_FULL;
    struct lmdb_reader *r = rc == 0 ? malloc(sizeof *r) : NULL;
    if (r == NULL) {
        mdb_txn_abort(txn);
        return rc != 0 ? rc : EAGAIN;
    }
    *r = (struct lmdb_reader){.txn = txn};
    l->latest = r;
    l->readers++;
    return 0;
}

int lmdb_reader_acquire(struct checkpoint_lmdb *l, bool is_urgent, struct lmdb_reader **out)
{
    pthread_mutex_lock(&l->mutex);
    int rc = latest_update(l, is_urgent);
    if (rc == 0) {
        l->latest->views++;
        *out = l->latest;
    }
    pthread_mutex_unlock(&l->mutex);
    return rc;
}

void lmdb_reader_release(struct checkpoint_lmdb *l, struct lmdb_reader *r)
{
    pthread_mutex_lock(&l->mutex);
    assert(r->views > 0);
    if (--r->views == 0) {
        if (mdb_txn_env(r->txn) == l->env) l->readers--;
        else l->replaced_readers--;
        if (l->latest == r) l->latest = NULL;
        mdb_txn_abort(r->txn);
        free(r);
    }
    pthread_mutex_unlock(&l->mutex);
}
