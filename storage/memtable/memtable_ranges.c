#include <assert.h>

#include "storage/memtable/memtable_impl.h"

/* A set of ranges is a tree of rows whose key is the start of a range and whose value is its end.
 * (1) The ranges of live rows neither overlap nor touch. A row whose range was joined to another is deleted.
 * (2) The set only grows, so the key of a deleted row lies inside a live range and is never inserted again.
 * (3) Reading a set does not write to its tree, so a checkpoint and the loop may read a frozen table at once. */

static struct kv_range range_of(const struct row *r)
{
    return (struct kv_range){row_key(r), kv_slice(r->value, r->value_size)};
}

/* The last range that starts at or before the key. */
static struct row *range_floor(const struct row_tree *set, struct kv_slice key)
{
    if (set->root == NULL) return NULL;
    struct memtable_cursor i = tree_seek_after(set, key);
    return tree_step_live(&i, true);
}

/* An empty end is unbounded. */
static bool reaches(struct kv_slice end, struct kv_slice key)
{
    return end.size == 0 || kv_slice_cmp(end, key) >= 0;
}

static bool range_find(const struct row_tree *set, struct kv_slice key, struct kv_range *out)
{
    const struct row *r = range_floor(set, key);
    if (r == NULL) return false;
    *out = range_of(r);
    return out->to.size == 0 || kv_slice_cmp(key, out->to) < 0;
}

static struct memtable_cursor ranges_seek(const struct row_tree *set, struct kv_slice key)
{
    struct kv_range around;
    return tree_seek_before(set, range_find(set, key, &around) ? around.from : key);
}

static bool ranges_meet(const struct row_tree *set, struct kv_range range)
{
    struct memtable_cursor i = range.to.size == 0 ? tree_seek_end(set) : tree_seek_before(set, range.to);
    const struct row *last = tree_step_live(&i, true);
    return last != NULL && kv_range_meets(range_of(last), range);
}

/* Joins the range with those it touches. False: no memory; the set is unchanged. */
static bool ranges_add(struct memtable *t, struct row_tree *set, struct kv_range range)
{
    struct row *first = range_floor(set, range.from);
    const struct row *last = range.to.size == 0 ? NULL : range_floor(set, range.to);
    if (last != NULL && reaches(range_of(last).to, range.to)) {
        if (last == first) return true;
        range.to = range_of(last).to;
    }
    bool is_new = first == NULL || !reaches(range_of(first).to, range.from);
    bool joins_later = range.to.size == 0 || last != first;
    if (is_new) first = memtable_row_alloc(t, &(struct store_row){.key = range.from, .value = range.to});
    if (first == NULL || !memtable_row_set(t, first, range.to)) return false;
    if (is_new && !tree_insert(set, &t->arena, first)) return false;
    if (!joins_later) return true;
    struct memtable_cursor i = tree_seek_after(set, row_key(first));
    for (const struct row *r; (r = tree_step_live(&i, false)) != NULL && reaches(range_of(first).to, row_key(r));)
        tree_delete_previous(&i);
    return true;
}

/* ---- deleted ranges ---- */

bool memtable_delete_range(struct memtable *t, enum store_class class, struct kv_range range)
{
    assert(!t->frozen);
    if (range.to.size != 0 && kv_slice_cmp(range.from, range.to) >= 0) return true; /* empty */
    struct memtable_cursor i;
    if (!memtable_seek(t, class, range.from, &i)) return false;
    for (const struct row *r; (r = tree_step_live(&i, false)) != NULL && kv_range_has(range, row_key(r));)
        tree_delete_previous(&i);
    return ranges_add(t, &t->classes[class].deleted, range);
}

bool memtable_range_has(const struct memtable *t, enum store_class class, struct kv_slice key)
{
    struct kv_range range;
    return range_find(&t->classes[class].deleted, key, &range);
}

struct memtable_cursor memtable_ranges_seek(const struct memtable *t, enum store_class class, struct kv_slice from)
{
    return ranges_seek(&t->classes[class].deleted, from);
}

bool memtable_ranges_next(struct memtable_cursor *i, struct kv_range *range)
{
    const struct row *r = tree_step_live(i, false);
    if (r != NULL) *range = range_of(r);
    return r != NULL;
}

/* ---- shadowed ranges ---- */

void memtable_shadow(struct memtable *t, enum store_class class, struct kv_range range)
{
    assert(!t->frozen);
    if (kv_slice_cmp(range.from, range.to) < 0) (void)ranges_add(t, &t->classes[class].shadowed, range);
}

void memtable_shadows_forget(struct memtable *t)
{
    for (int c = 0; t != NULL && c < STORE_TABLES; c++) t->classes[c].shadowed = (struct row_tree){0};
}

bool memtable_hides_any(const struct memtable *t, enum store_class class, struct kv_range range)
{
    return ranges_meet(&t->classes[class].shadowed, range) || ranges_meet(&t->classes[class].deleted, range);
}

bool memtable_hides(const struct memtable *t, enum store_class class, struct kv_slice key, struct kv_range *out)
{
    return range_find(&t->classes[class].shadowed, key, out) || range_find(&t->classes[class].deleted, key, out);
}
