#include "server/commands/txn/txn_batch.h"

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "server/commands/dedup.h"
#include "server/commands/events.h"
#include "server/commands/exec_command.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"

enum { FLAG_ADDS_DATA = 1 };

void txn_batch_header_put(const struct txn_batch_header *h, uint8_t out[TXN_BATCH_HEADER_BYTES])
{
    le32_put(out, h->version.epoch);
    le64_put(out + 4, h->version.index);
    le64_put(out + 12, h->clock_ms);
    out[20] = h->adds_data ? FLAG_ADDS_DATA : 0;
}

bool txn_batch_header_parse(struct kv_slice bytes, struct txn_batch_header *out)
{
    if (bytes.size != TXN_BATCH_HEADER_BYTES) return false;
    *out = (struct txn_batch_header){.version = {le32_get(bytes.data), le64_get(bytes.data + 4)},
                                     .clock_ms = le64_get(bytes.data + 12),
                                     .adds_data = (bytes.data[20] & FLAG_ADDS_DATA) != 0};
    return true;
}

/* Comparing headers is enough: a header has the version, the deadline and a checksum of the head, and every change of
 * an element rewrites the head. */
bool txn_read_holds(struct exec *x, struct store_row *row)
{
    struct kv_slice header = row->value;
    if (!exec_get_row(x, row)) {
        row->value = kv_slice(NULL, 0);
        return header.size == 0;
    }
    if (row->class == STORE_DEDUP) return !dedup_is_retained(row->value, x->dedup_retention_ms, x->clock_ms);
    size_t size = row->value.size < VALUE_HEADER_BYTES ? row->value.size : VALUE_HEADER_BYTES;
    return header.size > 0 && kv_slice_eq(kv_slice(row->value.data, size), header);
}

static bool is_locked(struct exec *x, struct kv_slice key)
{
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    struct txn_lock lock;
    if (!exec_get_row(x, &row)) return false;
    if (txn_lock_parse(&row, &lock)) return !txn_lock_is_committed(&lock);
    x->failed = KV_CORRUPT;
    return true;
}

/* The batch may have run before an entry turned the feed on. */
static bool changes_string_in_place(struct kv_slice effects)
{
    struct value v;
    for (struct store_op op; txn_change_next(&effects, &op);) {
        if (op.kind != STORE_PUT || op.row.class != STORE_DATA) continue;
        value_peek(op.row.value, &v);
        if (value_is_string_head(&v) && !pieces_stay_apart(&v)) return true;
    }
    return false;
}

void exec_txbatch(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct txn_batch_header header;
    struct store_op op;
    if (x->probing) return;
    if (!txn_batch_header_parse(a[TXN_BATCH_HEADER], &header)) {
        exec_deny(x, KV_MALFORMED, "batch does not parse");
        return;
    }
    bool holds = kv_version_cmp(header.version, x->version) == 0 && header.clock_ms <= x->clock_ms;
    if (x->feeds_whole_strings && changes_string_in_place(a[TXN_BATCH_EFFECTS])) holds = false;
    for (struct kv_slice reads = a[TXN_BATCH_READS]; holds && txn_change_next(&reads, &op); x->work++) {
        holds = (!is_locked(x, op.row.key) || MUTANT(batch_overtakes_lock)) && txn_read_holds(x, &op.row);
        holds = (holds || MUTANT(batch_unvalidated)) && x->failed == KV_OK;
    }
    if (!holds) {
        exec_deny(x, KV_CONFLICT, "a key has changed since the batch read it");
        return;
    }
    for (struct kv_slice effects = a[TXN_BATCH_EFFECTS]; txn_change_next(&effects, &op); x->work++) exec_emit(x, &op);
    struct kv_slice events = a[TXN_BATCH_EVENTS];
    for (struct event e; x->events != NULL && events_next(&events, &e);) events_put(&x->events->list, &e);
    exec_reply_ok(x);
}
