#include "storage/store/fold_rows.h"

#include <stdlib.h>

/* Rows are taken from the table a batch at a time. The pages of one batch arrive while the one before is written. A
 * larger batch would delay the syncs of the log, which wait in the same queue. */
enum { BATCH_ROWS = 1024 };

struct fold_window {
    struct checkpoint *checkpoint;
    struct memtable_sorted *sorted;
    enum store_class class;
    uint64_t taken, given; /* rows from the table, and to the caller; row i is at i % room */
    uint32_t room;
    struct kv_slice *keys; /* of one batch */
    struct window_row {
        struct store_row row;
        bool deleted;
    } rows[];
};

static void batch_take(struct fold_window *w)
{
    struct checkpoint_ahead ahead = {.class = w->class, .keys = w->keys};
    for (; ahead.key_count < w->room / 2; w->taken++) {
        struct window_row *to = &w->rows[w->taken % w->room];
        if (!memtable_sorted_next(w->sorted, &to->row, &to->deleted)) break;
        w->keys[ahead.key_count++] = to->row.key;
    }
    const struct checkpoint_ops *ops = w->checkpoint->ops;
    struct checkpoint_view *view; /* a lasting one would keep the pages that the checkpoint frees from being reused */
    if (ahead.key_count == 0 || ops->read_ahead == NULL || w->class == STORE_DEDUP) return;
    if (ops->view_open(w->checkpoint, &view) != KV_OK) return;
    ops->read_ahead(view, &ahead);
    ops->view_close(view);
}

void fold_rows_next(struct fold_rows *r)
{
    struct fold_window *w = r->window;
    if (w->taken - w->given == w->room / 2) batch_take(w);
    r->valid = w->given < w->taken;
    if (!r->valid) return;
    const struct window_row *next = &w->rows[w->given++ % w->room];
    r->row = next->row;
    r->deleted = next->deleted;
}

bool fold_rows_open(struct fold_rows *r, struct checkpoint *c, const struct memtable *table, enum store_class class)
{
    uint64_t count = memtable_rows(table, class);
    *r = (struct fold_rows){0};
    if (count == 0) return true;
    uint32_t room = 2 * (count < BATCH_ROWS ? (uint32_t)count : BATCH_ROWS);
    struct fold_window *w = r->window = malloc(sizeof *w + room * sizeof *w->rows);
    if (w == NULL) return false;
    *w = (struct fold_window){.checkpoint = c,
                              .sorted = memtable_sorted_create(table, class),
                              .class = class,
                              .room = room,
                              .keys = malloc(room / 2 * sizeof *w->keys)};
    if (w->sorted == NULL || w->keys == NULL) return false;
    batch_take(w);
    fold_rows_next(r);
    return true;
}

void fold_rows_close(struct fold_rows *r)
{
    if (r->window == NULL) return;
    memtable_sorted_destroy(r->window->sorted);
    free(r->window->keys);
    free(r->window);
}
