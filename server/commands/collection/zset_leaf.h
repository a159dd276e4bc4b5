#ifndef SERVER_ZSET_LEAF_H
#define SERVER_ZSET_LEAF_H
#include "server/commands/collection/zset_tree.h"

/* Cuts pieces off the front of a leaf of the rank tree, until the rest has at most rank_leaf_members. It walks the
 * score rows as they will be after the command. It may stop at any point, since a large leaf is only slow. */
struct zset_cutter {
    struct zset_child rest;
    uint64_t rows_read; /* a large row counts as several */
    /* private */
    struct collection *c;
    struct zset_changes changes;
    uint64_t rows_max, passed; /* passed: members of `rest` */
    struct kv_slice previous;
    struct element_key from, to;
    size_t position_at; /* in the key of a row */
    bool has_more, has_cut;
    uint32_t row_count, row_next;
    struct store_row rows[ELEMENT_PAGE_ROWS];
};

/* `leaf` ends at `end`, and already counts the `changes` within it. It reads at most a page more than `rows_max`, or
 * than its first piece takes. With a `rows_max` of 0 it reads nothing. */
void zset_cutter_open(struct zset_cutter *cutter, struct collection *c, struct zset_child leaf, struct kv_slice end,
                      struct zset_changes changes, uint64_t rows_max);
bool zset_cutter_next(struct zset_cutter *cutter, struct zset_child *piece);
#endif
