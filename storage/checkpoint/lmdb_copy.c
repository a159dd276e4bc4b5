#include "storage/checkpoint/lmdb_copy.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "storage/checkpoint/lmdb_ahead.h"
#include "storage/checkpoint/lmdb_sync.h"

/* Invariant: between transactions the copy equals the source in the tables before `table`, and in that one below
 * `next`. It holds nothing else, so each copied row is an append and pages come out full.
 *
 * LMDB keeps the memory of its largest transaction, so those of the copy stay small whatever the source does. A copy
 * that has committed a part of a transaction which the source then aborts has failed. */
enum { TRANSACTION_BYTES = 4 << 20, AHEAD_BYTES = 1 << 20 };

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
    if (c->rc == 0) c->rc = lmdb_write_result(mdb_txn_commit(c->txn));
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
    c->rc = lmdb_write_result(value != NULL ? mdb_put(c->txn, dbi, &key, &row, 0) : mdb_del(c->txn, dbi, &key, NULL));
    c->mirrored_bytes += CHECKPOINT_PAGE_BYTES + (value != NULL ? value->mv_size : 0);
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

/* The map has no read-ahead, so a second cursor runs AHEAD_BYTES in front of the copy. It requests the leaves before
 * it reaches them, and the overflow pages that it passes. */
struct scout {
    MDB_cursor *cursor; /* NULL: it has reached the end */
    uint64_t bytes;     /* counted like lmdb_copy.bytes */
    uintptr_t page;     /* the address of its leaf, in pages */
    uint32_t leaves;    /* that it has entered */
};

static void scout_advance(struct scout *s, const struct lmdb_copy *c, MDB_txn *source)
{
    enum { LEAVES = AHEAD_BYTES / CHECKPOINT_PAGE_BYTES };
    while (s->cursor != NULL && s->bytes < c->bytes + AHEAD_BYTES) {
        MDB_val key = {c->next.size, (void *)(uintptr_t)c->next.bytes}, value;
        if (mdb_cursor_get(s->cursor, &key, &value, s->leaves == 0 && key.mv_size > 0 ? MDB_SET_RANGE : MDB_NEXT) !=
            0) {
            mdb_cursor_close(s->cursor);
            s->cursor = NULL;
            return;
        }
        struct kv_slice at = kv_slice(key.mv_data, key.mv_size);
        uintptr_t page = (uintptr_t)at.data / CHECKPOINT_PAGE_BYTES;
        if (page != s->page && s->leaves++ % (LEAVES / 2) == 0)
            lmdb_ahead(source, c->tables[c->table].name,
                       &(struct checkpoint_ahead){.keys = &at, .key_count = 1, .pages_after = LEAVES});
        s->page = page;
        s->bytes += key.mv_size + value.mv_size;
        if ((uintptr_t)value.mv_data / CHECKPOINT_PAGE_BYTES != page)
            lmdb_ahead_value(kv_slice(value.mv_data, value.mv_size));
    }
}

/* Goes on with the current table. True: it has reached its end. */
static bool copy_table(struct lmdb_copy *c, MDB_txn *source, uint64_t until_bytes)
{
    const struct lmdb_table *t = &c->tables[c->table];
    MDB_cursor *cursor = NULL;
    MDB_val key = {c->next.size, c->next.bytes}, value;
    struct scout scout = {.bytes = c->bytes};
    unsigned flags = (t->flags & MDB_DUPSORT) != 0 ? 0 : MDB_APPEND;
    int rc = mdb_cursor_open(source, t->dbi, &cursor);
    if (rc == 0) rc = mdb_cursor_open(source, t->dbi, &scout.cursor);
    if (rc == 0) rc = mdb_cursor_get(cursor, &key, &value, key.mv_size == 0 ? MDB_FIRST : MDB_SET_RANGE);
    while (rc == 0 && (c->bytes < until_bytes || !t->is_mirrored) && begin(c)) {
        scout_advance(&scout, c, source);
        c->bytes += key.mv_size + value.mv_size;
        c->unsynced_bytes += key.mv_size + value.mv_size;
        c->rc = lmdb_write_result(mdb_put(c->txn, t->dbi, &key, &value, flags));
        if (c->unsynced_bytes >= TRANSACTION_BYTES) flush(c);
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    row_key_set(&c->next, rc == 0 ? kv_slice(key.mv_data, key.mv_size) : kv_slice(NULL, 0));
    mdb_cursor_close(scout.cursor);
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
