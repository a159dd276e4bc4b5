#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "client/base/buf.h"
#include "client/base/endian.h"
#include "storage/checkpoint/lmdb_impl.h"
#include "storage/checkpoint/lmdb_sync.h"

/* Gives disk space back in place, for a disk that has no room for a compaction.
 * (1) Holes are punched only into pages that the free list names and no reader can see. LMDB never reads those.
 * (2) Scattered deletions free no page, as LMDB merges a leaf only when it is three quarters empty. Repacking deletes
 *     the rows of sparse leaves and inserts them again, in one transaction.
 * Functions return what LMDB does. */
enum {
    FREE_DBI = 0,
    NODE_BYTES = 10, /* its header, and its offset in the page */
    SPARSE_PERCENT = 60,
    PAGES_MIN = 8, /* fewer are not worth a transaction */
};

/* Holes */

/* A line of mdb_reader_list() ends in the reader's transaction id; other lines end in a word or a dash. */
static int reader_note(const char *line, void *context)
{
    uint64_t *oldest = context;
    const char *last = strrchr(line, ' ');
    char *end = NULL;
    uint64_t id = last == NULL ? 0 : strtoull(last, &end, 10);
    if (end != last && id < *oldest) *oldest = id;
    return 0;
}

/* A record lists pages that the transaction of its key no longer has, so readers of that one or later see none. */
static int unseen_pages_find(struct checkpoint_lmdb *l, uint8_t *unseen, uint64_t page_count)
{
    MDB_txn *txn;
    MDB_cursor *cursor = NULL;
    MDB_val key, list;
    int rc = mdb_txn_begin(l->env, NULL, MDB_RDONLY, &txn);
    if (rc != 0) return rc;
    uint64_t oldest = mdb_txn_id(txn);
    pthread_mutex_lock(&l->mutex);
    rc = mdb_reader_list(l->env, reader_note, &oldest) < 0 ? EINVAL : 0;
    pthread_mutex_unlock(&l->mutex);
    if (rc == 0) rc = mdb_cursor_open(txn, FREE_DBI, &cursor);
    while (rc == 0 && (rc = mdb_cursor_get(cursor, &key, &list, MDB_NEXT)) == 0 && le64_get(key.mv_data) <= oldest) {
        const uint8_t *words = list.mv_data;
        if (list.mv_size < 8 || le64_get(words) >= list.mv_size / 8) rc = MDB_CORRUPTED;
        for (uint64_t i = 1; rc == 0 && i <= le64_get(words); i++) {
            uint64_t page = le64_get(words + 8 * i);
            if (page < 2 || page >= page_count) rc = MDB_CORRUPTED;
            else unseen[page / 8] |= (uint8_t)(1u << page % 8);
        }
    }
    mdb_cursor_close(cursor);
    mdb_txn_abort(txn);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* A file system that cannot punch holes keeps the pages, which harms nothing. */
static int holes_punch(struct checkpoint_lmdb *l, uint64_t page_bytes)
{
    MDB_envinfo info;
    struct stat st;
    int file = -1, rc = mdb_env_info(l->env, &info);
    if (rc == 0) rc = mdb_env_get_fd(l->env, &file);
    if (rc != 0) return rc;
    uint64_t page_count = (uint64_t)info.me_last_pgno + 1;
    off_t end = (off_t)(page_count * page_bytes);
    if (fstat(file, &st) != 0) return errno;
    if (st.st_size > end && ftruncate(file, end) != 0) return errno; /* what a failed commit wrote */
    uint8_t *unseen = calloc(1, page_count / 8 + 1);
    rc = unseen == NULL ? ENOMEM : unseen_pages_find(l, unseen, page_count);
    for (uint64_t page = 0, run = 0; rc == 0 && page <= page_count; page++) {
        if ((unseen[page / 8] >> page % 8 & 1) != 0) {
            run++;
            continue;
        }
        if (run > 0 && fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)((page - run) * page_bytes),
                                 (off_t)(run * page_bytes)) != 0)
            break;
        run = 0;
    }
    free(unseen);
    return rc;
}

/* Repacking */

struct batch {
    MDB_txn *txn;
    MDB_dbi dbi;
    struct kv_buf rows; /* u32 size of the key, u32 size of the value, key, value; without those in overflow pages */
    uint64_t pages, filled_bytes;
};

/* Nothing is written yet, so keys and values point into the map, and their addresses tell their pages. */
static int batch_read(struct batch *b, struct checkpoint_reclaim *step, uint64_t page_bytes)
{
    MDB_cursor *cursor = NULL;
    MDB_val key = to_val(row_key_slice(&step->next)), value;
    uintptr_t last_page = 0;
    int rc = mdb_cursor_open(b->txn, b->dbi, &cursor);
    if (rc == 0) rc = mdb_cursor_get(cursor, &key, &value, key.mv_size == 0 ? MDB_FIRST : MDB_SET_RANGE);
    for (; rc == 0; rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
        uintptr_t page = (uintptr_t)key.mv_data / page_bytes;
        if (page != last_page && b->pages * page_bytes >= step->repack_bytes_max) break;
        b->pages += page != last_page;
        last_page = page;
        bool is_inline = value.mv_size == 0 || (uintptr_t)value.mv_data / page_bytes == page;
        b->filled_bytes += NODE_BYTES + key.mv_size + (is_inline ? value.mv_size : 8);
        if (!is_inline) continue;
        uint8_t sizes[8];
        le32_put(sizes, (uint32_t)key.mv_size);
        le32_put(sizes + 4, (uint32_t)value.mv_size);
        kv_buf_append(&b->rows, sizes, sizeof sizes);
        kv_buf_append_slice(&b->rows, to_slice(key));
        kv_buf_append_slice(&b->rows, to_slice(value));
    }
    row_key_set(&step->next, rc == 0 ? to_slice(key) : kv_slice(NULL, 0));
    step->table += rc != 0;
    mdb_cursor_close(cursor);
    if (rc != 0 && rc != MDB_NOTFOUND) return rc;
    return b->rows.failed ? ENOMEM : 0;
}

/* Ascending inserts in the middle of a tree leave pages half full. So three rows of five go in first, and the other
 * two then fill those pages to five sixths. */
static int batch_rewrite(const struct batch *b)
{
    enum { DELETE, SPREAD, FILL };
    int rc = 0;
    for (int pass = DELETE; pass <= FILL; pass++)
        for (size_t at = 0, i = 0; rc == 0 && at < b->rows.size; i++) {
            uint8_t *row = b->rows.data + at;
            MDB_val key = {le32_get(row), row + 8}, value = {le32_get(row + 4), row + 8 + key.mv_size};
            at += 8 + key.mv_size + value.mv_size;
            if (pass == DELETE) rc = mdb_del(b->txn, b->dbi, &key, NULL);
            else if (pass == (i % 5 % 2 == 0 ? SPREAD : FILL)) rc = mdb_put(b->txn, b->dbi, &key, &value, 0);
        }
    return rc;
}

static int repack(struct checkpoint_lmdb *l, struct checkpoint_reclaim *step, uint64_t page_bytes)
{
    if (step->table == STORE_DEDUP) step->table++; /* its runs expire whole */
    struct batch b = {.dbi = l->classes[step->table]};
    MDB_stat before, after;
    int rc = mdb_txn_begin(l->env, NULL, 0, &b.txn);
    if (rc != 0) return rc;
    rc = batch_read(&b, step, page_bytes);
    bool is_sparse = b.pages >= PAGES_MIN && b.filled_bytes * 100 < b.pages * page_bytes * SPARSE_PERCENT;
    if (rc == 0 && is_sparse) rc = mdb_stat(b.txn, b.dbi, &before);
    if (rc == 0 && is_sparse) rc = lmdb_write_result(batch_rewrite(&b));
    if (rc == 0 && is_sparse) rc = mdb_stat(b.txn, b.dbi, &after);
    kv_buf_free(&b.rows);
    if (rc == 0 && is_sparse && after.ms_leaf_pages + b.pages / PAGES_MIN <= before.ms_leaf_pages) {
        assert(after.ms_entries == before.ms_entries);
        return lmdb_transaction_commit(b.txn);
    }
    mdb_txn_abort(b.txn);
    return rc;
}

enum kv_err lmdb_reclaim(struct checkpoint *c, struct checkpoint_reclaim *step)
{
    struct checkpoint_lmdb *l = lmdb(c);
    MDB_stat of;
    assert(l->write == NULL);
    if (l->is_broken) return KV_IO;
    int rc = mdb_env_stat(l->env, &of);
    if (rc == 0) rc = holes_punch(l, of.ms_psize);
    if (rc == 0 && step->repack_bytes_max > 0 && step->table < STORE_TABLES) rc = repack(l, step, of.ms_psize);
    return lmdb_error_of(l, rc);
}

/* Blocks of the file that held no rows as the transaction began count as free: it has spilled into them, or they can be
 * reused or punched. A file system that compresses has fewer blocks than the rows have pages. */
enum kv_err lmdb_floor_check(struct checkpoint *c, uint64_t floor_bytes)
{
    enum { STAT_BLOCK_BYTES = 512 };
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL);
    uint64_t used_bytes = lmdb_pages_bytes(l, l->write);
    if (used_bytes <= l->used_bytes) return KV_OK;
    struct stat st;
    struct statvfs disk;
    int file = -1, rc = mdb_env_get_fd(l->env, &file);
    if (rc != 0) return lmdb_error_of(l, rc);
    if (fstat(file, &st) != 0 || fstatvfs(file, &disk) != 0) return lmdb_error_of(l, errno);
    uint64_t free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
    uint64_t file_bytes = (uint64_t)st.st_blocks * STAT_BLOCK_BYTES;
    if (file_bytes > l->used_bytes) free_bytes += file_bytes - l->used_bytes;
    return free_bytes < used_bytes - l->used_bytes + floor_bytes ? KV_NO_SPACE : KV_OK;
}
