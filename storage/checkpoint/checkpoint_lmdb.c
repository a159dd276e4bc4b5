#include "storage/checkpoint/lmdb_impl.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "client/base/buf.h"
#include "client/base/endian.h"
#include "storage/checkpoint/lmdb_ahead.h"
#include "storage/checkpoint/lmdb_prefetch.h"
#include "storage/checkpoint/lmdb_sync.h"
#include "storage/disk/disk.h"
#include "storage/disk/mark.h"

/* One LMDB environment:
 * (1) data and locks are keyed by exactly the encoded key (R10), and so is each run of dedup (lmdb_runs.h).
 * (2) marks: group (4 B, big-endian) -> mark, laid out below, with its checksum.
 * (3) meta: "format" -> u32. A later format is refused before anything else is read. The databases of all
 *     classes exist in every format: a binary that does not know one ignores it, and it is empty until format 3.
 * (4) Never MDB_NOSYNC: a commit is on disk when it returns.
 * (5) Nothing asks LMDB before the file was walked: it believes what it reads. Small files
 *     are walked whole at each start, large ones down to their leaves only, unless the file
 *     `suspect` has a byte: something was wrong, or the process crashed, and all is read (R21).
 * One write transaction, on one thread from begin to commit; views share
 * read transactions (lmdb_readers.c). */
enum { LARGE_BYTES = 32 << 20 }; /* of pages that a transaction changes */
constexpr uint64_t RELEASE_SHARE = 16; /* Replacing a smaller share of the state is not worth a second commit. */

struct checkpoint_view {
    struct checkpoint_lmdb *owner;
    struct lmdb_reader *reader;
    MDB_txn *txn;      /* the reader's */
    MDB_cursor *dedup; /* NULL until a record is asked for */
    struct lmdb_runs runs;
    bool knows_runs, knows_data;
    struct lmdb_tree data; /* of STORE_DATA */
};
struct checkpoint_cursor {
    struct checkpoint_view *view;
    MDB_cursor *cursor;
    struct lmdb_merge *merge; /* of records by key; NULL: `cursor` */
    enum store_class class;
    MDB_cursor_op op; /* what the next step is */
    bool descends;
    MDB_val key, value;
};

enum kv_err lmdb_error(int rc)
{
    switch (rc) {
    case MDB_SUCCESS: return KV_OK;
    case MDB_NOTFOUND: return KV_NOT_FOUND;
    case MDB_MAP_FULL: return KV_MAP_FULL;
    case MDB_TXN_FULL: return KV_NO_MEMORY; /* too many dirty pages, however much disk there is */
    case MDB_READERS_FULL:
    case EAGAIN: return KV_BUSY;
    case MDB_INCOMPATIBLE:
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_CURSOR_FULL:
    case MDB_PAGE_FULL:
    case MDB_INVALID: return KV_CORRUPT;
    case MDB_VERSION_MISMATCH: return KV_VERSION;
    case MDB_PANIC:            /* a meta page could not be written */
    case ENOENT: return KV_IO; /* KV_NOT_FOUND would mean a missing row */
    default: return disk_error(rc);
    }
}

/* Whatever is wrong with it was met inside LMDB: the next start must not trust it (R21). */
static void suspect(const struct checkpoint_lmdb *l)
{
    if (l->suspect < 0 || pwrite(l->suspect, "!", 1, 0) != 1) return;
    fsync(l->suspect);
}

enum kv_err lmdb_error_of(const struct checkpoint_lmdb *l, int rc)
{
    enum kv_err err = lmdb_error(rc);
    if (err == KV_CORRUPT) suspect(l);
    return err;
}

int lmdb_format_get(const struct checkpoint_lmdb *l, MDB_txn *txn, uint32_t *format)
{
    MDB_val key = to_val(kv_str("format")), value;
    int rc = mdb_get(txn, l->meta, &key, &value);
    if (rc != 0) return rc;
    if (value.mv_size != sizeof *format) return MDB_CORRUPTED;
    *format = le32_get(value.mv_data);
    return 0;
}

int lmdb_format_put(const struct checkpoint_lmdb *l, MDB_txn *txn, uint32_t format)
{
    uint8_t bytes[sizeof format];
    le32_put(bytes, format);
    MDB_val key = to_val(kv_str("format")), value = {sizeof bytes, bytes};
    return mdb_put(txn, l->meta, &key, &value, 0);
}

/* Write transactions */

static enum kv_err write_error(const struct checkpoint_lmdb *l, int rc)
{
    return lmdb_error_of(l, lmdb_write_result(rc));
}

static void lmdb_abort(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    if (l->write == NULL) return;
    for (int k = 0; k < STORE_TABLES; k++)
        mdb_cursor_close(l->cursors[k]);
    mdb_txn_abort(l->write);
    lmdb_copy_abort(l->copy);
    l->write = NULL;
}

/* Where the records of this transaction go. A run grows with what all have, so that there are never too many. */
static int run_choose(struct checkpoint_lmdb *l)
{
    struct lmdb_runs *r = &l->runs;
    MDB_stat of;
    int rc = lmdb_runs_find(l->cursors[STORE_DEDUP], r);
    if (rc == 0) rc = mdb_stat(l->write, l->classes[STORE_DEDUP], &of);
    if (rc != 0) return rc;
    uint32_t newest = r->count == 0 ? LMDB_RUN_FIRST : r->numbers[r->count - 1];
    uint64_t enough = l->run_max > of.ms_entries / 8 ? l->run_max : of.ms_entries / 8;
    if (newest != LMDB_RUN_FIRST && (l->run_records < enough || r->count == LMDB_RUNS_MAX)) return 0;
    r->numbers[r->count++] = newest + 1;
    l->run_records = 0;
    return 0;
}

static enum kv_err lmdb_begin(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write == NULL);
    if (l->is_broken) return KV_IO;
    lmdb_replaced_await(l);
    MDB_txn *txn;
    int rc = mdb_txn_begin(l->env, NULL, 0, &txn);
    if (rc != 0) return lmdb_error_of(l, rc);
    for (int k = 0; k < STORE_TABLES; k++) {
        rc = mdb_cursor_open(txn, l->classes[k], &l->cursors[k]);
        if (rc == 0) continue;
        while (k-- > 0)
            mdb_cursor_close(l->cursors[k]);
        mdb_txn_abort(txn);
        return lmdb_error_of(l, rc);
    }
    l->write = txn;
    l->format = STORE_FORMAT_BASE;
    l->written = l->writes;
    l->put = l->deleted = 0;
    l->used_bytes = lmdb_pages_bytes(l, txn);
    rc = run_choose(l);
    if (rc != 0) lmdb_abort(c);
    return lmdb_error_of(l, rc);
}

static enum kv_err lmdb_format_raise(struct checkpoint *c, uint32_t format)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL && format <= STORE_FORMAT_LATEST);
    if (format <= l->format) return KV_OK;
    int rc = lmdb_format_get(l, l->write, &l->format);
    if (rc == 0 && format > l->format) rc = lmdb_format_put(l, l->write, format);
    return write_error(l, rc);
}

static enum kv_err lmdb_format_written(struct checkpoint *c, uint32_t *format)
{
    return lmdb_error_of(lmdb(c), lmdb_format_get(lmdb(c), lmdb(c)->write, format));
}

static enum kv_err lmdb_put(struct checkpoint *c, const struct store_row *row)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL && row->key.size > 0);
    assert(row->sub.size == (row->class == STORE_DEDUP ? STORE_SUB_BYTES : 0u));
    MDB_cursor *cursor = l->cursors[row->class];
    if (row->class == STORE_DEDUP) {
        l->records++;
        l->put++;
        l->run_records++;
        return write_error(l, lmdb_runs_put(cursor, l->runs.numbers[l->runs.count - 1], row));
    }
    enum kv_err err =
        lmdb_format_raise(c, row->class == STORE_INDEX ? STORE_INDEX_FORMAT : row_classes[row->class].format);
    if (err != KV_OK) return err;
    l->writes++;
    MDB_val key = to_val(row->key), value = to_val(row->value);
    lmdb_copy_mirror(l->copy, l->classes[row->class], key, &value);
    return write_error(l, mdb_cursor_put(cursor, &key, &value, 0));
}

static enum kv_err lmdb_del(struct checkpoint *c, const struct store_row *row)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL && row->key.size > 0);
    MDB_cursor *cursor = l->cursors[row->class];
    if (row->class == STORE_DEDUP) {
        l->records++;
        l->deleted++;
        return write_error(l, lmdb_runs_del(cursor, &l->runs, row));
    }
    l->writes++;
    MDB_val key = to_val(row->key), value;
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET);
    if (rc == 0) lmdb_copy_mirror(l->copy, l->classes[row->class], key, NULL);
    if (rc == 0) rc = mdb_cursor_del(cursor, 0);
    return rc == MDB_NOTFOUND ? KV_OK : write_error(l, rc);
}

static enum kv_err lmdb_delete_range(struct checkpoint *c, enum store_class class,
                                     struct kv_range range)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL);
    if (class == STORE_DEDUP) return write_error(l, lmdb_runs_delete_range(l->cursors[class], &l->runs, range));
    for (;;) {
        /* Sought anew each time: it stays on its page, and depends on nothing that the
         * deletion may have done to the cursor. */
        MDB_val key = to_val(range.from), value;
        int rc = mdb_cursor_get(l->cursors[class], &key, &value,
                                range.from.size == 0 ? MDB_FIRST : MDB_SET_RANGE);
        if (rc == MDB_NOTFOUND) return KV_OK;
        if (rc != 0) return lmdb_error_of(l, rc);
        if (!kv_range_has(range, to_slice(key))) return KV_OK;
        l->writes++;
        lmdb_copy_mirror(l->copy, l->classes[class], key, NULL);
        rc = mdb_cursor_del(l->cursors[class], 0);
        if (rc != 0) return write_error(l, rc);
    }
}

static enum kv_err lmdb_find(struct checkpoint *c, enum store_class class, struct kv_slice key,
                             enum checkpoint_find where, struct store_row *row)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL && class != STORE_DEDUP);
    MDB_cursor *cursor = l->cursors[class];
    MDB_val k = to_val(key), value;
    MDB_cursor_op op = where == CHECKPOINT_AT ? MDB_SET_KEY : MDB_SET_RANGE;
    int rc = mdb_cursor_get(cursor, &k, &value, key.size == 0 ? MDB_FIRST : op);
    bool is_there = rc == 0 && kv_slice_eq(to_slice(k), key);
    if (where == CHECKPOINT_AFTER && is_there) rc = mdb_cursor_get(cursor, &k, &value, MDB_NEXT);
    if (where == CHECKPOINT_AT_OR_BEFORE && !is_there && (rc == 0 || rc == MDB_NOTFOUND))
        rc = mdb_cursor_get(cursor, &k, &value, rc == 0 ? MDB_PREV : MDB_LAST);
    if (rc == 0) *row = (struct store_row){.class = class, .key = to_slice(k), .value = to_slice(value)};
    return lmdb_error_of(l, rc);
}

static enum kv_err lmdb_mark(struct checkpoint *c, const struct checkpoint_mark *m)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL);
    uint8_t group[MARK_KEY_BYTES];
    struct kv_buf bytes = {0};
    enum kv_err err = mark_write(m, group, &bytes);
    if (err == KV_OK) {
        MDB_val key = {sizeof group, group}, value = to_val(kv_buf_slice(&bytes));
        err = write_error(l, mdb_put(l->write, l->marks, &key, &value, 0));
    }
    kv_buf_free(&bytes);
    return err;
}

/* Estimates the bytes of the pages that the open transaction has changed. Each write may have changed a page of its
 * own, but no more than there are. Records lie close together: those put in the newest run, and those deleted mostly in
 * a row. */
static uint64_t changed_bytes(const struct checkpoint_lmdb *l)
{
    uint64_t pages = 0, changed = l->writes - l->written, a_page = 1;
    MDB_stat of = {0};
    assert(l->write != NULL);
    for (int k = 0; k < STORE_TABLES; k++) {
        if (mdb_stat(l->write, l->classes[k], &of) != 0) return UINT64_MAX;
        if (k != STORE_DEDUP) pages += of.ms_branch_pages + of.ms_leaf_pages + of.ms_overflow_pages;
        else if (of.ms_entries > of.ms_leaf_pages) a_page = of.ms_entries / of.ms_leaf_pages;
    }
    if (changed > pages) changed = pages;
    uint64_t of_run = l->run_records / a_page;
    return (changed + (l->put < of_run ? l->put : of_run) + l->deleted / a_page) * of.ms_psize;
}

static bool lmdb_is_large(struct checkpoint *c)
{
    return changed_bytes(lmdb(c)) >= LARGE_BYTES;
}

int lmdb_transaction_commit(MDB_txn *txn)
{
    errno = 0;
    return lmdb_write_result(lmdb_sync_commit(txn));
}

/* LMDB keeps the state before the last commit, so the pages that a transaction replaces are reused only after one more.
 * Commits a transaction that changes nothing. Otherwise large checkpoints would need three copies of the state. A
 * shortage is no error here, because the rows are durable already. */
static enum kv_err replaced_pages_release(struct checkpoint_lmdb *l)
{
    MDB_txn *txn = nullptr;
    uint32_t format = 0;
    int rc = mdb_txn_begin(l->env, nullptr, 0, &txn);
    if (rc == 0) rc = lmdb_format_get(l, txn, &format);
    if (rc == 0) rc = lmdb_format_put(l, txn, format); /* LMDB would skip an empty transaction. */
    if (rc == 0) rc = lmdb_transaction_commit(txn);
    else mdb_txn_abort(txn);
    enum kv_err err = lmdb_error_of(l, rc);
    return disk_error_is_shortage(err) ? KV_OK : err;
}

static enum kv_err lmdb_commit(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL);
    uint64_t changed = changed_bytes(l);
    bool replaces_much = changed >= LARGE_BYTES && changed >= l->used_bytes / RELEASE_SHARE;
    for (int k = 0; k < STORE_TABLES; k++)
        mdb_cursor_close(l->cursors[k]);
    MDB_txn *txn = l->write;
    l->write = NULL;
    int rc = lmdb_transaction_commit(txn);
    if (rc == 0) lmdb_copy_commit(l->copy);
    else lmdb_copy_abort(l->copy);
    return rc == 0 && replaces_much ? replaced_pages_release(l) : lmdb_error_of(l, rc);
}

/* Views */

static enum kv_err lmdb_view_open(struct checkpoint *c, struct checkpoint_view **out)
{
    struct checkpoint_view *v = calloc(1, sizeof *v);
    if (v == NULL) return KV_BUSY;
    v->owner = lmdb(c);
    int rc = lmdb_reader_acquire(v->owner, false, &v->reader);
    if (rc != 0) {
        free(v);
        return lmdb_error_of(lmdb(c), rc);
    }
    v->txn = v->reader->txn;
    *out = v;
    return KV_OK;
}

static void view_end(struct checkpoint_view *v)
{
    mdb_cursor_close(v->dedup);
    lmdb_reader_release(v->owner, v->reader);
}

static enum kv_err lmdb_view_renew(struct checkpoint_view *v)
{
    struct lmdb_reader *reader;
    int rc = lmdb_reader_acquire(v->owner, true, &reader);
    if (rc != 0) return lmdb_error_of(v->owner, rc);
    view_end(v);
    *v = (struct checkpoint_view){.owner = v->owner, .reader = reader, .txn = reader->txn};
    return KV_OK;
}

static void lmdb_view_close(struct checkpoint_view *v)
{
    if (v == NULL) return;
    view_end(v);
    free(v);
}

static int view_runs(struct checkpoint_view *v)
{
    int rc = v->dedup != NULL ? 0 : mdb_cursor_open(v->txn, v->owner->classes[STORE_DEDUP], &v->dedup);
    if (rc == 0 && !v->knows_runs) rc = lmdb_runs_find(v->dedup, &v->runs);
    v->knows_runs = rc == 0;
    return rc;
}

static enum kv_err lmdb_get(struct checkpoint_view *v, enum store_class class, struct kv_slice key,
                            struct kv_slice sub, struct kv_slice *value)
{
    MDB_val k = to_val(key), found;
    int rc;
    if (class == STORE_DEDUP) {
        assert(sub.size == STORE_SUB_BYTES);
        rc = view_runs(v);
        if (rc == 0) rc = lmdb_runs_get(v->dedup, &v->runs, key, sub, &found);
    } else {
        rc = mdb_get(v->txn, v->owner->classes[class], &k, &found);
    }
    if (rc != 0) return lmdb_error_of(v->owner, rc);
    size_t skip = class == STORE_DEDUP ? STORE_SUB_BYTES : 0;
    *value = kv_slice((uint8_t *)found.mv_data + skip, found.mv_size - skip);
    return KV_OK;
}

static enum kv_err cursor_make(struct checkpoint_view *v, enum store_class class, struct checkpoint_cursor **out)
{
    struct checkpoint_cursor *i = calloc(1, sizeof *i);
    if (i == NULL) return KV_BUSY;
    i->view = v;
    i->class = class;
    *out = i;
    return KV_OK;
}

static void lmdb_close(struct checkpoint_cursor *i)
{
    if (i == NULL) return;
    lmdb_merge_close(i->merge);
    mdb_cursor_close(i->cursor);
    free(i);
}

/* Positioned here, so that `from` is needed no longer. */
static enum kv_err cursor_placed(struct checkpoint_cursor *i, int rc, struct checkpoint_cursor **out)
{
    if (rc != 0 && rc != MDB_NOTFOUND) {
        enum kv_err err = lmdb_error_of(i->view->owner, rc);
        lmdb_close(i);
        return err;
    }
    i->op = rc == 0 ? MDB_GET_CURRENT : MDB_LAST; /* the end: MDB_NEXT behind the last stays there */
    *out = i;
    return KV_OK;
}

static enum kv_err lmdb_seek_record(struct checkpoint_view *v, struct kv_slice from, struct kv_slice sub,
                                    struct checkpoint_cursor **out)
{
    struct checkpoint_cursor *i;
    enum kv_err err = cursor_make(v, STORE_DEDUP, &i);
    if (err != KV_OK) return err;
    int rc = view_runs(v);
    if (rc == 0) rc = lmdb_merge_open(v->dedup, &v->runs, from, sub, &i->merge);
    if (rc == 0) rc = lmdb_merge_next(i->merge, &i->key, &i->value);
    return cursor_placed(i, rc, out);
}

static enum kv_err lmdb_seek(struct checkpoint_view *v, enum store_class class, struct kv_slice from, struct checkpoint_cursor **out)
{
    if (class == STORE_DEDUP) return lmdb_seek_record(v, from, kv_slice(NULL, 0), out);
    struct checkpoint_cursor *i;
    enum kv_err err = cursor_make(v, class, &i);
    if (err != KV_OK) return err;
    int rc = mdb_cursor_open(v->txn, v->owner->classes[class], &i->cursor);
    i->key = to_val(from);
    if (rc == 0) rc = mdb_cursor_get(i->cursor, &i->key, &i->value, from.size > 0 ? MDB_SET_RANGE : MDB_FIRST);
    return cursor_placed(i, rc, out);
}

static enum kv_err lmdb_seek_before(struct checkpoint_view *v, enum store_class class, struct kv_slice to,
                                    struct checkpoint_cursor **out)
{
    assert(class != STORE_DEDUP);
    struct checkpoint_cursor *i;
    enum kv_err err = cursor_make(v, class, &i);
    if (err != KV_OK) return err;
    i->descends = true;
    i->key = to_val(to);
    int rc = mdb_cursor_open(v->txn, v->owner->classes[class], &i->cursor);
    if (rc == 0) rc = to.size == 0 ? MDB_NOTFOUND : mdb_cursor_get(i->cursor, &i->key, &i->value, MDB_SET_RANGE);
    if (rc == 0 || rc == MDB_NOTFOUND)
        rc = mdb_cursor_get(i->cursor, &i->key, &i->value, rc == 0 ? MDB_PREV : MDB_LAST);
    return cursor_placed(i, rc, out);
}

static enum kv_err lmdb_seek_run(struct checkpoint_view *v, uint32_t run, struct kv_slice from, struct checkpoint_cursor **out)
{
    struct checkpoint_cursor *i;
    enum kv_err err = cursor_make(v, STORE_DEDUP, &i);
    if (err != KV_OK) return err;
    int rc = mdb_cursor_open(v->txn, v->owner->classes[STORE_DEDUP], &i->cursor);
    if (rc == 0) rc = lmdb_runs_seek(i->cursor, run, from, &i->key, &i->value);
    return cursor_placed(i, rc, out);
}

static enum kv_err lmdb_next(struct checkpoint_cursor *i, struct store_row *row)
{
    int rc = 0;
    if (i->op == MDB_LAST) return KV_NOT_FOUND;
    if (i->op == MDB_NEXT)
        rc = i->merge != NULL ? lmdb_merge_next(i->merge, &i->key, &i->value)
                              : mdb_cursor_get(i->cursor, &i->key, &i->value, i->descends ? MDB_PREV : MDB_NEXT);
    if (rc == MDB_NOTFOUND) i->op = MDB_LAST;
    if (rc != 0) return lmdb_error_of(i->view->owner, rc);
    i->op = MDB_NEXT;
    *row = (struct store_row){.class = i->class, .key = to_slice(i->key), .value = to_slice(i->value)};
    if (i->class == STORE_DEDUP) {
        if (i->value.mv_size < STORE_SUB_BYTES) return lmdb_error_of(i->view->owner, MDB_CORRUPTED);
        if (i->merge == NULL) row->key = lmdb_runs_key(row->key, &row->run);
        row->sub = kv_slice(row->value.data, STORE_SUB_BYTES);
        row->value = kv_slice(row->value.data + STORE_SUB_BYTES, row->value.size - STORE_SUB_BYTES);
    }
    return KV_OK;
}

static void lmdb_read_ahead(struct checkpoint_view *v, const struct checkpoint_ahead *rows)
{
    assert(rows->class != STORE_DEDUP && rows->class < STORE_CLASSES);
    lmdb_ahead(v->txn, row_classes[rows->class].name, rows);
}

static void lmdb_read_range_ahead(struct checkpoint_view *v, enum store_class class, struct kv_range range)
{
    assert(class != STORE_DEDUP && class < STORE_CLASSES);
    lmdb_ahead_range(v->txn, v->owner->classes[class], row_classes[class].name, range);
}

static bool lmdb_read_file_ahead(struct checkpoint_view *v, uint64_t offset, uint64_t bytes, uint64_t file_bytes_max)
{
    return lmdb_ahead_file(v->txn, offset, bytes, file_bytes_max);
}

static void lmdb_prefetch(struct checkpoint_view *v, const struct kv_slice *keys, uint32_t count)
{
    if (!v->knows_data) v->data = lmdb_tree_find(v->txn, row_classes[STORE_DATA].name);
    v->knows_data = true;
    (void)lmdb_tree_prefetch(&v->data, keys, count);
}

static void lmdb_touch(struct kv_slice value)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), skew = (uintptr_t)value.data % page;
    lmdb_ahead_value(value);
    const volatile uint8_t *bytes = value.data;
    for (size_t at = 0; at < value.size; at += page - (skew + at) % page) (void)bytes[at];
}

static uint64_t lmdb_faults(struct checkpoint_view *v)
{
    (void)v;
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? (uint64_t)usage.ru_majflt : 0;
}

static uint64_t lmdb_rows(struct checkpoint_view *v, enum store_class class)
{
    MDB_stat of;
    return mdb_stat(v->txn, v->owner->classes[class], &of) == 0 ? of.ms_entries : 0;
}

uint64_t lmdb_pages_bytes(const struct checkpoint_lmdb *l, MDB_txn *txn)
{
    uint64_t bytes = 0;
    MDB_stat of;
    for (int k = 0; k < STORE_TABLES && mdb_stat(txn, l->classes[k], &of) == 0; k++)
        bytes += (of.ms_branch_pages + of.ms_leaf_pages + of.ms_overflow_pages) * of.ms_psize;
    return bytes;
}

static uint64_t lmdb_bytes_used(struct checkpoint_view *v)
{
    return lmdb_pages_bytes(v->owner, v->txn);
}

static enum kv_err lmdb_format(struct checkpoint_view *v, uint32_t *format)
{
    return lmdb_error_of(v->owner, lmdb_format_get(v->owner, v->txn, format));
}

static enum kv_err lmdb_marks(struct checkpoint_view *v,
                              void (*each)(void *context, const struct checkpoint_mark *m),
                              void *context)
{
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(v->txn, v->owner->marks, &cursor);
    if (rc != 0) return lmdb_error_of(v->owner, rc);
    enum kv_err err = KV_OK;
    MDB_val key, value;
    while ((rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
        struct checkpoint_mark m;
        if (!mark_read(to_slice(key), to_slice(value), &m)) {
            err = lmdb_error_of(v->owner, MDB_CORRUPTED);
            break;
        }
        each(context, &m);
    }
    if (err == KV_OK && rc != MDB_NOTFOUND) err = lmdb_error_of(v->owner, rc);
    mdb_cursor_close(cursor);
    return err;
}

const struct checkpoint_ops lmdb_ops = {
    .begin = lmdb_begin,
    .put = lmdb_put,
    .del = lmdb_del,
    .delete_range = lmdb_delete_range,
    .find = lmdb_find,
    .mark = lmdb_mark,
    .format_raise = lmdb_format_raise,
    .format_written = lmdb_format_written,
    .is_large = lmdb_is_large,
    .floor_check = lmdb_floor_check,
    .commit = lmdb_commit,
    .abort = lmdb_abort,
    .view_open = lmdb_view_open,
    .view_renew = lmdb_view_renew,
    .view_close = lmdb_view_close,
    .get = lmdb_get,
    .seek = lmdb_seek,
    .seek_before = lmdb_seek_before,
    .seek_run = lmdb_seek_run,
    .seek_record = lmdb_seek_record,
    .next = lmdb_next,
    .close = lmdb_close,
    .read_ahead = lmdb_read_ahead,
    .read_file_ahead = lmdb_read_file_ahead,
    .prefetch = lmdb_prefetch,
    .touch = lmdb_touch,
    .read_range_ahead = lmdb_read_range_ahead,
    .faults = lmdb_faults,
    .rows = lmdb_rows,
    .bytes_used = lmdb_bytes_used,
    .format = lmdb_format,
    .marks = lmdb_marks,
    .verify = lmdb_verify,
    .rotten = lmdb_rotten,
    .bytes = lmdb_bytes,
    .sizes = lmdb_sizes,
    .trim = lmdb_trim,
    .compact = lmdb_compact,
    .reclaim = lmdb_reclaim,
    .spill = lmdb_spill,
    .spill_release = lmdb_spill_release,
    .destroy = lmdb_destroy,
};
