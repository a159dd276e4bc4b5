#include "storage/store/store_sweep.h"

#include <stdlib.h>

#include "client/base/endian.h"

/* Twice what comes in, and a little more: the round through all records ends even while
 * they multiply. */
enum { SWEEP_ROWS_MIN = 4096 };

static int range_order(const void *a, const void *b)
{
    const struct sweep_range *x = a, *y = b;
    return kv_slice_cmp(kv_key_slice(&x->from), kv_key_slice(&y->from));
}

static void key_copy(struct kv_slice from, struct kv_key *to)
{
    to->size = (uint16_t)from.size;
    if (from.size > 0) memcpy(to->bytes, from.data, from.size);
}

void sweep_prepare(struct sweep *w, struct store *s, uint64_t rows_added)
{
    *w = (struct sweep){.at = s->sweep};
    uint64_t budget = rows_added * 2 + SWEEP_ROWS_MIN;
    w->budget = budget > UINT32_MAX ? UINT32_MAX : (uint32_t)budget;
    if (s->group_count == 0) return;
    w->ranges = calloc(s->group_count, sizeof *w->ranges);
    if (w->ranges == NULL) return;
    for (uint32_t i = 0; i < s->group_count; i++) {
        const struct group *g = s->ordered[i];
        uint64_t retention = g->retention_ms != 0 ? g->retention_ms : s->o.dedup_retention_ms;
        if (g->state != CHECKPOINT_GROUP_LIVE || !g->has_range || g->damaged || retention == 0 ||
            g->checkpointed_clock_ms <= retention)
            continue;
        struct sweep_range *r = &w->ranges[w->range_count++];
        key_copy(g->from, &r->from);
        key_copy(g->to, &r->to);
        r->before_ms = g->checkpointed_clock_ms - retention;
    }
    qsort(w->ranges, w->range_count, sizeof *w->ranges, range_order);
}

static bool sweep_is_stale(const struct sweep *w, const struct store_row *row)
{
    if (row->value.size < 8) return false;
    uint32_t low = 0, high = w->range_count; /* the last range that begins at or before the key */
    while (low < high) {
        uint32_t mid = (low + high) / 2;
        if (kv_slice_cmp(kv_key_slice(&w->ranges[mid].from), row->key) <= 0)
            low = mid + 1;
        else
            high = mid;
    }
    if (low == 0) return false;
    const struct sweep_range *r = &w->ranges[low - 1];
    if (r->to.size != 0 && kv_slice_cmp(row->key, kv_key_slice(&r->to)) >= 0) return false;
    return le64_get(row->value.data) < r->before_ms;
}

enum kv_err records_look(struct checkpoint *c, struct checkpoint_view *v, struct record_place *at, uint32_t budget, record_look *look, void *context)
{
    struct checkpoint_cursor *i;
    enum kv_err err = c->ops->seek_run(v, at->run, kv_key_slice(&at->key), &i);
    if (err != KV_OK) return err;
    struct store_row row;
    uint32_t seen = 0;
    while ((err = c->ops->next(i, &row)) == KV_OK) {
        if (row.run != at->run || !kv_slice_eq(row.key, kv_key_slice(&at->key))) {
            at->run = row.run;
            key_copy(row.key, &at->key);
            if (seen >= budget) break; /* on with the first key not looked at */
        }
        seen++;
        err = look(context, &row);
        if (err != KV_OK) break;
    }
    if (err == KV_NOT_FOUND) { /* round: from the beginning next time */
        *at = (struct record_place){0};
        err = KV_OK;
    }
    c->ops->close(i);
    return err;
}

struct sweeping {
    const struct sweep *w;
    struct checkpoint *c;
};

static enum kv_err sweep_look(void *context, const struct store_row *record)
{
    const struct sweeping *s = context;
    return sweep_is_stale(s->w, record) ? s->c->ops->del(s->c, record) : KV_OK;
}

/* A view from the cut would keep a file open that a compaction has replaced since. Only installs commit in between, and
 * none of them into a range that was live at the cut. */
enum kv_err sweep_run(struct sweep *w, struct checkpoint *c)
{
    struct sweeping s = {w, c};
    struct checkpoint_view *view;
    if (w->range_count == 0 || c->ops->view_open(c, &view) != KV_OK) return KV_OK;
    enum kv_err err = records_look(c, view, &w->at, w->budget, sweep_look, &s);
    c->ops->view_close(view);
    return err;
}

void sweep_free(struct sweep *w)
{
    free(w->ranges);
    w->ranges = NULL;
    w->range_count = 0;
}
