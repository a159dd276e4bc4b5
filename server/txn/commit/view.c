#include "server/txn/commit/view.h"

#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "server/commands/collection/element_key.h"
#include "server/replica/group/state.h"
#include "server/txn/locks/locks.h"

/* Checks the checksum of a row, and stops its replica if the row is damaged (R21). */
static enum kv_err verify(struct txn_view *v, enum store_class class, const struct store_row *row)
{
    if (row_is_intact(class, row->key, row->value)) return KV_OK;
    struct group *g = txn_local_replica(v->w, row->key);
    if (g != NULL) group_corrupt(g, "a row is not what was written", g->applied);
    return KV_CORRUPT;
}

static enum kv_err get_row(struct exec_state *s, struct store_row *row)
{
    struct txn_view *v = container_of(s, struct txn_view, replicas);
    struct exec_state *store = &v->w->replicas->exec_state;
    enum kv_err err = store->get_row(store, row);
    return err == KV_OK ? verify(v, row->class, row) : err;
}

static enum kv_err get_page(struct exec_state *s, struct exec_page *page)
{
    struct txn_view *v = container_of(s, struct txn_view, replicas);
    struct exec_state *store = &v->w->replicas->exec_state;
    enum kv_err err = store->get_page(store, page);
    for (uint32_t i = 0; err == KV_OK && i < page->row_count; i++) err = verify(v, STORE_ELEMENTS, &page->rows[i]);
    return err;
}

void txn_view_init(struct txn_view *v, struct worker *w, enum kv_key_kind kind, uint64_t seed)
{
    *v = (struct txn_view){.replicas = {.get_row = get_row, .get_page = get_page}, .w = w, .kind = kind};
    store_rows_release(w->store);
    overlay_init(&v->rows, &v->replicas);
    v->rows.cuts_pages = true;
    v->rows.random = seed;
}

void txn_view_free(struct txn_view *v)
{
    overlay_clear(&v->rows);
    kv_map_free(&v->prefixes);
    kv_arena_free(&v->memory);
}

static bool get_head(struct txn_view *v, struct kv_slice key, struct kv_slice *row)
{
    enum kv_err err = v->rows.state.get(&v->rows.state, key, row);
    if (err == KV_NOT_FOUND) *row = kv_slice(NULL, 0);
    return err == KV_NOT_FOUND || (err == KV_OK && row->size >= VALUE_HEADER_BYTES);
}

/* Returns whether a recent write can be applied over the row `now`. Effects list only the elements that change, so a
 * collection must be the one from which they were computed. */
static bool fits(const struct txn_recent_write *write, const struct txn_basis *now)
{
    if (!now->has_rows && !write->basis.has_rows) return true;
    return (now->exists && write->basis.exists && memcmp(now->header, write->basis.header, sizeof now->header) == 0) ||
           MUTANT(txn_view_skips_write);
}

/* The replica may still have elements that the leader had deleted before the write, such as those of a failed load. */
static bool hide_elements(struct txn_view *v, struct kv_slice key)
{
    struct element_key from, to;
    element_prefix(v->kind, key, &from);
    to = from;
    element_key_successor(&to);
    struct store_op all = {.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS};
    all.range = (struct kv_range){element_key_slice(&from), element_key_slice(&to)};
    return overlay_apply(&v->rows, &all) != NULL;
}

static bool apply(struct txn_view *v, const struct txn_recent_write *write)
{
    struct kv_slice effects = write->effects;
    bool is_covered = write->basis.has_rows;
    for (struct store_op op; txn_change_next(&effects, &op);) {
        if (op.row.class == STORE_DEDUP) continue;
        bool uses_elements = op.row.class == STORE_ELEMENTS || txn_basis_of(op.row.value).has_rows;
        if (uses_elements && !is_covered && !hide_elements(v, write->key)) return false;
        is_covered |= uses_elements;
        if (overlay_apply(&v->rows, &op) == NULL) return false;
    }
    if (write->clock_ms > v->clock_ms) v->clock_ms = write->clock_ms;
    return true;
}

bool txn_view_load(struct txn_view *v, struct kv_slice key, struct kv_slice *row)
{
    struct group *g = txn_local_replica(v->w, key);
    if (g == NULL) return false;
    const struct descriptor *d = &g->descriptor;
    const struct lock *lock = g->is_unlocked ? NULL : locks_find(g, key);
    if (lock != NULL && (lock->flags & (TXN_STEP_LONG | TXN_STEP_RESERVES)) != 0) return false;
    struct kv_range range = {kv_key_slice(&d->from), kv_key_slice(&d->to)};
    if (v->kind != KV_KEY_HASH && element_range_cuts(v->kind, range, key)) return false;
    v->has_rival |= lock != NULL && lock->node != v->w->node_id;
    v->value_bytes_max = d->value_bytes_max;
    if (g->clock_ms > v->clock_ms) v->clock_ms = g->clock_ms;

    if (!get_head(v, key, row)) return false;
    for (const struct txn_recent_write *write = NULL; (write = txn_recent_next(g, key, write)) != NULL;) {
        struct txn_basis now = txn_basis_of(*row);
        if (fits(write, &now) && !(apply(v, write) && get_head(v, key, row))) return false;
    }
    return true;
}

bool txn_view_allow(struct txn_view *v, struct kv_slice key)
{
    struct element_key prefix;
    element_prefix(v->kind, key, &prefix);
    uint64_t hash = kv_hash64(element_key_slice(&prefix), 0);
    uint8_t *copy = kv_map_get(&v->prefixes, hash) == NULL ? kv_arena_alloc(&v->memory, prefix.size) : NULL;
    return copy != NULL && kv_map_put(&v->prefixes, hash, memcpy(copy, prefix.bytes, prefix.size));
}

bool txn_view_has_element(const struct txn_view *v, struct kv_slice element)
{
    size_t size = element_prefix_size(v->kind);
    const uint8_t *prefix =
        element.size < size ? NULL : kv_map_get(&v->prefixes, kv_hash64(kv_slice(element.data, size), 0));
    return prefix != NULL && memcmp(prefix, element.data, size) == 0;
}
