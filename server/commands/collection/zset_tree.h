#ifndef SERVER_ZSET_TREE_H
#define SERVER_ZSET_TREE_H
#include "server/commands/collection/zset_node.h"

/* The rank tree: a B+ tree that counts the rows of a sorted set's score index. Its nodes are element rows. Its leaves
 * are ranges of the score index, and have no rows of their own.
 *
 *     head: root, pending changes -> node -> .. -> node of level 0 -> leaf: a range of score rows
 *
 * (1) The count of a child, plus the pending changes in its range, is the number of score rows in that range.
 * (2) A write adds to the pending changes in the head, which it rewrites anyway. When they pass rank_pending_bytes,
 *     they all move into the nodes.
 * (3) Only speed depends on the size of a leaf. To cut one, a write reads a bounded number of its rows. What stays
 *     oversized is cut by KVRANKSTEP (group/ranking.h). An older set starts as a single leaf.
 * (4) The tree is derived. A set without one is valid, and backups leave it out.
 * (5) A tree is created at feature level 3. Every write maintains one that exists, whatever level it knows of. */

/* ---- zset_tree_read.c ---- */

/* Whether the two lookups below can be used. If the tree is missing or unfinished, this asks for KVRANKSTEP. */
bool zset_tree_is_usable(struct collection *c);
/* The number of score rows below a position. */
uint64_t zset_tree_count_below(struct collection *c, struct kv_slice position);
/* The subkey of the score row that has `rank` rows below it. False: the command has ended. */
bool zset_tree_select(struct collection *c, uint64_t rank, struct kv_slice *position);

/* Asks for KVRANKSTEP if this is the head of a sorted set that needs it. */
void zset_tree_inspect(struct exec *x, struct kv_slice encoded_key, const struct value *head);
/* Changes with each KVRANKSTEP that moves nodes under this head. 0: it has no tree. */
uint16_t zset_tree_steps(const struct value *head);
void zset_tree_ask_for_step(struct collection *c);

/* ---- zset_tree_write.c ---- */

/* Notes that the command adds (1) or deletes (-1) a score row. collection_save() brings the tree up to date. */
void zset_tree_note(struct collection *c, struct kv_slice position, size_t name_bytes, int delta);

/* ---- zset_tree_update.c ---- */

struct zset_change {
    struct kv_slice position;
    int uncounted; /* what the nodes lack: 1, 0 or -1 */
    int own;       /* the part of that which this command made, and the state therefore does not show */
};
struct zset_changes { /* ascending, one for each position */
    struct zset_change *at;
    size_t count;
    bool has_large_member; /* then its neighbours are probably large too, and only a step reads them */
};
/* Moves all changes into the nodes, which it creates if root->height is 0, and cuts oversized leaves for up to
 * `step_rows` rows. Updates *root, but for `pending`. */
void zset_tree_update(struct collection *c, struct zset_root *root, struct zset_changes changes, uint32_t step_rows);
#endif
