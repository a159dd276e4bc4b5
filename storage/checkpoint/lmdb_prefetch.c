#include "storage/checkpoint/lmdb_prefetch.h"

#include <assert.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "client/base/prefetch.h"

/* A search of LMDB waits for main memory about ten times in a row. Here the searches for several keys take turns, and
 * each asks for its next cache line before it yields, so that their waits overlap. They halve a page as mdb.c does, and
 * so load the lines that mdb_get() will read. Pages are laid out as lmdb_walk.c describes.
 * (1) Nothing that is found here is used. A wrong guess costs only time.
 * (2) Every load lies inside a page of the file, whatever the pages hold. */
enum {
    MAIN_DBI = 1,
    PAGE_HEADER = 16,
    PAGE_BYTES_MAX = 32 << 10,
    NODE_HEADER = 8,
    NODE_OVERFLOWS = 0x01,
    DB_BYTES = 48,
    DEPTH_MAX = 32,
    LINE_BYTES = 64,
    VALUE_BYTES_MAX = 512, /* the processor finds the rest by itself */
};

/* LMDB does not tell the address of its map. But the database's record lies in it, in a page that has its own number.
 * That guess holds if the file has the same page at that number. */
struct lmdb_tree lmdb_tree_find(MDB_txn *txn, const char *database)
{
    const struct lmdb_tree none = {0};
    MDB_val name = {strlen(database), (void *)(uintptr_t)database}, db;
    MDB_stat of;
    struct stat file;
    int fd;
    uint8_t copy[PAGE_BYTES_MAX];
    if (mdb_env_get_fd(mdb_txn_env(txn), &fd) != 0 || fstat(fd, &file) != 0 || mdb_stat(txn, MAIN_DBI, &of) != 0 ||
        mdb_get(txn, MAIN_DBI, &name, &db) != 0 || db.mv_size != DB_BYTES || of.ms_psize > sizeof copy)
        return none;
    MDB_envinfo env;
    size_t system_page = (size_t)sysconf(_SC_PAGESIZE);
    if (of.ms_psize > system_page || mdb_env_info(mdb_txn_env(txn), &env) != 0) return none;
    const uint8_t *record = db.mv_data, *page = record - (uintptr_t)record % of.ms_psize;
    uint64_t number = le64_get(page), bytes = (uint64_t)file.st_size;
    struct lmdb_tree tree = {.root = le64_get(record + 40),
                             .page_count = (bytes < env.me_mapsize ? bytes : env.me_mapsize) / of.ms_psize,
                             .page_bytes = of.ms_psize,
                             .depth = le16_get(record + 6)};
    if (tree.page_count > env.me_last_pgno + 1) tree.page_count = env.me_last_pgno + 1; /* the rest may be cut off */
    if (number >= tree.page_count || tree.root >= tree.page_count || tree.depth == 0 || tree.depth > DEPTH_MAX ||
        pread(fd, copy, of.ms_psize, (off_t)(number * of.ms_psize)) != (ssize_t)of.ms_psize ||
        memcmp(copy, page, of.ms_psize) != 0)
        return none;
    tree.map = page - number * of.ms_psize;
    return tree;
}

struct search {
    struct kv_slice key;
    const uint8_t *page;
    const uint8_t *node; /* that it compares next */
    uint32_t low, high;  /* the nodes from `low` to before `high` are still to be compared */
    uint32_t child;      /* the last node that is not after the key, so far */
};

static inline int key_cmp(struct kv_slice key, const uint8_t *other, size_t other_size)
{
    size_t size = key.size < other_size ? key.size : other_size, at = 0;
    for (; at + 8 <= size; at += 8) {
        uint64_t a = be64_get(key.data + at), b = be64_get(other + at);
        if (a != b) return (a > b) - (a < b);
    }
    for (; at < size; at++)
        if (key.data[at] != other[at]) return key.data[at] - other[at];
    return (key.size > other_size) - (key.size < other_size);
}

/* Its header lies inside the page, also if the offset is nonsense. */
static inline const uint8_t *node_at(const struct lmdb_tree *t, const uint8_t *page, uint32_t index)
{
    uint32_t at = le16_get(page + PAGE_HEADER + 2 * index);
    return page + (at <= t->page_bytes - NODE_HEADER ? at : 0);
}

static inline uint32_t middle(const struct search *s)
{
    return (s->low + s->high - 1) / 2;
}

static inline void node_ask(const struct lmdb_tree *t, struct search *s)
{
    s->node = node_at(t, s->page, middle(s));
    kv_prefetch(s->node);
    kv_prefetch(s->node + LINE_BYTES / 2); /* the key may end in the next line */
}

/* False: it is no page of a tree. The first node of an inner page has no key. */
static inline bool page_enter(const struct lmdb_tree *t, struct search *s, bool is_leaf)
{
    uint32_t lower = le16_get(s->page + 12);
    if (lower < PAGE_HEADER + 2 || lower > t->page_bytes) return false;
    s->low = !is_leaf;
    s->high = (lower - PAGE_HEADER) / 2;
    s->child = 0;
    if (s->low < s->high) node_ask(t, s);
    return true;
}

static void value_ask(const uint8_t *node, size_t key_size)
{
    size_t size = le32_get(node);
    if ((le16_get(node + 4) & NODE_OVERFLOWS) != 0) return;
    for (size_t at = 0; at < size + LINE_BYTES && at < VALUE_BYTES_MAX; at += LINE_BYTES)
        kv_prefetch((const void *)((uintptr_t)node + NODE_HEADER + key_size + (at < size ? at : size)));
}

/* One comparison. Returns whether it has met the key. */
static inline bool page_step(const struct lmdb_tree *t, struct search *s)
{
    size_t size = le16_get(s->node + 6), room = t->page_bytes - NODE_HEADER - (size_t)(s->node - s->page);
    int order = key_cmp(s->key, s->node + NODE_HEADER, size < room ? size : room);
    uint32_t at = middle(s);
    s->child = order >= 0 ? at : s->child;
    s->low = order >= 0 ? at + 1 : s->low;
    s->high = order <= 0 ? at : s->high;
    if (s->low < s->high) node_ask(t, s);
    return order == 0;
}

/* Searches one page for each key. Returns how many it has met in leaves. */
static uint32_t level_search(const struct lmdb_tree *t, struct search *all, uint32_t count, bool is_leaf)
{
    struct search *open[CHECKPOINT_PREFETCH_KEYS_MAX];
    uint32_t open_count = 0, met = 0;
    for (struct search *s = all; s < all + count; s++) {
        if (s->page != NULL && !page_enter(t, s, is_leaf)) s->page = NULL;
        if (s->page != NULL && s->low < s->high) open[open_count++] = s;
    }
    while (open_count > 0) {
        uint32_t still = 0;
        for (uint32_t i = 0; i < open_count; i++) {
            struct search *s = open[i];
            if (page_step(t, s) && is_leaf) {
                value_ask(s->node, s->key.size);
                met++;
            }
            open[still] = s;
            still += s->low < s->high;
        }
        open_count = still;
    }
    return met;
}

static void page_ask(const struct lmdb_tree *t, struct search *s, uint64_t number)
{
    s->page = number < t->page_count ? t->map + number * t->page_bytes : NULL;
    for (size_t line = 0; s->page != NULL && line < 4; line++) kv_prefetch(s->page + line * LINE_BYTES); /* offsets */
}

uint32_t lmdb_tree_prefetch(const struct lmdb_tree *tree, const struct kv_slice *keys, uint32_t count)
{
    struct search all[CHECKPOINT_PREFETCH_KEYS_MAX];
    assert(count <= CHECKPOINT_PREFETCH_KEYS_MAX);
    if (tree->map == NULL) return 0;
    for (uint32_t i = 0; i < count; i++)
        all[i] = (struct search){.key = keys[i], .page = tree->map + tree->root * tree->page_bytes};
    for (uint32_t height = tree->depth; height > 1; height--) {
        (void)level_search(tree, all, count, false);
        for (struct search *s = all; s < all + count; s++) {
            if (s->page == NULL) continue;
            const uint8_t *node = node_at(tree, s->page, s->child);
            page_ask(tree, s, le32_get(node) | (uint64_t)le16_get(node + 4) << 32);
        }
    }
    return level_search(tree, all, count, true);
}
