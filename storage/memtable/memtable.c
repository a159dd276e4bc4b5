#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/prefetch.h"
#include "storage/memtable/memtable_impl.h"

/* The memtable:
 * (1) Every row stands in one hash chain and in its class's list of rows by age, and never moves;
 *     all but a backlog and a batch stand in the tree too. The tree catches up when somebody seeks.
 * (2) No row is ever removed, so what the table hides of older layers stays hidden.
 * (3) A deleted or shadowed range says nothing about the rows of this table: they are newer.
 *
 * Chains are sized once, from the bytes expected, so that no insert ever waits for a
 * rehash. A value is overwritten in place if it fits, else given new room; the old room
 * stays counted until the table is dropped. */
enum { BACKLOG_ROWS_MAX = 128 << 10, ROW_BYTES_EXPECTED = 128 };

static uint32_t chains_for(size_t bytes_expected)
{
    uint32_t chains = 1024;
    while (chains < bytes_expected / ROW_BYTES_EXPECTED && chains < 1u << 26) chains *= 2;
    return chains;
}

bool memtable_is_sized_for(const struct memtable *t, size_t bytes_expected)
{
    uint32_t chains = chains_for(bytes_expected);
    return t->chain_mask + 1 == chains || t->chain_mask + 1 == 2 * chains;
}

struct memtable *memtable_create(size_t bytes_expected)
{
    struct memtable *t = calloc(1, sizeof *t);
    if (t == NULL) return NULL;
    uint32_t chains = chains_for(bytes_expected);
    t->chain_mask = chains - 1;
    t->arena.is_large = bytes_expected >= 8 * ARENA_HUGE_BYTES;
    t->chains = pages_map(chains * sizeof *t->chains);
    if (t->chains == NULL) {
        free(t);
        return NULL;
    }
    return t;
}

void memtable_destroy(struct memtable *t)
{
    if (t == NULL) return;
    munmap(t->chains, ((size_t)t->chain_mask + 1) * sizeof *t->chains);
    memtable_arena_free(&t->arena);
    free(t);
}

void memtable_reset(struct memtable *t, size_t bytes_kept)
{
    memset(t->classes, 0, sizeof t->classes);
    memset(t->chains, 0, ((size_t)t->chain_mask + 1) * sizeof *t->chains);
    memtable_arena_reset(&t->arena, bytes_kept);
    t->frozen = false;
}

void memtable_freeze(struct memtable *t)
{
    assert(!t->frozen);
    t->frozen = true;
}

void memtable_succeed(struct memtable *t, const struct memtable *before)
{
    for (int c = 0; c < STORE_TABLES; c++) t->classes[c].eager = before->classes[c].sought;
}

/* Rows enter the tree together, so that their cache misses overlap. If memory runs out, the rest stays in the batch. */
static bool batch_insert(struct memtable *t, struct table_class *tc)
{
    uint32_t done = 0;
    if (tc->batch_rows == TREE_BATCH_ROWS) tree_prefetch(&tc->order, tc->batch, tc->batch_rows);
    while (done < tc->batch_rows && tree_insert(&tc->order, &t->arena, tc->batch[done])) done++;
    tc->batch_rows -= done;
    for (uint32_t i = 0; i < tc->batch_rows; i++) tc->batch[i] = tc->batch[done + i];
    return tc->batch_rows == 0;
}

static bool batch_add(struct memtable *t, struct table_class *tc, struct row *r)
{
    if (tc->batch_rows == TREE_BATCH_ROWS && !batch_insert(t, tc)) return false;
    tc->batch[tc->batch_rows++] = r;
    return true;
}

/* What has come since the last seek; if memory runs out on the way, the rest is still to come. */
static bool tree_catch_up(struct memtable *t, struct table_class *tc)
{
    for (; tc->backlog_rows > 0; tc->backlog_rows--) {
        if (!batch_add(t, tc, tc->backlog)) return false;
        tc->backlog = tc->backlog->older;
    }
    return tc->batch_rows == 0 || batch_insert(t, tc);
}

/* Gives the row that is about to be the newest to the backlog, which is contiguous, or else to the batch. */
static bool order_add(struct memtable *t, struct table_class *tc, struct row *r)
{
    /* Its part of the tree is not counted yet, so a small table has a small backlog. */
    uint32_t rows_max = t->chain_mask < BACKLOG_ROWS_MAX ? t->chain_mask : BACKLOG_ROWS_MAX;
    bool has_room = tc->backlog_rows == 0 || (tc->backlog_rows < rows_max && tc->backlog == tc->newest);
    if (tc->eager || !has_room) return batch_add(t, tc, r);
    tc->backlog = r;
    tc->backlog_rows++;
    return true;
}

/* Rows */

uint32_t memtable_hash(enum store_class class, struct kv_slice key, struct kv_slice sub)
{
    uint64_t hash = kv_hash64(key, class);
    if (sub.size > 0) hash = kv_hash64(sub, hash);
    return (uint32_t)hash;
}

static struct row *row_find(const struct memtable *t, uint32_t hash, enum store_class class,
                            struct kv_slice key, struct kv_slice sub)
{
    for (struct row *r = t->chains[hash & t->chain_mask]; r != NULL; r = r->chain)
        if (r->hash == hash && r->class == class && kv_slice_eq(row_key(r), key) &&
            kv_slice_eq(row_sub(r), sub))
            return r;
    return NULL;
}

void memtable_hint_chain(const struct memtable *t, uint32_t hint)
{
    kv_prefetch(&t->chains[hint & t->chain_mask]);
}

uint32_t memtable_hint(const struct memtable *t, enum store_class class, struct kv_slice key, struct kv_slice sub)
{
    uint32_t hash = memtable_hash(class, key, sub);
    memtable_hint_chain(t, hash);
    return hash;
}

static inline void row_prefetch(const struct row *r)
{
    if (r == NULL) return;
    for (size_t line = 0; line < 4; line++) kv_prefetch((const uint8_t *)r + line * 64);
}

void memtable_hint_row(const struct memtable *t, uint32_t hint)
{
    row_prefetch(t->chains[hint & t->chain_mask]);
}

void memtable_hint_next(const struct memtable *t, uint32_t hint)
{
    const struct row *r = t->chains[hint & t->chain_mask];
    if (r != NULL && r->hash != hint) row_prefetch(r->chain);
}

bool memtable_may_have(const struct memtable *t, uint32_t hint)
{
    const struct row *r = t->chains[hint & t->chain_mask];
    while (r != NULL && r->hash != hint) r = r->chain;
    return r != NULL;
}

struct row *memtable_row_alloc(struct memtable *t, const struct store_row *from)
{
    assert(from->key.size <= UINT16_MAX && from->sub.size <= UINT8_MAX && from->value.size <= UINT32_MAX);
    size_t size = offsetof(struct row, bytes) + from->key.size + from->sub.size + from->value.size;
    struct row *r = memtable_arena_alloc(&t->arena, size);
    if (r == NULL) return NULL;
    for (size_t ahead = 256; ahead < 512; ahead += 64) /* where the next rows will stand */
        kv_prefetch(r->bytes + ahead);
    r->deleted = false;
    r->class = (unsigned)from->class & 0x7Fu;
    r->key_size = (uint16_t)from->key.size;
    r->sub_size = (uint8_t)from->sub.size;
    r->value = r->bytes + from->key.size + from->sub.size;
    r->value_room = (uint32_t)from->value.size;
    if (from->key.size > 0) memcpy(r->bytes, from->key.data, from->key.size);
    if (from->sub.size > 0) memcpy(r->bytes + from->key.size, from->sub.data, from->sub.size);
    return r;
}

bool memtable_row_set(struct memtable *t, struct row *r, struct kv_slice value)
{
    assert(value.size <= UINT32_MAX);
    if (r->value_room < value.size) {
        size_t room = value.size + value.size / 8; /* values that grow grow again */
        if (room > UINT32_MAX) room = value.size;
        uint8_t *bytes = memtable_arena_alloc(&t->arena, room);
        if (bytes == NULL) return false;
        r->value = bytes;
        r->value_room = (uint32_t)room;
    }
    if (value.size > 0) memcpy(r->value, value.data, value.size);
    r->value_size = (uint32_t)value.size;
    return true;
}

static struct row *row_create(struct memtable *t, uint32_t hash, const struct store_row *from)
{
    struct table_class *tc = &t->classes[from->class];
    struct row *r = memtable_row_alloc(t, from);
    if (r == NULL || !order_add(t, tc, r)) return NULL;
    r->hash = hash;
    r->older = tc->newest;
    tc->newest = r;
    struct row **chain = &t->chains[hash & t->chain_mask];
    r->chain = *chain;
    *chain = r;
    tc->rows++;
    return r;
}

bool memtable_put(struct memtable *t, const struct store_row *row)
{
    assert(!t->frozen);
    uint32_t hash = memtable_hash(row->class, row->key, row->sub);
    struct row *r = row_find(t, hash, row->class, row->key, row->sub);
    if (r == NULL) r = row_create(t, hash, row);
    if (r == NULL || !memtable_row_set(t, r, row->value)) return false;
    if (r->deleted) tree_revive(&t->classes[row->class].order, r);
    r->deleted = false;
    return true;
}

bool memtable_delete(struct memtable *t, const struct store_row *row)
{
    assert(!t->frozen);
    uint32_t hash = memtable_hash(row->class, row->key, row->sub);
    struct row *r = row_find(t, hash, row->class, row->key, row->sub);
    if (r == NULL) {
        if (memtable_range_has(t, row->class, row->key)) return true;
        r = row_create(t, hash, &(struct store_row){.class = row->class, .key = row->key, .sub = row->sub});
        if (r == NULL) return false;
    }
    r->deleted = true;
    r->value_size = 0;
    return true;
}

enum memtable_found memtable_get(const struct memtable *t, enum store_class class,
                                 struct kv_slice key, struct kv_slice sub, struct kv_slice *value)
{
    const struct row *r = row_find(t, memtable_hash(class, key, sub), class, key, sub);
    if (r == NULL) return memtable_range_has(t, class, key) ? MEMTABLE_DELETED : MEMTABLE_NOTHING;
    if (r->deleted) return MEMTABLE_DELETED;
    *value = kv_slice(r->value, r->value_size);
    return MEMTABLE_VALUE;
}

bool memtable_has_row(const struct memtable *t, enum store_class class, struct kv_slice key, struct kv_slice sub)
{
    return row_find(t, memtable_hash(class, key, sub), class, key, sub) != NULL;
}

/* Order */

static bool order_complete(struct memtable *t, struct table_class *tc)
{
    tc->sought = true;
    return tree_catch_up(t, tc);
}

bool memtable_seek(struct memtable *t, enum store_class class, struct kv_slice from, struct memtable_cursor *out)
{
    struct table_class *tc = &t->classes[class];
    bool ok = order_complete(t, tc);
    *out = ok ? tree_seek_before(&tc->order, from) : (struct memtable_cursor){0};
    return ok;
}

bool memtable_seek_before(struct memtable *t, enum store_class class, struct kv_slice to, struct memtable_cursor *out)
{
    if (!memtable_seek(t, class, to, out)) return false;
    if (to.size == 0) *out = tree_seek_end(&t->classes[class].order);
    return true;
}

bool memtable_next(struct memtable_cursor *i, struct store_row *row, bool *deleted)
{
    return row_out(tree_step(i, false), row, deleted);
}

bool memtable_previous(struct memtable_cursor *i, struct store_row *row, bool *deleted)
{
    return row_out(tree_step(i, true), row, deleted);
}

bool memtable_step_live(struct memtable_cursor *i, bool is_descending, struct store_row *row)
{
    bool deleted;
    return row_out(tree_step_live(i, is_descending), row, &deleted);
}

bool memtable_merge(struct memtable *t, struct memtable *newer)
{
    bool ok = true, deleted = false;
    t->frozen = false;
    for (int c = 0; c < STORE_TABLES && ok; c++) {
        struct memtable_cursor i = memtable_ranges_seek(newer, (enum store_class)c, kv_slice(NULL, 0));
        struct store_row row;
        for (struct kv_range range; ok && memtable_ranges_next(&i, &range);)
            ok = memtable_delete_range(t, (enum store_class)c, range);
        ok = ok && memtable_seek(newer, (enum store_class)c, kv_slice(NULL, 0), &i);
        while (ok && memtable_next(&i, &row, &deleted)) ok = deleted ? memtable_delete(t, &row) : memtable_put(t, &row);
    }
    return ok;
}

size_t memtable_bytes(const struct memtable *t)
{
    return t->arena.bytes;
}

size_t memtable_bytes_mapped(const struct memtable *t)
{
    return t == NULL ? 0 : t->arena.mapped + ((size_t)t->chain_mask + 1) * sizeof *t->chains;
}

uint64_t memtable_rows(const struct memtable *t, enum store_class class)
{
    return t->classes[class].rows;
}

bool memtable_is_empty(const struct memtable *t)
{
    for (int c = 0; c < STORE_TABLES; c++)
        if (t->classes[c].rows != 0 || t->classes[c].deleted.root != NULL) return false;
    return true;
}
