#include "server/commands/collection/zset_tree.h"

#include "client/base/endian.h"

/* Lookups in the rank tree: one node for each level, then the rows of one leaf. */

static bool needs_step(const struct zset_root *root, uint64_t members)
{
    return root->height == 0 ? members > zset_leaf_members_max() : root->has_oversized || root->is_lost;
}

static void ask(struct exec *x, struct kv_slice encoded_key, const struct value *head)
{
    if (x->unranked == NULL) return;
    kv_buf_clear(&x->unranked->key);
    kv_buf_append_slice(&x->unranked->key, value_user_key(x->rule->kind, encoded_key, head));
    x->unranked->keyspace = x->rule->keyspace;
    x->unranked->is_set = !x->unranked->key.failed;
}

void zset_tree_ask_for_step(struct collection *c)
{
    if (c->exists) ask(c->x, kv_key_slice(&c->entry.key), &c->entry.value);
}

void zset_tree_inspect(struct exec *x, struct kv_slice encoded_key, const struct value *head)
{
    if (head->type != VALUE_ZSET || head_is_pack(head) || head->payload.size < sizeof(uint64_t)) return;
    struct zset_root root = zset_root_read(head_tail(head));
    if (needs_step(&root, le64_get(head->payload.data))) ask(x, encoded_key, head);
}

uint16_t zset_tree_steps(const struct value *head)
{
    return zset_root_read(head_tail(head)).steps;
}

bool zset_tree_is_usable(struct collection *c)
{
    struct zset_root root = zset_root_read(c->tail);
    if (!c->is_packed && needs_step(&root, c->head.count)) zset_tree_ask_for_step(c);
    return root.height > 0 && !root.is_lost;
}

/* ---- the way down ---- */

struct subtree {
    struct kv_range positions;
    uint64_t below, members; /* score rows below it, and in it */
    uint64_t id;
    struct kv_wire_cursor pending; /* from its first position on */
};

struct target { /* a position, or else a rank */
    const struct kv_slice *position;
    uint64_t rank;
};

/* Takes the changes below a bound, and returns their sum modulo 2^64. */
static uint64_t take_pending(struct kv_wire_cursor *pending, struct kv_slice bound)
{
    uint64_t sum = 0;
    struct kv_slice position;
    int delta;
    for (struct kv_wire_cursor next = *pending;
         zset_pending_next(&next, &position, &delta) && zset_is_below(position, bound); *pending = next)
        sum += (uint64_t)delta;
    return sum;
}

/* Narrows *s from a node to the child that holds the target. */
static bool descend(struct collection *c, struct subtree *s, uint32_t level, struct target target)
{
    struct element_key key;
    struct kv_slice payload;
    struct kv_wire_cursor node;
    struct zset_child child, next;
    zset_node_key(c, s->id, &key);
    if (!element_get(c, &key, &payload) || !zset_node_open(&node, payload, level)) return false;
    if (!zset_child_next(&node, level, &child)) return false;
    for (;; child = next) {
        bool is_last = !zset_child_next(&node, level, &next);
        struct kv_slice end = is_last ? s->positions.to : next.from;
        struct kv_wire_cursor pending = s->pending;
        uint64_t members = child.members + take_pending(&s->pending, end);
        if (is_last ||
            (target.position != NULL ? zset_is_below(*target.position, end) : target.rank < s->below + members)) {
            *s = (struct subtree){{child.from, end}, s->below, members, child.id, pending};
            return !node.failed;
        }
        s->below += members;
    }
}

static bool find_leaf(struct collection *c, struct target target, struct subtree *leaf)
{
    struct zset_root root = zset_root_read(c->tail);
    *leaf = (struct subtree){.id = root.id, .pending = kv_wire_cursor(root.pending)};
    for (uint32_t level = root.height; level-- > 0;)
        if (!descend(c, leaf, level, target)) return element_missing(c);
    return true;
}

/* ---- within a leaf ---- */

static void rows_open(struct element_cursor *rows, struct collection *c, struct kv_range positions, bool is_descending,
                      uint64_t expected)
{
    struct element_key start;
    element_key_of(c, TAG_SCORE, &start);
    element_cursor_open(rows, c, &start, is_descending, expected);
    zset_score_range(c, positions, &rows->from, &rows->to);
}

/* Returns eight bytes of a position as a number of the same order. */
static uint64_t digits_at(struct kv_slice position, size_t offset)
{
    uint64_t digits = 0;
    for (size_t i = offset; i < offset + sizeof digits; i++)
        digits = digits << 8 | (i < position.size ? position.data[i] : 0);
    return digits;
}

/* Guesses whether a leaf has fewer rows above the position than below it, as if they were spread evenly. */
static bool is_in_upper_half(struct kv_range leaf, struct kv_slice position)
{
    size_t shared = 0;
    if (leaf.to.size == 0) return false;
    while (shared < leaf.from.size && shared < leaf.to.size && leaf.from.data[shared] == leaf.to.data[shared]) shared++;
    return digits_at(position, shared) > digits_at(leaf.from, shared) / 2 + digits_at(leaf.to, shared) / 2;
}

/* A leaf is counted from its nearer end, but only outside the log, where the rows that were read decide nothing.
 * An oversized leaf is counted on both sides of the position at once, until the shorter side ends. */
uint64_t zset_tree_count_below(struct collection *c, struct kv_slice position)
{
    struct subtree leaf;
    struct element_cursor lower, upper;
    struct element row;
    if (position.size == 0 || !find_leaf(c, (struct target){.position = &position}, &leaf)) return 0;
    bool counts_both = leaf.members > zset_leaf_members_max();
    bool counts_upper = !counts_both && exec_is_unlogged(c->x) && is_in_upper_half(leaf.positions, position);
    if (!counts_upper) rows_open(&lower, c, (struct kv_range){leaf.positions.from, position}, false, 0);
    if (counts_both || counts_upper) rows_open(&upper, c, (struct kv_range){position, leaf.positions.to}, false, 0);
    uint64_t passed = 0;
    for (; element_next(counts_upper ? &upper : &lower, &row); passed++)
        if (counts_both && !element_next(&upper, &row)) return leaf.below + leaf.members - passed;
    return leaf.below + (counts_upper ? leaf.members - passed : passed);
}

bool zset_tree_select(struct collection *c, uint64_t rank, struct kv_slice *position)
{
    struct subtree leaf;
    struct element_cursor rows;
    struct element row;
    if (!find_leaf(c, (struct target){.rank = rank}, &leaf)) return false;
    uint64_t lower = rank - leaf.below, higher = leaf.members - 1 - lower;
    uint64_t skipped = higher < lower ? higher : lower;
    rows_open(&rows, c, leaf.positions, higher < lower, skipped + 1);
    do {
        if (!element_next(&rows, &row)) return element_missing(c);
    } while (skipped-- > 0);
    *position = row.subkey;
    return true;
}
