#include "storage/format/row_sort.h"

#include <stdlib.h>
#include <string.h>

#include "client/base/prefetch.h"

enum { DIGITS = 8,
       DIGIT_VALUES = 256,
       FEW = 64 }; /* so many are sorted by comparison sooner than they are counted */

/* By their digits, in `items`. Digits in which all agree take no pass: the keyspace, mostly. Not inlined, or each level of sort_from() would keep `counts`. */
static __attribute__((noinline)) void sort_digits(struct row_sort_item *items, struct row_sort_item *spare, size_t count)
{
    size_t counts[DIGITS][DIGIT_VALUES] = {{0}};
    for (size_t i = 0; i < count; i++)
        for (int d = 0; d < DIGITS; d++) counts[d][(uint8_t)(items[i].digits >> 8 * d)]++;
    struct row_sort_item *from = items, *to = spare;
    for (int d = 0; d < DIGITS; d++) {
        if (counts[d][(uint8_t)(items[0].digits >> 8 * d)] == count) continue;
        for (size_t v = 0, at = 0, of; v < DIGIT_VALUES; v++, at += of) {
            of = counts[d][v];
            counts[d][v] = at;
        }
        for (size_t i = 0; i < count; i++) to[counts[d][(uint8_t)(from[i].digits >> 8 * d)]++] = from[i];
        struct row_sort_item *other = from;
        from = to;
        to = other;
    }
    if (from != items) memcpy(items, from, count * sizeof *items);
}

static void sort_from(const struct row_sort *s, size_t depth, struct row_sort_item *items, struct row_sort_item *spare, size_t count)
{
    bool goes_on = false; /* any of the keys */
    if (count > FEW)
        for (size_t i = 0; i < count; i++) goes_on |= s->digits(items[i].row, depth, &items[i].digits);
    if (!goes_on) {
        for (size_t i = 0; i < count; i++) kv_prefetch(items[i].row);
        qsort(items, count, sizeof *items, s->compare);
        return;
    }
    sort_digits(items, spare, count);
    for (size_t i = 0, end; i < count; i = end) {
        for (end = i + 1; end < count && items[end].digits == items[i].digits;) end++;
        if (end > i + 1) sort_from(s, depth + DIGITS, items + i, spare, end - i);
    }
}

void row_sort(const struct row_sort *s, struct row_sort_item *items, struct row_sort_item *spare, size_t count)
{
    sort_from(s, 0, items, spare, count);
}
