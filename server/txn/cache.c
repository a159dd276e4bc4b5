#include "server/txn/cache.h"

#include <stdlib.h>

#include "server/commands/collection/element_key.h"

/* Ends the execution, whose result is dropped anyway; EXEC_EXHAUSTED would only refuse one command. */
#define TOO_MANY_MISSES KV_THROTTLED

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

static bool peek(struct txn_cache *c, const struct txn_key *key, struct value *out)
{
    struct kv_slice row;
    if (c->rows.state.get(&c->rows.state, key->key, &row) != KV_OK) return false;
    value_peek(row, out);
    return true;
}

bool txn_cache_has_expiry(struct txn_cache *c, uint64_t after_ms, uint64_t until_ms)
{
    struct value v;
    for (uint32_t i = 0; i < c->plan->key_count; i++)
        if (peek(c, &c->plan->keys[i], &v) && v.expire_ms > after_ms && v.expire_ms <= until_ms) return true;
    return false;
}

/* ---- misses ---- */

/* KV_OK: it is noted. KV_NOT_FOUND: there are no such elements, or their key itself is a miss. */
static enum kv_err miss_elements(struct txn_cache *c, struct kv_slice element, const struct txn_want *want)
{
    if (c->plan->key_count > 0 && !index_digests(c)) return KV_IO;
    const struct txn_key *owner = element_owner(c, element);
    struct value head;
    if (owner == NULL || !peek(c, owner, &head) || head.type == VALUE_STRING) return KV_NOT_FOUND;
    if (++c->miss_count > server_limits.txn_misses) return TOO_MANY_MISSES;
    struct kv_buf bytes = {0};
    txn_want_put(&bytes, want);
    txn_item_put(&c->missed_wants, &(struct txn_item){.key = owner->key, .data = kv_buf_slice(&bytes)});
    bool is_noted = !bytes.failed && !c->missed_wants.failed;
    kv_buf_free(&bytes);
    return is_noted ? KV_OK : KV_IO;
}

static enum kv_err miss_row(struct exec_state *s, struct store_row *row)
{
    struct txn_cache *c = container_of(s, struct txn_cache, below);
    if (row->class == STORE_ELEMENTS) {
        enum kv_err err = miss_elements(c, row->key, &(struct txn_want){.key = row->key});
        return err == KV_OK ? KV_NOT_FOUND : err;
    }
    if (row->class != STORE_DATA || txn_plan_find(c->plan, row->key) != NULL) return KV_NOT_FOUND;
    if (++c->miss_count > server_limits.txn_misses) return TOO_MANY_MISSES;
    txn_item_put(&c->missed_keys, &(struct txn_item){.key = row->key});
    return c->missed_keys.failed ? KV_IO : KV_NOT_FOUND;
}

static enum kv_err miss_page(struct exec_state *s, struct exec_page *page)
{
    struct txn_cache *c = container_of(s, struct txn_cache, below);
    struct txn_want want = {.key = page->is_descending ? page->range.to : page->range.from,
                            .rows = page->rows_max,
                            .is_descending = page->is_descending};
    enum kv_err err = miss_elements(c, page->range.from, &want);
    page->row_count = 0;
    if (err == KV_OK) return TXN_NOT_FETCHED;
    return err == KV_NOT_FOUND ? KV_OK : err;
}

void txn_cache_init(struct txn_cache *c, const struct txn_plan *plan, enum kv_key_kind kind)
{
    *c = (struct txn_cache){.below = {.get_row = miss_row, .get_page = miss_page}, .plan = plan, .kind = kind};
    overlay_init(&c->rows, &c->below);
}

void txn_cache_forget_misses(struct txn_cache *c)
{
    kv_buf_free(&c->missed_keys);
    kv_buf_free(&c->missed_wants);
    c->miss_count = 0;
}

void txn_cache_clear(struct txn_cache *c)
{
    overlay_clear(&c->rows);
    txn_cache_forget_misses(c);
    free(c->digests);
    c->digests = NULL;
    c->digest_count = 0;
}

enum kv_err txn_cache_add(struct txn_cache *c, struct kv_slice changes)
{
    for (struct store_op change; txn_change_next(&changes, &change);)
        if (overlay_apply(&c->rows, &change) == NULL) return KV_IO;
    return c->rows.size_bytes > server_limits.txn_read_bytes ? KV_TOO_BIG : KV_OK;
}
