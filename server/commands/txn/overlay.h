#ifndef SERVER_OVERLAY_H
#define SERVER_OVERLAY_H
#include "client/base/map.h"
#include "server/commands/exec.h"

/* Uncommitted changes to rows of any class, laid over a base state. Commands that read through `state` see the
 * changes; applying the list from `first` on to the base gives the same rows. A row that is written twice is kept
 * once, and deleted ranges that overlap are joined. Without a base it is a plain set of rows. */
struct overlay_change {
    struct store_op op; /* its slices point into `bytes`, the value first */
    struct overlay_change *next, *previous;
    struct overlay_change *children[2]; /* private */
    uint64_t priority;                  /* private */
    uint8_t bytes[];
};

struct overlay {
    struct exec_state state; /* a slice it returns is valid until that row is changed again */
    struct exec_state *base;
    struct overlay_change *first, *last;
    size_t size_bytes;                    /* of the changes in the list */
    size_t packed_bytes;                  /* of that: what packs and open blocks have beyond a head and an element */
    uint64_t touched_bytes;               /* of all rows read and written so far: a measure of work */
    uint64_t string_bytes;                /* The part of that work which was the bulk of strings in one row. */
    uint64_t touched_bytes_max;           /* beyond it reads return EXEC_EXHAUSTED; 0: no limit */
    bool hides_rows;                      /* beyond that limit reads find nothing instead */
    bool remembers_gaps;                  /* pages pass a run of deletions only once; the base must not gain rows */
    bool cuts_pages;                      /* it heeds exec_page.bytes_max, which changes the work that it counts */
    uint64_t random;                      /* shapes its trees; seed it where clients choose the keys */
    struct overlay_change *rows, *ranges; /* private */
    struct overlay_change *gaps;          /* private */
    struct kv_map index;                  /* private, as are the next */
    uint64_t index_seed;
    uint32_t rows_added;
};

void overlay_init(struct overlay *o, struct exec_state *base);
void overlay_clear(struct overlay *o); /* drops all changes and frees their memory */
/* Copies the change; a range has both bounds. NULL: out of memory. */
struct overlay_change *overlay_apply(struct overlay *o, const struct store_op *op);
/* The row's own change; NULL: it has none. Deleted ranges do not count. */
const struct overlay_change *overlay_change_of(const struct overlay *o, const struct store_row *row);
/* Moves all changes of `from` into `o`, and clears `from`. False: out of memory, and only some are in `o`. */
bool overlay_take(struct overlay *o, struct overlay *from);
#endif
