#include "tools/recovery/restore/fill.h"

#include "client/base/endian.h"
#include "storage/format/value.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/archive/loader.h"

/* Each partition of the order is a target of the loader. */
struct fill {
    struct loader loader;
    const struct fill_order *order;
    struct kv_keyspace source;
    struct loader_target *target; /* whose rows are being copied */
};

/* Adds the partitions that are closed, or those that serve. */
static enum kv_err targets_add(struct fill *f, bool are_closed)
{
    const struct fill_order *o = f->order;
    enum kv_err err = KV_OK;
    for (struct kv_key to = o->from; err == KV_OK && kv_slice_cmp(kv_key_slice(&to), kv_key_slice(&o->to)) < 0;) {
        struct fetched_partition p;
        struct kv_key from = to;
        err = fetch_partition(f->loader.link, &to, &p);
        if (kv_slice_cmp(kv_key_slice(&to), kv_key_slice(&o->to)) > 0) to = o->to;
        if (err == KV_OK && p.is_closed == are_closed)
            err = loader_add_range(&f->loader, &f->source, o->target,
                                   (struct kv_range){kv_key_slice(&from), kv_key_slice(&to)});
    }
    return err;
}

/* Calls `each` for the rows that `keyspace` has in the ranges of the targets. */
static enum kv_err rows_scan(struct fill *f, uint32_t keyspace, enum store_class class,
                             enum kv_err (*each)(void *context, const struct store_row *row))
{
    struct loader *l = &f->loader;
    enum kv_err err = KV_OK;
    for (f->target = l->targets; err == KV_OK && f->target < l->targets + l->target_count; f->target++) {
        struct kv_key from = f->target->from, to = f->target->to;
        be32_put(from.bytes, keyspace);
        be32_put(to.bytes, keyspace + (be32_get(to.bytes) != f->target->id)); /* The end may have the next id. */
        err = fetch_rows(l->link, class, (struct kv_range){kv_key_slice(&from), kv_key_slice(&to)}, ARCHIVE_PATIENCE_MS,
                         each, f);
    }
    return err;
}

static enum kv_err row_refuse(void *context, const struct store_row *row)
{
    struct fill *f = context;
    struct kv_slice name = f->order->target->name;
    struct value v;
    value_peek(row->value, &v);
    if ((v.flags & VALUE_FLAG_PLACEHOLDER) != 0) return KV_OK;
    return archive_fail(f->loader.link, KV_CONDITION, "a client has written to keyspace %.*s", (int)name.size,
                        (const char *)name.data);
}

/* Stops the writes of the targets, provided that they have no key. */
static enum kv_err empty_hold(struct fill *f)
{
    enum kv_err err = loader_announce(&f->loader, HOLD_READABLE);
    if (err == KV_OK) err = rows_scan(f, f->order->target->id, STORE_DATA, row_refuse);
    if (err != KV_OK) (void)loader_announce(&f->loader, HOLD_RELEASED); /* The first failure is the one to report. */
    return err;
}

static enum kv_err row_copy(void *context, const struct store_row *row)
{
    struct fill *f = context;
    enum kv_err err = loader_put(&f->loader, f->target, &(struct store_op){.kind = STORE_PUT, .row = *row});
    return err == KV_OK ? loader_relieve(&f->loader) : err;
}

/* Elements come before their heads, so that the change feed's event for a head finds the whole string. */
static enum kv_err rows_replace(struct fill *f)
{
    static const enum store_class classes[] = {STORE_ELEMENTS, STORE_DATA, STORE_DEDUP};
    struct loader *l = &f->loader;
    for (uint32_t i = 0; i < l->target_count; i++) loader_clear(l, &l->targets[i]);
    enum kv_err err = loader_announce(l, HOLD_LOADING);
    for (size_t i = 0; err == KV_OK && f->source.id != 0 && i < sizeof classes / sizeof *classes; i++)
        err = rows_scan(f, f->source.id, classes[i], row_copy);
    return err;
}

/* The source is held too, or its keys could expire between two pages. */
enum kv_err fill_run(struct archive_link *l, const struct fill_order *o)
{
    struct fill f = {.loader.link = l, .order = o, .source = *o->target};
    f.source.id = o->source;
    enum kv_err err = loader_open(&f.loader);
    f.loader.token += HOLD_ROUND_OF_SWAP;
    if (err == KV_OK && o->source != 0) err = loader_mark(&f.loader, &f.source, HOLD_READABLE);
    if (err == KV_OK && o->scope != FILL_CLOSED) err = targets_add(&f, false);
    if (err == KV_OK && o->scope == FILL_EMPTY) err = empty_hold(&f);
    if (err == KV_OK) err = targets_add(&f, true);
    if (err == KV_OK) err = rows_replace(&f);
    if (err == KV_OK) err = loader_announce(&f.loader, HOLD_RELEASED);
    loader_close(&f.loader);
    return err;
}
