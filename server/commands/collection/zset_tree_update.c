#include "server/commands/collection/zset_leaf.h"

/* Moves a batch of changes into the nodes of a rank tree. The nodes on the way are opened, changed and balanced in
 * memory, and then written, so each is read and written at most once.
 *
 * (1) A node that was opened ends with at most rank_node_children, and with a quarter of that unless it is the root.
 * (2) Two neighbouring leaves of such a node together have more than a quarter of rank_leaf_members.
 * (3) A missing node marks the tree as lost, and the command goes on. A coordinator thereby finds all nodes of a level
 *     that it has not fetched in one execution. */

struct slot {
    struct zset_child child;
    struct node *node; /* NULL: a leaf, or a node that was not opened */
};

struct node {
    uint32_t level;
    size_t count, capacity;
    struct slot *at; /* NULL: closed; `payload` has its children */
    struct kv_slice payload;
};

struct update {
    struct collection *c;
    struct zset_root *root;
    uint32_t step_rows; /* left */
    uint64_t leaf_rows; /* what it may read of each leaf besides */
    struct node spare;  /* the memory of a closed node, so that a large batch keeps little more than it writes */
};

static bool reserve(struct update *u, struct node *n, size_t count)
{
    if (count <= n->capacity) return true;
    size_t capacity = count > 2 * n->capacity ? count : 2 * n->capacity;
    struct slot *at = upkeep_alloc(u->c->x, capacity * sizeof *at);
    if (at == NULL) return false;
    if (n->at != NULL) memcpy(at, n->at, n->count * sizeof *at);
    n->at = at;
    n->capacity = capacity;
    return true;
}

static void push(struct update *u, struct node *n, struct slot added)
{
    if (reserve(u, n, n->count + 1)) n->at[n->count++] = added;
}

static struct node *node_make(struct update *u, uint32_t level)
{
    struct node *n = upkeep_alloc(u->c->x, sizeof *n);
    if (n != NULL) *n = (struct node){.level = level};
    return n;
}

/* ---- reading and writing nodes ---- */

static bool fetch(struct update *u, uint64_t id, struct kv_slice *payload)
{
    struct exec *x = u->c->x;
    struct element_key key;
    zset_node_key(u->c, id, &key);
    struct store_row row = {.class = STORE_ELEMENTS, .key = element_key_slice(&key)};
    x->work++;
    if (!exec_get_row(x, &row)) return false;
    if (row_unseal(row.key, row.value, payload) != KV_OK) x->failed = KV_CORRUPT;
    return x->failed == KV_OK;
}

static bool decode(struct update *u, struct node *n)
{
    struct kv_wire_cursor from;
    *n = (struct node){n->level, 0, u->spare.capacity, u->spare.at, n->payload};
    u->spare = (struct node){0};
    if (!zset_node_open(&from, n->payload, n->level) || !reserve(u, n, server_limits.rank_node_children)) return false;
    for (struct slot s = {0}; zset_child_next(&from, n->level, &s.child);) push(u, n, s);
    return !from.failed && exec_is_running(u->c->x);
}

/* Gives the slot its node, which is closed at first. False: the tree is lost, or the command has ended. */
static bool node_load(struct update *u, struct slot *s, uint32_t level)
{
    if (s->node != NULL) return true;
    struct node *n = node_make(u, level);
    if (n != NULL && fetch(u, s->child.id, &n->payload)) s->node = n;
    else u->root->is_lost = true;
    return s->node != NULL;
}

static struct node *node_open(struct update *u, struct slot *s, uint32_t level)
{
    if (!node_load(u, s, level) || s->node->at != NULL || decode(u, s->node)) return s->node;
    u->root->is_lost = true;
    return s->node = NULL;
}

/* Encodes the slot's node, and sums it up for its parent. */
static void node_close(struct update *u, struct slot *s)
{
    struct node *n = s->node;
    size_t size = 1;
    s->child.members = 0;
    s->child.is_oversized = false;
    for (size_t i = 0; i < n->count; i++) {
        struct zset_child *child = &n->at[i].child;
        if (n->level == 0) child->is_oversized = child->members > zset_leaf_members_max();
        s->child.members += child->members;
        s->child.is_oversized |= child->is_oversized;
        size += zset_child_size(child, n->level);
    }
    uint8_t *payload = upkeep_alloc(u->c->x, size), *end = payload;
    if (payload == NULL) return;
    *end++ = (uint8_t)n->level;
    for (size_t i = 0; i < n->count; i++) end = zset_child_put(end, &n->at[i].child, n->level);
    n->payload = kv_slice(payload, size);
    u->spare = *n;
    n->at = NULL;
}

static void node_write(struct update *u, struct slot *s)
{
    struct node *n = s->node;
    struct element_key key;
    if (n == NULL) return;
    for (size_t i = 0; n->level > 0 && i < n->count; i++) node_write(u, &n->at[i]);
    if (n->at != NULL) node_close(u, s);
    zset_node_key(u->c, s->child.id, &key);
    size_t size = ROW_CHECKSUM_BYTES + n->payload.size;
    uint8_t *value = exec_add_change(u->c->x, STORE_PUT, STORE_ELEMENTS, element_key_slice(&key), size);
    if (value == NULL || !exec_is_running(u->c->x)) return;
    memcpy(value + ROW_CHECKSUM_BYTES, n->payload.data, n->payload.size);
    row_seal(element_key_slice(&key), value, size);
}

static void node_delete(struct update *u, uint64_t id)
{
    struct element_key key;
    zset_node_key(u->c, id, &key);
    if (!u->root->is_lost) exec_add_change(u->c->x, STORE_DELETE, STORE_ELEMENTS, element_key_slice(&key), 0);
}

/* ---- balancing ---- */

static bool is_underfull(const struct node *n)
{
    return n->count < 2 || n->count < server_limits.rank_node_children / 4;
}

static void merge_leaves(struct node *n)
{
    size_t kept = 0;
    for (size_t i = 1; i < n->count; i++) {
        uint64_t *left = &n->at[kept].child.members, right = n->at[i].child.members;
        if (*left == 0 || right == 0 || *left + right <= server_limits.rank_leaf_members / 2) *left += right;
        else if (++kept != i) n->at[kept] = n->at[i];
    }
    n->count = kept + 1;
}

static void balance(struct update *u, struct node *n);

/* Moves the children of child i + 1 into child i. */
static bool merge_nodes(struct update *u, struct node *n, size_t i)
{
    struct node *left = node_open(u, &n->at[i], n->level - 1), *right = node_open(u, &n->at[i + 1], n->level - 1);
    if (left == NULL || right == NULL || !reserve(u, left, left->count + right->count)) return false;
    memcpy(left->at + left->count, right->at, right->count * sizeof *right->at);
    left->count += right->count;
    node_delete(u, n->at[i + 1].child.id);
    n->count--;
    memmove(n->at + i + 1, n->at + i + 2, (n->count - i - 1) * sizeof *n->at);
    balance(u, left); /* an only child now has neighbours */
    return true;
}

/* Replaces child i by equal parts that are about three quarters full. */
static void split_node(struct update *u, struct node *n, size_t i)
{
    struct node whole = *n->at[i].node;
    size_t fill = server_limits.rank_node_children * 3 / 4, parts = (whole.count + fill - 1) / fill;
    struct node *made = upkeep_alloc(u->c->x, parts * sizeof *made);
    if (made == NULL || !reserve(u, n, n->count + parts - 1)) return;
    memmove(n->at + i + parts, n->at + i + 1, (n->count - i - 1) * sizeof *n->at);
    n->count += parts - 1;
    for (size_t k = 0; k < parts; k++) {
        size_t first = k * whole.count / parts, count = (k + 1) * whole.count / parts - first;
        made[k] = (struct node){whole.level, count, count, whole.at + first, {0}};
        uint64_t id = k == 0 ? n->at[i].child.id : u->root->next_id++;
        n->at[i + k] = (struct slot){{.from = whole.at[first].child.from, .id = id}, &made[k]};
    }
}

/* Balances the children of a node, but not the node itself. */
static void balance(struct update *u, struct node *n)
{
    if (n->level == 0) {
        merge_leaves(n);
        return;
    }
    for (size_t i = 0; i < n->count && n->count > 1;) {
        if (n->at[i].node == NULL || !is_underfull(n->at[i].node)) {
            i++;
            continue;
        }
        if (i + 1 == n->count) i--;
        if (!merge_nodes(u, n, i)) return;
    }
    for (size_t i = 0; i < n->count; i++) {
        const struct node *child = n->at[i].node;
        if (child != NULL && child->count > server_limits.rank_node_children) split_node(u, n, i);
    }
}

/* ---- counting ---- */

static struct zset_changes take_below(struct zset_changes *changes, struct kv_slice bound)
{
    struct zset_changes taken = {.at = changes->at};
    while (taken.count < changes->count && zset_is_below(taken.at[taken.count].position, bound)) taken.count++;
    if (taken.count > 0) changes->at += taken.count;
    changes->count -= taken.count;
    return taken;
}

static uint64_t sum_of(struct zset_changes changes) /* modulo 2^64 */
{
    uint64_t sum = 0;
    for (size_t i = 0; i < changes.count; i++) sum += (uint64_t)changes.at[i].uncounted;
    return sum;
}

/* Cuts leaf i into several, and returns the index of the last. */
static size_t cut_leaf(struct update *u, struct node *n, size_t i, struct kv_slice end, struct zset_changes changes)
{
    struct zset_cutter cutter;
    struct node pieces = {0};
    zset_cutter_open(&cutter, u->c, n->at[i].child, end, changes, u->leaf_rows + u->step_rows);
    for (struct slot s = {0}; zset_cutter_next(&cutter, &s.child);) push(u, &pieces, s);
    u->step_rows -= cutter.rows_read < u->step_rows ? (uint32_t)cutter.rows_read : u->step_rows;
    if (pieces.count == 0 || !reserve(u, n, n->count + pieces.count)) return i;
    n->at[i].child = cutter.rest;
    memmove(n->at + i + pieces.count, n->at + i, (n->count - i) * sizeof *n->at);
    memcpy(n->at + i, pieces.at, pieces.count * sizeof *n->at);
    n->count += pieces.count;
    return i + pieces.count;
}

/* Most changes leave the leaves as they are, and alter one byte of a closed node of level 0. False: these do not. */
static bool patch(struct update *u, struct slot *s, struct zset_changes changes)
{
    struct node *n = s->node;
    struct kv_wire_cursor from;
    struct zset_child leaf, next;
    uint64_t members = s->child.members + sum_of(changes);
    uint8_t *copy = upkeep_alloc(u->c->x, n->payload.size);
    if (copy == NULL || !zset_node_open(&from, n->payload, 0) || !zset_child_next(&from, 0, &leaf)) return false;
    memcpy(copy, n->payload.data, n->payload.size);
    for (; changes.count > 0; leaf = next) {
        uint8_t *end = copy + (from.at - n->payload.data);
        if (!zset_child_next(&from, 0, &next)) next = (struct zset_child){0};
        uint64_t after = leaf.members + sum_of(take_below(&changes, next.from));
        if (after == leaf.members) continue;
        bool may_merge = after < leaf.members && after <= server_limits.rank_leaf_members / 4;
        if (may_merge || after > server_limits.rank_leaf_members || !zset_leaf_patch(end, &leaf, after)) return false;
    }
    if (from.failed) return false;
    n->payload = kv_slice(copy, n->payload.size);
    n->count = server_limits.rank_node_children; /* not counted: it needs no balancing */
    s->child.members = members;
    return true;
}

static void apply(struct update *u, struct node *n, struct kv_slice node_end, struct zset_changes changes)
{
    for (size_t i = 0; i < n->count && (changes.count > 0 || u->step_rows > 0); i++) {
        struct slot *s = &n->at[i];
        struct kv_slice end = i + 1 < n->count ? s[1].child.from : node_end;
        struct zset_changes inside = take_below(&changes, end);
        if (inside.count == 0 && !(s->child.is_oversized && u->step_rows > 0)) continue;
        if (n->level == 0) {
            s->child.members += sum_of(inside);
            if (s->child.members > server_limits.rank_leaf_members && !u->root->is_lost)
                i = cut_leaf(u, n, i, end, inside);
            continue;
        }
        if (!node_load(u, s, n->level - 1)) continue;
        if (n->level == 1 && !s->child.is_oversized && patch(u, s, inside)) continue;
        struct node *child = node_open(u, s, n->level - 1);
        if (child == NULL) continue;
        apply(u, child, end, inside);
        if (child->level == 0 && child->count <= server_limits.rank_node_children) node_close(u, s);
    }
    balance(u, n);
}

/* ---- the root ---- */

/* One leaf with the members that the set had before the command. */
static void plant(struct update *u, struct slot *top, struct zset_changes changes)
{
    *u->root = (struct zset_root){.height = 1, .next_id = 1};
    *top = (struct slot){.node = node_make(u, 0)};
    struct zset_child leaf = {.members = u->c->head.count - sum_of(changes), .is_oversized = true};
    if (top->node != NULL) push(u, top->node, (struct slot){leaf, NULL});
}

static void fit_height(struct update *u, struct slot *top)
{
    while (top->node->count > server_limits.rank_node_children && top->node->level + 1 < ZSET_HEIGHT_MAX) {
        struct node *above = node_make(u, top->node->level + 1);
        if (above != NULL) push(u, above, *top);
        if (!exec_is_running(u->c->x)) return;
        split_node(u, above, 0);
        *top = (struct slot){{.id = u->root->next_id++}, above};
    }
    while (top->node->level > 0 && top->node->count == 1 && top->node->at[0].node != NULL) {
        node_delete(u, top->child.id);
        *top = top->node->at[0];
    }
}

void zset_tree_update(struct collection *c, struct zset_root *root, struct zset_changes changes, uint32_t step_rows)
{
    struct update u = {.c = c, .root = root, .step_rows = step_rows};
    u.leaf_rows = changes.has_large_member ? 0 : zset_leaf_members_max();
    struct slot top = {.child.id = root->id};
    if (root->height == 0) plant(&u, &top, changes);
    if (!exec_is_running(c->x) || node_open(&u, &top, root->height - 1) == NULL) return;
    apply(&u, top.node, kv_slice(NULL, 0), changes);
    if (root->is_lost || !exec_is_running(c->x)) return;
    fit_height(&u, &top);
    node_write(&u, &top);
    root->id = top.child.id;
    root->height = top.node->level + 1;
    root->has_oversized = top.child.is_oversized;
}
