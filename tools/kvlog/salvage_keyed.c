#include "server/commands/dedup.h"
#include "server/commands/keyed_records.h"
#include "storage/checkpoint/lmdb_runs.h"
#include "tools/kvlog/salvage.h"

/* The dedup records that a backup saves. The state has them in runs, not in order, and among many others. So one pass
 * takes the records and notes their continuations, and a second takes those. */
enum { TABLE_BYTES = 1 << 20 }; /* a hint; the table grows */

struct collecting {
    const struct salvage *s;
    struct salvage_visit *visit;
    struct memtable *continuations;
    struct kv_buf element;
    bool is_second_pass;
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

static enum kv_err row_collect(struct collecting *c, const struct store_row *row)
{
    uint8_t sub[STORE_SUB_BYTES];
    struct store_row next = {STORE_DEDUP, .key = row->key, .sub = kv_slice(sub, sizeof sub)};
    bool is_wanted = c->is_second_pass ? memtable_has_row(c->continuations, STORE_DEDUP, row->key, row->sub)
                                       : keyed_row_is_saved(row);
    if (!is_wanted || row->value.size > STORE_DEDUP_VALUE_BYTES_MAX) return KV_OK;
    for (uint32_t i = 0; !c->is_second_pass && dedup_continuation(row, i, sub); i++)
        if (!memtable_put(c->continuations, &next)) return KV_BUSY;
    kv_buf_clear(&c->element);
    backup_put_element(&c->element, row->sub, row->value);
    if (c->element.failed) return KV_BUSY;
    return c->visit->row(c->visit->context, row->key, kv_buf_slice(&c->element)) ? KV_OK : KV_IO;
}

static enum kv_err stored_collect(void *context, const char *database, struct kv_slice key, struct kv_slice value,
                                  uint64_t page)
{
    struct collecting *c = context;
    struct store_row row;
    (void)page;
    if (!salvage_dedup_row(database, key, value, &row) || row.key.size > KV_KEY_BYTES_MAX) return KV_OK;
    bool is_replaced = memtable_range_has(c->s->newer, STORE_DEDUP, row.key) ||
                       memtable_has_row(c->s->newer, STORE_DEDUP, row.key, row.sub);
    return is_replaced ? KV_OK : row_collect(c, &row);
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
        if (!is_deleted) err = row_collect(c, &row);
    return err;
}

enum kv_err salvage_visit_keyed(const struct salvage *s, struct salvage_visit *visit)
{
    struct collecting c = {.s = s, .visit = visit, .continuations = memtable_create(TABLE_BYTES)};
    enum kv_err err = c.continuations == NULL ? KV_BUSY : all_collect(&c);
    c.is_second_pass = true;
    if (err == KV_OK && !memtable_is_empty(c.continuations)) err = all_collect(&c);
    kv_buf_free(&c.element);
    memtable_destroy(c.continuations);
    return err;
}
