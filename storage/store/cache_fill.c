#include "storage/store/store_impl.h"

/* Rows move into room that the cache has never used, before anybody asks for them. Both ways run on the loop in short
 * steps, and offer only rows of the current checkpoint that no memtable hides. */
enum { STEP_ROWS = 8192, STEP_BYTES = 2 << 20, STEP_SHARE = 32 };
enum {
    ROWS_PER_MISS = 16,
    START_SHARE = 64, /* of the rows must have been missed */
    TICK_ROWS = 2048,
    BATCH_ROWS = 16,
};

static bool has_unused_room(const struct store *s)
{
    return s->cache != NULL && row_cache_bytes_used(s->cache) <= row_cache_bytes(s->cache) / 8 * 7;
}

static size_t step_bytes_max(const struct store *s)
{
    size_t bytes = row_cache_bytes(s->cache) / STEP_SHARE;
    return bytes < STEP_BYTES ? bytes : STEP_BYTES;
}

/* After a burst of writes, the keys of the last checkpoint. They are the checkpoint's rows still: the next one takes
 * the spare table away, and an install begins with one. */
static void preload_written(struct store *s)
{
    if (s->spare == NULL || s->spare_row == NULL || !s->budget.is_idle) return;
    if (memtable_bytes(s->spare) < s->o.cache_bytes_max / STEP_SHARE) return; /* few rows are soon read again */
    if (s->cache == NULL || row_cache_bytes_used(s->cache) > row_cache_bytes(s->cache) / 4 * 3) return;
    size_t bytes = 0, bytes_max = step_bytes_max(s);
    struct store_row row;
    bool deleted;
    for (uint32_t i = 0; i < STEP_ROWS && bytes < bytes_max && memtable_older(&s->spare_row, &row, &deleted); i++)
        if (!deleted && cache_offer(s, &row, true)) bytes += row.key.size + row.value.size;
}

/* Returns the bytes that it has read. */
static size_t batch_offer(struct store *s, struct store_row *rows, uint32_t count)
{
    size_t bytes = 0;
    for (struct store_row *r = rows; r < rows + count; r++) {
        bytes += r->key.size;
        if (r->value.size > ROW_CACHE_VALUE_BYTES_MAX ||
            stored_row_plain_bytes(r->class, r->value, r->value.size) > ROW_CACHE_VALUE_BYTES_MAX ||
            !plain_decode(s, r->class, r->key, &r->value, PLAIN_PASSING))
            continue;
        bytes += r->value.size;
        (void)cache_offer(s, r, true);
    }
    plain_pass(s);
    cold_note_read(s, bytes, count);
    return bytes;
}

/* The pass ends at an error, which is left to the read that needs the row. */
static void pass_step(struct store *s, uint64_t rows_max)
{
    const struct checkpoint_ops *ops = s->o.checkpoint->ops;
    struct cache_fill *f = &s->fill;
    struct checkpoint_cursor *cursor = NULL;
    struct store_row rows[BATCH_ROWS], next;
    enum kv_err err = ops->seek(s->view, STORE_DATA, row_key_slice(&f->next), &cursor);
    if (err == KV_OK) err = ops->next(cursor, &next);
    for (size_t done = 0, bytes = 0;
         err == KV_OK && done < rows_max && bytes < step_bytes_max(s) && !s->cold.is_cold;) {
        uint32_t count = 0;
        for (; err == KV_OK && count < BATCH_ROWS; err = ops->next(cursor, &next)) {
            (void)store_hint(s, STORE_DATA, next.key, next.sub);
            rows[count++] = next;
        }
        bytes += batch_offer(s, rows, count);
        done += count;
    }
    f->is_running = err == KV_OK && has_unused_room(s);
    f->misses = 0;
    if (f->is_running) row_key_set(&f->next, next.key);
    if (cursor != NULL) ops->close(cursor);
}

/* Where reads often miss although the whole state would fit, one pass takes all keys in order. Misses set its pace, so
 * it is quickest where it gains most. */
void cache_fill_step(struct store *s, bool is_tick)
{
    struct cache_fill *f = &s->fill;
    if (is_tick) preload_written(s);
    if (s->view == NULL || s->poisoned || s->cold.is_cold || !has_unused_room(s)) return;
    if (!f->is_running) {
        if (!is_tick || f->misses < BATCH_ROWS || cache_state_bytes(s) > row_cache_bytes(s->cache)) return;
        if (f->misses < s->o.checkpoint->ops->rows(s->view, STORE_DATA) / START_SHARE) return;
        f->is_running = true;
        f->next.size = 0;
        f->misses = 0;
    }
    uint64_t rows = f->misses * ROWS_PER_MISS + (is_tick ? TICK_ROWS : 0);
    if (rows >= BATCH_ROWS * ROWS_PER_MISS) pass_step(s, rows < STEP_ROWS ? rows : STEP_ROWS);
}
