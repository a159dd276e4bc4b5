#include "server/commands/collection/zset_node.h"

enum { ROOT_HAS_OVERSIZED = 1, ROOT_IS_LOST = 2 };

struct zset_root zset_root_read(struct kv_slice tail)
{
    struct zset_root root = {0};
    if (tail.size == 0) return root;
    struct kv_wire_cursor from = kv_wire_cursor(tail);
    uint64_t flags = kv_varint_get(&from), height = kv_varint_get(&from);
    root.steps = (uint16_t)kv_varint_get(&from);
    root.id = kv_varint_get(&from);
    root.next_id = kv_varint_get(&from);
    if (from.failed || height == 0 || height > ZSET_HEIGHT_MAX) return (struct zset_root){.height = 1, .is_lost = true};
    root.height = (uint32_t)height;
    root.has_oversized = (flags & ROOT_HAS_OVERSIZED) != 0;
    root.is_lost = (flags & ROOT_IS_LOST) != 0;
    root.pending = kv_slice(from.at, (size_t)(from.end - from.at));
    return root;
}

uint8_t *zset_root_put(uint8_t *to, const struct zset_root *root)
{
    *to++ = (uint8_t)((root->has_oversized ? ROOT_HAS_OVERSIZED : 0) | (root->is_lost ? ROOT_IS_LOST : 0));
    *to++ = (uint8_t)root->height;
    to = kv_varint_put(to, root->steps);
    return kv_varint_put(kv_varint_put(to, root->id), root->next_id);
}

static uint8_t *put_bytes(uint8_t *to, struct kv_slice bytes)
{
    if (bytes.size > 0) memcpy(to, bytes.data, bytes.size);
    return to + bytes.size;
}

uint8_t *zset_pending_put(uint8_t *to, struct kv_slice position, int delta)
{
    return put_bytes(kv_varint_put(to, 2 * position.size + (delta > 0)), position);
}

uint8_t *zset_child_put(uint8_t *to, const struct zset_child *child, uint32_t level)
{
    to = put_bytes(kv_varint_put(to, child->from.size), child->from);
    to = kv_varint_put(to, 2 * child->members + child->is_oversized);
    return level > 0 ? kv_varint_put(to, child->id) : to;
}

void zset_node_key(struct collection *c, uint64_t id, struct element_key *out)
{
    element_key_of(c, TAG_TREE, out);
    element_key_add_u64(out, id);
}

void zset_score_range(struct collection *c, struct kv_range positions, struct element_key *from, struct element_key *to)
{
    element_key_of(c, TAG_SCORE, from);
    element_key_add(from, positions.from);
    element_key_of(c, TAG_SCORE, to);
    if (positions.to.size > 0) element_key_add(to, positions.to);
    else element_key_successor(to);
}
