#ifndef SERVER_TXN_READ_AHEAD_H
#define SERVER_TXN_READ_AHEAD_H
#include "client/base/map.h"
#include "server/commands/txn/txn_fetch.h"

/* How much a fetch asks for beyond the rows that an execution has missed. Lists of wants are txn_items, each with a key
 * and one txn_need. */
struct read_ahead {     /* zero it */
    size_t prefix_size; /* of element keys */
    /* private */
    struct kv_map collections;
    struct kv_arena memory;
    uint32_t pass;
};

void read_ahead_clear(struct read_ahead *r); /* and frees its memory */
size_t read_ahead_bytes(const struct read_ahead *r);
/* Where to count the bytes that are read for the first time from an element's collection. NULL: out of memory. */
size_t *read_ahead_counter(struct read_ahead *r, struct kv_slice element);
/* Appends the `missed` wants to `out`, with at most `bytes_max` of read-ahead in all. May set out->failed. */
void read_ahead_plan(struct read_ahead *r, struct kv_slice missed, size_t bytes_max, struct kv_buf *out);
void read_ahead_put(struct kv_buf *out, struct kv_slice key, const struct txn_need *need); /* one item of a list */
#endif
