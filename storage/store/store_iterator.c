#include "storage/store/store_iterator.h"

#include <assert.h>

#include "storage/store/store_impl.h"

/* A merge of up to three layers.
 * (1) Each layer holds its next row inside the range, tombstones included.
 * (2) Among equal keys the newest layer wins.
 * (3) A range tombstone hides rows of older layers only. Those layers seek past it instead of reading through it. */

static void fail(struct store_iterator *it, enum kv_err err)
{
    if (it->err == KV_OK) it->err = err;
    if (err == KV_CORRUPT || err == KV_IO) store_poison(it->store, err);
}

static void layer_step(struct store_iterator *it, struct store_layer *l)
{
    if (l->table == NULL) {
        enum kv_err err = it->store->o.checkpoint->ops->next(l->cursor, &l->row);
        if (err != KV_OK && err != KV_NOT_FOUND) fail(it, err);
        l->has_row = err == KV_OK;
        cold_note_read(it->store, 0, 1);
    } else if (it->order == STORE_ASCENDING) {
        l->has_row = memtable_next(&l->position, &l->row, &l->deleted);
    } else {
        l->has_row = memtable_previous(&l->position, &l->row, &l->deleted);
    }
    l->has_row = l->has_row && kv_range_has(it->range, l->row.key);
}

/* Ascending, moves to the first row at or after `bound`; descending, to the last row before it. */
static void layer_seek(struct store_iterator *it, struct store_layer *l, struct kv_slice bound)
{
    const struct checkpoint_ops *ops = it->store->o.checkpoint->ops;
    bool ascends = it->order == STORE_ASCENDING;
    enum kv_err err = KV_OK;
    l->has_row = false;
    if (l->table != NULL) {
        if (!(ascends ? memtable_seek : memtable_seek_before)(l->table, it->class, bound, &l->position)) err = KV_BUSY;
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

/* Returns false if no newer layer has a range tombstone over the layer's row. */
static bool layer_skip_deleted_range(struct store_iterator *it, struct store_layer *l)
{
    for (const struct store_layer *newer = it->layers; newer != l; newer++) {
        const struct kv_range *deleted = memtable_range_at(newer->table, it->class, l->row.key);
        if (deleted == NULL) continue;
        struct kv_slice end = it->order == STORE_ASCENDING ? deleted->to : deleted->from;
        if (end.size == 0) l->has_row = false;
        else layer_seek(it, l, end);
        return true;
    }
    return false;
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

enum kv_err store_iterator_next(struct store_iterator *it, struct store_row *row)
{
    while (it->err == KV_OK) {
        struct store_layer *front = layer_in_front(it);
        if (front == NULL) return KV_NOT_FOUND;
        if (layer_skip_deleted_range(it, front)) continue;
        bool deleted = front->deleted;
        *row = front->row;
        for (struct store_layer *l = front; l != it->layers + it->layer_count; l++)
            if (l->has_row && kv_slice_eq(l->row.key, row->key)) layer_step(it, l);
        if (!deleted) break;
    }
    return it->err;
}

void store_iterator_close(struct store_iterator *it)
{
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
