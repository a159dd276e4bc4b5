#ifndef SERVER_TXN_EXTENTS_H
#define SERVER_TXN_EXTENTS_H
#include "server/commands/txn/txn_plan.h"

/* Ranges of element rows that a coordinator knows completely. They do not overlap and never change. Each row remembers
 * whether it was read, which tells the rows that a transaction needs from those that were only read ahead. */
struct extents {
    size_t size_bytes, read_bytes; /* of memory; the part of it that has been read */
    struct overlay index;          /* only `random` is public; an extent's address under its upper bound */
};

void extents_init(struct extents *e);
void extents_clear(struct extents *e); /* and frees its memory */
/* Copies the parts of `range` that are not known yet. `rows` are all that it has, in ascending order. The first read of
 * each adds its size to *read_bytes, which must outlive the extents. False: out of memory. */
bool extents_add(struct extents *e, struct kv_range range, const struct store_row *rows, size_t count,
                 size_t *read_bytes);
/* As in exec_state, or TXN_NOT_FETCHED. A page then has the rows up to *gap, where the known range ends. */
enum kv_err extents_get(struct extents *e, struct store_row *row);
enum kv_err extents_page(struct extents *e, struct exec_page *page, struct kv_slice *gap);

/* What is known from a key on, or below it, up to the first gap. Measuring counts as no read. */
struct extents_span {
    struct kv_slice gap;
    size_t rows, bytes;
};
struct extents_span extents_measure(struct extents *e, struct kv_slice key, bool is_descending);
#endif
