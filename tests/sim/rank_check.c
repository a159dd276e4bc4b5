#include "tests/sim/rank_check.h"

#include <stdlib.h>

#include "server/commands/collection/zset_node.h"

void rank_check_head(struct rank_check *c, const struct value *head)
{
    if (head->type == VALUE_ZSET && head_tail(head).size > 0) c->tail = kv_arena_copy(&c->memory, head_tail(head));
}

void rank_check_add(struct rank_check *c, struct kv_slice suffix, struct kv_slice payload)
{
    bool is_node = suffix.data[0] == TAG_TREE;
    if (!is_node && (suffix.data[0] != TAG_SCORE || c->tail.size == 0)) return;
    struct rank_rows *rows = is_node ? &c->nodes : &c->scores;
    if ((rows->count & (rows->count - 1)) == 0) rows->at = realloc(rows->at, (2 * rows->count + 1) * sizeof *rows->at);
    assert(rows->at != NULL);
    rows->at[rows->count++] = (struct rank_row){kv_arena_copy(&c->memory, kv_slice(suffix.data + 1, suffix.size - 1)),
                                                kv_arena_copy(&c->memory, is_node ? payload : kv_slice(NULL, 0))};
}

static int row_order(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct rank_row *)a)->subkey, ((const struct rank_row *)b)->subkey);
}

static size_t rows_below(const struct rank_rows *rows, struct kv_slice subkey)
{
    size_t low = 0;
    for (size_t high = rows->count; low < high;) {
        size_t middle = (low + high) / 2;
        if (kv_slice_cmp(rows->at[middle].subkey, subkey) < 0) low = middle + 1;
        else high = middle;
    }
    return low;
}

static const struct rank_row *row_find(const struct rank_rows *rows, struct kv_slice subkey)
{
    size_t at = rows_below(rows, subkey);
    return at < rows->count && kv_slice_eq(rows->at[at].subkey, subkey) ? &rows->at[at] : NULL;
}

/* What a node must count for that range. */
static uint64_t members_in(const struct rank_check *c, struct kv_range range)
{
    size_t end = range.to.size == 0 ? c->scores.count : rows_below(&c->scores, range.to);
    uint64_t members = end - rows_below(&c->scores, range.from);
    struct kv_wire_cursor pending = kv_wire_cursor(zset_root_read(c->tail).pending);
    struct kv_slice position;
    for (int delta; zset_pending_next(&pending, &position, &delta);)
        if (kv_slice_cmp(position, range.from) >= 0 && zset_is_below(position, range.to)) members -= (uint64_t)delta;
    return members;
}

static const char *check_node(struct rank_check *c, const struct zset_child *own, struct kv_slice end, uint32_t level)
{
    struct element_key id = {0};
    struct kv_wire_cursor node;
    struct zset_child child, next = {0};
    element_key_add_u64(&id, own->id);
    const struct rank_row *row = row_find(&c->nodes, element_key_slice(&id));
    if (row == NULL || own->id >= zset_root_read(c->tail).next_id) return "lacks a node";
    if (!zset_node_open(&node, row->payload, level) || !zset_child_next(&node, level, &child)) return "has a bad node";
    if (!kv_slice_eq(child.from, own->from)) return "has a node that does not begin where its parent says";
    c->nodes_reached++;
    uint64_t children = 0;
    bool has_oversized = false;
    for (bool has_next = true; has_next; child = next, children++) {
        has_next = zset_child_next(&node, level, &next);
        struct kv_range range = {child.from, has_next ? next.from : end};
        if (node.failed || !zset_is_below(range.from, range.to)) return "has a node out of order";
        if (child.members != members_in(c, range)) return "has a wrong count";
        const char *why = level > 0 ? check_node(c, &child, range.to, level - 1) : NULL;
        if (why != NULL) return why;
        has_oversized |= child.is_oversized;
        c->leaves += level == 0;
        if (level == 0 && child.members > c->leaf_members_max) c->leaf_members_max = child.members;
    }
    if (children > c->children_max) c->children_max = children;
    if (level + 1 < c->height && children < c->children_min) c->children_min = children;
    return has_oversized == own->is_oversized ? NULL : "does not lead to its oversized leaves";
}

static const char *check_pending(const struct rank_check *c, struct kv_slice bytes)
{
    struct kv_wire_cursor pending = kv_wire_cursor(bytes);
    struct kv_slice position, previous = {0};
    for (int delta; zset_pending_next(&pending, &position, &delta); previous = position) {
        if (kv_slice_cmp(previous, position) >= 0) return "has pending changes out of order";
        if ((row_find(&c->scores, position) != NULL) != (delta > 0)) return "has a pending change that did not happen";
    }
    return pending.failed ? "has a bad pending change" : NULL;
}

static const char *check_tree(struct rank_check *c)
{
    struct zset_root root = zset_root_read(c->tail);
    c->height = root.height;
    c->children_min = UINT64_MAX;
    if (root.is_lost) return "is lost";
    if (c->scores.count > 0) qsort(c->scores.at, c->scores.count, sizeof *c->scores.at, row_order);
    if (c->nodes.count > 0) qsort(c->nodes.at, c->nodes.count, sizeof *c->nodes.at, row_order);
    const char *why = check_pending(c, root.pending);
    struct zset_child top = {.id = root.id, .is_oversized = root.has_oversized};
    if (why == NULL && root.height > 0) why = check_node(c, &top, kv_slice(NULL, 0), root.height - 1);
    return why == NULL && c->nodes_reached != c->nodes.count ? "has left a node behind" : why;
}

const char *rank_check_end(struct rank_check *c)
{
    const char *why = check_tree(c);
    free(c->scores.at);
    free(c->nodes.at);
    kv_arena_free(&c->memory);
    return why;
}
