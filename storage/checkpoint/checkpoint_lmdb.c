#include "storage/checkpoint/checkpoint_lmdb.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <lmdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/base/buf.h"
#include "client/base/endian.h"
#include "storage/checkpoint/lmdb_check.h"
#include "storage/checkpoint/lmdb_runs.h"
#include "storage/checkpoint/lmdb_size.h"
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
 * One write transaction, on one thread from begin to commit; views are
 * read transactions that are reset and renewed. */
enum {
    DATABASES_MAX = 16,
    READERS_MAX = 512,
    PATH_BYTES_MAX = 4096,
    TRIM_WRITES_MIN = 4096, /* each may have left a page behind */
    LARGE_BYTES = 32 << 20, /* of pages that a transaction changes */
    RUN_RECORDS = 128 << 10,
    RECORDS_A_PAGE = 16 /* at least, of a run */
};
#define MAP_BYTES_DEFAULT (UINT64_C(1) << 40)
#define CHECK_PAGES_MAX   (UINT64_C(1) << 16) /* 256 MiB, a fraction of a second */

struct checkpoint_lmdb {
    struct checkpoint base;
    MDB_env *env;
    MDB_dbi classes[STORE_TABLES], marks, meta;
    MDB_txn *write;                     /* NULL: none */
    MDB_cursor *cursors[STORE_TABLES]; /* of `write`; sorted puts stay on their page */
    struct lmdb_runs runs;              /* as of `write`; what it puts goes into the last, */
    uint64_t run_records, run_max;      /* which has so many of this process, and gets no more than run_max */
    uint64_t map_bytes, writes;         /* writes, but for records: since the environment was opened, */
    uint64_t written;                   /* and as `write` began */
    uint64_t records;                   /* put or deleted since the environment was opened, */
    uint64_t put, deleted;              /* and by `write` */
    uint32_t format;                    /* `write` is known to have at least this one */
    char path[PATH_BYTES_MAX];
    bool (*is_intact)(enum store_class class, struct kv_slice key, struct kv_slice value);
    int suspect;             /* file descriptor of `suspect`; -1: none */
    struct lmdb_check check; /* what the start found */
};
struct checkpoint_view {
    struct checkpoint_lmdb *owner;
    MDB_txn *txn;
    MDB_cursor *dedup; /* NULL until a record is asked for */
    struct lmdb_runs runs;
    bool knows_runs;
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

static struct checkpoint_lmdb *lmdb(const struct checkpoint *c)
{
    return container_of((struct checkpoint *)(uintptr_t)c, struct checkpoint_lmdb, base);
}

static enum kv_err err_from(int rc)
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

static enum kv_err err_of(const struct checkpoint_lmdb *l, int rc)
{
    enum kv_err err = err_from(rc);
    if (err == KV_CORRUPT) suspect(l);
    return err;
}

static bool file_name(const struct checkpoint_lmdb *l, const char *name, char out[PATH_BYTES_MAX])
{
    int n = snprintf(out, PATH_BYTES_MAX, "%s/%s", l->path, name);
    return n > 0 && n < PATH_BYTES_MAX;
}

static MDB_val to_val(struct kv_slice s)
{
    return (MDB_val){.mv_size = s.size, .mv_data = (void *)(uintptr_t)s.data};
}

static struct kv_slice to_slice(MDB_val v)
{
    return kv_slice(v.mv_data, v.mv_size);
}

static int format_get(const struct checkpoint_lmdb *l, MDB_txn *txn, uint32_t *format)
{
    MDB_val key = to_val(kv_str("format")), value;
    int rc = mdb_get(txn, l->meta, &key, &value);
    if (rc != 0) return rc;
    if (value.mv_size != sizeof *format) return MDB_CORRUPTED;
    *format = le32_get(value.mv_data);
    return 0;
}

static int format_put(const struct checkpoint_lmdb *l, MDB_txn *txn, uint32_t format)
{
    uint8_t bytes[sizeof format];
    le32_put(bytes, format);
    MDB_val key = to_val(kv_str("format")), value = {sizeof bytes, bytes};
    return mdb_put(txn, l->meta, &key, &value, 0);
}

/* Write transactions */

static void lmdb_abort(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    if (l->write == NULL) return;
    for (int k = 0; k < STORE_TABLES; k++)
        mdb_cursor_close(l->cursors[k]);
    mdb_txn_abort(l->write);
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
    MDB_txn *txn;
    int rc = mdb_txn_begin(l->env, NULL, 0, &txn);
    if (rc != 0) return err_of(l, rc);
    for (int k = 0; k < STORE_TABLES; k++) {
        rc = mdb_cursor_open(txn, l->classes[k], &l->cursors[k]);
        if (rc == 0) continue;
        while (k-- > 0)
            mdb_cursor_close(l->cursors[k]);
        mdb_txn_abort(txn);
        return err_of(l, rc);
    }
    l->write = txn;
    l->format = STORE_FORMAT_BASE;
    l->written = l->writes;
    l->put = l->deleted = 0;
    rc = run_choose(l);
    if (rc != 0) lmdb_abort(c);
    return err_of(l, rc);
}

static enum kv_err lmdb_format_raise(struct checkpoint *c, uint32_t format)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL && format <= STORE_FORMAT_LATEST);
    if (format <= l->format) return KV_OK;
    int rc = format_get(l, l->write, &l->format);
    if (rc == 0 && format > l->format) rc = format_put(l, l->write, format);
    return err_of(l, rc);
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
        return err_of(l, lmdb_runs_put(cursor, l->runs.numbers[l->runs.count - 1], row));
    }
    enum kv_err err = lmdb_format_raise(c, row->class == STORE_INDEX ? STORE_INDEX_FORMAT : row_classes[row->class].format);
    if (err != KV_OK) return err;
    l->writes++;
    MDB_val key = to_val(row->key), value = to_val(row->value);
    return err_of(l, mdb_cursor_put(cursor, &key, &value, 0));
}

static enum kv_err lmdb_del(struct checkpoint *c, const struct store_row *row)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL && row->key.size > 0);
    MDB_cursor *cursor = l->cursors[row->class];
    if (row->class == STORE_DEDUP) {
        l->records++;
        l->deleted++;
        return err_of(l, lmdb_runs_del(cursor, &l->runs, row));
    }
    l->writes++;
    MDB_val key = to_val(row->key), value;
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET);
    if (rc == 0) rc = mdb_cursor_del(cursor, 0);
    return rc == MDB_NOTFOUND ? KV_OK : err_of(l, rc);
}

static enum kv_err lmdb_delete_range(struct checkpoint *c, enum store_class class,
                                     struct kv_range range)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL);
    if (class == STORE_DEDUP) return err_of(l, lmdb_runs_delete_range(l->cursors[class], &l->runs, range));
    for (;;) {
        /* Sought anew each time: it stays on its page, and depends on nothing that the
         * deletion may have done to the cursor. */
        MDB_val key = to_val(range.from), value;
        int rc = mdb_cursor_get(l->cursors[class], &key, &value,
                                range.from.size == 0 ? MDB_FIRST : MDB_SET_RANGE);
        if (rc == MDB_NOTFOUND) return KV_OK;
        if (rc != 0) return err_of(l, rc);
        if (!kv_range_has(range, to_slice(key))) return KV_OK;
        l->writes++;
        rc = mdb_cursor_del(l->cursors[class], 0);
        if (rc != 0) return err_of(l, rc);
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
    return err_of(l, rc);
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
        err = err_of(l, mdb_put(l->write, l->marks, &key, &value, 0));
    }
    kv_buf_free(&bytes);
    return err;
}

/* Each write may have changed a page of its own, but no more than there are. Records lie close together: those put in the newest run, and those
 * deleted mostly in a row. */
static bool lmdb_is_large(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    uint64_t pages = 0, changed = l->writes - l->written, a_page = 1;
    MDB_stat of = {0};
    assert(l->write != NULL);
    for (int k = 0; k < STORE_TABLES; k++) {
        if (mdb_stat(l->write, l->classes[k], &of) != 0) return true;
        if (k != STORE_DEDUP) pages += of.ms_branch_pages + of.ms_leaf_pages + of.ms_overflow_pages;
        else if (of.ms_entries > of.ms_leaf_pages) a_page = of.ms_entries / of.ms_leaf_pages;
    }
    if (changed > pages) changed = pages;
    uint64_t of_run = l->run_records / a_page;
    return (changed + (l->put < of_run ? l->put : of_run) + l->deleted / a_page) * of.ms_psize >= LARGE_BYTES;
}

static enum kv_err lmdb_commit(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL);
    for (int k = 0; k < STORE_TABLES; k++)
        mdb_cursor_close(l->cursors[k]);
    MDB_txn *txn = l->write;
    l->write = NULL;
    /* LMDB says EIO, too, of a write that a full file system cut short, though no call failed with it. The
     * pages it was about to write belong to nobody yet. */
    errno = 0;
    int rc = lmdb_sync_commit(txn); /* the transaction is gone either way */
    return err_of(l, rc == EIO && errno != EIO ? ENOSPC : rc);
}

/* Views */

static enum kv_err lmdb_view_open(struct checkpoint *c, struct checkpoint_view **out)
{
    struct checkpoint_view *v = calloc(1, sizeof *v);
    if (v == NULL) return KV_BUSY;
    v->owner = lmdb(c);
    int rc = mdb_txn_begin(v->owner->env, NULL, MDB_RDONLY, &v->txn);
    if (rc != 0) {
        free(v);
        return err_of(lmdb(c), rc);
    }
    *out = v;
    return KV_OK;
}

static enum kv_err lmdb_view_renew(struct checkpoint_view *v)
{
    mdb_txn_reset(v->txn);
    int rc = mdb_txn_renew(v->txn);
    if (rc == 0 && v->dedup != NULL) rc = mdb_cursor_renew(v->txn, v->dedup);
    v->knows_runs = false;
    return err_of(v->owner, rc);
}

static void lmdb_view_close(struct checkpoint_view *v)
{
    if (v == NULL) return;
    mdb_cursor_close(v->dedup);
    mdb_txn_abort(v->txn);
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
    if (rc != 0) return err_of(v->owner, rc);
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
        enum kv_err err = err_of(i->view->owner, rc);
        lmdb_close(i);
        return err;
    }
    i->op = rc == 0 ? MDB_GET_CURRENT : MDB_LAST; /* the end: MDB_NEXT behind the last stays there */
    *out = i;
    return KV_OK;
}

static enum kv_err lmdb_seek(struct checkpoint_view *v, enum store_class class, struct kv_slice from, struct checkpoint_cursor **out)
{
    struct checkpoint_cursor *i;
    enum kv_err err = cursor_make(v, class, &i);
    if (err != KV_OK) return err;
    int rc = 0;
    if (class == STORE_DEDUP) {
        rc = view_runs(v);
        if (rc == 0) rc = lmdb_merge_open(v->dedup, &v->runs, from, &i->merge);
        if (rc == 0) rc = lmdb_merge_next(i->merge, &i->key, &i->value);
        return cursor_placed(i, rc, out);
    }
    rc = mdb_cursor_open(v->txn, v->owner->classes[class], &i->cursor);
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
    if (rc != 0) return err_of(i->view->owner, rc);
    i->op = MDB_NEXT;
    *row = (struct store_row){.class = i->class, .key = to_slice(i->key), .value = to_slice(i->value)};
    if (i->class == STORE_DEDUP) {
        if (i->value.mv_size < STORE_SUB_BYTES) return err_of(i->view->owner, MDB_CORRUPTED);
        if (i->merge == NULL) row->key = lmdb_runs_key(row->key, &row->run);
        row->sub = kv_slice(row->value.data, STORE_SUB_BYTES);
        row->value = kv_slice(row->value.data + STORE_SUB_BYTES, row->value.size - STORE_SUB_BYTES);
    }
    return KV_OK;
}

/* Read-ahead is off, so a long value would come a page at a time. */
static void lmdb_touch(struct kv_slice value)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), skew = (uintptr_t)value.data % page;
    if (value.size > 2 * page) madvise(to_val(kv_slice(value.data - skew, 0)).mv_data, skew + value.size, MADV_WILLNEED);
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

static uint64_t lmdb_bytes_used(struct checkpoint_view *v)
{
    uint64_t bytes = 0;
    MDB_stat of;
    for (int k = 0; k < STORE_TABLES && mdb_stat(v->txn, v->owner->classes[k], &of) == 0; k++)
        bytes += (of.ms_branch_pages + of.ms_leaf_pages + of.ms_overflow_pages) * of.ms_psize;
    return bytes;
}

static enum kv_err lmdb_format(struct checkpoint_view *v, uint32_t *format)
{
    return err_of(v->owner, format_get(v->owner, v->txn, format));
}

static enum kv_err lmdb_marks(struct checkpoint_view *v,
                              void (*each)(void *context, const struct checkpoint_mark *m),
                              void *context)
{
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(v->txn, v->owner->marks, &cursor);
    if (rc != 0) return err_of(v->owner, rc);
    enum kv_err err = KV_OK;
    MDB_val key, value;
    while ((rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
        struct checkpoint_mark m;
        if (!mark_read(to_slice(key), to_slice(value), &m)) {
            err = err_of(v->owner, MDB_CORRUPTED);
            break;
        }
        each(context, &m);
    }
    if (err == KV_OK && rc != MDB_NOTFOUND) err = err_of(v->owner, rc);
    mdb_cursor_close(cursor);
    return err;
}

/* Between two commits of the same thread the file stands still. */
static enum kv_err lmdb_verify(struct checkpoint *c, char *why, size_t why_size)
{
    struct checkpoint_lmdb *l = lmdb(c);
    char file[PATH_BYTES_MAX];
    struct lmdb_check check;
    assert(l->write == NULL);
    if (!file_name(l, "data.mdb", file)) return KV_BAD_ARGUMENT;
    enum kv_err err = lmdb_check(file, 0, l->is_intact, &check);
    if (err == KV_OK && check.rotten_count > 0) err = KV_CORRUPT;
    if (err != KV_OK) snprintf(why, why_size, "%s", check.why[0] != '\0' ? check.why : kv_err_text(err));
    return err;
}

static void lmdb_rotten(const struct checkpoint *c, void (*each)(void *context, struct kv_slice key, const char *where), void *context)
{
    const struct checkpoint_lmdb *l = lmdb(c);
    for (uint32_t i = 0; i < l->check.rotten_count; i++)
        each(context, kv_key_slice(&l->check.rotten[i]), l->check.why);
}

/* On the thread that commits, so that the file stands still. */
static enum kv_err lmdb_sizes(struct checkpoint *c, struct checkpoint_size *of, uint32_t count)
{
    char file[PATH_BYTES_MAX];
    if (!file_name(lmdb(c), "data.mdb", file)) return KV_BAD_ARGUMENT;
    struct checkpoint_size *other = malloc((count + 1) * sizeof *other);
    enum kv_err err = other == NULL ? KV_NO_MEMORY : lmdb_size(file, row_classes[STORE_DATA].name, of, count);
    for (uint32_t i = 0; err == KV_OK && i < count; i++) {
        of[i].other_bytes = 0;
        other[i].range = of[i].range;
    }
    for (int k = STORE_DATA + 1; err == KV_OK && k < STORE_CLASSES; k++) {
        if (!row_classes[k].is_sized) continue;
        err = lmdb_size(file, row_classes[k].name, other, count);
        for (uint32_t i = 0; err == KV_OK && i < count; i++) {
            of[i].other_bytes += other[i].bytes;
            if (k == STORE_AP && of[i].middle.size == 0) of[i].middle = other[i].middle;
        }
    }
    free(other);
    return err;
}

static uint64_t lmdb_bytes(const struct checkpoint *c)
{
    MDB_envinfo info;
    MDB_stat stat;
    if (mdb_env_info(lmdb(c)->env, &info) != 0 || mdb_env_stat(lmdb(c)->env, &stat) != 0) return 0;
    return ((uint64_t)info.me_last_pgno + 1) * stat.ms_psize;
}

static void lmdb_destroy(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    lmdb_abort(c);
    if (l->env != NULL) mdb_env_close(l->env);
    if (l->suspect >= 0) close(l->suspect);
    free(l);
}

/* Opening */

static enum kv_err directory_sync(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return err_from(errno);
    enum kv_err err = fsync(fd) == 0 ? KV_OK : err_from(errno);
    close(fd);
    return err;
}

static int format_check(struct checkpoint_lmdb *l, MDB_txn *txn, bool is_new)
{
    uint32_t format = 0;
    int rc = format_get(l, txn, &format);
    if (rc == MDB_NOTFOUND) rc = is_new ? 0 : MDB_CORRUPTED; /* somebody else's environment */
    if (rc != 0) return rc;
    if (format > STORE_FORMAT_LATEST) return MDB_VERSION_MISMATCH;
    /* Format 1 is format 2 with all idempotency records in the first run. */
    return format < STORE_FORMAT_BASE ? format_put(l, txn, STORE_FORMAT_BASE) : 0;
}

static enum kv_err databases_open(struct checkpoint_lmdb *l)
{
    MDB_txn *txn;
    int rc = mdb_txn_begin(l->env, NULL, 0, &txn);
    if (rc != 0) return err_of(l, rc);
    MDB_stat stat;
    rc = mdb_env_stat(l->env, &stat);
    bool is_new = rc == 0 && stat.ms_entries == 0;
    if (rc == 0) rc = mdb_dbi_open(txn, "meta", MDB_CREATE, &l->meta);
    if (rc == 0) rc = format_check(l, txn, is_new);
    for (int k = 0; k < STORE_CLASSES && rc == 0; k++)
        rc = mdb_dbi_open(txn, row_classes[k].name, MDB_CREATE | (k == STORE_DEDUP ? MDB_DUPSORT : 0), &l->classes[k]);
    if (rc == 0) rc = mdb_dbi_open(txn, "index", MDB_CREATE, &l->classes[STORE_INDEX]);
    if (rc == 0) rc = mdb_dbi_open(txn, "marks", MDB_CREATE, &l->marks);
    if (rc != 0) {
        mdb_txn_abort(txn);
        return err_of(l, rc);
    }
    return err_of(l, mdb_txn_commit(txn));
}

static enum kv_err environment_open(struct checkpoint_lmdb *l)
{
    int rc = mdb_env_create(&l->env);
    if (rc == 0) rc = mdb_env_set_mapsize(l->env, l->map_bytes);
    if (rc == 0) rc = mdb_env_set_maxdbs(l->env, DATABASES_MAX);
    if (rc == 0) rc = mdb_env_set_maxreaders(l->env, READERS_MAX);
    if (rc == 0)
        rc = mdb_env_open(l->env, l->path, MDB_NOTLS | MDB_NORDAHEAD | MDB_NOMEMINIT, 0600);
    if (rc != 0) return err_of(l, rc);
    return databases_open(l);
}

static enum kv_err errno_explain(char *why, size_t why_size)
{
    int code = errno;
    if (why != NULL) snprintf(why, why_size, "%s", strerror(code));
    return err_from(code);
}

static enum kv_err file_check(struct checkpoint_lmdb *l, char *why, size_t why_size)
{
    char file[PATH_BYTES_MAX];
    struct stat st;
    if (!file_name(l, "suspect", file)) return KV_BAD_ARGUMENT;
    l->suspect = open(file, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (l->suspect < 0 || fstat(l->suspect, &st) != 0) return errno_explain(why, why_size);
    if (!file_name(l, "data.mdb", file)) return KV_BAD_ARGUMENT;
    enum kv_err err = lmdb_check(file, st.st_size > 0 ? 0 : CHECK_PAGES_MAX, l->is_intact, &l->check);
    if (err == KV_NOT_FOUND) return KV_OK;
    if (err != KV_OK && why != NULL)
        snprintf(why, why_size, "%s", l->check.why[0] != '\0' ? l->check.why : disk_error_text(err));
    return err;
}

static enum kv_err directories_open(struct checkpoint_lmdb *l, const char *directory, char *why, size_t why_size)
{
    int n = snprintf(l->path, sizeof l->path, "%s/state", directory);
    if (n < 0 || (size_t)n >= sizeof l->path) return KV_BAD_ARGUMENT;
    if (mkdir(directory, 0700) != 0 && errno != EEXIST) return errno_explain(why, why_size);
    if (mkdir(l->path, 0700) != 0 && errno != EEXIST) return errno_explain(why, why_size);
    enum kv_err err = file_check(l, why, why_size);
    if (err != KV_OK) return err;
    err = environment_open(l);
    if (err == KV_NO_MEMORY && why != NULL)
        snprintf(why, why_size, "cannot map %llu MiB of address space; next: lower storage.map, or raise ulimit -v",
                 (unsigned long long)(l->map_bytes >> 20));
    if (err == KV_OK) err = directory_sync(l->path);
    if (err == KV_OK) err = directory_sync(directory);
    if (err == KV_OK && ftruncate(l->suspect, 0) != 0) err = err_from(errno); /* walked, and opened */
    return err;
}

enum kv_err checkpoint_lmdb_set_aside(const char *directory)
{
    static const char *const files[] = {"data.mdb", "lock.mdb", "suspect"};
    char from[PATH_BYTES_MAX], to[PATH_BYTES_MAX], file[PATH_BYTES_MAX + 16];
    int n = snprintf(from, sizeof from, "%s/state", directory);
    int m = snprintf(to, sizeof to, "%s/state.damaged", directory);
    if (n < 0 || m < 0 || (size_t)n >= sizeof from || (size_t)m >= sizeof to) return KV_BAD_ARGUMENT;
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) { /* of an earlier time */
        snprintf(file, sizeof file, "%s/%s", to, files[i]);
        if (unlink(file) != 0 && errno != ENOENT) return err_from(errno);
    }
    if (rmdir(to) != 0 && errno != ENOENT) return err_from(errno);
    if (rename(from, to) != 0) return err_from(errno);
    return directory_sync(directory);
}

int checkpoint_lmdb_suspect_fd(const struct checkpoint *c)
{
    return lmdb(c)->suspect;
}

/* LMDB keeps every page it ever had dirty, up to 512 MiB of them, until the environment
 * is closed; and so does the kernel keep mapped what was read. */
static enum kv_err lmdb_trim(struct checkpoint *c)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write == NULL);
    if (l->writes + l->records / RECORDS_A_PAGE < TRIM_WRITES_MIN) return KV_OK;
    mdb_env_close(l->env);
    l->env = NULL;
    l->writes = l->records = 0;
    return environment_open(l);
}

enum kv_err checkpoint_lmdb_create(const struct checkpoint_lmdb_options *o, struct checkpoint **out, char *why,
                                   size_t why_size)
{
    static const struct checkpoint_ops ops = {
        .begin = lmdb_begin,
        .put = lmdb_put,
        .del = lmdb_del,
        .delete_range = lmdb_delete_range,
        .find = lmdb_find,
        .mark = lmdb_mark,
        .format_raise = lmdb_format_raise,
        .is_large = lmdb_is_large,
        .commit = lmdb_commit,
        .abort = lmdb_abort,
        .view_open = lmdb_view_open,
        .view_renew = lmdb_view_renew,
        .view_close = lmdb_view_close,
        .get = lmdb_get,
        .seek = lmdb_seek,
        .seek_before = lmdb_seek_before,
        .seek_run = lmdb_seek_run,
        .next = lmdb_next,
        .close = lmdb_close,
        .touch = lmdb_touch,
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
        .destroy = lmdb_destroy,
    };
    struct checkpoint_lmdb *l = calloc(1, sizeof *l);
    if (l == NULL) return KV_NO_MEMORY;
    l->base.ops = &ops;
    l->map_bytes = o->map_bytes == 0 ? MAP_BYTES_DEFAULT : o->map_bytes;
    l->run_max = o->run_records == 0 ? RUN_RECORDS : o->run_records;
    l->run_records = UINT32_MAX; /* how many the newest has is not known: another begins */
    l->is_intact = o->is_intact;
    l->suspect = -1;
    enum kv_err err = directories_open(l, o->directory, why, why_size);
    if (err != KV_OK) {
        lmdb_destroy(&l->base);
        return err;
    }
    *out = &l->base;
    return KV_OK;
}
