#include <assert.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/prefetch.h"
#include "storage/format/row_sort.h"
#include "storage/memtable/memtable_impl.h"

/* A checkpoint sorts the rows of a frozen table by itself: the tree belongs to the loop and may be incomplete. */
struct memtable_sorted {
    uint64_t count, at;
    struct row_sort_item rows[];
};

static bool row_digits(const void *row, size_t depth, uint64_t *out)
{
    const struct row *r = row;
    uint8_t b[8] = {0};
    bool goes_on = r->key_size > depth;
    if (goes_on) memcpy(b, r->bytes + depth, r->key_size - depth < sizeof b ? r->key_size - depth : sizeof b);
    *out = be64_get(b);
    return goes_on;
}

static int row_cmp(const void *a, const void *b)
{
    const struct row *x = ((const struct row_sort_item *)a)->row, *y = ((const struct row_sort_item *)b)->row;
    int order = kv_slice_cmp(row_key(x), row_key(y));
    return order != 0 ? order : kv_slice_cmp(row_sub(x), row_sub(y));
}

struct memtable_sorted *memtable_sorted_create(const struct memtable *t, enum store_class class)
{
    static const struct row_sort by_key = {row_digits, row_cmp};
    assert(t->frozen);
    const struct table_class *tc = &t->classes[class];
    struct memtable_sorted *s = malloc(sizeof *s + tc->rows * sizeof *s->rows);
    struct row_sort_item *spare = malloc(tc->rows * sizeof *spare + 1);
    if (s != NULL && spare != NULL) {
        s->count = s->at = 0;
        for (const struct row *r = tc->newest; r != NULL; r = r->older) s->rows[s->count++].row = r;
        assert(s->count == tc->rows);
        row_sort(&by_key, s->rows, spare, s->count);
    } else {
        free(s);
        s = NULL;
    }
    free(spare);
    return s;
}

bool memtable_sorted_next(struct memtable_sorted *s, struct store_row *row, bool *deleted)
{
    enum { AHEAD = 8 };
    if (s->at + AHEAD < s->count) { /* until their turn comes they are here */
        const char *r = s->rows[s->at + AHEAD].row;
        kv_prefetch(r);
        kv_prefetch(r + 64);
        kv_prefetch(r + 128);
    }
    return row_out(s->at == s->count ? NULL : s->rows[s->at++].row, row, deleted);
}

void memtable_sorted_destroy(struct memtable_sorted *s)
{
    free(s);
}

const struct row *memtable_newest(const struct memtable *t, enum store_class class)
{
    assert(t->frozen);
    return t->classes[class].newest;
}

bool memtable_older(const struct row **at, struct store_row *row, bool *deleted)
{
    if (!row_out(*at, row, deleted)) return false;
    *at = (*at)->older;
    return true;
}
