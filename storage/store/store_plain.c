#include "storage/store/store_impl.h"

/* The memory of rows that are decoded for readers on the loop. A command keeps every row that it has read until it
 * ends, and may read gigabytes. So only as much as the row cache holds comes from the heap, and the rest is spilled to
 * a file. Without room for that, the heap has to do. */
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
    }
    kv_arena_free(&memory);
    s->plain.has_spilled = true;
    return ok;
}

bool plain_decode(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice *value,
                  enum plain_use use)
{
    if (use == PLAIN_PASSING) {
        arena_release(&s->plain.passing);
        return decode(class, key, value, use, &s->plain.passing);
    }
    bool is_full = s->plain.rows.size >= HEAP_BYTES_MIN && s->plain.rows.size >= s->o.cache_bytes_max;
    if (is_full && s->o.checkpoint->ops->spill != NULL) return decode_and_spill(s, class, key, value, use);
    return decode(class, key, value, use, &s->plain.rows);
}

void store_rows_release(struct store *s)
{
    arena_release(&s->plain.rows);
    if (s->plain.has_spilled) s->o.checkpoint->ops->spill_release(s->o.checkpoint);
    s->plain.has_spilled = false;
}

void plain_free(struct store *s)
{
    store_rows_release(s);
    kv_arena_free(&s->plain.rows);
    kv_arena_free(&s->plain.passing);
}
