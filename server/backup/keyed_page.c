#include "server/backup/keyed_page.h"

#include "server/commands/dedup.h"
#include "server/commands/keyed_records.h"

/* Nearly all dedup records are there for resent writes, and are not saved. So a page also ends after ROWS_MAX rows. */
enum { ROWS_MAX = 256 << 10, RECORD_BYTES = 64 << 10 };

static enum kv_err rows_put(const struct keyed_page *p, const struct store_row *record)
{
    uint8_t bytes[STORE_SUB_BYTES];
    struct kv_slice sub = kv_slice(bytes, sizeof bytes), value;
    enum kv_err err = KV_OK;
    backup_put_element(p->records, record->sub, record->value);
    for (uint32_t i = 0; err == KV_OK && dedup_continuation(record, i, bytes); i++) {
        err = p->ops->get(p->view, STORE_DEDUP, record->key, sub, &value);
        if (err == KV_OK) backup_put_element(p->records, sub, value);
    }
    return err == KV_NOT_FOUND ? KV_OK : err; /* they have expired */
}

enum kv_err keyed_page_read(const struct keyed_page *p)
{
    struct checkpoint_cursor *cursor;
    struct store_row row;
    bool is_full = false;
    size_t start = SIZE_MAX; /* of the open record, whose key is p->from */
    enum kv_err err = p->ops->seek_record(p->view, row_key_slice(p->from), row_key_slice(p->sub), &cursor);
    if (err != KV_OK) return err;
    for (uint64_t rows = 0; (err = p->ops->next(cursor, &row)) == KV_OK && kv_slice_cmp(row.key, p->to) < 0; rows++) {
        is_full = p->records->size >= p->bytes || rows == ROWS_MAX;
        if (is_full) break;
        if (!keyed_row_is_saved(&row) || (p->kind != KV_KEY_RANGE && row.key.size < KV_KEY_PREFIX_BYTES_MAX)) continue;
        if (start == SIZE_MAX || !kv_slice_eq(row.key, row_key_slice(p->from)) ||
            p->records->size - start >= RECORD_BYTES)
            start = keyed_record_begin(p->records, p->kind, row.key);
        row_key_set(p->from, row.key);
        err = rows_put(p, &row);
        backup_record_end(p->records, start);
        if (err != KV_OK) break;
    }
    row_key_set(p->from, is_full ? row.key : kv_slice(NULL, 0));
    row_key_set(p->sub, is_full ? row.sub : kv_slice(NULL, 0));
    p->ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}
