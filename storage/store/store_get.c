#include "storage/store/store_impl.h"

/* Point reads, and the row cache in front of them.
 * (1) The cache holds rows as of now, so it is asked first. Checkpoints, compactions, splits and merges change no row,
 *     and do not concern it.
 * (2) Whatever changes a row tells it: store_apply(), store_wipe(), and an install.
 * (3) Rows of the checkpoint fill it when they are read. Other rows take only unused room (cache_fill.c).
 * (4) It evicts only in store_flush() and store_upkeep(), so one command may hold any number of its rows. */
enum { PEEKED_BYTES_MAX = 4096 }; /* a copy of a longer plain row, such as a piece of a string, would save nothing */
enum { PREFETCH_STATE_BYTES_MIN = 4 << 20 };

/* Records have their filter, locks are short-lived, and feed events are read in order. */
static bool is_cached(const struct store *s, enum store_class class)
{
    return s->cache != NULL && (class == STORE_DATA || class == STORE_ELEMENTS || class == STORE_AP);
}

void cache_applying(struct store *s, const struct store_op *op)
{
    const struct store_row *row = &op->row;
    if (!is_cached(s, row->class)) return;
    if (op->kind == STORE_DELETE_RANGE) row_cache_forget(s->cache, row->class, op->range);
    else
        row_cache_write(s->cache, memtable_hash(row->class, row->key, row->sub), row->class, row->key,
                        op->kind == STORE_PUT ? &row->value : NULL);
}

void cache_forget(struct store *s, struct kv_range range)
{
    s->fill.written = NULL;
    for (int k = 0; k < STORE_REPLICATED_CLASSES && s->cache != NULL; k++)
        row_cache_forget(s->cache, (enum store_class)k, range);
}

/* ---- decoded rows ---- */

/* The memory of rows that are decoded for readers on the loop. A command keeps every row that it has read until it
 * ends, and may read gigabytes. So only as much as the row cache holds comes from the heap, and the rest is spilled to
 * a file. Without room for that, the heap has to do, and store_rows_overflow() says so. */
enum { KEPT_BYTES = 64 << 10, HEAP_BYTES_MIN = 1 << 20 };

static void arena_release(struct kv_arena *a)
{
    if (a->size > KEPT_BYTES) kv_arena_free(a);
    else if (a->used > 0) kv_arena_reset(a);
}

static bool decode(enum store_class class, struct kv_slice key, struct kv_slice *value, enum plain_use use,
                   struct kv_arena *memory)
{
    return use == PLAIN_HEADER ? stored_row_decode_header(key, value, memory)
                               : stored_row_decode(class, key, value, memory);
}

static bool decode_and_spill(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice *value,
                             enum plain_use use)
{
    struct checkpoint *c = s->o.checkpoint;
    struct kv_arena memory = {0};
    bool ok = decode(class, key, value, use, &memory);
    if (ok && memory.used > 0 && !c->ops->spill(c, value)) {
        *value = kv_arena_copy(&s->plain.rows, *value);
        ok = value->data != NULL;
        s->plain.has_overflowed = true;
    }
    kv_arena_free(&memory);
    s->plain.has_spilled = true;
    return ok;
}

bool plain_decode(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice *value,
                  enum plain_use use)
{
    if (use == PLAIN_PASSING) return decode(class, key, value, use, &s->plain.passing);
    if (use == PLAIN_PEEKED) return decode(class, key, value, use, &s->plain.peeked);
    bool is_full = s->plain.rows.size >= HEAP_BYTES_MIN && s->plain.rows.size >= s->o.cache_bytes_max;
    if (is_full && s->o.checkpoint->ops->spill != NULL) return decode_and_spill(s, class, key, value, use);
    return decode(class, key, value, use, &s->plain.rows);
}

void plain_pass(struct store *s)
{
    arena_release(&s->plain.passing);
}

void store_rows_release(struct store *s)
{
    plain_pass(s);
    arena_release(&s->plain.peeked);
    arena_release(&s->plain.rows);
    if (s->plain.has_spilled) s->o.checkpoint->ops->spill_release(s->o.checkpoint);
    s->plain.has_spilled = s->plain.has_overflowed = false;
}

bool store_rows_overflow(const struct store *s)
{
    return s->plain.has_overflowed;
}

void plain_free(struct store *s)
{
    store_rows_release(s);
    kv_arena_free(&s->plain.rows);
    kv_arena_free(&s->plain.passing);
    kv_arena_free(&s->plain.peeked);
}

/* ---- reading ---- */

enum memtable_found store_tables_get(const struct store *s, enum store_class class, struct kv_slice key,
                                     struct kv_slice sub, struct kv_slice *value)
{
    if (class == STORE_DEDUP && sessions_get(s, key, sub, value)) return MEMTABLE_VALUE;
    if (class == STORE_DEDUP && seen_never(&s->records, memtable_hash(class, key, sub))) return MEMTABLE_DELETED;
    enum memtable_found found = memtable_get(s->active, class, key, sub, value);
    return found != MEMTABLE_NOTHING || s->frozen == NULL ? found : memtable_get(s->frozen, class, key, sub, value);
}

enum kv_err store_peek(struct store *s, struct store_row *row)
{
    enum memtable_found found = MEMTABLE_NOTHING;
    if (is_cached(s, row->class)) {
        uint32_t hash = memtable_hash(row->class, row->key, row->sub);
        found = row_cache_get(s->cache, hash, row->class, row->key, &row->value);
    }
    if (found == MEMTABLE_NOTHING) found = store_tables_get(s, row->class, row->key, row->sub, &row->value);
    if (found == MEMTABLE_NOTHING) return KV_BUSY;
    return found == MEMTABLE_VALUE ? KV_OK : KV_NOT_FOUND;
}

enum kv_err store_checkpoint_get(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice sub,
                                 struct kv_slice *value)
{
    if (s->view == NULL) return KV_IO; /* poisoned */
    enum kv_err err = s->o.checkpoint->ops->get(s->view, class, key, sub, value);
    if (err == KV_CORRUPT || err == KV_IO) store_poison(s, err); /* not this row alone: none of it can be trusted */
    cold_note_read(s, err == KV_OK ? value->size : 0, COLD_SEARCH_STEPS);
    return err;
}

/* Sets *plain_bytes only for a row of the checkpoint. */
static enum kv_err get(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice sub,
                       enum plain_use use, struct kv_slice *value, size_t *plain_bytes)
{
    bool caches = is_cached(s, class);
    uint32_t hash = caches ? memtable_hash(class, key, sub) : 0;
    enum memtable_found found = caches ? row_cache_get(s->cache, hash, class, key, value) : MEMTABLE_NOTHING;
    s->stats.cache_hits += found != MEMTABLE_NOTHING;
    if (found == MEMTABLE_NOTHING) found = store_tables_get(s, class, key, sub, value);
    if (found != MEMTABLE_NOTHING) return found == MEMTABLE_VALUE ? KV_OK : KV_NOT_FOUND;
    enum kv_err err = store_checkpoint_get(s, class, key, sub, value);
    s->stats.cache_misses += caches;
    if (caches && err == KV_NOT_FOUND) row_cache_add(s->cache, hash, class, key, NULL);
    if (err != KV_OK) return err;
    struct kv_slice stored = *value;
    if (!plain_decode(s, class, key, value, use)) return KV_NO_MEMORY;
    *plain_bytes = use == PLAIN_HEADER ? stored_row_plain_bytes(class, stored, stored.size) : value->size;
    if (!caches || *plain_bytes != value->size) return KV_OK;
    if (use == PLAIN_PEEKED && value->data == stored.data && value->size > PEEKED_BYTES_MAX) return KV_OK;
    s->fill.misses += class == STORE_DATA && value->size <= ROW_CACHE_VALUE_BYTES_MAX;
    s->read_stored_bytes += key.size + stored.size;
    s->read_plain_bytes += key.size + value->size;
    row_cache_add(s->cache, hash, class, key, value);
    return KV_OK;
}

enum kv_err store_get(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice sub,
                      struct kv_slice *value)
{
    enum kv_err err = get(s, class, key, sub, PLAIN_WHOLE, value, &(size_t){0});
    if (err == KV_NO_MEMORY) store_poison(s, err);
    return err;
}

enum kv_err store_read(struct store *s, struct store_row *row)
{
    return get(s, row->class, row->key, row->sub, PLAIN_WHOLE, &row->value, &(size_t){0});
}

enum kv_err store_get_header(struct store *s, struct kv_slice key, struct kv_slice *value, size_t *value_bytes)
{
    *value_bytes = 0;
    enum kv_err err = get(s, STORE_DATA, key, kv_slice(NULL, 0), PLAIN_HEADER, value, value_bytes);
    if (err == KV_OK && *value_bytes == 0) *value_bytes = value->size;
    return err;
}

enum kv_err store_get_passing(struct store *s, struct store_row *row)
{
    arena_release(&s->plain.peeked);
    return get(s, row->class, row->key, row->sub, PLAIN_PEEKED, &row->value, &(size_t){0});
}

bool cache_offer(struct store *s, const struct store_row *row, bool exists)
{
    struct store_row known = *row;
    if (!is_cached(s, row->class) || store_peek(s, &known) != KV_BUSY) return false;
    row_cache_add(s->cache, memtable_hash(row->class, row->key, row->sub), row->class, row->key,
                  exists ? &row->value : NULL);
    return true;
}

bool store_may_have(const struct store *s, enum store_class class)
{
    return (s->classes_stored >> class & 1) != 0 || memtable_rows(s->active, class) > 0 ||
           (s->frozen != NULL && memtable_rows(s->frozen, class) > 0);
}

bool store_may_have_elements(struct store *s, struct kv_slice key)
{
    if (!store_may_have(s, STORE_ELEMENTS)) return false;
    s->heads.is_wanted = true;
    return !seen_never(&s->heads, memtable_hash(STORE_DATA, key, kv_slice(NULL, 0)));
}

/* ---- prefetching ---- */

uint32_t store_hint(const struct store *s, enum store_class class, struct kv_slice key, struct kv_slice sub)
{
    uint32_t hash = memtable_hint(s->active, class, key, sub);
    if (is_cached(s, class)) row_cache_hint(s->cache, hash);
    if (class == STORE_DEDUP) seen_hint(&s->records, hash);
    else if (s->heads.is_wanted) seen_hint(&s->heads, hash);
    return hash;
}

void store_hint_row(const struct store *s, uint32_t hint)
{
    if (s->cache != NULL) (void)row_cache_hint_row(s->cache, hint);
    memtable_hint_row(s->active, hint);
}

void store_hint_next(const struct store *s, uint32_t hint)
{
    memtable_hint_next(s->active, hint);
}

/* Of the searches whose hints are given, keeps those for which the table has no row. Returns how many. */
static uint32_t table_sift(const struct memtable *t, struct kv_slice *keys, uint32_t *hints, uint32_t count)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) memtable_hint_row(t, hints[i]);
    for (uint32_t i = 0; i < count; i++) memtable_hint_next(t, hints[i]);
    for (uint32_t i = 0; i < count; i++) {
        keys[kept] = keys[i];
        hints[kept] = hints[i];
        kept += !memtable_may_have(t, hints[i]);
    }
    return kept;
}

/* Follows get() through the layers, with all keys at each step. */
static void reads_hint(const struct store *s, const struct kv_slice *all, uint32_t all_count)
{
    const struct checkpoint_ops *ops = s->o.checkpoint->ops;
    struct kv_slice keys[CHECKPOINT_PREFETCH_KEYS_MAX];
    uint32_t hints[CHECKPOINT_PREFETCH_KEYS_MAX], count = 0;
    for (uint32_t i = 0; i < all_count; i++) hints[i] = store_hint(s, STORE_DATA, all[i], kv_slice(NULL, 0));
    for (uint32_t i = 0; i < all_count; i++) {
        if (s->cache != NULL && row_cache_hint_row(s->cache, hints[i])) continue;
        if (s->frozen != NULL) memtable_hint_chain(s->frozen, hints[i]);
        keys[count] = all[i];
        hints[count++] = hints[i];
    }
    count = table_sift(s->active, keys, hints, count);
    if (s->frozen != NULL) count = table_sift(s->frozen, keys, hints, count);
    /* A cold store must not wait for the disk here, and a small one is in the processor's cache. */
    bool gains = count > 1 && !s->cold.is_cold && s->budget.state_bytes >= PREFETCH_STATE_BYTES_MIN;
    if (gains && s->view != NULL && ops->prefetch != NULL) ops->prefetch(s->view, keys, count);
}

void store_hint_reads(const struct store *s, const struct kv_slice *keys, uint32_t count)
{
    enum { BATCH = CHECKPOINT_PREFETCH_KEYS_MAX };
    for (uint32_t at = 0; at < count; at += BATCH) reads_hint(s, keys + at, count - at < BATCH ? count - at : BATCH);
}
