#include <stdlib.h>

#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"
#include "tools/kvlog/salvage.h"

/* Which keys of a store are damaged, so that another survivor may stand in for exactly those.
 *
 * A *hole* is a range of stored rows that cannot be read. That of a rotten row reaches to its neighbours, because its
 * key may be what has rotted. The log then has the last word on a key, in `verdicts`:
 *
 *   deleted   an entry has written it without depending on a hole
 *   DOUBTED   an entry has derived it from a hole, or it is a collection with elements in one
 *   REPLACED  it is doubted, and another store has that key */
enum verdict { DOUBTED, REPLACED };

static struct kv_range *ranges_of(const struct kv_buf *list, size_t *count)
{
    *count = list->size / sizeof(struct kv_range);
    return (void *)list->data;
}

static void hole_add(struct salvage *s, enum store_class class, struct kv_slice from, struct kv_slice to)
{
    struct salvage_holes *h = &s->holes;
    struct kv_buf *list = class == STORE_DATA ? &h->data : &h->elements;
    struct kv_range own = {kv_arena_copy(&h->memory, from), kv_arena_copy(&h->memory, to)};
    kv_buf_append(list, &own, sizeof own);
    s->out_of_memory |= list->failed || own.from.size != from.size || own.to.size != to.size;
}

/* The first key behind `key`. */
static struct kv_slice key_behind(struct kv_slice key, uint8_t out[STORE_KEY_BYTES_MAX + 1])
{
    assert(key.size <= STORE_KEY_BYTES_MAX);
    if (key.size > 0) memcpy(out, key.data, key.size);
    out[key.size] = 0;
    return kv_slice(out, key.size + 1);
}

static const struct salvage_group *group_holding(const struct salvage *s, struct kv_slice key)
{
    for (size_t i = 0; i < s->group_count; i++)
        if (salvage_holds(s->groups[i], key)) return s->groups[i];
    return NULL;
}

static bool is_derived(const struct salvage *s, struct kv_slice element)
{
    const struct salvage_group *g = group_holding(s, element);
    size_t skipped = g == NULL ? SIZE_MAX : element_prefix_size(g->rule.kind);
    return element.size >= skipped && element_is_derived(kv_slice(element.data + skipped, element.size - skipped));
}

void salvage_holes_see_row(struct salvage *s, enum store_class class, struct kv_slice key, struct kv_slice value)
{
    struct salvage_holes *h = &s->holes;
    uint8_t next[STORE_KEY_BYTES_MAX + 1];
    if (h->verdicts == NULL || (class != STORE_DATA && class != STORE_ELEMENTS)) return;
    bool fits = key.size <= STORE_KEY_BYTES_MAX, is_intact = fits && row_is_intact(class, key, value);
    if (class == STORE_ELEMENTS) {
        if (fits && !is_intact && !is_derived(s, key)) hole_add(s, class, key, key_behind(key, next));
        return;
    }
    if (is_intact && h->is_open) hole_add(s, class, key_behind(row_key_slice(&h->last_intact), next), key);
    if (is_intact) row_key_set(&h->last_intact, key);
    h->is_open = !is_intact;
}

void salvage_holes_see_damage(void *context, const struct lmdb_damage *d)
{
    struct salvage *s = context;
    uint8_t next[STORE_KEY_BYTES_MAX + 1];
    enum store_class class = row_class_named(d->database);
    if (s->holes.verdicts == NULL || (class != STORE_DATA && class != STORE_ELEMENTS)) return;
    struct kv_range range = d->has_range ? (struct kv_range){d->from, d->to} : (struct kv_range){0};
    bool is_one_key = range.to.size > 0 && range.to.size <= STORE_KEY_BYTES_MAX && kv_slice_eq(range.from, range.to);
    hole_add(s, class, range.from, is_one_key ? key_behind(range.to, next) : range.to);
}

static int range_cmp(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct kv_range *)a)->from, ((const struct kv_range *)b)->from);
}

static bool ends_after(struct kv_range range, struct kv_slice key)
{
    return range.to.size == 0 || kv_slice_cmp(range.to, key) > 0;
}

/* Leaves them in order and disjoint. */
static void ranges_merge(struct kv_buf *list)
{
    size_t count, kept = 0;
    struct kv_range *r = ranges_of(list, &count);
    if (count > 1) qsort(r, count, sizeof *r, range_cmp);
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || !ends_after(r[kept - 1], r[i].from)) r[kept++] = r[i];
        else if (r[kept - 1].to.size > 0 && ends_after(r[i], r[kept - 1].to)) r[kept - 1].to = r[i].to;
    }
    list->size = kept * sizeof *r;
}

void salvage_holes_sort(struct salvage *s)
{
    struct salvage_holes *h = &s->holes;
    uint8_t next[STORE_KEY_BYTES_MAX + 1];
    if (h->is_open) hole_add(s, STORE_DATA, key_behind(row_key_slice(&h->last_intact), next), kv_slice(NULL, 0));
    ranges_merge(&h->data);
    ranges_merge(&h->elements);
}

/* The first hole that ends after the key, or NULL. */
static const struct kv_range *hole_from(const struct kv_buf *list, struct kv_slice key)
{
    size_t count, low = 0;
    const struct kv_range *r = ranges_of(list, &count);
    for (size_t high = count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (ends_after(r[middle], key)) high = middle;
        else low = middle + 1;
    }
    return low < count ? &r[low] : NULL;
}

static bool has_hole_in(const struct kv_buf *list, struct kv_range range)
{
    const struct kv_range *hole = hole_from(list, range.from);
    return hole != NULL && ends_after(range, hole->from);
}

bool salvage_has_holes(const struct salvage *s, const struct salvage_group *g)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    return has_hole_in(&s->holes.data, range) || has_hole_in(&s->holes.elements, range);
}

static bool is_at_least(const struct salvage *s, struct kv_slice key, enum verdict least)
{
    struct kv_slice verdict;
    if (s->holes.data.size == 0 && s->holes.elements.size == 0) return false;
    switch (memtable_get(s->holes.verdicts, STORE_DATA, key, kv_slice(NULL, 0), &verdict)) {
    case MEMTABLE_DELETED: return false;
    case MEMTABLE_VALUE: return verdict.data[0] >= least;
    case MEMTABLE_NOTHING: break;
    }
    const struct kv_range *hole = hole_from(&s->holes.data, key);
    return hole != NULL && kv_range_has(*hole, key);
}

bool salvage_is_doubted(const struct salvage *s, struct kv_slice key)
{
    return is_at_least(s, key, DOUBTED);
}

bool salvage_is_damaged(const struct salvage *s, struct kv_slice key)
{
    return is_at_least(s, key, REPLACED);
}

static bool verdict_put(struct salvage *s, struct kv_slice key, enum verdict verdict)
{
    return memtable_put(s->holes.verdicts, &(struct store_row){STORE_DATA, .key = key,
                                                               .value = kv_slice(&(uint8_t){(uint8_t)verdict}, 1)});
}

bool salvage_holes_see_change(struct salvage *s, const struct store_op *op, bool is_doubted)
{
    if ((s->holes.data.size == 0 && s->holes.elements.size == 0) || op->row.class != STORE_DATA) return true;
    if (op->kind == STORE_DELETE_RANGE) return memtable_delete_range(s->holes.verdicts, STORE_DATA, op->range);
    return is_doubted ? verdict_put(s, op->row.key, DOUBTED) : memtable_delete(s->holes.verdicts, &op->row);
}

/* ---- after the replay ---- */

static bool head_judge(void *context, struct kv_slice key, struct kv_slice row)
{
    struct salvage *s = context;
    struct element_key from, to;
    struct value v;
    if (value_read(key, row, &v) != KV_OK || !value_may_have_elements(&v)) return true;
    const struct salvage_group *g = group_holding(s, key);
    if (g == NULL || (v.type != VALUE_STRING && !head_has_rows(&v))) return true;
    element_prefix(g->rule.kind, key, &from);
    to = from;
    element_key_successor(&to);
    return !has_hole_in(&s->holes.elements, (struct kv_range){element_key_slice(&from), element_key_slice(&to)}) ||
           verdict_put(s, key, DOUBTED);
}

static bool doubt_settle(void *context, struct kv_slice key, struct kv_slice row)
{
    struct kv_slice verdict;
    struct salvage *s = context;
    return memtable_get(s->holes.verdicts, STORE_DATA, key, kv_slice(NULL, 0), &verdict) != MEMTABLE_VALUE ||
           !row_is_intact(STORE_DATA, key, row) || verdict_put(s, key, REPLACED);
}

enum kv_err salvage_holes_settle(struct salvage *stores, uint32_t count)
{
    enum kv_err err = KV_OK;
    for (struct salvage *s = stores; s < stores + count && err == KV_OK; s++) {
        if (s->holes.elements.size > 0)
            err = salvage_visit_stored(s, &(struct salvage_visit){STORE_DATA, s, head_judge, NULL});
        if (s->holes.verdicts == NULL || memtable_is_empty(s->holes.verdicts)) continue;
        for (const struct salvage *other = stores; other < stores + count && err == KV_OK; other++)
            if (other != s)
                err = salvage_visit_stored(other, &(struct salvage_visit){STORE_DATA, s, doubt_settle, NULL});
    }
    return err;
}

void salvage_holes_free(struct salvage_holes *h)
{
    memtable_destroy(h->verdicts);
    kv_buf_free(&h->data);
    kv_buf_free(&h->elements);
    kv_arena_free(&h->memory);
}
