#include "server/txn/commit/extents.h"

#include <stdlib.h>

enum { INDEX_ENTRY_BYTES = sizeof(struct overlay_change) + 32 }; /* with the overhead of malloc() */

struct extent_row {
    uint32_t offset, value_size; /* of its key in the extent's bytes; the value follows the key */
    uint16_t key_size;
    bool is_read;
};

struct extent {
    struct kv_range range;
    size_t *read_bytes;
    const uint8_t *bytes;
    uint32_t count;
    bool is_read;
    struct extent_row rows[];
};

static struct extent *extent_of(struct kv_slice address)
{
    struct extent *x;
    assert(address.size == sizeof(struct extent *));
    memcpy((void *)&x, address.data, address.size);
    return x;
}

void extents_init(struct extents *e)
{
    *e = (struct extents){0};
    overlay_init(&e->index, NULL);
}

void extents_clear(struct extents *e)
{
    for (const struct overlay_change *c = e->index.first; c != NULL; c = c->next) free(extent_of(c->op.row.value));
    overlay_clear(&e->index);
    e->size_bytes = e->read_bytes = 0;
}

/* The lowest extent that ends above `key`, or also at it. */
static struct extent *ending_above(struct extents *e, struct kv_slice key, bool is_inclusive)
{
    static const uint8_t beyond[] = {0xFF, 0xFF, 0xFF, 0xFF, 0xFF}; /* no keyspace has that id */
    struct store_row found[2];
    struct exec_page page = {.range = {key, kv_slice(beyond, sizeof beyond)}, .rows_max = 1, .rows = found};
    (void)e->index.state.get_page(&e->index.state, &page);
    if (page.row_count == 1 && !is_inclusive && kv_slice_eq(found[0].key, key)) {
        page.rows_max = 2;
        (void)e->index.state.get_page(&e->index.state, &page);
    }
    return page.row_count == page.rows_max ? extent_of(found[page.row_count - 1].value) : NULL;
}

/* The extent that a walk from `key` begins in. A descending one begins below the key. */
static struct extent *extent_at(struct extents *e, struct kv_slice key, bool is_descending)
{
    struct extent *x = ending_above(e, key, is_descending);
    return x != NULL && kv_slice_cmp(x->range.from, key) < (is_descending ? 0 : 1) ? x : NULL;
}

/* ---- adding ---- */

static size_t overhead_bytes(const struct extent *x)
{
    return sizeof *x + INDEX_ENTRY_BYTES + x->range.from.size + 2 * x->range.to.size;
}

static struct kv_slice append(uint8_t **to, struct kv_slice bytes)
{
    if (bytes.size > 0) memcpy(*to, bytes.data, bytes.size);
    *to += bytes.size;
    return kv_slice(*to - bytes.size, bytes.size);
}

static bool add_one(struct extents *e, struct kv_range range, const struct store_row *rows, size_t count,
                    size_t *read_bytes)
{
    size_t row_bytes = count * sizeof(struct extent_row);
    for (size_t i = 0; i < count; i++) row_bytes += rows[i].key.size + rows[i].value.size;
    struct extent *x = malloc(sizeof *x + row_bytes + range.from.size + range.to.size);
    if (x == NULL) return false;
    uint8_t *at = (uint8_t *)(x->rows + count);
    *x = (struct extent){.bytes = at, .count = (uint32_t)count};
    x->read_bytes = read_bytes;
    for (size_t i = 0; i < count; i++) {
        x->rows[i] = (struct extent_row){.offset = (uint32_t)(at - x->bytes),
                                         .value_size = (uint32_t)rows[i].value.size,
                                         .key_size = (uint16_t)rows[i].key.size};
        append(&at, rows[i].key);
        append(&at, rows[i].value);
    }
    x->range.from = append(&at, range.from);
    x->range.to = append(&at, range.to);
    struct store_row entry = {.class = STORE_ELEMENTS, .key = range.to};
    entry.value = kv_slice((const void *)&x, sizeof(struct extent *));
    if (overlay_apply(&e->index, &(struct store_op){.kind = STORE_PUT, .row = entry}) == NULL) {
        free(x);
        return false;
    }
    e->size_bytes += overhead_bytes(x) + row_bytes;
    return true;
}

bool extents_add(struct extents *e, struct kv_range range, const struct store_row *rows, size_t count,
                 size_t *read_bytes)
{
    for (size_t first = 0; kv_slice_cmp(range.from, range.to) < 0;) {
        const struct extent *known = ending_above(e, range.from, false);
        struct kv_range gap = range;
        if (known != NULL && kv_slice_cmp(known->range.from, range.to) < 0) gap.to = known->range.from;
        while (first < count && kv_slice_cmp(rows[first].key, gap.from) < 0) first++;
        size_t end = first;
        while (end < count && kv_slice_cmp(rows[end].key, gap.to) < 0) end++;
        bool is_empty = kv_slice_cmp(gap.from, gap.to) >= 0;
        if (!is_empty && !add_one(e, gap, end > first ? rows + first : NULL, end - first, read_bytes)) return false;
        if (known == NULL) break;
        range.from = known->range.to;
        first = end;
    }
    return true;
}

/* ---- reading ---- */

static struct kv_slice key_at(const struct extent *x, uint32_t i)
{
    return kv_slice(x->bytes + x->rows[i].offset, x->rows[i].key_size);
}

static uint32_t count_below(const struct extent *x, struct kv_slice key)
{
    uint32_t low = 0, high = x->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (kv_slice_cmp(key_at(x, middle), key) < 0) low = middle + 1;
        else high = middle;
    }
    return low;
}

static struct extent *enter(struct extents *e, struct kv_slice key, bool is_descending)
{
    struct extent *x = extent_at(e, key, is_descending);
    if (x == NULL || x->is_read) return x;
    x->is_read = true;
    e->read_bytes += overhead_bytes(x);
    return x;
}

static struct store_row read_row(struct extents *e, struct extent *x, uint32_t i)
{
    struct extent_row *row = &x->rows[i];
    struct kv_slice key = key_at(x, i);
    if (!row->is_read) {
        size_t bytes = sizeof *row + row->key_size + row->value_size;
        row->is_read = true;
        e->read_bytes += bytes;
        *x->read_bytes += bytes;
    }
    return (struct store_row){.class = STORE_ELEMENTS, .key = key, .value = {key.data + key.size, row->value_size}};
}

enum kv_err extents_get(struct extents *e, struct store_row *row)
{
    struct extent *x = enter(e, row->key, false);
    if (x == NULL) return TXN_NOT_FETCHED;
    uint32_t i = count_below(x, row->key);
    if (i == x->count || !kv_slice_eq(key_at(x, i), row->key)) return KV_NOT_FOUND;
    row->value = read_row(e, x, i).value;
    return KV_OK;
}

enum kv_err extents_page(struct extents *e, struct exec_page *page, struct kv_slice *gap)
{
    struct kv_range rest = page->range;
    page->row_count = 0;
    while (page->row_count < page->rows_max && kv_slice_cmp(rest.from, rest.to) < 0) {
        *gap = page->is_descending ? rest.to : rest.from;
        struct extent *x = enter(e, *gap, page->is_descending);
        if (x == NULL) return TXN_NOT_FETCHED;
        uint32_t first = count_below(x, rest.from), end = count_below(x, rest.to);
        while (first < end && page->row_count < page->rows_max)
            page->rows[page->row_count++] = read_row(e, x, page->is_descending ? --end : first++);
        if (page->is_descending) rest.to = x->range.from;
        else rest.from = x->range.to;
    }
    return KV_OK;
}

struct extents_span extents_measure(struct extents *e, struct kv_slice key, bool is_descending)
{
    struct extents_span span = {.gap = key};
    for (const struct extent *x; (x = extent_at(e, span.gap, is_descending)) != NULL;) {
        uint32_t below = count_below(x, span.gap), first = is_descending ? 0 : below;
        uint32_t end = is_descending ? below : x->count;
        span.rows += end - first;
        if (first < end)
            span.bytes += x->rows[end - 1].offset + x->rows[end - 1].key_size + x->rows[end - 1].value_size -
                          x->rows[first].offset;
        span.gap = is_descending ? x->range.from : x->range.to;
    }
    return span;
}
