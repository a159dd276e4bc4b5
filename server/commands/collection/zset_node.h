#ifndef SERVER_ZSET_NODE_H
#define SERVER_ZSET_NODE_H
#include "client/base/proto_wire.h"
#include "server/commands/collection/collection.h"

/* The stored form of a sorted set's rank tree (zset_tree.h). A position is a subkey of the score index, or the start
 * of one. Numbers are varints, and a position follows its size.
 *
 *   tail of the head   flags, height, steps, id of the root, next id; then the pending changes in ascending order, each
 *                      2 x size + 1 for an addition or 2 x size for a removal, and the position
 *   node (TAG_TREE)    the subkey is the u64 id; level; then for each child its lowest position,
 *                      2 x members + 1 if it is or has an oversized leaf, and above level 0 its id
 *
 * Decoding trusts nothing: a read without locks can get rows of another version of the key. */
enum {
    ZSET_SORTABLE_BYTES = 8,
    ZSET_POSITION_BYTES_MAX = ZSET_SORTABLE_BYTES + ELEMENT_NAME_BYTES + ELEMENT_DIGEST_BYTES,
    ZSET_HEIGHT_MAX = 64
};

struct zset_root {
    uint32_t height;    /* levels of nodes; 0: there is no tree */
    bool has_oversized; /* some leaf is */
    bool is_lost;       /* a node was missing, so the counts are wrong until the tree is rebuilt */
    uint16_t steps;     /* modulo 2^16. A step keeps the version of the key, so only this shows that it has run */
    uint64_t id, next_id;
    struct kv_slice pending; /* changes that the score index has and the nodes do not count yet */
};
struct zset_root zset_root_read(struct kv_slice tail);
enum { ZSET_ROOT_BYTES_MAX = 25 };
uint8_t *zset_root_put(uint8_t *to, const struct zset_root *root); /* without `pending`; returns its end */

static inline bool zset_pending_next(struct kv_wire_cursor *from, struct kv_slice *position, int *delta)
{
    if (from->at >= from->end || from->failed) return false;
    uint64_t word = kv_varint_get(from);
    *delta = word % 2 == 1 ? 1 : -1;
    *position = kv_wire_bytes_get(from, word / 2);
    return !from->failed;
}
static inline size_t zset_pending_size(struct kv_slice position)
{
    return kv_varint_size(2 * position.size) + position.size;
}
uint8_t *zset_pending_put(uint8_t *to, struct kv_slice position, int delta);

/* A child of a node: another node, or at level 0 a leaf. It ends where the next child begins. */
struct zset_child {
    struct kv_slice from;
    uint64_t members, id;
    bool is_oversized;
};

void zset_node_key(struct collection *c, uint64_t id, struct element_key *out);
/* False: it is not a node of that level. */
static inline bool zset_node_open(struct kv_wire_cursor *node, struct kv_slice payload, uint32_t level)
{
    *node = kv_wire_cursor(payload);
    return kv_varint_get(node) == level && !node->failed && node->at < node->end;
}
/* False: there are no more, or node->failed. */
static inline bool zset_child_next(struct kv_wire_cursor *node, uint32_t level, struct zset_child *out)
{
    if (node->at >= node->end) return false;
    out->from = kv_wire_bytes_get(node, kv_varint_get(node));
    uint64_t word = kv_varint_get(node);
    out->members = word / 2;
    out->is_oversized = word % 2 == 1;
    out->id = level > 0 ? kv_varint_get(node) : 0;
    if (out->from.size > ZSET_POSITION_BYTES_MAX) node->failed = true;
    return !node->failed;
}
static inline size_t zset_child_size(const struct zset_child *child, uint32_t level)
{
    return kv_varint_size(child->from.size) + child->from.size + kv_varint_size(2 * child->members) +
           (level > 0 ? kv_varint_size(child->id) : 0);
}
uint8_t *zset_child_put(uint8_t *to, const struct zset_child *child, uint32_t level);
/* Overwrites the count of an encoded leaf that ends at `end`. False: the old or the new one takes more than a byte. */
static inline bool zset_leaf_patch(uint8_t *end, const struct zset_child *leaf, uint64_t members)
{
    if (kv_varint_size(2 * (leaf->members | members)) > 1) return false;
    end[-1] = (uint8_t)(2 * members);
    return true;
}

/* Whether a position lies below a bound. An empty bound is above all positions. */
static inline bool zset_is_below(struct kv_slice position, struct kv_slice bound)
{
    for (size_t i = 0; i < ZSET_SORTABLE_BYTES && i < position.size && i < bound.size; i++) /* scores mostly differ */
        if (position.data[i] != bound.data[i]) return position.data[i] < bound.data[i];
    return bound.size == 0 || kv_slice_cmp(position, bound) < 0;
}
/* The keys that enclose the score rows from one position up to a bound. */
void zset_score_range(struct collection *c, struct kv_range positions, struct element_key *from,
                      struct element_key *to);

/* A leaf of more members makes the set ask for KVRANKSTEP. */
static inline uint64_t zset_leaf_members_max(void)
{
    return 4 * (uint64_t)server_limits.rank_leaf_members;
}
#endif
