#include "server/commands/txn/txn_fetch.h"

#include "client/base/endian.h"
#include "server/commands/collection/element_key.h"

enum { PAGE_ROWS = 64 };

struct walk {
    struct element_key from, to; /* what is left of the collection */
    bool is_descending;
    uint32_t rows_min;
    size_t bytes_min, bytes_max; /* it stops once it has both minima, or the maximum */
};

static void walk_open(struct walk *w, const struct exec *x, struct kv_slice key)
{
    *w = (struct walk){0};
    element_prefix(x->rule->kind, key, &w->from);
    w->to = w->from;
    element_key_successor(&w->to);
}

static struct kv_range range_of(const struct walk *w)
{
    return (struct kv_range){element_key_slice(&w->from), element_key_slice(&w->to)};
}

static bool wants_more(const struct walk *w, uint32_t rows, size_t bytes)
{
    return bytes < w->bytes_max && (rows < w->rows_min || bytes < w->bytes_min);
}

/* Returns true at the end of the collection. */
static bool read_rows(struct exec *x, struct walk *w, struct kv_buf *out)
{
    struct store_row rows[PAGE_ROWS];
    for (uint32_t count = 0; wants_more(w, count, out->size);) {
        struct exec_page page = {range_of(w), w->is_descending, PAGE_ROWS, rows, 0};
        if (!exec_found(x, x->state->get_page(x->state, &page)) || out->failed) return false;
        for (uint32_t i = 0; i < page.row_count; i++, count++) {
            if (!wants_more(w, count, out->size)) return false;
            rows[i].class = STORE_ELEMENTS;
            txn_change_put(out, &(struct store_op){.kind = STORE_PUT, .row = rows[i]});
            element_key_set(w->is_descending ? &w->to : &w->from, rows[i].key);
            if (!w->is_descending) element_key_advance(&w->from);
        }
        if (page.row_count < PAGE_ROWS) return true;
    }
    return false;
}

static void put_range(struct exec *x, struct walk *w, struct kv_buf *changes)
{
    struct walk start = *w;
    struct kv_buf rows = {0};
    struct store_op covered = {.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range_of(&start)};
    if (!read_rows(x, w, &rows)) {
        if (w->is_descending) covered.range.from = range_of(w).to;
        else covered.range.to = range_of(w).from;
    }
    if (rows.failed) x->failed = KV_IO;
    if (kv_slice_cmp(covered.range.from, covered.range.to) < 0) txn_change_put(changes, &covered);
    kv_buf_append_slice(changes, kv_buf_slice(&rows));
    kv_buf_free(&rows);
}

void txn_fetch_ahead(struct exec *x, struct kv_slice key, const struct value *head, struct kv_buf *changes)
{
    /* Every head begins with its number of elements. */
    if (head->payload.size < sizeof(uint64_t) || le64_get(head->payload.data) > server_limits.fetch_ahead_elements)
        return;
    struct walk w;
    walk_open(&w, x, key);
    w.bytes_min = w.bytes_max = server_limits.fetch_ahead_bytes;
    put_range(x, &w, changes);
}

void txn_fetch_wanted(struct exec *x, const struct txn_item *item, size_t bytes_max, struct kv_buf *changes)
{
    struct walk whole;
    struct txn_want want;
    walk_open(&whole, x, item->key);
    for (struct kv_slice rest = item->data; changes->size < bytes_max && txn_want_next(&rest, &want);) {
        struct store_row row = {.class = STORE_ELEMENTS, .key = want.key};
        bool is_inside = kv_range_has(range_of(&whole), want.key);
        if (want.rows == 0) {
            bool exists = is_inside && exec_get_row(x, &row);
            txn_change_put(changes, &(struct store_op){.kind = exists ? STORE_PUT : STORE_DELETE, .row = row});
            continue;
        }
        struct walk w = whole;
        if (is_inside) element_key_set(want.is_descending ? &w.to : &w.from, want.key);
        w.is_descending = want.is_descending;
        w.rows_min = want.rows;
        w.bytes_min = want.bytes;
        w.bytes_max = bytes_max - changes->size;
        put_range(x, &w, changes);
    }
}
