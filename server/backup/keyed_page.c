#include "server/backup/keyed_page.h"

#include "server/commands/keyed_records.h"

/* Nearly all dedup records are there for resent writes, and are not saved. So a page also ends after ROWS_MAX rows, at
 * the next key: a cursor cannot begin among the rows of one. A key with KEY_ROWS_MAX is a hot one of the data, whose
 * other rows are skipped; they matter only if a caller has also used its name as an idempotency key. */
enum { ROWS_MAX = 256 << 10, KEY_ROWS_MAX = 1 << 20 };
static_assert((int)KV_KEY_BYTES_MAX < (int)STORE_KEY_BYTES_MAX, "the key behind any key fits a cursor");

static enum kv_err use_put(const struct keyed_page *p, const struct store_row *digest)
{
    struct checkpoint_cursor *cursor;
    struct store_row row;
    enum kv_err err = p->ops->seek(p->view, STORE_DEDUP, digest->key, &cursor);
    if (err != KV_OK) return err;
    size_t start = keyed_record_begin(p->records, p->kind, digest->key);
    while ((err = p->ops->next(cursor, &row)) == KV_OK && kv_slice_eq(row.key, digest->key))
        if (keyed_rows_are_of_one_use(digest->value, row.value)) backup_put_element(p->records, row.sub, row.value);
    backup_record_end(p->records, start);
    p->ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

enum kv_err keyed_page_read(const struct keyed_page *p)
{
    struct checkpoint_cursor *cursor;
    struct store_row row;
    bool is_full = false;
    enum kv_err err = p->ops->seek(p->view, STORE_DEDUP, row_key_slice(p->from), &cursor);
    if (err != KV_OK) return err;
    for (uint64_t rows = 0; (err = p->ops->next(cursor, &row)) == KV_OK && kv_slice_cmp(row.key, p->to) < 0; rows++) {
        bool is_next_key = !kv_slice_eq(row.key, row_key_slice(p->from));
        if (is_next_key) {
            row_key_set(p->from, row.key);
            p->sub->size = 0;
        }
        is_full = p->records->size >= p->bytes || (is_next_key && rows >= ROWS_MAX);
        if (!is_full && rows >= ROWS_MAX + KEY_ROWS_MAX && p->from->size <= KV_KEY_BYTES_MAX) {
            p->from->bytes[p->from->size++] = 0;
            row.sub.size = 0;
            is_full = true;
        }
        if (is_full) break;
        if (!keyed_row_is_digest(row.value) || kv_slice_cmp(row.sub, row_key_slice(p->sub)) < 0) continue;
        err = use_put(p, &row);
        if (err != KV_OK) break;
    }
    row_key_set(p->sub, is_full ? row.sub : kv_slice(NULL, 0));
    if (!is_full) p->from->size = 0;
    p->ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}
