#include "storage/memtable/memtable_tree.h"

#include <assert.h>

#include "client/base/endian.h"
#include "client/base/prefetch.h"

/* (1) Leaves hold rows in order of (key, sub) and are chained in that order.
 * (2) Below an inner node, child i holds rows >= separator i; separator 0 is not looked at.
 * (3) Nothing is ever removed, so the tree only splits.
 * (4) In a leaf, a clear bit of `live` means a deleted row. In an inner node it means a child whose bits are all clear.
 * (5) All keys between the two separators around a node agree in their first `shared` bytes. Its prefixes begin there,
 *     so they also tell apart the elements of one collection.
 *
 * Deleting a row does not touch the tree. The first tree_step_live() that meets the row clears its bit, and later ones
 * pass any run of such rows in logarithmic time. */
enum { FANOUT = 32, DEPTH_MAX = 16 };
enum { STEPS_AHEAD = 3 }; /* a walk prefetches the row so far ahead: neighbours are rarely close in memory */
enum { SHARED_STEP = 8 }; /* `shared` is a multiple of it, since each change reads all rows of the node */

/* Keyspace and slot take four bytes, and keys tend to begin alike, so eight would rarely tell two rows apart. */
__extension__ typedef unsigned __int128 tree_prefix;
static_assert(alignof(tree_prefix) <= ARENA_ALIGN, "nodes come from the arena");

struct tree_node {
    bool is_leaf;
    uint16_t count;
    uint32_t live;              /* a bit for each of `rows` */
    uint32_t shared;            /* (5) */
    tree_prefix prefix[FANOUT]; /* of rows[i]: most comparisons end here, without a cache miss */
    struct row *rows[FANOUT];
    struct tree_node *parent;
    struct tree_node *next, *previous; /* leaves */
};
static_assert(FANOUT == 32, "`live` has a bit for each slot");
struct inner {
    struct tree_node node;
    struct tree_node *child[FANOUT];
};

struct target { /* what is searched for */
    struct kv_slice key, sub;
    uint32_t shared; /* where `prefix` begins */
    tree_prefix prefix;
};

/* The bytes of a key behind the shared ones, as a number of the same order. Keyspace ids rarely use their upper half,
 * so at the start of a key that is skipped, and the few keys that do all count as the largest. */
static tree_prefix key_prefix(struct kv_slice key, uint32_t shared)
{
    uint8_t padded[sizeof(tree_prefix)] = {0};
    size_t from = shared == 0 ? 2 : shared;
    if (shared == 0 && key.size > 0 && (key.data[0] != 0 || (key.size > 1 && key.data[1] != 0))) return ~(tree_prefix)0;
    if (key.size <= from) return 0;
    const uint8_t *b = key.data + from;
    if (key.size - from < sizeof padded) b = memcpy(padded, b, key.size - from);
    return (tree_prefix)be64_get(b) << 64 | be64_get(b + 8);
}

static struct target target_of(struct kv_slice key, struct kv_slice sub)
{
    return (struct target){.key = key, .sub = sub, .prefix = key_prefix(key, 0)};
}

static int target_cmp(const struct target *t, tree_prefix prefix, const struct row *r)
{
    if (t->prefix != prefix) return t->prefix < prefix ? -1 : 1;
    int order = kv_slice_cmp(t->key, row_key(r));
    return order != 0 ? order : kv_slice_cmp(t->sub, row_sub(r));
}

static uint32_t bit(uint32_t slot)
{
    return UINT32_C(1) << slot;
}

static uint32_t bits_below(uint32_t slot)
{
    return (uint32_t)((UINT64_C(1) << slot) - 1);
}

static struct tree_node *leaf_create(struct memtable_arena *arena)
{
    struct tree_node *n = memtable_arena_alloc(arena, sizeof *n);
    if (n != NULL) *n = (struct tree_node){.is_leaf = true};
    return n;
}

static struct tree_node *inner_create(struct memtable_arena *arena)
{
    struct inner *n = memtable_arena_alloc(arena, sizeof *n);
    if (n == NULL) return NULL;
    n->node = (struct tree_node){.is_leaf = false};
    return &n->node;
}

static struct tree_node **node_children(struct tree_node *n)
{
    assert(!n->is_leaf);
    return container_of(n, struct inner, node)->child;
}

/* How many of rows[from..] are not after the target. Fits the target's prefix to the node. */
static uint32_t node_upper(const struct tree_node *n, uint32_t from, struct target *target)
{
    uint32_t low = from, high = from;
    if (target->shared != n->shared) target->prefix = key_prefix(target->key, n->shared);
    target->shared = n->shared;
    kv_prefetch(&n->rows[FANOUT / 4]);
    kv_prefetch(&n->rows[FANOUT * 3 / 4]);
    for (uint32_t i = from; i < n->count; i++) {
        low += n->prefix[i] < target->prefix;
        high += n->prefix[i] <= target->prefix;
    }
    for (uint32_t i = low; i < high; i++) kv_prefetch(n->rows[i]->bytes); /* ties: all at once, not one by one */
    while (low < high) {
        uint32_t mid = (low + high) / 2;
        if (target_cmp(target, n->prefix[mid], n->rows[mid]) >= 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

static void node_insert(struct tree_node *n, uint32_t at, struct row *row, struct tree_node *child)
{
    assert(n->count < FANOUT && at <= n->count);
    uint32_t behind = n->count - at;
    memmove(n->prefix + at + 1, n->prefix + at, behind * sizeof *n->prefix);
    memmove(n->rows + at + 1, n->rows + at, behind * sizeof *n->rows);
    n->prefix[at] = key_prefix(row_key(row), n->shared);
    n->rows[at] = row;
    if (child != NULL) {
        struct tree_node **children = node_children(n);
        memmove(children + at + 1, children + at, behind * sizeof *children);
        children[at] = child;
        child->parent = n;
    }
    n->live = (n->live & bits_below(at)) | (n->live & ~bits_below(at)) << 1;
    if (child == NULL || child->live != 0) n->live |= bit(at);
    n->count++;
}

/* Moves the upper part of a full node into the fresh node `to`. A node that is filled at
 * its end stays full, so that rising keys make dense trees. */
static void node_split(struct tree_node *n, uint32_t insert_at, struct tree_node *to)
{
    uint32_t keep = insert_at == FANOUT ? FANOUT - 1 : FANOUT / 2, move = FANOUT - keep;
    assert(to->is_leaf == n->is_leaf);
    memcpy(to->prefix, n->prefix + keep, move * sizeof *n->prefix);
    memcpy(to->rows, n->rows + keep, move * sizeof *n->rows);
    for (uint32_t i = 0; i < move && !n->is_leaf; i++) {
        node_children(to)[i] = node_children(n)[keep + i];
        node_children(to)[i]->parent = to;
    }
    to->shared = n->shared;
    to->live = n->live >> keep;
    n->live &= bits_below(keep);
    to->count = (uint16_t)move;
    n->count = (uint16_t)keep;
    if (n->is_leaf) {
        to->next = n->next;
        to->previous = n;
        if (n->next != NULL) n->next->previous = to;
        n->next = to;
    }
}

/* Keeps (5) for a node that lies between two separators. NULL: it is at that end of the tree. */
static void node_narrow(struct tree_node *n, const struct row *low, const struct row *high)
{
    if (low == NULL || high == NULL) return;
    struct kv_slice a = row_key(low), b = row_key(high);
    size_t size = a.size < b.size ? a.size : b.size;
    uint32_t shared = n->shared;
    while (shared + SHARED_STEP <= size && memcmp(a.data + shared, b.data + shared, SHARED_STEP) == 0)
        shared += SHARED_STEP;
    if (shared == n->shared) return;
    n->shared = shared;
    for (uint32_t i = 0; i < n->count; i++) n->prefix[i] = key_prefix(row_key(n->rows[i]), shared);
}

/* Narrows both parts of path[depth], which has just been split. The nodes above it have not changed yet. */
static void split_narrow(struct tree_node *const *path, const uint32_t *at, uint32_t depth, struct tree_node *right)
{
    const struct row *low = NULL, *high = NULL;
    for (uint32_t i = 0; i < depth; i++) {
        if (at[i] > 1) low = path[i]->rows[at[i] - 1];
        if (at[i] < path[i]->count) high = path[i]->rows[at[i]];
    }
    node_narrow(path[depth], low, right->rows[0]);
    node_narrow(right, right->rows[0], high);
}

static uint32_t slot_in_parent(const struct tree_node *n)
{
    struct tree_node **children = node_children(n->parent);
    uint32_t slot = 0;
    while (children[slot] != n) slot++;
    assert(slot < n->parent->count);
    return slot;
}

/* Keeps (4) for a leaf that is about to get a set bit. */
static void live_announce(struct tree_node *n)
{
    for (bool was_clear = n->live == 0; was_clear && n->parent != NULL; n = n->parent) {
        was_clear = n->parent->live == 0;
        n->parent->live |= bit(slot_in_parent(n));
    }
}

/* By (3), the first row of each leaf but the first is its separator. */
static bool leaf_covers(const struct tree_node *n, const struct row *row)
{
    struct kv_slice key = row_key(row);
    return n != NULL && kv_slice_cmp(key, row_key(n->rows[0])) > 0 &&
           (n->next == NULL || kv_slice_cmp(key, row_key(n->next->rows[0])) < 0);
}

/* Random rows do not try the finger, which would cost them two cache misses. */
static void finger_move(struct row_tree *tree, struct tree_node *leaf)
{
    const struct tree_node *last = tree->finger;
    tree->is_in_order = last != NULL && (leaf == last || leaf->previous == last || leaf->next == last);
    tree->finger = leaf;
}

void tree_prefetch(const struct row_tree *tree, struct row *const *rows, uint32_t count)
{
    struct target targets[TREE_BATCH_ROWS];
    struct tree_node *nodes[TREE_BATCH_ROWS];
    assert(count <= TREE_BATCH_ROWS);
    if (tree->root == NULL || count == 0 || tree->is_in_order) return;
    for (uint32_t i = 0; i < count; i++) {
        targets[i] = target_of(row_key(rows[i]), row_sub(rows[i]));
        nodes[i] = tree->root;
    }
    while (!nodes[0]->is_leaf) { /* all leaves are at one depth */
        for (uint32_t i = 0; i < count; i++) {
            nodes[i] = node_children(nodes[i])[node_upper(nodes[i], 1, &targets[i]) - 1];
            for (size_t at = 0; at < sizeof *nodes[i]; at += 64) kv_prefetch((const uint8_t *)nodes[i] + at);
        }
    }
}

/* All nodes a split needs are allocated before anything changes. */
bool tree_insert(struct row_tree *tree, struct memtable_arena *arena, struct row *row)
{
    struct target target = target_of(row_key(row), row_sub(row));
    struct tree_node *path[DEPTH_MAX], *spare[DEPTH_MAX + 1];
    uint32_t at[DEPTH_MAX], depth = 0, splits = 0;
    if (tree->is_in_order && tree->finger->count < FANOUT && leaf_covers(tree->finger, row)) {
        live_announce(tree->finger);
        node_insert(tree->finger, node_upper(tree->finger, 0, &target), row, NULL);
        return true;
    }
    if (tree->root == NULL) {
        tree->root = leaf_create(arena);
        if (tree->root == NULL) return false;
    }
    for (struct tree_node *n = tree->root;; depth++) {
        assert(depth < DEPTH_MAX);
        path[depth] = n;
        if (n->is_leaf) {
            at[depth] = node_upper(n, 0, &target);
            break;
        }
        at[depth] = node_upper(n, 1, &target);
        n = node_children(n)[at[depth] - 1];
    }
    while (splits <= depth && path[depth - splits]->count == FANOUT) {
        spare[splits] = splits == 0 ? leaf_create(arena) : inner_create(arena);
        if (spare[splits++] == NULL) return false;
    }
    bool grows = splits == depth + 1;
    if (grows && (spare[splits] = inner_create(arena)) == NULL) return false;

    for (uint32_t i = 0; i < depth; i++) path[i]->live |= bit(at[i] - 1);
    finger_move(tree, path[depth]);
    struct tree_node *child = NULL; /* to be entered at this level together with `row` */
    for (uint32_t i = 0; i < splits; i++) {
        struct tree_node *n = path[depth - i], *right = spare[i];
        uint32_t slot = at[depth - i];
        node_split(n, slot, right);
        if (slot > n->count) node_insert(right, slot - n->count, row, child);
        else node_insert(n, slot, row, child);
        if (n->live == 0 && i < depth) path[depth - i - 1]->live &= ~bit(at[depth - i - 1] - 1);
        split_narrow(path, at, depth - i, right);
        child = right;
        row = right->rows[0];
    }
    if (grows) {
        struct tree_node *root = spare[splits];
        node_insert(root, 0, tree->root->rows[0], tree->root);
        node_insert(root, 1, row, child);
        tree->root = root;
    } else {
        node_insert(path[depth - splits], at[depth - splits], row, child);
    }
    return true;
}

/* ---- cursors ---- */

static struct memtable_cursor cursor_at(const struct row_tree *tree, struct tree_node *leaf, uint32_t slot)
{
    return (struct memtable_cursor){.tree = (struct row_tree *)(uintptr_t)tree, .leaf = leaf, .slot = slot};
}

static struct memtable_cursor seek_after(const struct row_tree *tree, struct target *target)
{
    struct tree_node *n = tree->root;
    if (n == NULL) return cursor_at(tree, NULL, 0);
    while (!n->is_leaf) n = node_children(n)[node_upper(n, 1, target) - 1];
    return cursor_at(tree, n, node_upper(n, 0, target));
}

struct memtable_cursor tree_seek_after(const struct row_tree *tree, struct kv_slice key)
{
    struct target target = target_of(key, kv_slice(NULL, 0));
    return seek_after(tree, &target);
}

struct memtable_cursor tree_seek_before(const struct row_tree *tree, struct kv_slice key)
{
    struct target target = target_of(key, kv_slice(NULL, 0));
    struct memtable_cursor i = seek_after(tree, &target);
    if (i.slot > 0 && target_cmp(&target, i.leaf->prefix[i.slot - 1], i.leaf->rows[i.slot - 1]) == 0) i.slot--;
    return i;
}

struct memtable_cursor tree_seek_end(const struct row_tree *tree)
{
    struct tree_node *n = tree->root;
    while (n != NULL && !n->is_leaf) n = node_children(n)[n->count - 1];
    return cursor_at(tree, n, n == NULL ? 0 : n->count);
}

struct row *tree_step(struct memtable_cursor *i, bool is_descending)
{
    while (i->leaf != NULL && i->slot == (is_descending ? 0 : i->leaf->count)) {
        i->leaf = is_descending ? i->leaf->previous : i->leaf->next;
        i->slot = is_descending && i->leaf != NULL ? i->leaf->count : 0;
    }
    if (i->leaf == NULL) return NULL;
    i->visits++;
    return i->leaf->rows[is_descending ? --i->slot : i->slot++];
}

/* ---- skipping deleted rows ---- */

static void live_clear(struct row_tree *tree, struct tree_node *n, uint32_t slot)
{
    tree->has_skipped = true;
    n->live &= ~bit(slot);
    for (; n->live == 0 && n->parent != NULL; n = n->parent) n->parent->live &= ~bit(slot_in_parent(n));
}

void tree_revive(struct row_tree *tree, const struct row *row)
{
    if (!tree->has_skipped) return;
    struct target target = target_of(row_key(row), row_sub(row));
    bool is_near = tree->is_in_order && leaf_covers(tree->finger, row);
    struct memtable_cursor i =
        is_near ? cursor_at(tree, tree->finger, node_upper(tree->finger, 0, &target)) : seek_after(tree, &target);
    if (i.slot == 0 || i.leaf->rows[i.slot - 1] != row) return;
    finger_move(tree, i.leaf);
    live_announce(i.leaf);
    i.leaf->live |= bit(i.slot - 1);
}

struct row *tree_step_live(struct memtable_cursor *i, bool is_descending)
{
    struct tree_node *n = i->leaf;
    if (n == NULL) return NULL;
    uint32_t ahead = n->live & (is_descending ? bits_below(i->slot) : ~bits_below(i->slot));
    for (;;) {
        i->visits++;
        if (ahead == 0 && n->parent == NULL) break;
        if (ahead == 0) {
            uint32_t slot = slot_in_parent(n);
            n = n->parent;
            ahead = n->live & (is_descending ? bits_below(slot) : ~bits_below(slot + 1));
            continue;
        }
        uint32_t slot = (uint32_t)(is_descending ? FANOUT - 1 - __builtin_clz(ahead) : __builtin_ctz(ahead));
        if (!n->is_leaf) {
            n = node_children(n)[slot];
            ahead = n->live;
        } else if (n->rows[slot]->deleted) {
            live_clear(i->tree, n, slot);
            ahead &= ~bit(slot);
        } else {
            uint32_t soon = is_descending ? slot - STEPS_AHEAD : slot + STEPS_AHEAD;
            if (soon < n->count) kv_prefetch(n->rows[soon]->bytes);
            i->leaf = n;
            i->slot = is_descending ? slot : slot + 1;
            return n->rows[slot];
        }
    }
    i->leaf = NULL;
    return NULL;
}

void tree_delete_previous(struct memtable_cursor *i)
{
    const struct tree_node *next = i->leaf->next;
    if (next != NULL && i->slot <= next->count) kv_prefetch(next->rows[i->slot - 1]->bytes);
    struct row *r = i->leaf->rows[i->slot - 1];
    r->deleted = true;
    r->value_size = 0;
    live_clear(i->tree, i->leaf, i->slot - 1);
}
