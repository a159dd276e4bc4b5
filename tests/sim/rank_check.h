#ifndef SIM_RANK_CHECK_H
#define SIM_RANK_CHECK_H
#include "server/commands/exec.h"

/* Checks the rank tree of one sorted set against its score rows, for row_check.h:
 * (1) Every count, with the pending changes in its range, equals the score rows in that range.
 * (2) Children ascend and fill the range of their parent, and all leaves are at one depth.
 * (3) Every node row is reached from the root exactly once. */
struct rank_row {
    struct kv_slice subkey, payload;
};
struct rank_rows {
    struct rank_row *at;
    size_t count;
};
struct rank_check { /* zero it */
    /* What the tree looks like, after rank_check_end(). */
    uint32_t height;
    uint64_t leaves, leaf_members_max, children_min, children_max; /* children_min: without the root */
    /* private */
    struct kv_arena memory;
    struct kv_slice tail;
    struct rank_rows scores, nodes;
    size_t nodes_reached;
};

void rank_check_head(struct rank_check *c, const struct value *head);
/* Takes any element row of the set, in any order. `suffix` is its key from the tag on. */
void rank_check_add(struct rank_check *c, struct kv_slice suffix, struct kv_slice payload);
/* Frees its memory, and returns the violation or NULL. */
const char *rank_check_end(struct rank_check *c);
#endif
