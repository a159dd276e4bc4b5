#include "server/commands/keyed_records.h"
#include "storage/checkpoint/lmdb_runs.h"
#include "tools/kvlog/salvage.h"

/* The dedup records of callers' idempotency keys. The state has them in runs, not in order, and among many others. So
 * one pass finds the keys that have a digest, and a second collects the rows of those keys in memory. */
enum { TABLE_BYTES = 1 << 20 }; /* a hint; the table grows */

struct collecting {
    const struct salvage *s;
    struct memtable *rows; /* STORE_DATA: the keys; STORE_DEDUP: their rows */
    bool has_keys;
};

bool salvage_dedup_row(const char *database, struct kv_slice key, struct kv_slice value, struct store_row *out)
{
    uint32_t run; /* a later one, which counts, comes later */
    if (row_class_named(database) != STORE_DEDUP || value.size < STORE_SUB_BYTES) return false;
    *out = (struct store_row){.class = STORE_DEDUP,
                              .key = lmdb_runs_key(key, &run),
                              .sub = kv_slice(value.data, STORE_SUB_BYTES),
                              .value = kv_slice(value.data + STORE_SUB_BYTES, value.size - STORE_SUB_BYTES)};
    return true;
}

static bool row_collect(struct collecting *c, const struct store_row *row)
{
    if (c->has_keys)
        return !memtable_has_row(c->rows, STORE_DATA, row->key, kv_slice(NULL, 0)) || memtable_put(c->rows, row);
    return !keyed_row_is_digest(row->value) || memtable_put(c->rows, &(struct store_row){STORE_DATA, .key = row->key});
}

static enum kv_err stored_collect(void *context, const char *database, struct kv_slice key, struct kv_slice value,
                                  uint64_t page)
{
    struct collecting *c = context;
    struct store_row row;
    (void)page;
    if (!salvage_dedup_row(database, key, value, &row) || row.key.size > KV_KEY_BYTES_MAX) return KV_OK;
    return memtable_range_has(c->s->newer, STORE_DEDUP, row.key) || row_collect(c, &row) ? KV_OK : KV_BUSY;
}

static bool is_dedup(const char *database)
{
    return row_class_named(database) == STORE_DEDUP;
}

static enum kv_err all_collect(struct collecting *c)
{
    struct memtable_cursor at;
    struct store_row row;
    bool is_deleted;
    enum kv_err err =
        salvage_walk(c->s, &(struct lmdb_walk){.context = c, .row = stored_collect, .is_wanted = is_dedup});
    if (err == KV_OK && !memtable_seek(c->s->newer, STORE_DEDUP, kv_slice(NULL, 0), &at)) err = KV_BUSY;
    while (err == KV_OK && memtable_next(&at, &row, &is_deleted))
        if (!is_deleted && !row_collect(c, &row)) err = KV_BUSY;
    return err;
}

static enum kv_err use_visit(struct memtable *rows, const struct store_row *digest, struct kv_buf *elements,
                             struct salvage_visit *visit)
{
    struct memtable_cursor at;
    struct store_row row;
    bool is_deleted;
    if (!memtable_seek(rows, STORE_DEDUP, digest->key, &at)) return KV_BUSY;
    kv_buf_clear(elements);
    while (memtable_next(&at, &row, &is_deleted) && kv_slice_eq(row.key, digest->key))
        if (row.value.size <= STORE_DEDUP_VALUE_BYTES_MAX && keyed_rows_are_of_one_use(digest->value, row.value))
            backup_put_element(elements, row.sub, row.value);
    if (elements->failed) return KV_BUSY;
    return visit->row(visit->context, digest->key, kv_buf_slice(elements)) ? KV_OK : KV_IO;
}

enum kv_err salvage_visit_keyed(const struct salvage *s, struct salvage_visit *visit)
{
    struct collecting c = {.s = s, .rows = memtable_create(TABLE_BYTES)};
    struct kv_buf elements = {0};
    struct memtable_cursor at;
    struct store_row row;
    bool is_deleted;
    enum kv_err err = c.rows == NULL ? KV_BUSY : all_collect(&c);
    c.has_keys = true;
    if (err == KV_OK && !memtable_is_empty(c.rows)) err = all_collect(&c);
    if (err == KV_OK && !memtable_seek(c.rows, STORE_DEDUP, kv_slice(NULL, 0), &at)) err = KV_BUSY;
    while (err == KV_OK && memtable_next(&at, &row, &is_deleted))
        if (keyed_row_is_digest(row.value)) err = use_visit(c.rows, &row, &elements, visit);
    kv_buf_free(&elements);
    memtable_destroy(c.rows);
    return err;
}
