#ifndef SIM_ROW_CHECK_H
#define SIM_ROW_CHECK_H
#include "client/base/buf.h"
#include "server/commands/exec.h"

/* Checks the rows of one CP partition against the layout of collections, without running a command:
 * (1) Every element row belongs to a key of this partition that holds a collection.
 * (2) Every collection has the rows that its head counts, and no others.
 * (3) No boundary of the partition can separate a collection from its elements.
 * (4) The rank tree of a sorted set agrees with its members (rank_check.h).
 * (5) No element is over server_limits.element_bytes.
 * (6) A pack is well-formed and in order, has each element once, and has no rows beside it.
 * (7) The blocks of a stream keep the invariants of stream.h, and its head has the id of its first entry. */
struct row_check { /* set `kind` and `range`, and zero the rest */
    enum kv_key_kind kind;
    struct kv_range range;
    char why[200]; /* the first violation */
    /* private */
    struct kv_buf staging; /* the prefixes of keys whose locks allow staged rows */
    struct row_check_head *heads;
    uint32_t head_count;
};

/* Give it all rows of STORE_LOCKS and STORE_DATA, then all of STORE_ELEMENTS. A staged row needs its lock. */
void row_check_add(struct row_check *c, const struct store_row *row);
/* Frees its memory. False: `why` names a violation. */
bool row_check_end(struct row_check *c);
#endif
