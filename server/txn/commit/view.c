#include "server/txn/commit/view.h"

#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/dedup.h"
#include "server/replica/group/state.h"
#include "server/txn/locks/locks.h"

constexpr enum kv_err OBSTRUCTED = KV_CROSS_SHARD; /* Any fault would do. */
constexpr size_t READ_OVERHEAD_BYTES = VALUE_HEADER_BYTES + 8;
constexpr size_t MEMBER_READS_BYTES_MAX = 32 << 20;
constexpr size_t GUESSED_READS_BYTES_MAX = 1 << 20;
constexpr size_t GUESSED_VALUE_BYTES_MAX = 4 << 20;

/* ---- the read set ---- */

/* Sets `hash` to the key's place in the table, or to the first free one. */
static const struct txn_read *probe(const struct txn_read_set *set, struct kv_slice key, uint64_t *hash)
{
    const struct txn_read *read;
    *hash = kv_hash64(key, 0);
    while ((read = kv_map_get(&set->by_hash, *hash)) != nullptr && !kv_slice_eq(read->key, key)) ++*hash;
    return read;
}

const struct txn_read *txn_read_set_find(const struct txn_read_set *set, struct kv_slice key)
{
    return probe(set, key, &(uint64_t){0});
}

/* The value of a missing row is empty. */
static bool record(struct txn_read_set *set, const struct store_row *row, uint64_t hash)
{
    struct txn_read *read = kv_arena_alloc(&set->memory, sizeof *read + row->key.size + row->sub.size);
    if (read == nullptr || (row->class == STORE_DATA && !kv_map_put(&set->by_hash, hash, read))) return false;
    assert((row->class == STORE_DEDUP) == (row->sub.size > 0));
    uint8_t *key = memcpy(read + 1, row->key.data, row->key.size);
    if (row->sub.size > 0) memcpy(key + row->key.size, row->sub.data, row->sub.size);
    *read = (struct txn_read){set->last, kv_slice(key, row->key.size), kv_slice(key + row->key.size, row->sub.size),
                              txn_basis_of(row->value)};
    set->last = read;
    set->size_bytes += row->key.size + READ_OVERHEAD_BYTES;
    return true;
}

void txn_read_set_encode(const struct txn_read_set *set, struct kv_buf *out)
{
    for (const struct txn_read *read = set->last; read != nullptr; read = read->earlier) {
        struct store_row row = {
            .class = read->sub.size > 0 ? STORE_DEDUP : STORE_DATA, .key = read->key, .sub = read->sub};
        if (read->basis.exists) row.value = kv_slice(read->basis.header, VALUE_HEADER_BYTES);
        txn_change_put(out, &(struct store_op){.kind = read->basis.exists ? STORE_PUT : STORE_DELETE, .row = row});
    }
}

void txn_read_set_free(struct txn_read_set *set)
{
    kv_map_free(&set->by_hash);
    kv_arena_free(&set->memory);
    *set = (struct txn_read_set){0};
}

/* ---- the replicas' rows ---- */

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

/* ---- recording an execution's reads ---- */

/* A leader has applied all that it may show, and its commands verify the rows that they use. */
static struct exec_state *source_of(struct txn_view *v)
{
    return v->leader != nullptr ? &v->w->replicas->exec_state : &v->rows.state;
}

static enum kv_err obstruct(struct txn_view *v, enum txn_obstacle obstacle, struct kv_slice key)
{
    assert(v->obstacle == TXN_NO_OBSTACLE && key.size <= sizeof v->obstacle_key.bytes);
    v->obstacle = obstacle;
    memcpy(v->obstacle_key.bytes, key.data, key.size);
    v->obstacle_key.size = (uint16_t)key.size;
    return OBSTRUCTED;
}

/* Gives a missing row an empty value, and returns KV_OK for it. */
static enum kv_err read_at_leader(struct txn_view *v, struct store_row *row)
{
    struct group *g = v->leader;
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    if (!kv_range_has(range, row->key) && !MUTANT(batch_reads_foreign_key))
        return obstruct(v, TXN_FOREIGN_KEY, row->key);
    const struct lock *lock = g->locks->table.count == 0 ? nullptr : locks_find(g, row->key);
    if (((lock != nullptr && !lock->is_committed) || partition_is_locked(g)) && !MUTANT(batch_ignores_locks))
        return obstruct(v, TXN_LOCKED_KEY, row->key);
    enum kv_err err = source_of(v)->get_row(source_of(v), row);
    if (err == KV_NOT_FOUND) row->value = kv_slice(nullptr, 0);
    if (err != KV_OK || row->class != STORE_DATA) return err == KV_NOT_FOUND ? KV_OK : err;
    if (row->value.size < VALUE_HEADER_BYTES) return KV_CORRUPT;
    struct value head;
    value_peek(row->value, &head);
    v->needs_clock |= head.expire_ms > g->clock_ms && head.expire_ms <= v->clock_ms;
    v->needs_clock |= g->clock_ms < v->clock_ms && value_has_due_fields(&head, v->clock_ms);
    return KV_OK;
}

/* If a guess is wrong, the current rows must fit the answer to the prepare. */
static bool has_room_for_guess(struct txn_view *v, struct kv_slice row)
{
    v->value_bytes += row.size;
    return v->value_bytes <= GUESSED_VALUE_BYTES_MAX && v->value_bytes <= server_limits.txn_read_bytes &&
           v->reads->size_bytes <= GUESSED_READS_BYTES_MAX;
}

static enum kv_err read_new_key(struct txn_view *v, struct store_row *row, uint64_t hash)
{
    enum kv_err err = KV_OK;
    v->key_bytes += row->key.size + READ_OVERHEAD_BYTES;
    if (v->leader == nullptr) {
        bool is_guessed = txn_view_load(v, row->key, &row->value) && has_room_for_guess(v, row->value) &&
                          (!txn_basis_of(row->value).has_rows || txn_view_allow(v, row->key));
        if (!is_guessed) err = obstruct(v, TXN_FOREIGN_KEY, row->key);
    } else if (++v->key_count > server_limits.txn_found_keys || v->key_bytes > MEMBER_READS_BYTES_MAX) {
        err = obstruct(v, TXN_TOO_MANY_KEYS, row->key);
    } else {
        err = read_at_leader(v, row);
    }
    if (err != KV_OK) return err;
    return !record(v->reads, row, hash) ? KV_NO_MEMORY : row->value.size > 0 ? KV_OK : KV_NOT_FOUND;
}

/* A retained record never changes, so only its absence is recorded. A prepare with a vote names its records itself. */
static enum kv_err read_dedup_record(struct txn_view *v, struct store_row *row)
{
    enum kv_err err = v->leader != nullptr ? read_at_leader(v, row) : KV_NOT_FOUND;
    if (err != KV_OK) return err;
    if (row->value.size > 0 && dedup_is_retained(row->value, v->leader->descriptor.dedup_retention_ms, v->clock_ms))
        return KV_OK;
    if (!record(v->reads, &(struct store_row){.class = STORE_DEDUP, .key = row->key, .sub = row->sub}, 0))
        return KV_NO_MEMORY;
    return row->value.size > 0 ? KV_OK : KV_NOT_FOUND;
}

static enum kv_err read_row(struct exec_state *s, struct store_row *row)
{
    struct txn_view *v = container_of(s, struct txn_view, state);
    uint64_t hash;
    if (v->obstacle != TXN_NO_OBSTACLE) return OBSTRUCTED;
    if (row->class == STORE_DEDUP) return read_dedup_record(v, row);
    if (row->class == STORE_DATA) {
        const struct txn_read *read = probe(v->reads, row->key, &hash);
        if (read == nullptr) return read_new_key(v, row, hash);
        if (!read->basis.exists) return KV_NOT_FOUND;
    } else if (v->leader == nullptr && (row->class != STORE_ELEMENTS || !txn_view_has_element(v, row->key))) {
        return KV_NOT_FOUND;
    }
    return source_of(v)->get_row(source_of(v), row);
}

static enum kv_err read_page(struct exec_state *s, struct exec_page *page)
{
    struct txn_view *v = container_of(s, struct txn_view, state);
    if (v->obstacle != TXN_NO_OBSTACLE) return OBSTRUCTED;
    if (v->leader != nullptr || txn_view_has_element(v, page->range.from))
        return source_of(v)->get_page(source_of(v), page);
    page->row_count = 0;
    return KV_OK;
}

static void expect(struct exec_state *s, struct kv_range range)
{
    struct txn_view *v = container_of(s, struct txn_view, state);
    if (source_of(v)->expect != nullptr) source_of(v)->expect(source_of(v), range);
}

void txn_view_record(struct txn_view *v, struct txn_read_set *reads, struct group *leader)
{
    assert(reads->last == nullptr);
    v->state = (struct exec_state){.get_row = read_row, .get_page = read_page, .expect = expect};
    v->reads = reads;
    v->leader = leader;
}

void txn_view_begin_member(struct txn_view *v)
{
    v->obstacle = TXN_NO_OBSTACLE;
    v->key_bytes = v->key_count = 0;
}

enum kv_err txn_view_note(struct txn_view *v, struct kv_slice key)
{
    uint64_t hash;
    if (v->obstacle != TXN_NO_OBSTACLE) return OBSTRUCTED;
    if (probe(v->reads, key, &hash) != nullptr) return KV_OK;
    enum kv_err err = read_new_key(v, &(struct store_row){.class = STORE_DATA, .key = key}, hash);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

bool txn_view_assume(struct txn_view *v, struct kv_slice key, struct kv_slice row)
{
    struct store_op head = {.kind = STORE_PUT, .row = {.class = STORE_DATA, .key = key, .value = row}};
    uint64_t hash;
    const struct txn_read *known = probe(v->reads, key, &hash);
    assert(known == nullptr && v->leader == nullptr);
    if (txn_basis_of(row).has_rows || !has_room_for_guess(v, row)) return false;
    return (row.size == 0 || overlay_apply(&v->rows, &head) != nullptr) && record(v->reads, &head.row, hash);
}
