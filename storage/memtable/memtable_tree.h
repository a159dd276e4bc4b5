#ifndef STORAGE_MEMTABLE_TREE_H
#define STORAGE_MEMTABLE_TREE_H
#include "storage/memtable/memtable.h"
#include "storage/memtable/memtable_arena.h"

/* A B+tree of a memtable's rows, in order of (key, sub). Rows and nodes live in the table's arena and never move. */
struct row {
    struct row *chain, *older;
    uint8_t *value;
    uint32_t hash, value_size, value_room;
    uint16_t key_size;
    uint8_t sub_size;
    uint8_t class : 7, deleted : 1;
    uint8_t bytes[]; /* key, sub; then the first value's room */
};

static inline struct kv_slice row_key(const struct row *r)
{
    return kv_slice(r->bytes, r->key_size);
}
static inline struct kv_slice row_sub(const struct row *r)
{
    return kv_slice(r->bytes + r->key_size, r->sub_size);
}

struct row_tree {
    struct tree_node *root;   /* NULL: empty */
    struct tree_node *finger; /* the leaf that the last search for a change reached */
    bool is_in_order;         /* the one before reached it or a neighbour, so the next row may belong there */
    bool has_skipped;         /* some deleted row is no longer visited, so tree_revive() has work to do */
};

/* The tree holds no equal row. False: no memory; nothing has changed. */
bool tree_insert(struct row_tree *tree, struct memtable_arena *arena, struct row *row);
enum { TREE_BATCH_ROWS = 16 };
/* Prefetches the nodes that tree_insert() will visit for these rows, one level at a time for all of them. */
void tree_prefetch(const struct row_tree *tree, struct row *const *rows, uint32_t count);
/* Must be called when a deleted row gets a value again. The row need not be in the tree. */
void tree_revive(struct row_tree *tree, const struct row *row);

/* A cursor stands between two rows: before or after the row with this key and an empty sub, or after the last one. */
struct memtable_cursor tree_seek_before(const struct row_tree *tree, struct kv_slice key);
struct memtable_cursor tree_seek_after(const struct row_tree *tree, struct kv_slice key);
struct memtable_cursor tree_seek_end(const struct row_tree *tree);

/* Moves over one row and returns it. NULL: the end. */
struct row *tree_step(struct memtable_cursor *i, bool is_descending);
/* The same for the nearest row that is not deleted. It writes to the tree if it meets a deleted row for the first time,
 * unless that row was deleted by tree_delete_previous(). */
struct row *tree_step_live(struct memtable_cursor *i, bool is_descending);
/* Deletes the row that an ascending step has just returned. */
void tree_delete_previous(struct memtable_cursor *i);
#endif
