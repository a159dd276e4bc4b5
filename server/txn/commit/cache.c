#include "server/txn/commit/cache.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"

/* Ends the execution, whose result is dropped anyway; EXEC_EXHAUSTED would only refuse one command. */
#define TOO_MANY_MISSES KV_THROTTLED

enum {
    MISSED_KEYS_BYTES_MAX = 12 << 20, /* these two keep a step within a log entry */
    MISSED_WANTS_BYTES_MAX = 4 << 20,
    ROW_OVERHEAD_BYTES = sizeof(struct overlay_change) + 16 /* with that of malloc() */
};

/* Element rows name their key only by its digest. */
struct key_digest {
    uint8_t bytes[ELEMENT_DIGEST_BYTES];
    uint32_t key; /* index in the plan */
};

static int digest_order(const void *a, const void *b)
{
    return memcmp(a, b, ELEMENT_DIGEST_BYTES);
}

static bool index_digests(struct txn_cache *c)
{
    if (c->plan->key_count == 0 || c->digest_count == c->plan->key_count) return c->digests != NULL;
    struct key_digest *digests = realloc(c->digests, c->plan->key_count * sizeof *digests);
    if (digests == NULL) return false;
    for (uint32_t i = 0; i < c->plan->key_count; i++) {
        struct element_key prefix;
        element_prefix(c->kind, c->plan->keys[i].key, &prefix);
        memcpy(digests[i].bytes, prefix.bytes + prefix.size - ELEMENT_DIGEST_BYTES, ELEMENT_DIGEST_BYTES);
        digests[i].key = i;
    }
    c->digests = digests;
    c->digest_count = c->plan->key_count;
    qsort(digests, c->digest_count, sizeof *digests, digest_order);
    return true;
}

static const struct txn_key *element_owner(struct txn_cache *c, struct kv_slice element)
{
    size_t prefix_size = element_prefix_size(c->kind);
    if (element.size < prefix_size || !index_digests(c)) return NULL;
    const struct key_digest *found = bsearch(element.data + prefix_size - ELEMENT_DIGEST_BYTES, c->digests,
                                             c->digest_count, sizeof *c->digests, digest_order);
    return found == NULL ? NULL : &c->plan->keys[found->key];
}

const struct txn_key *txn_cache_owner(struct txn_cache *c, const struct store_op *change)
{
    if (change->row.class != STORE_ELEMENTS) return txn_plan_find(c->plan, change->row.key);
    return element_owner(c, change->kind == STORE_DELETE_RANGE ? change->range.from : change->row.key);
}

struct kv_slice txn_cache_head(const struct txn_cache *c, struct kv_slice key)
{
    const struct overlay_change *head =
        overlay_change_of(&c->rows, &(struct store_row){.class = STORE_DATA, .key = key});
    return head != NULL && head->op.kind == STORE_PUT ? head->op.row.value : kv_slice(NULL, 0);
}

static bool peek(struct txn_cache *c, const struct txn_key *key, struct value *out)
{
    struct kv_slice row = txn_cache_head(c, key->key);
    if (row.size > 0) value_peek(row, out);
    return row.size > 0;
}

bool txn_cache_has_expiry(struct txn_cache *c, uint64_t after_ms, uint64_t until_ms)
{
    struct value v;
    for (uint32_t i = 0; i < c->plan->key_count; i++)
        if (peek(c, &c->plan->keys[i], &v) && v.expire_ms > after_ms && v.expire_ms <= until_ms) return true;
    return false;
}

/* ---- elements from local replicas ---- */

void txn_cache_use_view(struct txn_cache *c, struct txn_view *view)
{
    c->view = view;
    c->rows.cuts_pages = view != NULL;
    for (uint32_t i = 0; view != NULL && i < c->plan->key_count; i++) {
        struct kv_slice key = c->plan->keys[i].key, row;
        struct txn_basis own = txn_basis_of(txn_cache_head(c, key));
        if (!own.has_rows || !txn_view_load(view, key, &row) || row.size == 0) continue;
        if (memcmp(row.data, own.header, sizeof own.header) == 0 || MUTANT(txn_view_of_other_head))
            (void)txn_view_allow(view, key); /* Otherwise its elements are fetched. */
    }
}

static struct exec_state *view_of_element(const struct txn_cache *c, struct kv_slice element)
{
    return c->view != NULL && txn_view_has_element(c->view, element) ? &c->view->rows.state : NULL;
}

/* ---- misses ---- */

/* Makes *is_new false for a repeat. Of two misses with the same hash, the second is noted by a later execution. */
static enum kv_err count_miss(struct txn_cache *c, uint64_t hash, bool *is_new)
{
    *is_new = kv_map_get(&c->missed, hash) == NULL;
    if (!*is_new) return KV_OK;
    if (c->miss_count >= server_limits.txn_misses || c->missed_keys.size > MISSED_KEYS_BYTES_MAX ||
        c->missed_wants.size > MISSED_WANTS_BYTES_MAX)
        return TOO_MANY_MISSES;
    c->miss_count++;
    return kv_map_put(&c->missed, hash, c) ? KV_OK : KV_NO_MEMORY;
}

/* KV_OK: it is noted. KV_NOT_FOUND: there are no such elements, or their key itself is a miss. */
static enum kv_err miss_elements(struct txn_cache *c, struct kv_slice element, const struct txn_need *need)
{
    if (c->plan->key_count > 0 && !index_digests(c)) return KV_NO_MEMORY;
    const struct txn_key *owner = element_owner(c, element);
    struct value head;
    if (owner == NULL || !peek(c, owner, &head) || !head_has_rows(&head)) return KV_NOT_FOUND;
    bool is_new;
    uint64_t shape = kv_hash64(need->end, 1 + 2 * (uint64_t)need->want.rows + need->want.is_descending);
    enum kv_err err = count_miss(c, kv_hash64(need->want.key, shape), &is_new);
    if (err != KV_OK || !is_new) return err;
    read_ahead_put(&c->missed_wants, owner->key, need);
    return c->missed_wants.failed ? KV_NO_MEMORY : KV_OK;
}

static enum kv_err get_element(struct txn_cache *c, struct store_row *row)
{
    struct exec_state *view = view_of_element(c, row->key);
    if (view != NULL) return view->get_row(view, row);
    enum kv_err err = extents_get(&c->extents, row);
    if (err != TXN_NOT_FETCHED) return err;
    err = miss_elements(c, row->key, &(struct txn_need){.want.key = row->key});
    return err == KV_OK ? KV_NOT_FOUND : err;
}

static enum kv_err get_row(struct exec_state *s, struct store_row *row)
{
    struct txn_cache *c = container_of(s, struct txn_cache, below);
    if (row->class == STORE_ELEMENTS) return get_element(c, row);
    if (row->class != STORE_DATA || txn_plan_find(c->plan, row->key) != NULL) return KV_NOT_FOUND;
    bool is_new;
    uint64_t hash = kv_hash64(row->key, 0);
    enum kv_err err = count_miss(c, hash, &is_new);
    if (err != KV_OK) return err;
    if (c->found != NULL && kv_map_get(&c->missed, hash) != c->found && kv_map_put(&c->missed, hash, c->found))
        txn_item_put(c->found, &(struct txn_item){.key = row->key});
    if (is_new) txn_item_put(&c->missed_keys, &(struct txn_item){.key = row->key});
    return c->missed_keys.failed ? KV_NO_MEMORY : KV_NOT_FOUND;
}

static enum kv_err get_page(struct exec_state *s, struct exec_page *page)
{
    struct txn_cache *c = container_of(s, struct txn_cache, below);
    struct exec_state *view = view_of_element(c, page->range.from);
    if (view != NULL) return view->get_page(view, page);
    struct txn_need need = {.want.is_descending = page->is_descending,
                            .end = page->is_descending ? page->range.from : page->range.to};
    if (extents_page(&c->extents, page, &need.want.key) == KV_OK) return KV_OK;
    if (page->row_count > 0 && MUTANT(fetch_gap_ends_page)) return KV_OK;
    need.want.rows = page->rows_max - page->row_count;
    enum kv_err err = miss_elements(c, page->range.from, &need);
    page->row_count = 0;
    if (err == KV_OK) return TXN_NOT_FETCHED;
    return err == KV_NOT_FOUND ? KV_OK : err;
}

void txn_cache_init(struct txn_cache *c, const struct txn_plan *plan, enum kv_key_kind kind)
{
    *c = (struct txn_cache){.below = {.get_row = get_row, .get_page = get_page}, .plan = plan, .kind = kind};
    c->ahead.prefix_size = element_prefix_size(kind);
    overlay_init(&c->rows, &c->below);
    extents_init(&c->extents);
}

void txn_cache_forget_misses(struct txn_cache *c)
{
    kv_buf_free(&c->missed_keys);
    kv_buf_free(&c->missed_wants);
    kv_map_free(&c->missed);
    c->miss_count = 0;
    c->is_planned = false;
}

void txn_cache_clear(struct txn_cache *c)
{
    overlay_clear(&c->rows);
    extents_clear(&c->extents);
    read_ahead_clear(&c->ahead);
    txn_cache_forget_misses(c);
    free(c->digests);
    c->digests = NULL;
    c->digest_count = 0;
    c->value_bytes = c->value_count = c->packed_bytes = c->single_bytes = c->answered_bytes = 0;
}

size_t txn_cache_bytes(const struct txn_cache *c)
{
    return c->value_bytes + c->value_count * ROW_OVERHEAD_BYTES + c->single_bytes + c->extents.size_bytes +
           read_ahead_bytes(&c->ahead) + c->missed_keys.size + c->missed_wants.size +
           c->missed.capacity * sizeof *c->missed.at + c->digest_count * sizeof *c->digests;
}

/* ---- fetching ---- */

bool txn_cache_plan_fetch(struct txn_cache *c)
{
    if (c->is_planned) return true;
    c->is_planned = true;
    size_t unread = c->extents.size_bytes - c->extents.read_bytes, unread_max = server_limits.fetch_unread_bytes;
    struct kv_buf wants = {0};
    /* Half of the room, so that a wrong guess leaves some for later ones, and for the overhead of small rows. */
    read_ahead_plan(&c->ahead, kv_buf_slice(&c->missed_wants), unread < unread_max ? (unread_max - unread) / 2 : 0,
                    &wants);
    kv_buf_free(&c->missed_wants);
    c->missed_wants = wants;
    c->answered_bytes = 0;
    return !wants.failed;
}

static enum kv_err not_fetched(struct exec_state *s, struct store_row *row)
{
    (void)s, (void)row;
    return TXN_NOT_FETCHED;
}

/* Takes off what has arrived. False: nothing is left, or so little read-ahead that it is not worth a round trip. */
static bool is_unfinished(struct txn_cache *c, struct kv_slice key, struct txn_need *need)
{
    struct txn_want *want = &need->want;
    if (want->rows == 0) {
        struct overlay known = c->rows;
        struct exec_state unknown = {.get_row = not_fetched};
        known.base = &unknown;
        return known.state.get_row(&known.state, &(struct store_row){.class = STORE_ELEMENTS, .key = want->key}) ==
               TXN_NOT_FETCHED;
    }
    struct extents_span span = extents_measure(&c->extents, want->key, want->is_descending);
    struct element_key first, last;
    element_prefix(c->kind, key, &first);
    last = first;
    element_key_successor(&last);
    int side = want->is_descending ? -1 : 1;
    if (side * kv_slice_cmp(span.gap, element_key_slice(want->is_descending ? &first : &last)) >= 0) return false;
    bool lacks_rows = span.rows < want->rows && side * kv_slice_cmp(span.gap, need->end) < 0;
    want->key = span.gap;
    want->rows = lacks_rows ? want->rows - (uint32_t)span.rows : 1;
    want->bytes = span.bytes < want->bytes ? want->bytes - (uint32_t)span.bytes : 0;
    if (!lacks_rows) need->end = span.gap;
    return lacks_rows || want->bytes >= server_limits.fetch_answer_bytes / 4 || (span.rows == 0 && want->bytes > 0);
}

bool txn_cache_resume_fetch(struct txn_cache *c)
{
    if (!c->is_planned || c->answered_bytes < server_limits.fetch_answer_bytes / 2) return false;
    struct kv_buf left = {0};
    struct txn_item item;
    struct txn_need need;
    for (struct kv_slice rest = kv_buf_slice(&c->missed_wants); txn_item_next(&rest, &item);)
        if (txn_need_next(&item.data, &need) && is_unfinished(c, item.key, &need))
            read_ahead_put(&left, item.key, &need);
    kv_buf_free(&c->missed_wants);
    if (left.failed) kv_buf_free(&left); /* the next execution misses them again */
    c->missed_wants = left;
    c->answered_bytes = 0;
    return left.size > 0;
}

static enum kv_err add_row(struct txn_cache *c, const struct store_op *change)
{
    size_t before = c->rows.size_bytes;
    if (overlay_apply(&c->rows, change) == NULL) return KV_NO_MEMORY;
    if (c->rows.size_bytes <= before) return KV_OK; /* it was known */
    size_t bytes = c->rows.size_bytes - before;
    if (change->row.class != STORE_ELEMENTS) {
        struct value v = {0};
        if (change->row.class == STORE_DATA) value_peek(change->row.value, &v);
        c->packed_bytes += head_packed_bytes(&v) < bytes ? head_packed_bytes(&v) : bytes;
        c->value_bytes += bytes;
        c->value_count++;
        return KV_OK;
    }
    size_t *read_bytes = read_ahead_counter(&c->ahead, change->row.key);
    if (read_bytes == NULL) return KV_NO_MEMORY;
    *read_bytes += bytes;
    c->single_bytes += bytes + ROW_OVERHEAD_BYTES;
    return KV_OK;
}

enum kv_err txn_cache_put(struct txn_cache *c, struct kv_slice key, struct kv_slice row)
{
    return add_row(c, &(struct store_op){.kind = row.size > 0 ? STORE_PUT : STORE_DELETE,
                                         .row = {.class = STORE_DATA, .key = key, .value = row}});
}

/* Takes the rows of a range off `changes`, where they follow it in either order. The answer for a single row may come
 * next; if that lies in the range, it repeats one of them and so breaks the order. */
static enum kv_err add_range(struct txn_cache *c, struct kv_range range, struct kv_slice *changes)
{
    struct kv_buf list = {0};
    struct kv_slice previous = {0};
    struct store_op op;
    int order = 0;
    for (struct kv_slice rest = *changes; txn_change_next(&rest, &op); *changes = rest) {
        if (op.kind != STORE_PUT || op.row.class != STORE_ELEMENTS || !kv_range_has(range, op.row.key)) break;
        if (previous.size > 0) {
            int step = kv_slice_cmp(op.row.key, previous);
            if (step == 0 || (order != 0 && (step < 0) != (order < 0))) break;
            order = step;
        }
        previous = op.row.key;
        kv_buf_append(&list, &op.row, sizeof op.row);
    }
    struct store_row *rows = (void *)list.data;
    size_t count = list.size / sizeof *rows, *read_bytes = read_ahead_counter(&c->ahead, range.from);
    for (size_t i = 0; order < 0 && i < count / 2; i++) {
        struct store_row swapped = rows[i];
        rows[i] = rows[count - 1 - i];
        rows[count - 1 - i] = swapped;
    }
    bool is_added = !list.failed && read_bytes != NULL && extents_add(&c->extents, range, rows, count, read_bytes);
    kv_buf_free(&list);
    return is_added ? KV_OK : KV_NO_MEMORY;
}

enum kv_err txn_cache_add(struct txn_cache *c, struct kv_slice changes)
{
    enum kv_err err = KV_OK;
    c->answered_bytes += changes.size;
    if (c->extents.size_bytes == 0) c->extents.index.random = c->rows.random;
    for (struct store_op change; err == KV_OK && txn_change_next(&changes, &change);)
        err = change.kind == STORE_DELETE_RANGE ? add_range(c, change.range, &changes) : add_row(c, &change);
    if (err != KV_OK) return err;
    size_t elements_max = server_limits.txn_element_bytes;
    bool fits = c->value_bytes - c->packed_bytes <= elements_max &&
                c->single_bytes + c->extents.read_bytes <= elements_max &&
                c->single_bytes + c->extents.size_bytes <= elements_max + server_limits.fetch_unread_bytes;
    return fits ? KV_OK : KV_TOO_BIG;
}
