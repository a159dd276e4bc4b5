#include "tools/recovery/restore/fill.h"

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/txn/txn_step.h"
#include "tools/recovery/archive/cursors.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/archive/loader.h"

enum { PATIENCE_MS = 60000, RETRY_MS = 100, ID_BYTES = sizeof(uint32_t) };
enum { WHOLE_ELEMENT_BYTES_MAX = 8 << 20 }; /* A larger element might not fit into a log entry, and goes in halves. */
/* Elements come before their heads, so that the change feed's event for a head finds the whole string. */
static const enum store_class classes[] = {STORE_ELEMENTS, STORE_DATA, STORE_DEDUP};

struct fill {
    struct archive_link *link;
    const struct fill_order *order;
    uint64_t token;
    struct kv_buf changes;
};

struct span {
    struct kv_key from, to;
};

/* The end of a range or list keyspace has the next id. */
static struct kv_slice rekey(struct kv_slice key, uint32_t old_id, uint32_t new_id, struct element_key *out)
{
    element_key_set(out, key);
    be32_put(out->bytes, new_id + (kv_key_keyspace(key) != old_id));
    return element_key_slice(out);
}

static enum kv_err call_patiently(struct archive_link *l, struct archive_call *c)
{
    for (uint64_t until_ms = archive_now_ms(l) + PATIENCE_MS;;) {
        enum kv_err err = archive_call_run(l, c);
        if (!archive_is_transient(err) || archive_now_ms(l) > until_ms) return err;
        if ((err = archive_pause(l, RETRY_MS)) != KV_OK) return err;
    }
}

/* Gives the partitions of the range that hold, and sends them the queued changes. */
static enum kv_err changes_send(struct fill *f, struct kv_range range, enum hold_state state)
{
    char digits[21];
    struct kv_key at;
    struct archive_call c = {.op = KV_OP_ARCHIVELOAD, .arg_count = 4};
    c.args[1] = range.to;
    c.args[2] = kv_slice(digits, kv_format_i64((int64_t)(++f->token * HOLD_STATES + state), digits));
    c.args[3] = kv_buf_slice(&f->changes);
    enum kv_err err = f->changes.failed ? archive_fail(f->link, KV_NO_MEMORY, "out of memory") : KV_OK;
    for (archive_key_set(&at, range.from); err == KV_OK && kv_slice_cmp(kv_key_slice(&at), range.to) < 0;) {
        c.args[0] = kv_key_slice(&at);
        if ((err = call_patiently(f->link, &c)) == KV_OK) archive_key_set(&at, kv_buf_slice(&c.reply));
    }
    archive_call_free(&c);
    kv_buf_clear(&f->changes);
    return err;
}

typedef enum kv_err row_fn(struct fill *f, struct kv_range range, struct store_op row);

/* Calls `each` for the rows that `keyspace` has in the target's range, and sends what it queues after each page. */
static enum kv_err rows_scan(struct fill *f, uint32_t keyspace, struct kv_range range, enum store_class class,
                             row_fn *each)
{
    struct element_key at, end;
    struct archive_page page;
    struct archive_call c = {.op = KV_OP_ARCHIVESCAN, .arg_count = 3};
    archive_position_encode(&(struct archive_position){.epoch = class, .offset = ARCHIVE_SCAN_ANY_GENERATION}, &c.own);
    c.args[0] = rekey(range.from, f->order->target->id, keyspace, &at);
    c.args[1] = rekey(range.to, f->order->target->id, keyspace, &end);
    c.args[2] = kv_buf_slice(&c.own);
    enum kv_err err = KV_OK;
    while (kv_slice_cmp(c.args[0], c.args[1]) < 0 && (err = call_patiently(f->link, &c)) == KV_OK) {
        if (!archive_page_decode(kv_buf_slice(&c.reply), &page) || page.from.size > sizeof at.bytes)
            err = archive_fail(f->link, KV_MALFORMED, "a node's reply does not parse");
        for (struct store_op row; err == KV_OK && txn_change_next(&page.bytes, &row);) err = each(f, range, row);
        if (err == KV_OK && (f->changes.size > 0 || f->changes.failed)) err = changes_send(f, range, HOLD_LOADING);
        if (err != KV_OK) break;
        element_key_set(&at, page.from);
        c.args[0] = element_key_slice(&at);
    }
    archive_call_free(&c);
    return err;
}

static enum kv_err row_refuse(struct fill *f, struct kv_range, struct store_op row)
{
    struct kv_slice name = f->order->target->name;
    struct value v;
    value_peek(row.row.value, &v);
    if ((v.flags & VALUE_FLAG_PLACEHOLDER) != 0) return KV_OK;
    return archive_fail(f->link, KV_CONDITION, "a client has written to keyspace %.*s", (int)name.size,
                        (const char *)name.data);
}

static enum kv_err row_copy(struct fill *f, struct kv_range range, struct store_op op)
{
    struct element_key key;
    uint8_t offset[sizeof(uint32_t)];
    struct kv_slice whole = op.row.value;
    enum kv_err err = KV_OK;
    op.row.key = rekey(op.row.key, f->order->source, f->order->target->id, &key);
    if (op.row.class == STORE_ELEMENTS && whole.size > WHOLE_ELEMENT_BYTES_MAX) {
        op.row.value.size /= 2;
        txn_change_put(&f->changes, &op);
        err = changes_send(f, range, HOLD_LOADING);
        le32_put(offset, (uint32_t)op.row.value.size);
        op.row.sub = kv_slice(offset, sizeof offset);
        op.row.value = kv_slice(whole.data + op.row.value.size, whole.size - op.row.value.size);
    }
    txn_change_put(&f->changes, &op);
    return err;
}

/* Stops the writes of a partition that serves, provided that it has no key. */
static enum kv_err empty_hold(struct fill *f, struct kv_range range)
{
    enum kv_err err = changes_send(f, range, HOLD_READABLE);
    return err == KV_OK ? rows_scan(f, f->order->target->id, range, STORE_DATA, row_refuse) : err;
}

/* The source is held too, or its keys could expire between two pages. */
static enum kv_err range_fill(struct fill *f, struct kv_range range)
{
    struct element_key from, to;
    uint32_t target = f->order->target->id, source = f->order->source;
    struct kv_range own = {rekey(range.from, target, source, &from), rekey(range.to, target, source, &to)};
    enum kv_err err = source != 0 ? changes_send(f, own, HOLD_READABLE) : KV_OK;
    for (size_t i = 0; i < sizeof classes / sizeof *classes; i++)
        txn_change_put(&f->changes,
                       &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = classes[i], .range = range});
    if (err == KV_OK) err = changes_send(f, range, HOLD_LOADING);
    for (size_t i = 0; err == KV_OK && source != 0 && i < sizeof classes / sizeof *classes; i++)
        err = rows_scan(f, source, range, classes[i], row_copy);
    return err;
}

static void bound_set(struct kv_key *key, struct kv_slice suffix, uint32_t keyspace)
{
    if (suffix.size == 0) return;
    be32_put(key->bytes, keyspace);
    memcpy(key->bytes + ID_BYTES, suffix.data, suffix.size);
    key->size = (uint16_t)(ID_BYTES + suffix.size);
}

/* Sorts the partitions of the order into those that are closed and those that serve. */
static enum kv_err spans_find(struct fill *f, struct kv_buf *closed, struct kv_buf *serving)
{
    const struct kv_keyspace *k = f->order->target;
    struct span span;
    struct kv_key end;
    enum kv_err err = KV_OK;
    kv_key_start(k->kind, k->id, &span.to);
    kv_key_end(k->kind, k->id, &end);
    bound_set(&span.to, f->order->from, k->id);
    bound_set(&end, f->order->to, k->id);
    while (err == KV_OK && kv_slice_cmp(kv_key_slice(&span.to), kv_key_slice(&end)) < 0) {
        struct fetched_partition p;
        span.from = span.to;
        err = fetch_partition(f->link, &span.to, &p);
        if (kv_slice_cmp(kv_key_slice(&span.to), kv_key_slice(&end)) > 0) span.to = end;
        if (p.is_closed || f->order->scope != FILL_CLOSED)
            kv_buf_append(p.is_closed ? closed : serving, &span, sizeof span);
    }
    return closed->failed || serving->failed ? archive_fail(f->link, KV_NO_MEMORY, "out of memory") : err;
}

static enum kv_err range_open(struct fill *f, struct kv_range range)
{
    return changes_send(f, range, HOLD_RELEASED);
}

static enum kv_err spans_run(struct fill *f, const struct kv_buf *spans,
                             enum kv_err (*each)(struct fill *f, struct kv_range range))
{
    enum kv_err err = KV_OK;
    for (size_t at = 0; err == KV_OK && at < spans->size; at += sizeof(struct span)) {
        const struct span *span = (const struct span *)(spans->data + at);
        err = each(f, (struct kv_range){kv_key_slice(&span->from), kv_key_slice(&span->to)});
    }
    return err;
}

enum kv_err fill_run(struct archive_link *l, const struct fill_order *o)
{
    struct loader loader = {.link = l};
    struct kv_buf closed = {}, serving = {};
    enum kv_err err = loader_open(&loader);
    struct fill f = {.link = l, .order = o, .token = loader.token + HOLD_ROUND_OF_SWAP};
    if (err == KV_OK) err = spans_find(&f, &closed, &serving);
    if (err == KV_OK && o->scope == FILL_EMPTY && (err = spans_run(&f, &serving, empty_hold)) != KV_OK)
        (void)spans_run(&f, &serving, range_open); /* The first failure is the one to report. */
    if (err == KV_OK) err = spans_run(&f, &serving, range_fill);
    if (err == KV_OK) err = spans_run(&f, &closed, range_fill);
    if (err == KV_OK) err = spans_run(&f, &serving, range_open);
    if (err == KV_OK) err = spans_run(&f, &closed, range_open);
    kv_buf_free(&f.changes);
    kv_buf_free(&serving);
    kv_buf_free(&closed);
    return err;
}
