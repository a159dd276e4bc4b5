#include <stdlib.h>

#include "storage/store/store_impl.h"

/* Finds the rows that may be removed, by passes over the deadlines of the key index and the memtables.
 *
 * Invariant: no row of the current state has a removal time before floor_ms. A pass begins there, and moves the floor
 * to the earliest row that is still present. So a deadline that a newer row shadows is read about twice, and a store
 * in which nothing is due does no work. */
enum { PAGE_ROWS_MIN = 16, PAGE_ROWS_MAX = 8192, BUILD_ROWS = 64 << 10 };
#define PASS_REST_NS   UINT64_C(100000000)
#define BUILD_RETRY_NS UINT64_C(1000000000)

static void note(uint64_t *floor_ms, uint64_t remove_ms)
{
    if (remove_ms < *floor_ms) *floor_ms = remove_ms;
}

static bool deadline_add(struct store *s, struct deadline deadline)
{
    struct deadline_row d;
    note(&s->expiry.floor_ms, deadline.remove_ms);
    note(&s->expiry.next_floor_ms, deadline.remove_ms);
    deadline_row_make(&d, &deadline);
    return memtable_put(s->active, &d.row);
}

bool expiry_applied(struct store *s, const struct store_row *row)
{
    struct row_summary summary = row_summary(row->key, row->value);
    return (summary.remove_ms == 0 || deadline_add(s, summary_deadline(row->key, &summary))) &&
           (summary.fields_ms == 0 || deadline_add(s, summary_fields_deadline(row->key, &summary)));
}

void expiry_forget(struct store *s)
{
    s->expiry.floor_ms = s->expiry.next_floor_ms = 0;
}

static bool is_current(const struct store *s, const struct deadline *d)
{
    struct kv_slice value;
    enum memtable_found found = store_tables_get(s, STORE_DATA, d->key, kv_slice(NULL, 0), &value);
    if (found != MEMTABLE_VALUE) return found == MEMTABLE_NOTHING;
    struct row_summary summary = row_summary(d->key, value);
    return summary.remove_ms == d->remove_ms || summary.fields_ms == d->remove_ms;
}

/* Returns false if the pass has reached its end. */
static bool page_take(struct store *s, struct kv_slice *keys, uint32_t *count)
{
    struct expiry *e = &s->expiry;
    struct deadline d;
    for (uint32_t i = 0; i < e->scan.row_count; i++) {
        if (!deadline_read(&e->scan.rows[i], &d)) continue;
        if (d.remove_ms > e->until_ms) {
            note(&e->next_floor_ms, d.remove_ms);
            return false;
        }
        if (!is_current(s, &d)) continue;
        note(&e->next_floor_ms, d.remove_ms);
        keys[(*count)++] = d.key;
    }
    return e->scan.more;
}

static void paged(struct store_scan *scan, enum kv_err err)
{
    struct store *s = container_of(scan, struct store, expiry.scan);
    struct expiry *e = &s->expiry;
    struct kv_slice *keys = err == KV_OK ? malloc((scan->row_count + 1) * sizeof *keys) : NULL;
    uint32_t count = 0;
    e->is_reading = false;
    e->is_damaged |= err == KV_CONDITION;
    e->is_in_pass = keys != NULL && page_take(s, keys, &count);
    if (e->is_in_pass) {
        row_key_set(&e->from, scan->rows[scan->row_count - 1].key);
        e->from.bytes[e->from.size++] = 0;
        scan->range.from = row_key_slice(&e->from);
        if (scan->rows_max < PAGE_ROWS_MAX) scan->rows_max *= 8;
    } else {
        if (keys != NULL && e->is_indexed) e->floor_ms = e->next_floor_ms;
        e->rest_until_ns = store_now(s) + PASS_REST_NS;
    }
    if (count > 0) e->found(e->context, keys, count);
    free(keys);
    store_scan_free(scan);
}

uint64_t store_deadline_count(const struct store *s)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < s->group_count; i++) count += store_tally(s, s->ordered[i]->group).expiring;
    return s->expiry.is_indexed && !s->expiry.is_damaged ? count : UINT64_MAX;
}

void store_hurry_expiry(struct store *s)
{
    s->expiry.rest_until_ns = 0;
}

void store_find_expired(struct store *s, uint64_t now_ms, store_expired_fn *found, void *context)
{
    struct expiry *e = &s->expiry;
    if (e->is_reading || !e->is_indexed || s->poisoned) return;
    if (!e->is_in_pass) {
        if (now_ms < e->floor_ms || store_now(s) < e->rest_until_ns) return;
        e->until_ms = now_ms;
        e->next_floor_ms = UINT64_MAX;
        e->scan = (struct store_scan){.done = paged,
                                      .class = STORE_INDEX,
                                      .range = deadline_range(e->floor_ms, e->from.bytes),
                                      .rows_max = PAGE_ROWS_MIN,
                                      .bytes_max = 1 << 20};
    }
    e->found = found;
    e->context = context;
    e->is_reading = true;
    store_scan(s, &e->scan);
}

/* ---- building the key index of a checkpoint that has none ---- */

void expiry_look(struct store *s)
{
    s->expiry.is_indexed = index_is_complete(s->o.checkpoint, s->view);
    if (!s->expiry.is_indexed) expiry_forget(s);
}

struct build {
    struct job job;
    struct checkpoint *checkpoint;
    bool begins_anew;
};

static void build_run(struct job *j)
{
    struct checkpoint *c = container_of(j, struct build, job)->checkpoint;
    struct indexer x;
    j->err = indexer_begin(&x, c);
    if (j->err == KV_OK && container_of(j, struct build, job)->begins_anew) j->err = indexer_discard(&x);
    if (j->err == KV_OK) j->err = indexer_build(&x, BUILD_ROWS);
    if (j->err == KV_OK) j->err = indexer_commit(&x);
    if (j->err != KV_OK) c->ops->abort(c);
}

static void build_discard(struct job *j)
{
    free(container_of(j, struct build, job));
}

static void build_done(struct job *j)
{
    struct store *s = j->store;
    enum kv_err err = j->err;
    job_end(j);
    build_discard(j);
    s->expiry.is_building = false;
    if (err == KV_OK && !s->poisoned) err = s->o.checkpoint->ops->view_renew(s->view);
    if (err == KV_IO || err == KV_CORRUPT) store_poison(s, err);
    if (err == KV_OK && !s->poisoned) expiry_look(s);
    else s->expiry.build_ns = store_now(s) + BUILD_RETRY_NS;
}

void expiry_step(struct store *s)
{
    struct expiry *e = &s->expiry;
    bool is_needed = !e->is_indexed || e->is_damaged;
    if (!is_needed || e->is_building || s->format < STORE_INDEX_FORMAT || store_now(s) < e->build_ns) return;
    struct build *b = malloc(sizeof *b);
    if (b == NULL) return;
    *b = (struct build){
        {.run = build_run, .done = build_done, .discard = build_discard}, s->o.checkpoint, e->is_damaged};
    e->is_damaged = false;
    e->is_building = true;
    job_begin(s, &b->job);
    job_work(&b->job);
}
