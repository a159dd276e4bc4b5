#include "storage/store/store_iterator.h"

#include <assert.h>

#include "client/base/mutant.h"
#include "storage/store/store_impl.h"

/* A merge of up to three layers.
 * (1) Each layer holds its next live row inside the range. A memtable skips its own deleted rows.
 * (2) A row is hidden if a newer layer has a row with its key, deleted or not, or a deleted or shadowed range over it.
 *     A layer seeks past such a range instead of reading through it.
 * (3) A long run of hidden rows becomes a shadowed range of the active memtable. That stays true while the table
 *     lives, because writes go above it and a checkpoint only moves rows down. Only an install adds rows beneath it. */

static void fail(struct store_iterator *it, enum kv_err err)
{
    if (it->err == KV_OK) it->err = err;
    if (err == KV_CORRUPT || err == KV_IO) store_poison(it->store, err);
}

/* A layer begins inside the range, so only the bound ahead of it can end it. */
static bool is_before_end(const struct store_iterator *it, struct kv_slice key)
{
    if (it->order == STORE_DESCENDING) return kv_slice_cmp(key, it->range.from) >= 0;
    return it->range.to.size == 0 || kv_slice_cmp(key, it->range.to) < 0;
}

static void layer_step(struct store_iterator *it, struct store_layer *l)
{
    if (l->table == NULL) {
        enum kv_err err = it->store->o.checkpoint->ops->next(l->cursor, &l->row);
        if (err != KV_OK && err != KV_NOT_FOUND) fail(it, err);
        l->has_row = err == KV_OK;
        cold_note_read(it->store, 0, 1);
        it->visits++;
    } else {
        l->has_row = memtable_step_live(&l->position, it->order == STORE_DESCENDING, &l->row);
        it->visits += l->position.visits;
        l->position.visits = 0;
    }
    l->has_row = l->has_row && is_before_end(it, l->row.key);
}

static bool table_has_any_row(const struct store_iterator *it, struct memtable_cursor position)
{
    struct store_row row;
    bool deleted;
    return (it->order == STORE_ASCENDING ? memtable_next : memtable_previous)(&position, &row, &deleted) &&
           is_before_end(it, row.key);
}

/* Ascending, moves to the first row at or after `bound`; descending, to the last row before it. */
static void layer_seek(struct store_iterator *it, struct store_layer *l, struct kv_slice bound)
{
    const struct checkpoint_ops *ops = it->store->o.checkpoint->ops;
    bool ascends = it->order == STORE_ASCENDING;
    enum kv_err err = KV_OK;
    l->has_row = false;
    if (l->table != NULL) {
        if (!(ascends ? memtable_seek : memtable_seek_before)(l->table, it->class, bound, &l->position))
            err = KV_NO_MEMORY;
        l->has_any_row = l->has_any_row || table_has_any_row(it, l->position);
        if (!l->has_any_row && err == KV_OK) return;
    } else if (it->store->view == NULL) {
        err = KV_IO;
    } else {
        ops->close(l->cursor);
        l->cursor = NULL;
        cold_note_read(it->store, 0, COLD_SEARCH_STEPS);
        err = (ascends ? ops->seek : ops->seek_before)(it->store->view, it->class, bound, &l->cursor);
    }
    if (err == KV_OK) layer_step(it, l);
    else fail(it, err);
}

static bool table_hides(const struct store_iterator *it, struct store_layer *l, struct kv_slice key,
                        struct kv_range *hidden)
{
    if (l->ranges == STORE_RANGES_UNKNOWN)
        l->ranges = memtable_hides_any(l->table, it->class, it->range) ? STORE_RANGES_SOME : STORE_RANGES_NONE;
    return l->ranges == STORE_RANGES_SOME && memtable_hides(l->table, it->class, key, hidden);
}

/* Moves the layer on if its row is hidden. */
static bool layer_skip_hidden(struct store_iterator *it, struct store_layer *l)
{
    struct kv_range hidden;
    for (struct store_layer *newer = it->layers; newer != l; newer++) {
        if (!table_hides(it, newer, l->row.key, &hidden)) continue;
        struct kv_slice end = it->order == STORE_ASCENDING ? hidden.to : hidden.from;
        if (end.size == 0) l->has_row = false;
        else layer_seek(it, l, end);
        return true;
    }
    for (const struct store_layer *newer = it->layers; newer != l; newer++) {
        if (!newer->has_any_row || !memtable_has_row(newer->table, it->class, l->row.key, l->row.sub)) continue;
        layer_step(it, l);
        return true;
    }
    return false;
}

/* The range leaves out the run's highest key, which costs the next reader a step. */
static void run_end(struct store_iterator *it)
{
    bool ascends = it->order == STORE_ASCENDING;
    struct kv_range run = {ascends ? it->run_first : it->run_last, ascends ? it->run_last : it->run_first};
    bool is_long = it->run_steps >= shadow_steps(it->store);
    if (is_long && it->err == KV_OK) memtable_shadow(it->layers[0].table, it->class, run);
    it->run_steps = 0;
}

static struct store_layer *layer_in_front(struct store_iterator *it)
{
    struct store_layer *front = NULL;
    for (struct store_layer *l = it->layers; l != it->layers + it->layer_count; l++) {
        if (!l->has_row) continue;
        int order = front == NULL ? 0 : kv_slice_cmp(l->row.key, front->row.key);
        if (front == NULL || (it->order == STORE_ASCENDING ? order < 0 : order > 0)) front = l;
    }
    return front;
}

void store_iterator_open(struct store_iterator *it, struct store *s, enum store_class class, struct kv_range range,
                         enum store_order order)
{
    assert(class != STORE_DEDUP);
    *it = (struct store_iterator){.store = s, .class = class, .order = order, .range = range};
    it->layers[0].table = s->active;
    it->layers[1].table = s->frozen;
    it->layer_count = s->frozen == NULL ? STORE_LAYERS - 1 : STORE_LAYERS;
    for (uint32_t i = 0; i < it->layer_count; i++)
        layer_seek(it, &it->layers[i], order == STORE_ASCENDING ? range.from : range.to);
}

void store_iterator_pass(struct store_iterator *it)
{
    it->is_passing = true;
    plain_pass(it->store);
}

void store_iterator_omit_values(struct store_iterator *it)
{
    it->omits_values = true;
}

enum kv_err store_iterator_next(struct store_iterator *it, struct store_row *row)
{
    while (it->err == KV_OK) {
        struct store_layer *front = layer_in_front(it);
        if (front == NULL) return KV_NOT_FOUND;
        struct kv_slice key = front->row.key;
        if (layer_skip_hidden(it, front)) {
            if (it->run_steps++ == 0) it->run_first = key;
            it->run_last = key;
            continue;
        }
        if (front != it->layers && !MUTANT(shadow_spans_row)) run_end(it);
        *row = front->row;
        enum plain_use use = it->is_passing ? PLAIN_PASSING : PLAIN_WHOLE;
        if (it->omits_values) row->value.size = 0;
        else if (front->table == NULL && !plain_decode(it->store, it->class, key, &row->value, use))
            fail(it, KV_NO_MEMORY);
        for (struct store_layer *l = front; l != it->layers + it->layer_count; l++)
            if (l == front || (l->has_row && kv_slice_eq(l->row.key, key))) layer_step(it, l);
        break;
    }
    return it->err;
}

void store_iterator_close(struct store_iterator *it)
{
    run_end(it);
    struct store_layer *oldest = &it->layers[it->layer_count - 1];
    it->store->o.checkpoint->ops->close(oldest->cursor);
    oldest->cursor = NULL;
}

enum kv_err store_first(struct store *s, enum store_class class, struct kv_range range, enum store_order order,
                        struct store_row *row)
{
    struct store_iterator it;
    store_iterator_open(&it, s, class, range, order);
    enum kv_err err = store_iterator_next(&it, row);
    store_iterator_close(&it);
    return err;
}
