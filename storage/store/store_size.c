#include "storage/store/store_impl.h"
#include "storage/store/store_iterator.h"

/* How large groups are: estimates from the checkpoint, at the end, and meters.
 *
 * A meter has the live bytes of its group. Those of STORE_DATA are its tally, for which every write is then looked up.
 * Those of STORE_ELEMENTS are counted here: once by a scan, and from then on by each change.
 *
 * A deleted range is read on the loop, up to a limit for each entry. Beyond that the count is too high, until the
 * group has been scanned again. One group is scanned at a time, in one instant. */
enum { ENTRY_ROWS_MAX = 8192, ENTRY_BYTES_MAX = 16 << 20 };

void meter_note(struct group *g, int64_t bytes)
{
    g->meter.growth += bytes;
}

static void add(struct group *g, int64_t bytes)
{
    g->meter.element_bytes += bytes;
    meter_note(g, bytes);
}

void meter_forget(struct store *s, struct group *g)
{
    g->meter.is_known = false;
    g->meter.generation = ++s->meters.generation;
    s->meters.has_work |= g->is_metered;
}

void store_meter(struct store *s, uint32_t group, bool is_on)
{
    struct group *g = group_find(s, group);
    if (g == NULL || g->is_metered == is_on) return;
    g->is_metered = is_on;
    meter_forget(s, g);
}

struct store_usage store_usage_take(struct store *s, uint32_t group)
{
    struct group *g = group_find(s, group);
    if (g == NULL || !g->is_metered) return (struct store_usage){0};
    struct store_usage u = {.is_known = g->meter.is_known && g->tally.is_known,
                            .is_overstated = g->meter.uncounted > 0,
                            .scans = g->meter.scans,
                            .live = store_tally(s, group),
                            .growth = g->meter.growth};
    if (g->meter.element_bytes > 0) u.live.bytes += (uint64_t)g->meter.element_bytes;
    g->meter.growth = 0;
    return u;
}

/* ---- changes ---- */

static bool covers(struct kv_range range, const struct group *g)
{
    bool ends_later = range.to.size == 0 || (g->to.size != 0 && kv_slice_cmp(g->to, range.to) <= 0);
    return ends_later && kv_slice_cmp(range.from, g->from) <= 0;
}

static void range_deleted(struct store *s, struct group *g, struct kv_range range)
{
    struct meters *m = &s->meters;
    if (covers(range, g)) {
        add(g, -g->meter.element_bytes);
        g->meter.generation = ++m->generation;
        g->meter.uncounted = 0;
        g->meter.is_known = true;
        return;
    }
    struct store_iterator it;
    struct store_row row;
    enum kv_err err = KV_BUSY;
    store_iterator_open(&it, s, STORE_ELEMENTS, range, STORE_ASCENDING);
    while (m->entry_rows < ENTRY_ROWS_MAX && m->entry_bytes < ENTRY_BYTES_MAX &&
           (err = store_iterator_next(&it, &row)) == KV_OK) {
        m->entry_rows++;
        m->entry_bytes += row.value.size;
        add(g, -(int64_t)(row.key.size + row.value.size));
    }
    store_iterator_close(&it);
    if (err == KV_NOT_FOUND) return;
    g->meter.uncounted++;
    m->has_work = true;
}

void meter_applying(struct store *s, struct group *g, const struct store_op *op, bool is_first)
{
    if (is_first) s->meters.entry_rows = s->meters.entry_bytes = 0;
    if (op->row.class != STORE_ELEMENTS) return;
    if (op->kind == STORE_DELETE_RANGE) {
        range_deleted(s, g, op->range);
        return;
    }
    struct store_row old = op->row;
    size_t before = store_get_passing(s, &old) == KV_OK ? old.key.size + old.value.size : 0;
    size_t after = op->kind == STORE_PUT ? op->row.key.size + op->row.value.size : 0;
    add(g, (int64_t)after - (int64_t)before);
}

/* ---- scanning ---- */

static void scanned(struct store_scan *scan, enum kv_err err)
{
    struct store *s = container_of(scan, struct store, meters.scan);
    struct meters *m = &s->meters;
    struct group *g = group_find(s, m->group);
    m->is_scanning = false;
    store_scan_free(scan);
    if (err != KV_OK || g == NULL || g->meter.generation != m->before.generation) return;
    int64_t correction = (int64_t)scan->bytes - m->before.element_bytes;
    g->meter.element_bytes += correction;
    if (g->meter.is_known) g->meter.growth += correction;
    g->meter.uncounted -= m->before.uncounted;
    g->meter.is_known = true;
    g->meter.scans++;
    meter_step(s);
}

static void scan_begin(struct store *s, const struct group *g)
{
    struct meters *m = &s->meters;
    m->is_scanning = true;
    m->group = g->group;
    m->before = g->meter;
    row_key_set(&m->from, g->from);
    row_key_set(&m->to, g->to);
    m->scan = (struct store_scan){.done = scanned,
                                  .class = STORE_ELEMENTS,
                                  .range = {row_key_slice(&m->from), row_key_slice(&m->to)},
                                  .rows_max = UINT32_MAX,
                                  .bytes_max = SIZE_MAX,
                                  .only_measures = true};
    store_scan(s, &m->scan);
}

/* The groups take turns. */
void meter_step(struct store *s)
{
    struct meters *m = &s->meters;
    if (!m->has_work || m->is_scanning || s->poisoned) return;
    m->has_work = false;
    for (uint32_t i = 0; i < s->group_count && !m->is_scanning; i++) {
        const struct group *g = s->ordered[m->cursor++ % s->group_count];
        if (!g->is_metered || g->state == CHECKPOINT_GROUP_TOMBSTONE) continue;
        if (g->meter.is_known && g->meter.uncounted == 0) continue;
        m->has_work = true;
        if (g->state == CHECKPOINT_GROUP_LIVE && g->has_range && !g->installing && !g->unborn) scan_begin(s, g);
    }
}

/* ---- estimates, made on the checkpoint thread, where no commit can come in between ---- */

static void sizes_work(struct disk_request *q)
{
    struct store_sizes *x = container_of(q, struct store_sizes, io);
    x->err = x->checkpoint->ops->sizes(x->checkpoint, x->of, x->count);
}

static void sizes_done(struct disk_request *q, enum kv_err err)
{
    struct store_sizes *x = container_of(q, struct store_sizes, io);
    x->done(x, err != KV_OK ? err : x->err);
}

void store_sizes(struct store *s, struct store_sizes *x)
{
    x->checkpoint = s->o.checkpoint;
    x->io.lane = DISK_LANE_CHECKPOINT;
    x->io.run = sizes_work;
    x->io.done = sizes_done;
    s->o.disk->ops->work(s->o.disk, &x->io);
}
