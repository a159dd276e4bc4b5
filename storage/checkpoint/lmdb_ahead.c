#include "storage/checkpoint/lmdb_ahead.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/base/endian.h"

/* The map has the kernel's read-ahead turned off, which suits point reads. A reader that knows its keys finds their
 * leaves in the inner pages instead, and asks for all of them at once. Pages are laid out as lmdb_walk.c describes. */
enum {
    MAIN_DBI = 1, /* lists the databases; mdb_dbi_open() may not run on two threads at once */
    PAGE_HEADER = 16,
    NODE_HEADER = 8,
    DB_BYTES = 48,
    DEPTH_MAX = 32,
    PAGE_BRANCH = 0x01,
    GAP_PAGES_MAX = 4,         /* reading so many in vain is cheaper than another request */
    RUN_BYTES_MAX = 128 << 10, /* the kernel may cut a longer request short */
};

struct search {
    int fd;
    uint32_t page_bytes;
    uint8_t *pages;               /* one for each level */
    struct checkpoint_ahead left; /* what has no leaf yet */
    uint64_t *leaves;
    size_t leaf_count;
};

static bool is_done(const struct search *s)
{
    return s->left.key_count == 0 && s->left.pages_after == 0;
}

static bool child_read(const struct search *s, const uint8_t *page, uint32_t i, uint64_t *number, struct kv_slice *key)
{
    size_t at = le16_get(page + PAGE_HEADER + 2 * i);
    if (at + NODE_HEADER > s->page_bytes) return false;
    *number = le32_get(page + at) | (uint64_t)le16_get(page + at + 4) << 32;
    *key = kv_slice(page + at + NODE_HEADER, le16_get(page + at + 6));
    return at + NODE_HEADER + key->size <= s->page_bytes;
}

/* Whether the next key lies before `end`, which is unbounded if empty. */
static bool has_key_before(const struct search *s, struct kv_slice end)
{
    return s->left.key_count > 0 && (end.size == 0 || kv_slice_cmp(*s->left.keys, end) < 0);
}

static void leaf_add(struct search *s, uint64_t number, struct kv_slice end)
{
    s->leaves[s->leaf_count++] = number;
    if (s->left.key_count == 0) s->left.pages_after--;
    for (; has_key_before(s, end); s->left.key_count--) s->left.keys++;
}

/* Adds the wanted leaves beneath a page, whose keys lie before `end`. A leaf has height 1. */
static bool descend(struct search *s, uint64_t number, uint32_t height, struct kv_slice end)
{
    if (height == 1) {
        leaf_add(s, number, end);
        return true;
    }
    uint8_t *page = s->pages + (size_t)(height - 2) * s->page_bytes;
    if (pread(s->fd, page, s->page_bytes, (off_t)(number * s->page_bytes)) != (ssize_t)s->page_bytes) return false;
    uint32_t lower = le16_get(page + 12);
    if ((le16_get(page + 10) & PAGE_BRANCH) == 0 || lower <= PAGE_HEADER || lower > s->page_bytes) return false;
    uint64_t child, next = 0;
    struct kv_slice child_end;
    if (!child_read(s, page, 0, &child, &child_end)) return false;
    for (uint32_t i = 1, count = (lower - PAGE_HEADER) / 2; i <= count && !is_done(s); i++, child = next) {
        if (i == count) child_end = end;
        else if (!child_read(s, page, i, &next, &child_end)) return false;
        bool is_wanted = s->left.key_count == 0 || has_key_before(s, child_end);
        if (is_wanted && !descend(s, child, height - 1, child_end)) return false;
    }
    return true;
}

static int number_cmp(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static void leaves_request(struct search *s)
{
    qsort(s->leaves, s->leaf_count, sizeof *s->leaves, number_cmp);
    for (size_t i = 0; i < s->leaf_count;) {
        uint64_t first = s->leaves[i++], last = first;
        while (i < s->leaf_count && s->leaves[i] - last <= GAP_PAGES_MAX + 1 &&
               (s->leaves[i] - first) * s->page_bytes < RUN_BYTES_MAX)
            last = s->leaves[i++];
        (void)posix_fadvise(s->fd, (off_t)(first * s->page_bytes), (off_t)((last - first + 1) * s->page_bytes),
                            POSIX_FADV_WILLNEED);
    }
}

void lmdb_ahead_value(struct kv_slice value)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), skew = (uintptr_t)value.data % page;
    if (value.size <= page / 2) return;
    for (size_t at = 0, size = skew + value.size; at < size; at += RUN_BYTES_MAX)
        (void)madvise((void *)((uintptr_t)value.data - skew + at),
                      size - at < RUN_BYTES_MAX ? size - at : RUN_BYTES_MAX, MADV_WILLNEED);
}

void lmdb_ahead(MDB_txn *txn, const char *database, const struct checkpoint_ahead *rows)
{
    struct search s = {.left = *rows};
    MDB_val name = {strlen(database), (void *)(uintptr_t)database}, db;
    MDB_stat of;
    if (is_done(&s) || mdb_env_get_fd(mdb_txn_env(txn), &s.fd) != 0 || mdb_stat(txn, MAIN_DBI, &of) != 0 ||
        mdb_get(txn, MAIN_DBI, &name, &db) != 0 || db.mv_size != DB_BYTES)
        return;
    uint32_t depth = le16_get((const uint8_t *)db.mv_data + 6);
    if (depth < 2 || depth > DEPTH_MAX) return;
    s.page_bytes = of.ms_psize;
    s.pages = malloc((size_t)(depth - 1) * s.page_bytes);
    s.leaves = malloc(((size_t)rows->key_count + rows->pages_after) * sizeof *s.leaves);
    if (s.pages != NULL && s.leaves != NULL) {
        (void)descend(&s, le64_get((const uint8_t *)db.mv_data + 40), depth, kv_slice(NULL, 0));
        leaves_request(&s);
    }
    free(s.leaves);
    free(s.pages);
}

/* A cursor learns where a value's overflow pages lie without reading them. Adjacent ones share a request. */
void lmdb_ahead_range(MDB_txn *txn, MDB_dbi dbi, const char *database, struct kv_range range)
{
    enum { LEAVES = 32 };
    MDB_cursor *cursor;
    MDB_val key = {range.from.size, (void *)(uintptr_t)range.from.data}, value;
    struct kv_slice run = {0};
    uintptr_t leaf = 0;
    uint32_t leaves = 0;
    if (mdb_cursor_open(txn, dbi, &cursor) != 0) return;
    for (MDB_cursor_op op = MDB_SET_RANGE; mdb_cursor_get(cursor, &key, &value, op) == 0; op = MDB_NEXT) {
        struct kv_slice at = kv_slice(key.mv_data, key.mv_size);
        if (!kv_range_has(range, at)) break;
        uintptr_t page = (uintptr_t)at.data / CHECKPOINT_PAGE_BYTES, start = (uintptr_t)value.mv_data;
        if (page != leaf && leaves++ % (LEAVES / 2) == 2) /* most ranges end within two leaves */
            lmdb_ahead(txn, database, &(struct checkpoint_ahead){.keys = &at, .key_count = 1, .pages_after = LEAVES});
        leaf = page;
        if (start / CHECKPOINT_PAGE_BYTES == leaf) continue;
        if (start - ((uintptr_t)run.data + run.size) > CHECKPOINT_PAGE_BYTES + PAGE_HEADER) {
            lmdb_ahead_value(run);
            run.data = value.mv_data;
        }
        run.size = start + value.mv_size - (uintptr_t)run.data;
    }
    lmdb_ahead_value(run);
    mdb_cursor_close(cursor);
}

bool lmdb_ahead_file(MDB_txn *txn, uint64_t offset, uint64_t bytes, uint64_t file_bytes_max)
{
    struct stat file;
    uint8_t last;
    int fd;
    if (mdb_env_get_fd(mdb_txn_env(txn), &fd) != 0 || fstat(fd, &file) != 0) return false;
    uint64_t size = (uint64_t)file.st_size, end = offset + bytes < size ? offset + bytes : size;
    if (size > file_bytes_max || offset >= end) return false;
    for (uint64_t at = offset; at < end; at += RUN_BYTES_MAX)
        (void)posix_fadvise(fd, (off_t)at, (off_t)(end - at < RUN_BYTES_MAX ? end - at : RUN_BYTES_MAX),
                            POSIX_FADV_WILLNEED);
    return pread(fd, &last, 1, (off_t)(end - 1)) == 1 && end < size;
}
