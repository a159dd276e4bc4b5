#include <assert.h>

#include "server/commands/collection/zset_tree.h"
#include "server/commands/record_sort.h"

/* What saving a sorted set does to its rank tree: nothing, add to the pending changes, update the nodes, or drop it. */

enum { LARGE_MEMBER_BYTES = 16 << 10 };

struct zset_note {
    struct zset_note *older;
    uint32_t count; /* with the older ones */
    int8_t delta;
    bool is_large;
    uint16_t size;
    uint8_t position[];
};

static struct record_key change_key(const void *change)
{
    return (struct record_key){.text = ((const struct zset_change *)change)->position};
}

static void change_add(struct zset_changes *all, struct zset_change added)
{
    struct zset_change *last = all->count == 0 ? NULL : &all->at[all->count - 1];
    if (last == NULL || !kv_slice_eq(last->position, added.position)) {
        all->at[all->count++] = added;
        return;
    }
    last->uncounted += added.uncounted;
    last->own += added.own;
}

/* Merges the command's changes with the pending ones. Its own are sorted at the end of the same array. */
static struct zset_changes gather(struct collection *c, struct kv_slice pending)
{
    struct zset_change older = {0};
    struct kv_wire_cursor from = kv_wire_cursor(pending);
    size_t own_count = c->notes == NULL ? 0 : c->notes->count, pending_count = 0;
    while (zset_pending_next(&from, &older.position, &older.uncounted)) pending_count++;
    struct zset_changes all = {.at = upkeep_alloc(c->x, (pending_count + own_count) * sizeof *all.at)};
    if (all.at == NULL) return all;
    struct zset_change *own = all.at + pending_count, *end = own + own_count;
    for (const struct zset_note *n = c->notes; n != NULL; n = n->older) {
        own[n->count - 1] = (struct zset_change){kv_slice(n->position, n->size), n->delta, n->delta};
        all.has_large_member |= n->is_large;
    }
    records_sort(own, own_count, sizeof *own, change_key);
    for (from = kv_wire_cursor(pending); zset_pending_next(&from, &older.position, &older.uncounted);) {
        while (own < end && kv_slice_cmp(own->position, older.position) < 0) change_add(&all, *own++);
        change_add(&all, older);
    }
    while (own < end) change_add(&all, *own++);
    return all;
}

static size_t pending_size(struct zset_changes changes)
{
    size_t size = 0;
    for (size_t i = 0; i < changes.count; i++)
        if (changes.at[i].uncounted != 0) size += zset_pending_size(changes.at[i].position);
    return size;
}

static void tail_write(struct collection *c, const struct zset_root *root, struct zset_changes pending, size_t size)
{
    assert(ZSET_ROOT_BYTES_MAX + size <= HEAD_TAIL_BYTES_MAX);
    uint8_t *tail = upkeep_alloc(c->x, ZSET_ROOT_BYTES_MAX + size);
    if (tail == NULL) return;
    uint8_t *end = zset_root_put(tail, root);
    for (size_t i = 0; i < pending.count; i++)
        if (pending.at[i].uncounted != 0) end = zset_pending_put(end, pending.at[i].position, pending.at[i].uncounted);
    c->tail = kv_slice(tail, (size_t)(end - tail));
}

static void drop(struct collection *c, struct zset_root *root)
{
    struct element_key from, to;
    if (root->height == 1 && !root->is_lost) {
        zset_node_key(c, root->id, &from);
        exec_add_change(c->x, STORE_DELETE, STORE_ELEMENTS, element_key_slice(&from), 0);
    } else {
        element_key_of(c, TAG_TREE, &from);
        element_key_of(c, TAG_TREE, &to);
        element_key_successor(&to);
        struct kv_range range = {element_key_slice(&from), element_key_slice(&to)};
        exec_emit(c->x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range});
    }
    *root = (struct zset_root){0};
    c->tail = kv_slice(NULL, 0);
}

/* The state has no score rows of a set that has just spilled, so its former members count as added by this command. */
static void note_spilled(struct collection *c)
{
    struct element_key start;
    struct element_cursor cursor;
    element_key_of(c, TAG_SCORE, &start);
    element_cursor_open(&cursor, c, &start, false, 0);
    for (struct element e; element_next(&cursor, &e);) zset_tree_note(c, e.subkey, 0, 1);
}

static void save(struct collection *c, uint32_t step_rows)
{
    struct zset_root root = zset_root_read(c->tail);
    uint16_t steps = (uint16_t)(root.steps + (step_rows > 0));
    bool is_small = c->head.count <= server_limits.rank_leaf_members / 2;
    if (root.height > 0 && (is_small || (root.is_lost && step_rows > 0))) drop(c, &root);
    if (root.height > 0 || c->head.count > server_limits.rank_leaf_members) {
        if (c->was_packed) note_spilled(c);
        struct zset_changes changes = gather(c, root.pending);
        size_t size = pending_size(changes);
        if (root.height == 0 || step_rows > 0 || size > server_limits.rank_pending_bytes) {
            zset_tree_update(c, &root, changes, step_rows);
            changes.count = size = 0;
        }
        root.steps = steps;
        tail_write(c, &root, changes, size);
        if (root.has_oversized || root.is_lost) zset_tree_ask_for_step(c);
    }
    c->notes = NULL;
    c->before_save = NULL;
}

static void save_write(struct collection *c)
{
    save(c, 0);
}

static void save_step(struct collection *c)
{
    save(c, server_limits.rank_step_rows);
}

void zset_tree_note(struct collection *c, struct kv_slice position, size_t name_bytes, int delta)
{
    if (!entry_has(c->x, ENTRY_RANK_TREES) && c->tail.size == 0) return;
    struct zset_note *n = upkeep_alloc(c->x, sizeof *n + position.size);
    if (n == NULL) return;
    *n = (struct zset_note){c->notes, c->notes == NULL ? 1 : c->notes->count + 1, (int8_t)delta,
                            name_bytes > LARGE_MEMBER_BYTES, (uint16_t)position.size};
    memcpy(n->position, position.data, position.size);
    c->notes = n;
    c->before_save = save_write;
}

/* KVRANKSTEP key. It changes no member, so anybody may name any key. As a log entry of its own it keeps the key's
 * version, since nobody has written the key. Within a transaction it is a write like any other. */
void exec_kvrankstep(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    if (!collection_open_any(x, a[0], VALUE_ZSET, &c)) return;
    exec_reply_ok(x);
    if (c.type != VALUE_ZSET || c.is_packed) return;
    struct zset_root root = zset_root_read(c.tail);
    c.is_changed =
        root.height == 0 ? c.head.count > server_limits.rank_leaf_members : root.has_oversized || root.is_lost;
    c.before_save = save_step;
    struct kv_version of_entry = x->version;
    if (x->may_reserve) x->version = x->read_version;
    collection_save(&c);
    x->version = of_entry;
}
