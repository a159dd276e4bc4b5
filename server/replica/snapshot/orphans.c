#include "server/replica/snapshot/orphans.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "client/wire/resp.h"
#include "server/core/limits.h"
#include "server/replica/group/work_limit.h"
#include "storage/format/stored_row.h"
#include "storage/store/store_iterator.h"

enum { STEP_ROWS = 16384, OWNERS_PER_SWEEP_ROW = 32 /* a search holds 32 MiB of digests at most */ };
static const enum store_class owner_classes[] = {STORE_DATA, STORE_LOCKS};
enum { OWNER_CLASSES = sizeof owner_classes / sizeof owner_classes[0] };

struct anchor { /* all keys whose elements begin with it */
    struct element_key from, to;
};

static struct kv_range anchor_keys(const struct anchor *a)
{
    return (struct kv_range){element_key_slice(&a->from), element_key_slice(&a->to)};
}

/* False: the partition does not hold all of them. */
static bool anchor_of(enum kv_key_kind kind, struct kv_range partition, struct kv_slice prefix, struct anchor *out)
{
    struct kv_slice anchor = kv_slice(prefix.data, prefix.size - ELEMENT_DIGEST_BYTES);
    if (!kv_range_has(partition, anchor)) return false;
    element_key_set(&out->from, element_safe_boundary(kind, anchor));
    element_key_set(&out->to, anchor);
    element_key_successor(&out->to);
    struct kv_range keys = anchor_keys(out);
    return kv_range_has(partition, keys.from) && kv_slice_cmp(keys.to, partition.to) <= 0;
}

static bool may_own(enum store_class class, struct kv_slice row)
{
    struct value v;
    if (class == STORE_LOCKS || stored_row_peek(row, &v) < VALUE_HEADER_BYTES) return true;
    return value_may_have_elements(&v);
}

/* ---- searching ---- */

struct searching {
    struct orphan_search *s;
    const struct checkpoint_ops *ops;
    struct checkpoint_view *view;
    uint64_t rows_read;
    /* Of the current anchor: */
    uint64_t anchor_rows;
    struct kv_buf owners; /* the digest_of() of each from `low` to `high`, sorted */
    uint64_t low, high;
};

/* It sorts as the prefixes of one anchor do. A collision only hides an orphan. */
static uint64_t digest_of(const struct element_key *prefix)
{
    return be64_get(prefix->bytes + prefix->size - ELEMENT_DIGEST_BYTES);
}

static int digest_cmp(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

static size_t owners_sort(struct searching *x)
{
    size_t count = x->owners.size / sizeof(uint64_t);
    if (count > 0) qsort(x->owners.data, count, sizeof(uint64_t), digest_cmp);
    return count;
}

/* The upper half is left to another pass over the anchor. */
static void owners_halve(struct searching *x)
{
    size_t kept = owners_sort(x) / 2;
    x->high = ((const uint64_t *)(const void *)x->owners.data)[kept - 1];
    x->owners.size = kept * sizeof(uint64_t);
}

static enum kv_err owners_add(struct searching *x, enum store_class class, struct kv_range keys)
{
    struct checkpoint_cursor *cursor;
    struct store_row row;
    struct element_key prefix;
    enum kv_err err = x->ops->seek(x->view, class, keys.from, &cursor);
    if (err != KV_OK) return err;
    while (!x->owners.failed && (err = x->ops->next(cursor, &row)) == KV_OK && kv_range_has(keys, row.key)) {
        x->anchor_rows++;
        if (!may_own(class, row.value)) continue;
        element_prefix(x->s->kind, row.key, &prefix);
        uint64_t digest = digest_of(&prefix);
        if (digest >= x->low && digest <= x->high) kv_buf_append(&x->owners, &digest, sizeof digest);
        if (x->owners.size / sizeof digest >= (size_t)OWNERS_PER_SWEEP_ROW * server_limits.sweep_rows) owners_halve(x);
    }
    x->ops->close(cursor);
    if (x->owners.failed) return KV_NO_MEMORY;
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* Of the current prefix, and as many of the following ones as fit. */
static enum kv_err owners_load(struct searching *x, struct kv_range keys)
{
    enum kv_err err = KV_OK;
    kv_buf_free(&x->owners);
    x->anchor_rows = 0;
    x->low = digest_of(&x->s->prefix);
    x->high = UINT64_MAX;
    for (size_t i = 0; i < OWNER_CLASSES && err == KV_OK; i++) err = owners_add(x, owner_classes[i], keys);
    x->rows_read += x->anchor_rows;
    (void)owners_sort(x);
    return err;
}

static bool owners_have(const struct searching *x, const struct element_key *prefix)
{
    uint64_t digest = digest_of(prefix);
    return x->owners.size > 0 &&
           bsearch(&digest, x->owners.data, x->owners.size / sizeof digest, sizeof digest, digest_cmp) != NULL;
}

/* Sets s->prefix to that of the next collection. KV_NOT_FOUND: the partition has no more. */
static enum kv_err prefix_next(struct searching *x)
{
    struct orphan_search *s = x->s;
    size_t size = element_prefix_size(s->kind);
    struct checkpoint_cursor *cursor;
    struct store_row row;
    enum kv_err err = x->ops->seek(x->view, STORE_ELEMENTS, row_key_slice(&s->next), &cursor);
    if (err != KV_OK) return err;
    do err = x->ops->next(cursor, &row);
    while (err == KV_OK && row.key.size < size && kv_slice_cmp(row.key, kv_key_slice(&s->to)) < 0);
    if (err == KV_OK && kv_slice_cmp(row.key, kv_key_slice(&s->to)) >= 0) err = KV_NOT_FOUND;
    if (err == KV_OK) element_key_set(&s->prefix, kv_slice(row.key.data, size));
    x->ops->close(cursor);
    x->rows_read++;
    return err;
}

static enum kv_err rows_count(struct searching *x, struct kv_range range)
{
    struct checkpoint_cursor *cursor;
    struct store_row row;
    enum kv_err err = x->ops->seek(x->view, STORE_ELEMENTS, range.from, &cursor);
    if (err != KV_OK) return err;
    while ((err = x->ops->next(cursor, &row)) == KV_OK && kv_range_has(range, row.key)) x->s->rows++;
    x->ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* A step ends before it loads owners, or behind an orphan. */
static enum kv_err search(struct searching *x)
{
    struct orphan_search *s = x->s;
    struct kv_range partition = {kv_key_slice(&s->from), kv_key_slice(&s->to)};
    struct anchor anchor = {0};
    enum kv_err err;
    while ((err = prefix_next(x)) == KV_OK) {
        struct kv_slice prefix = element_key_slice(&s->prefix);
        struct element_key end = s->prefix;
        element_key_successor(&end);
        if (anchor.to.size == 0 || !kv_range_has(anchor_keys(&anchor), prefix) || digest_of(&s->prefix) > x->high) {
            if (x->rows_read > STEP_ROWS) return KV_OK;
            err = anchor_of(s->kind, partition, prefix, &anchor) ? owners_load(x, anchor_keys(&anchor)) : KV_TOO_BIG;
        }
        if (err == KV_TOO_BIG) { /* a boundary cuts the anchor */
            element_key_set(&end, kv_slice(prefix.data, prefix.size - ELEMENT_DIGEST_BYTES));
            element_key_successor(&end);
            anchor.to.size = 0;
        } else if (err != KV_OK) {
            return err;
        }
        row_key_set(&s->next, element_key_slice(&end));
        if (err == KV_TOO_BIG || owners_have(x, &s->prefix)) continue;
        s->is_crowded = x->anchor_rows > server_limits.sweep_rows;
        return rows_count(x, (struct kv_range){prefix, element_key_slice(&end)});
    }
    s->next.size = 0;
    return err == KV_NOT_FOUND ? KV_OK : err;
}

enum kv_err orphans_search(struct orphan_search *s, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct searching x = {.s = s, .ops = ops, .view = view};
    s->rows = 0;
    enum kv_err err = search(&x);
    kv_buf_free(&x.owners);
    return err;
}

/* ---- removing ---- */

static bool has_prefix(const struct group *g, struct kv_slice key, struct kv_slice prefix)
{
    struct element_key own;
    element_prefix(g->rule.kind, key, &own);
    return kv_slice_eq(element_key_slice(&own), prefix);
}

enum kv_err orphans_find_owner(const struct group *g, struct owner_search *s, uint32_t rows_max)
{
    struct kv_range partition = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct kv_slice prefix = element_key_slice(&s->prefix);
    struct anchor anchor;
    if (!anchor_of(g->rule.kind, partition, prefix, &anchor)) return KV_BAD_ARGUMENT;
    for (uint64_t until = s->rows + rows_max; s->class < OWNER_CLASSES; s->class ++, s->next.size = 0) {
        enum store_class class = owner_classes[s->class];
        struct kv_range keys = anchor_keys(&anchor);
        struct row_key from = s->next;
        struct store_iterator it;
        struct store_row row;
        enum kv_err err;
        if (from.size > 0) keys.from = row_key_slice(&from);
        store_iterator_open(&it, g->w->store, class, keys, STORE_ASCENDING);
        while ((err = store_iterator_next(&it, &row)) == KV_OK) {
            if (s->rows == until) {
                row_key_set(&s->next, row.key);
                err = KV_TOO_BIG;
                break;
            }
            s->rows++;
            if (!has_prefix(g, row.key, prefix)) continue;
            if (!row_is_intact(class, row.key, row.value)) err = KV_CORRUPT;
            if (err != KV_OK || may_own(class, row.value)) break;
        }
        store_iterator_close(&it);
        if (err != KV_NOT_FOUND) return err;
    }
    return KV_NOT_FOUND;
}

bool orphans_gain_owner(const struct applying *a, struct kv_slice prefix)
{
    for (const struct store_op *op = a->x->ops; op < a->x->ops + a->x->op_count; op++)
        for (size_t i = 0; i < OWNER_CLASSES && op->kind == STORE_PUT; i++)
            if (op->row.class == owner_classes[i] && may_own(op->row.class, op->row.value) &&
                has_prefix(a->g, op->row.key, prefix))
                return true;
    return false;
}

void orphans_apply(struct applying *a)
{
    const struct command *c = a->command;
    struct kv_slice prefix = c->arg_count > 0 ? c->args[0] : kv_str("");
    struct owner_search s = {0};
    enum kv_err err = KV_BAD_ARGUMENT;
    if (prefix.size == element_prefix_size(a->g->rule.kind)) {
        element_key_set(&s.prefix, prefix);
        err = orphans_find_owner(a->g, &s, server_limits.sweep_rows);
    }
    a->x->work += (uint32_t)s.rows;
    work_charge(a->g, a->x);
    if (err == KV_BAD_ARGUMENT) {
        apply_refuse(a, KV_BAD_ARGUMENT, "not the prefix of a collection in this partition");
        return;
    }
    bool is_proven =
        c->arg_count == 2 && c->args[1].size == sizeof a->index && le64_get(c->args[1].data) == a->index - 1;
    if ((err == KV_TOO_BIG && is_proven) || MUTANT(sweep_unverified)) err = KV_NOT_FOUND;
    if (err == KV_OK || err == KV_TOO_BIG) {
        apply_refuse(a, KV_CONDITION, "the elements may have an owner");
        return;
    }
    if (err != KV_NOT_FOUND) {
        a->x->failed = err;
        return;
    }
    struct element_key end;
    element_key_set(&end, prefix);
    element_key_successor(&end);
    struct kv_range range = {prefix, element_key_slice(&end)};
    exec_emit(a->x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range});
    exec_seal(a->x);
    resp_put_status(a->x->reply, "OK");
    a->reply.value = kv_buf_slice(a->x->reply);
    a->is_upkeep = true;
}
