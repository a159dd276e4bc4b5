#include "server/commands/txn/overlay.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/types/pieces.h"
#include "server/core/limits.h"

/* Changed rows and deleted ranges are each kept in a treap (Seidel and Aragon, 1996), ordered by class, key and sub.
 * Invariants:
 * (1) Deleted ranges do not overlap.
 * (2) A row change inside a deleted range is newer than that deletion, so the list has all ranges before all rows.
 * (3) A third treap holds gaps: disjoint ranges of elements without a visible row. They are no changes. A page notes
 *     one when it has passed many deletions in a row, and a put splits it.
 * (4) Beyond a few rows, a hash table finds them too. It has either all of them or none. */
enum { INDEX_FROM_ROWS = 32 };
enum side { BELOW, ABOVE };
enum { VISIT_COST_BYTES = 32 }; /* charged for each row that a page passes, beside its size */
enum { PACKED_COST_BYTES = 80 }; /* the most for a pack or an open block: what a head and a short element cost */

/* Those take no longer to use than the rows that they replace, so a script may use them as often. */
static size_t uncharged_bytes(const struct store_row *row)
{
    struct value v;
    if (row->class != STORE_DATA || row->value.size <= PACKED_COST_BYTES) return 0;
    value_peek(row->value, &v);
    if (v.type == VALUE_STRING || (v.flags & COLLECTION_FLAG_PACKED) == 0) return 0;
    return row->value.size - PACKED_COST_BYTES;
}

/* Returns the part of a row that a command mostly just copies: the bulk of a string that is not in pieces. */
static size_t string_bytes(const struct store_row *row)
{
    constexpr size_t CHARGED_BYTES = 256;
    struct value v;
    if (row->class != STORE_DATA || row->value.size <= CHARGED_BYTES || row->value.size > PIECE_BYTES_MAX) return 0;
    value_peek(row->value, &v);
    return v.type == VALUE_STRING ? row->value.size - CHARGED_BYTES : 0;
}

/* ---- the treaps ---- */

static int compare(const struct store_row *place, const struct overlay_change *c)
{
    if (place->class != c->op.row.class) return place->class < c->op.row.class ? -1 : 1;
    int order = kv_slice_cmp(place->key, c->op.kind == STORE_DELETE_RANGE ? c->op.range.from : c->op.row.key);
    return order != 0 ? order : kv_slice_cmp(place->sub, c->op.row.sub);
}

static struct store_row place_of(const struct store_op *op)
{
    return op->kind == STORE_DELETE_RANGE ? (struct store_row){.class = op->row.class, .key = op->range.from} : op->row;
}

/* The nearest change of the same class on one side of a place, or at it if `is_inclusive`. */
static struct overlay_change *nearest(struct overlay_change *c, struct store_row place, enum side side,
                                      bool is_inclusive)
{
    struct overlay_change *best = NULL;
    while (c != NULL) {
        int order = compare(&place, c);
        if (order == 0 && is_inclusive) return c;
        bool is_on_side = side == ABOVE ? order < 0 : order > 0;
        if (is_on_side) best = c;
        c = c->children[is_on_side ? !side : side];
    }
    return best != NULL && best->op.row.class == place.class ? best : NULL;
}

static uint64_t hash_of(const struct overlay *o, const struct store_row *row)
{
    uint64_t hash = kv_hash64(row->key, o->index_seed + row->class);
    return row->sub.size == 0 ? hash : kv_hash64(row->sub, hash);
}

/* After a collision of hashes, or without memory, the treap serves alone. */
static bool index_put(struct overlay *o, struct overlay_change *c)
{
    uint64_t hash = hash_of(o, &c->op.row);
    if (kv_map_get(&o->index, hash) == NULL && kv_map_put(&o->index, hash, c)) return true;
    kv_map_free(&o->index);
    return false;
}

/* The row is in the list already. */
static void index_add(struct overlay *o, struct overlay_change *c)
{
    if (o->index.capacity > 0) {
        (void)index_put(o, c);
    } else if (o->rows_added < INDEX_FROM_ROWS && ++o->rows_added == INDEX_FROM_ROWS) {
        o->index_seed = o->random;
        while (c != NULL && c->op.kind != STORE_DELETE_RANGE && index_put(o, c)) c = c->previous; /* (2) */
    }
}

static struct overlay_change *find(const struct overlay *o, const struct store_row *place)
{
    struct overlay_change *c = o->index.capacity > 0 ? kv_map_get(&o->index, hash_of(o, place)) : o->rows;
    if (o->index.capacity > 0) return c != NULL && compare(place, c) == 0 ? c : NULL;
    for (int order; c != NULL && (order = compare(place, c)) != 0;) c = c->children[order > 0];
    return c;
}

const struct overlay_change *overlay_change_of(const struct overlay *o, const struct store_row *row)
{
    return find(o, row);
}

static void tree_insert(struct overlay_change **link, struct overlay_change *c)
{
    struct store_row place = place_of(&c->op);
    while (*link != NULL && (*link)->priority > c->priority) link = &(*link)->children[compare(&place, *link) > 0];
    struct overlay_change *rest = *link, **ends[] = {&c->children[BELOW], &c->children[ABOVE]};
    *link = c;
    while (rest != NULL) { /* splits the subtree that it displaced */
        enum side side = compare(&place, rest) > 0 ? BELOW : ABOVE;
        *ends[side] = rest;
        ends[side] = &rest->children[!side];
        rest = *ends[side];
    }
    *ends[BELOW] = *ends[ABOVE] = NULL;
}

static void tree_remove(struct overlay_change **link, const struct overlay_change *c)
{
    struct store_row place = place_of(&c->op);
    while (*link != NULL && *link != c) link = &(*link)->children[compare(&place, *link) > 0];
    struct overlay_change *parts[] = {c->children[BELOW], c->children[ABOVE]};
    while (parts[BELOW] != NULL && parts[ABOVE] != NULL) { /* joins its subtrees */
        enum side side = parts[BELOW]->priority > parts[ABOVE]->priority ? BELOW : ABOVE;
        *link = parts[side];
        link = &parts[side]->children[!side];
        parts[side] = *link;
    }
    *link = parts[BELOW] != NULL ? parts[BELOW] : parts[ABOVE];
}

static bool is_empty(struct kv_range range)
{
    return kv_slice_cmp(range.from, range.to) >= 0;
}

/* The lowest change that meets a range, or the highest. */
static struct overlay_change *first_in(struct overlay_change *tree, enum store_class class, struct kv_range range,
                                       bool is_descending)
{
    struct store_row start = {.class = class, .key = is_descending ? range.to : range.from};
    struct overlay_change *c = nearest(tree, start, BELOW, false);
    if (c != NULL && c->op.kind == STORE_DELETE_RANGE && kv_range_meets(c->op.range, range)) return c;
    if (!is_descending) c = nearest(tree, start, ABOVE, true);
    return c != NULL && kv_range_has(range, place_of(&c->op).key) ? c : NULL;
}

static size_t op_bytes(const struct store_op *op)
{
    return op->row.key.size + op->row.sub.size + op->row.value.size + op->range.from.size + op->range.to.size;
}

static struct overlay_change *change_copy(const struct store_op *op)
{
    struct overlay_change *c = malloc(sizeof *c + op_bytes(op) + 1);
    if (c == NULL) return NULL;
    *c = (struct overlay_change){.op = *op};
    struct kv_slice *parts[] = {&c->op.row.value, &c->op.row.sub, &c->op.range.from, &c->op.range.to, &c->op.row.key};
    uint8_t *to = c->bytes;
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        if (parts[i]->size > 0) memcpy(to, parts[i]->data, parts[i]->size);
        parts[i]->data = to;
        to += parts[i]->size;
    }
    *to = 0; /* for range_of_row() */
    return c;
}

/* A new change for the range and all that overlap it. */
static struct overlay_change *range_joined(struct overlay_change *tree, enum store_class class, struct kv_range range)
{
    struct store_op joined = {.kind = STORE_DELETE_RANGE, .row.class = class, .range = range};
    const struct overlay_change *low = first_in(tree, class, range, false);
    const struct overlay_change *high = first_in(tree, class, range, true);
    if (low != NULL && kv_slice_cmp(low->op.range.from, range.from) < 0) joined.range.from = low->op.range.from;
    if (high != NULL && kv_slice_cmp(high->op.range.to, range.to) > 0) joined.range.to = high->op.range.to;
    return change_copy(&joined);
}

static void tree_free(struct overlay_change *c)
{
    while (c != NULL) {
        struct overlay_change *below = c->children[BELOW], *next = below != NULL ? below : c->children[ABOVE];
        if (below == NULL) {
            free(c);
        } else { /* rotates it to the right */
            c->children[BELOW] = below->children[ABOVE];
            below->children[ABOVE] = c;
        }
        c = next;
    }
}

/* ---- gaps ---- */

struct walk { /* of one page */
    struct overlay *o;
    struct exec_page *page;
    struct kv_range run; /* passed since the last visible row */
    uint32_t run_steps;
    struct overlay_change *replaced; /* gaps that the walk may still point into, by `next` */
    bool is_out_of_memory;
};

static bool has_room(const struct exec_page *page)
{
    return page->row_count < page->rows_max && !page->is_cut;
}

/* Adds a gap, and moves those that it overlaps to *replaced. */
static bool gap_add(struct overlay *o, struct kv_range range, struct overlay_change **replaced)
{
    if (is_empty(range)) return true;
    struct overlay_change *c = range_joined(o->gaps, STORE_ELEMENTS, range), *old;
    if (c == NULL) return false;
    while ((old = first_in(o->gaps, STORE_ELEMENTS, range, false)) != NULL) {
        tree_remove(&o->gaps, old);
        old->next = *replaced;
        *replaced = old;
    }
    c->priority = kv_random_next(&o->random);
    tree_insert(&o->gaps, c);
    return true;
}

/* A zero byte follows the key of a change, which gives the next possible key. */
static struct kv_range range_of_row(const struct overlay_change *c)
{
    return (struct kv_range){c->op.row.key, {c->op.row.key.data, c->op.row.key.size + 1}};
}

static bool gap_split(struct overlay *o, const struct overlay_change *c)
{
    if (o->gaps == NULL || c->op.kind != STORE_PUT || MUTANT(gap_hides_put)) return true;
    struct kv_range row = range_of_row(c);
    struct overlay_change *gap = first_in(o->gaps, c->op.row.class, row, false), *none = NULL;
    if (gap == NULL) return true;
    tree_remove(&o->gaps, gap);
    bool ok = gap_add(o, (struct kv_range){gap->op.range.from, row.from}, &none) &&
              gap_add(o, (struct kv_range){row.to, gap->op.range.to}, &none);
    assert(none == NULL);
    free(gap);
    return ok;
}

static void run_end(struct walk *w)
{
    bool is_long = w->run_steps >= server_limits.overlay_gap_steps;
    if (is_long && !gap_add(w->o, w->run, &w->replaced)) w->is_out_of_memory = true;
    w->run_steps = 0;
}

/* The walk has passed the part of `deleted` that lies in `bounds`. */
static void run_extend(struct walk *w, struct kv_range deleted, struct kv_range bounds)
{
    if (!w->o->remembers_gaps || !has_room(w->page)) return;
    if (kv_slice_cmp(deleted.from, bounds.from) < 0) deleted.from = bounds.from;
    if (kv_slice_cmp(deleted.to, bounds.to) > 0) deleted.to = bounds.to;
    if (w->run_steps++ == 0) w->run = deleted;
    else if (w->page->is_descending) w->run.from = deleted.from;
    else w->run.to = deleted.to;
}

/* Returns true if *rest began in a gap, and now begins behind it. */
static bool gap_skip(struct walk *w, struct kv_range *rest)
{
    bool is_descending = w->page->is_descending;
    const struct overlay_change *c = first_in(w->o->gaps, STORE_ELEMENTS, *rest, is_descending);
    if (c == NULL) return false;
    struct kv_range gap = c->op.range;
    if (is_descending ? kv_slice_cmp(gap.to, rest->to) < 0 : kv_slice_cmp(gap.from, rest->from) > 0) return false;
    run_extend(w, gap, *rest);
    if (is_descending) rest->to = gap.from;
    else rest->from = gap.to;
    w->o->touched_bytes += VISIT_COST_BYTES;
    return true;
}

/* ---- reading ---- */

static bool is_exhausted(const struct overlay *o)
{
    return o->touched_bytes_max != 0 && o->touched_bytes > o->touched_bytes_max;
}

static enum kv_err lookup(const struct overlay *o, struct store_row *row)
{
    const struct overlay_change *c = find(o, row);
    if (c != NULL) {
        row->value = c->op.row.value;
        return c->op.kind == STORE_PUT ? KV_OK : KV_NOT_FOUND;
    }
    c = nearest(o->ranges, *row, BELOW, true);
    if (c != NULL && kv_range_has(c->op.range, row->key)) return KV_NOT_FOUND;
    return o->base == NULL ? KV_NOT_FOUND : o->base->get_row(o->base, row);
}

static enum kv_err get_row(struct exec_state *s, struct store_row *row)
{
    struct overlay *o = container_of(s, struct overlay, state);
    if (is_exhausted(o)) return o->hides_rows ? KV_NOT_FOUND : EXEC_EXHAUSTED;
    enum kv_err err = lookup(o, row);
    /* Replicas sweep old idempotency records at different times, so those must not count toward a limit. */
    if (err == KV_OK && row->class != STORE_DEDUP) o->touched_bytes += row->value.size - uncharged_bytes(row);
    if (err == KV_OK) o->string_bytes += string_bytes(row);
    if (row->class == STORE_ELEMENTS) o->touched_bytes += VISIT_COST_BYTES;
    return err;
}

static enum kv_err get(struct exec_state *s, struct kv_slice key, struct kv_slice *value)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    enum kv_err err = get_row(s, &row);
    *value = row.value;
    return err;
}

/* Splits a range at an obstacle. Returns the part that a page meets first, and leaves the part beyond in *range. */
static struct kv_range cut(struct kv_range *range, struct kv_range obstacle, bool is_descending)
{
    struct kv_range low = {range->from, obstacle.from}, high = {obstacle.to, range->to};
    *range = is_descending ? low : high;
    return is_descending ? high : low;
}

/* Adds the base's rows of a range without changed rows, skipping what is deleted. */
static enum kv_err add_base_rows(struct walk *w, struct kv_range rest)
{
    struct overlay *o = w->o;
    struct exec_page *page = w->page;
    while (o->base != NULL && has_room(page) && !is_empty(rest)) {
        if (gap_skip(w, &rest)) continue;
        struct kv_range bounds = rest;
        const struct overlay_change *deleted = first_in(o->ranges, STORE_ELEMENTS, rest, page->is_descending);
        struct exec_page part = {
            .range = cut(&rest, deleted != NULL ? deleted->op.range : (struct kv_range){rest.to, rest.from},
                         page->is_descending),
            .is_descending = page->is_descending,
            .rows_max = page->rows_max - page->row_count,
            .rows = page->rows + page->row_count,
            .bytes_max = page->bytes_max};
        enum kv_err err = is_empty(part.range) ? KV_OK : o->base->get_page(o->base, &part);
        if (err != KV_OK) return err;
        for (uint32_t i = 0; i < part.row_count && !page->is_cut; i++) /* the same on a base that cuts no pages */
            (void)exec_page_cut(page, page->rows[page->row_count++].value.size);
        o->touched_bytes += VISIT_COST_BYTES;
        if (part.row_count > 0) run_end(w);
        if (deleted == NULL) break;
        run_extend(w, deleted->op.range, bounds);
    }
    return KV_OK;
}

static enum kv_err add_rows(struct walk *w)
{
    struct overlay *o = w->o;
    struct exec_page *page = w->page;
    struct kv_range rest = page->range;
    page->row_count = 0;
    if (!o->cuts_pages) page->bytes_max = 0;
    while (has_room(page) && !is_empty(rest)) {
        if (is_exhausted(o)) return o->hides_rows ? KV_OK : EXEC_EXHAUSTED;
        if (gap_skip(w, &rest)) continue;
        const struct overlay_change *c = first_in(o->rows, STORE_ELEMENTS, rest, page->is_descending);
        struct kv_range before = rest;
        if (c != NULL) before = cut(&rest, range_of_row(c), page->is_descending);
        enum kv_err err = add_base_rows(w, before);
        if (err != KV_OK) return err;
        if (c == NULL) break;
        if (c->op.kind == STORE_PUT) run_end(w);
        else run_extend(w, range_of_row(c), page->range);
        if (c->op.kind == STORE_PUT && has_room(page)) page->rows[page->row_count++] = c->op.row;
        o->touched_bytes += VISIT_COST_BYTES;
    }
    for (uint32_t i = 0; i < page->row_count; i++) o->touched_bytes += VISIT_COST_BYTES + page->rows[i].value.size;
    return KV_OK;
}

static enum kv_err get_page(struct exec_state *s, struct exec_page *page)
{
    struct walk w = {.o = container_of(s, struct overlay, state), .page = page};
    enum kv_err err = add_rows(&w);
    run_end(&w);
    for (struct overlay_change *c = w.replaced, *next; c != NULL; c = next) {
        next = c->next;
        free(c);
    }
    /* Without the gap, this replica would charge more work than others. */
    return w.is_out_of_memory ? KV_NO_MEMORY : err;
}

static void expect(struct exec_state *s, struct kv_range range)
{
    struct exec_state *base = container_of(s, struct overlay, state)->base;
    if (base != NULL && base->expect != NULL) base->expect(base, range);
}

/* ---- changing ---- */

void overlay_init(struct overlay *o, struct exec_state *base)
{
    *o = (struct overlay){.state = {.get = get, .get_row = get_row, .get_page = get_page, .expect = expect},
                          .base = base};
}

void overlay_clear(struct overlay *o)
{
    for (struct overlay_change *c = o->first, *next; c != NULL; c = next) {
        next = c->next;
        free(c);
    }
    tree_free(o->gaps);
    kv_map_free(&o->index);
    uint64_t random = o->random;
    overlay_init(o, o->base);
    o->random = random;
}

static void drop(struct overlay *o, struct overlay_change *c)
{
    tree_remove(c->op.kind == STORE_DELETE_RANGE ? &o->ranges : &o->rows, c);
    *(c->previous != NULL ? &c->previous->next : &o->first) = c->next;
    *(c->next != NULL ? &c->next->previous : &o->last) = c->previous;
    if (o->index.capacity > 0 && c->op.kind != STORE_DELETE_RANGE) kv_map_remove(&o->index, hash_of(o, &c->op.row));
    o->size_bytes -= op_bytes(&c->op);
    o->packed_bytes -= uncharged_bytes(&c->op.row);
    free(c);
}

static void add(struct overlay *o, struct overlay_change *c)
{
    bool is_range = c->op.kind == STORE_DELETE_RANGE;
    c->priority = kv_random_next(&o->random);
    tree_insert(is_range ? &o->ranges : &o->rows, c);
    c->previous = is_range ? NULL : o->last; /* (2) */
    c->next = is_range ? o->first : NULL;
    *(c->previous != NULL ? &c->previous->next : &o->first) = c;
    *(c->next != NULL ? &c->next->previous : &o->last) = c;
    if (!is_range) index_add(o, c);
    o->size_bytes += op_bytes(&c->op);
    size_t packed_bytes = uncharged_bytes(&c->op.row);
    o->packed_bytes += packed_bytes;
    o->touched_bytes += op_bytes(&c->op) - packed_bytes;
    o->string_bytes += string_bytes(&c->op.row);
}

static struct overlay_change *delete_range(struct overlay *o, enum store_class class, struct kv_range range)
{
    assert(!is_empty(range));
    struct overlay_change *c = range_joined(o->ranges, class, range), *old;
    if (c == NULL) return NULL;
    while ((old = first_in(o->ranges, class, range, false)) != NULL) drop(o, old);
    while ((old = first_in(o->rows, class, range, false)) != NULL) drop(o, old);
    add(o, c);
    return c;
}

struct overlay_change *overlay_apply(struct overlay *o, const struct store_op *op)
{
    if (op->kind == STORE_DELETE_RANGE) return delete_range(o, op->row.class, op->range);
    struct overlay_change *c = change_copy(op), *old = find(o, &op->row);
    if (c == NULL || !gap_split(o, c)) {
        free(c);
        return NULL;
    }
    if (old != NULL) drop(o, old);
    add(o, c);
    return c;
}

bool overlay_take(struct overlay *o, struct overlay *from)
{
    bool is_whole = true;
    for (struct overlay_change *c = from->first, *next; c != NULL; c = next) {
        next = c->next;
        if (c->op.kind == STORE_DELETE_RANGE) {
            is_whole &= overlay_apply(o, &c->op) != NULL;
            free(c);
            continue;
        }
        struct overlay_change *old = find(o, &c->op.row);
        if (old != NULL) drop(o, old);
        is_whole &= gap_split(o, c);
        add(o, c);
    }
    from->first = NULL;
    overlay_clear(from);
    return is_whole;
}
