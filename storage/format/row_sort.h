#ifndef STORAGE_ROW_SORT_H
#define STORAGE_ROW_SORT_H
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Sorts rows that lie anywhere in memory. To compare two of them is to wait for both; so eight bytes of the key of each are looked at once, which
 * waits for many at a time, and sorted digit by digit, from the last to the first (radix sort; Knuth, The Art of Computer Programming 3, 5.2.5, algorithm R).
 * Those that agree go on with their next eight, and a few by comparison. */
struct row_sort_item {
    const void *row;
    uint64_t digits; /* private */
};
struct row_sort {
    bool (*digits)(const void *row, size_t depth, uint64_t *out); /* eight bytes of its key from there on, the first as the highest, 0 for those behind its end; false: all of them */
    int (*compare)(const void *a, const void *b);                 /* two items, as qsort() does */
};
/* `spare` has room for as many. */
void row_sort(const struct row_sort *s, struct row_sort_item *items, struct row_sort_item *spare, size_t count);
#endif
