#include "server/commands/overlay.h"

#include <stdlib.h>

#include "client/base/hash.h"

/* Invariant: a row change inside a deleted range is newer than that deletion. */

static uint64_t row_hash(const struct store_row *row)
{
    uint64_t hash = kv_hash64(row->key, row->class);
    return row->sub.size == 0 ? hash : kv_hash64(row->sub, hash);
}

static size_t op_bytes(const struct store_op *op)
{
    return op->row.key.size + op->row.sub.size + op->row.value.size + op->range.from.size + op->range.to.size;
}

static struct overlay_change *find(const struct overlay *o, const struct store_row *row)
{
    for (struct overlay_change *c = kv_map_get(&o->rows, row_hash(row)); c != NULL; c = c->chain) {
        const struct store_row *at = &c->op.row;
        if (at->class == row->class && kv_slice_eq(at->key, row->key) && kv_slice_eq(at->sub, row->sub)) return c;
    }
    return NULL;
}

static bool range_covers(const struct store_op *deletion, const struct store_row *row)
{
    return deletion->row.class == row->class && kv_range_has(deletion->range, row->key);
}

static enum kv_err lookup(const struct overlay *o, struct store_row *row)
{
    const struct overlay_change *c = find(o, row);
    if (c != NULL) {
        row->value = c->op.row.value;
        return c->op.kind == STORE_PUT ? KV_OK : KV_NOT_FOUND;
    }
    for (c = o->ranges; c != NULL; c = c->chain)
        if (range_covers(&c->op, row)) return KV_NOT_FOUND;
    return o->base == NULL ? KV_NOT_FOUND : o->base->get_row(o->base, row);
}

static enum kv_err get_row(struct exec_state *s, struct store_row *row)
{
    struct overlay *o = container_of(s, struct overlay, state);
    if (o->touched_bytes_max != 0 && o->touched_bytes > o->touched_bytes_max) return KV_NOT_FOUND;
    enum kv_err err = lookup(o, row);
    /* Replicas sweep old idempotency records at different times, so those must not count toward a limit. */
    if (err == KV_OK && row->class != STORE_DEDUP) o->touched_bytes += row->value.size;
    return err;
}

static enum kv_err get(struct exec_state *s, struct kv_slice key, struct kv_slice *value)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    enum kv_err err = get_row(s, &row);
    *value = row.value;
    return err;
}

void overlay_init(struct overlay *o, struct exec_state *base)
{
    *o = (struct overlay){.state = {.get = get, .get_row = get_row}, .base = base};
}

void overlay_clear(struct overlay *o)
{
    for (struct overlay_change *c = o->first, *next; c != NULL; c = next) {
        next = c->next;
        free(c);
    }
    kv_map_free(&o->rows);
    overlay_init(o, o->base);
}

static void drop_row(struct overlay *o, struct overlay_change *c)
{
    uint64_t hash = row_hash(&c->op.row);
    struct overlay_change *head = kv_map_remove(&o->rows, hash), **link = &head;
    while (*link != c) link = &(*link)->chain;
    *link = c->chain;
    if (head != NULL) (void)kv_map_put(&o->rows, hash, head); /* takes the slot just freed */
    *(c->previous != NULL ? &c->previous->next : &o->first) = c->next;
    *(c->next != NULL ? &c->next->previous : &o->last) = c->previous;
    o->size_bytes -= op_bytes(&c->op);
    free(c);
}

static struct overlay_change *change_copy(const struct store_op *op)
{
    struct overlay_change *c = malloc(sizeof *c + op_bytes(op));
    if (c == NULL) return NULL;
    *c = (struct overlay_change){.op = *op};
    struct kv_slice *parts[] = {&c->op.row.value, &c->op.row.key, &c->op.row.sub, &c->op.range.from, &c->op.range.to};
    uint8_t *to = c->bytes;
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        if (parts[i]->size > 0) memcpy(to, parts[i]->data, parts[i]->size);
        parts[i]->data = to;
        to += parts[i]->size;
    }
    return c;
}

static void index_range(struct overlay *o, struct overlay_change *deletion)
{
    for (struct overlay_change *c = o->first, *next; c != NULL; c = next) {
        next = c->next;
        if (c->op.kind != STORE_DELETE_RANGE && range_covers(&deletion->op, &c->op.row)) drop_row(o, c);
    }
    deletion->chain = o->ranges;
    o->ranges = deletion;
}

static bool index_row(struct overlay *o, struct overlay_change *c)
{
    struct overlay_change *old = find(o, &c->op.row);
    if (old != NULL) drop_row(o, old);
    uint64_t hash = row_hash(&c->op.row);
    c->chain = kv_map_get(&o->rows, hash);
    return kv_map_put(&o->rows, hash, c);
}

struct overlay_change *overlay_apply(struct overlay *o, const struct store_op *op)
{
    struct overlay_change *c = change_copy(op);
    if (c == NULL) return NULL;
    if (op->kind == STORE_DELETE_RANGE) {
        index_range(o, c);
    } else if (!index_row(o, c)) {
        free(c);
        return NULL;
    }
    c->previous = o->last;
    *(o->last != NULL ? &o->last->next : &o->first) = c;
    o->last = c;
    o->size_bytes += op_bytes(&c->op);
    o->touched_bytes += op_bytes(&c->op);
    return c;
}
