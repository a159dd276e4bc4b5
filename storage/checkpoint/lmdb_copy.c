#include "storage/checkpoint/lmdb_copy.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

/* Invariant: between transactions the copy equals the source in the tables before `table`, and in that one below
 * `next`. It holds nothing else, so each copied row is an append and pages come out full.
 *
 * LMDB keeps the memory of its largest transaction, so those of the copy stay small whatever the source does. A copy
 * that has committed a part of a transaction which the source then aborts has failed. */
enum { TRANSACTION_BYTES = 4 << 20, PAGE_BYTES = 4096 };

struct lmdb_copy {
    MDB_env *from, *to;
    struct lmdb_table tables[LMDB_COPY_TABLES_MAX]; /* the mirrored ones first */
    uint32_t count, table;
    struct row_key next;
    MDB_txn *txn; /* of the copy; NULL: none is open */
    int rc;       /* the first failure */
    uint64_t bytes, unsynced_bytes;
    uint64_t mirrored_bytes; /* by `txn`, with a page for each row */
    bool is_ahead;           /* it has committed changes that the source has not */
};

struct lmdb_copy *lmdb_copy_create(MDB_env *from, MDB_env *to, const struct lmdb_table *tables, uint32_t count)
{
    assert(count <= LMDB_COPY_TABLES_MAX);
    struct lmdb_copy *c = calloc(1, sizeof *c);
    if (c == NULL) return NULL;
    c->from = from;
    c->to = to;
    for (int mirrored = 1; mirrored >= 0; mirrored--)
        for (uint32_t i = 0; i < count; i++)
            if (tables[i].is_mirrored == mirrored) c->tables[c->count++] = tables[i];
    return c;
}

void lmdb_copy_destroy(struct lmdb_copy *c)
{
    if (c == NULL) return;
    lmdb_copy_abort(c);
    if (c->to != NULL) mdb_env_close(c->to);
    free(c);
}

uint64_t lmdb_copy_bytes(const struct lmdb_copy *c)
{
    return c->bytes;
}

static bool begin(struct lmdb_copy *c)
{
    if (c->rc == 0 && c->txn == NULL) c->rc = mdb_txn_begin(c->to, NULL, 0, &c->txn);
    return c->rc == 0;
}

void lmdb_copy_abort(struct lmdb_copy *c)
{
    if (c == NULL) return;
    if (c->is_ahead && c->rc == 0) c->rc = EAGAIN;
    if (c->txn != NULL) mdb_txn_abort(c->txn);
    c->txn = NULL;
    c->mirrored_bytes = 0;
}

void lmdb_copy_commit(struct lmdb_copy *c)
{
    if (c == NULL) return;
    c->is_ahead = false;
    c->mirrored_bytes = 0;
    if (c->txn == NULL) return;
    if (c->rc == 0) c->rc = mdb_txn_commit(c->txn);
    else mdb_txn_abort(c->txn);
    c->txn = NULL;
}

static bool is_copied(const struct lmdb_copy *c, MDB_dbi dbi, MDB_val key)
{
    for (uint32_t i = 0; i < c->table; i++)
        if (c->tables[i].dbi == dbi) return true;
    return c->tables[c->table].dbi == dbi &&
           kv_slice_cmp(kv_slice(key.mv_data, key.mv_size), row_key_slice(&c->next)) < 0;
}

void lmdb_copy_mirror(struct lmdb_copy *c, MDB_dbi dbi, MDB_val key, const MDB_val *value)
{
    if (c == NULL || !is_copied(c, dbi, key) || !begin(c)) return;
    MDB_val row = value != NULL ? *value : (MDB_val){0};
    c->rc = value != NULL ? mdb_put(c->txn, dbi, &key, &row, 0) : mdb_del(c->txn, dbi, &key, NULL);
    c->mirrored_bytes += PAGE_BYTES + (value != NULL ? value->mv_size : 0);
    if (c->mirrored_bytes < TRANSACTION_BYTES) return;
    lmdb_copy_commit(c);
    c->is_ahead = true;
}

/* Small syncs keep the device's queue short for the log. */
static void flush(struct lmdb_copy *c)
{
    lmdb_copy_commit(c);
    if (c->rc == 0) c->rc = mdb_env_sync(c->to, 1);
    c->unsynced_bytes = 0;
}

/* Goes on with the current table. True: it has reached its end. */
static bool copy_table(struct lmdb_copy *c, MDB_txn *source, uint64_t until_bytes)
{
    const struct lmdb_table *t = &c->tables[c->table];
    MDB_cursor *cursor = NULL;
    MDB_val key = {c->next.size, c->next.bytes}, value;
    int rc = mdb_cursor_open(source, t->dbi, &cursor);
    if (rc == 0) rc = mdb_cursor_get(cursor, &key, &value, key.mv_size == 0 ? MDB_FIRST : MDB_SET_RANGE);
    while (rc == 0 && (c->bytes < until_bytes || !t->is_mirrored) && begin(c)) {
        c->bytes += key.mv_size + value.mv_size;
        c->unsynced_bytes += key.mv_size + value.mv_size;
        c->rc = mdb_put(c->txn, t->dbi, &key, &value, (t->flags & MDB_DUPSORT) != 0 ? 0 : MDB_APPEND);
        if (c->unsynced_bytes >= TRANSACTION_BYTES) flush(c);
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    row_key_set(&c->next, rc == 0 ? kv_slice(key.mv_data, key.mv_size) : kv_slice(NULL, 0));
    mdb_cursor_close(cursor);
    if (c->rc == 0 && rc != MDB_NOTFOUND) c->rc = rc;
    return c->rc == 0 && rc == MDB_NOTFOUND;
}

int lmdb_copy_step(struct lmdb_copy *c, uint64_t bytes_max, MDB_env **out)
{
    MDB_txn *source = NULL;
    uint64_t until_bytes = c->bytes + bytes_max;
    *out = NULL;
    if (c->rc == 0) c->rc = mdb_txn_begin(c->from, NULL, MDB_RDONLY, &source);
    if (c->rc != 0) return c->rc;
    while (c->table < c->count && copy_table(c, source, until_bytes)) c->table++;
    mdb_txn_abort(source);
    flush(c);
    if (c->rc != 0 || c->table < c->count) return c->rc;
    c->rc = mdb_env_set_flags(c->to, MDB_NOSYNC, 0);
    if (c->rc != 0) return c->rc;
    *out = c->to;
    c->to = NULL;
    return 0;
}
