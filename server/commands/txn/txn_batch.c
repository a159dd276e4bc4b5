#include "server/commands/txn/txn_batch.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "server/commands/dedup.h"
#include "server/commands/events.h"
#include "server/commands/exec_command.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"
#include "server/core/limits.h"

enum { FLAG_ADDS_DATA = 1, READS_BYTES_MAX = 32 << 20 };
#define OBSTRUCTED KV_CROSS_SHARD /* any fault would do */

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

/* It has the version, the deadline and a checksum of all the rest. */
static struct kv_slice header_of(struct kv_slice row)
{
    return kv_slice(row.data, row.size < VALUE_HEADER_BYTES ? row.size : VALUE_HEADER_BYTES);
}

/* ---- at the leader: listing reads ---- */

static bool is_obstructed(const struct txn_reader *r)
{
    return r->obstacle != TXN_NO_OBSTACLE || r->miss_count > 0;
}

static bool may_use(struct txn_reader *r, struct kv_slice key)
{
    if (!kv_range_has(r->range, key) && !MUTANT(batch_reads_foreign_key)) {
        r->obstacle = TXN_FOREIGN_KEY;
    } else if (r->is_locked(r, key) && !MUTANT(batch_ignores_locks)) {
        r->obstacle = TXN_LOCKED_KEY;
    } else {
        return r->obstacle == TXN_NO_OBSTACLE;
    }
    memcpy(r->obstacle_key.bytes, key.data, key.size);
    r->obstacle_key.size = (uint16_t)key.size;
    return false;
}

static bool is_listed(const struct txn_reader *r, struct kv_slice key, uint64_t hash)
{
    uintptr_t place = (uintptr_t)kv_map_get(&r->seen, hash);
    if (place == 0) return false;
    struct kv_slice rest = kv_slice(r->reads.data + place - 1, r->reads.size - (place - 1));
    struct store_op read;
    return txn_change_next(&rest, &read) && kv_slice_eq(read.row.key, key); /* on a collision it is listed again */
}

static enum kv_err get_first(struct txn_reader *r, struct store_row *row, uint64_t hash)
{
    if (++r->key_count > server_limits.txn_found_keys || r->reads.size > READS_BYTES_MAX)
        r->obstacle = TXN_TOO_MANY_KEYS;
    if (!may_use(r, row->key)) return OBSTRUCTED;
    enum kv_err err = r->base->get_row(r->base, row);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    if (err == KV_OK && row->value.size < VALUE_HEADER_BYTES) return KV_CORRUPT;
    struct store_op read = {.kind = STORE_DELETE, .row = {.class = STORE_DATA, .key = row->key}};
    if (err == KV_OK) {
        struct value v;
        value_peek(row->value, &v);
        r->needs_clock |= v.expire_ms > r->logged_clock_ms && v.expire_ms <= r->clock_ms;
        r->needs_clock |= r->logged_clock_ms < r->clock_ms && value_has_due_fields(&v, r->clock_ms);
        read.kind = STORE_PUT;
        read.row.value = header_of(row->value);
    }
    uintptr_t place = r->reads.size + 1;
    txn_change_put(&r->reads, &read);
    return !r->reads.failed && kv_map_put(&r->seen, hash, (void *)place) ? err : KV_NO_MEMORY;
}

/* A record that is retained never changes, so only its absence is listed. */
static enum kv_err get_record(struct txn_reader *r, struct store_row *row)
{
    if (!may_use(r, row->key)) return OBSTRUCTED;
    enum kv_err err = r->base->get_row(r->base, row);
    if (err == KV_OK && dedup_is_retained(row->value, r->dedup_retention_ms, r->clock_ms)) return KV_OK;
    struct store_row name = {.class = STORE_DEDUP, .key = row->key, .sub = row->sub};
    txn_change_put(&r->reads, &(struct store_op){.kind = STORE_DELETE, .row = name});
    return r->reads.failed ? KV_NO_MEMORY : err;
}

static enum kv_err get_row(struct exec_state *s, struct store_row *row)
{
    struct txn_reader *r = container_of(s, struct txn_reader, state);
    if (is_obstructed(r)) return OBSTRUCTED;
    if (row->class == STORE_DEDUP) return get_record(r, row);
    if (row->class != STORE_DATA) return r->base->get_row(r->base, row);
    uint64_t hash = kv_hash64(row->key, 0);
    return is_listed(r, row->key, hash) ? r->base->get_row(r->base, row) : get_first(r, row, hash);
}

static enum kv_err get_page(struct exec_state *s, struct exec_page *page)
{
    struct txn_reader *r = container_of(s, struct txn_reader, state);
    return is_obstructed(r) ? OBSTRUCTED : r->base->get_page(r->base, page);
}

static void expect(struct exec_state *s, struct kv_range range)
{
    struct exec_state *base = container_of(s, struct txn_reader, state)->base;
    if (base->expect != NULL) base->expect(base, range);
}

void txn_reader_init(struct txn_reader *r)
{
    /* All that an overlay asks of its base. */
    r->state = (struct exec_state){.get_row = get_row, .get_page = get_page, .expect = expect};
}

void txn_reader_free(struct txn_reader *r)
{
    kv_buf_free(&r->reads);
    kv_map_free(&r->seen);
}

enum kv_err txn_reader_note(struct txn_reader *r, struct kv_slice key)
{
    uint64_t hash = kv_hash64(key, 0);
    if (is_listed(r, key, hash)) return KV_OK;
    enum kv_err err = get_first(r, &(struct store_row){.class = STORE_DATA, .key = key}, hash);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* ---- on every replica: validating and applying ---- */

static bool is_locked(struct exec *x, struct kv_slice key)
{
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    struct txn_lock lock;
    if (!exec_get_row(x, &row)) return false;
    if (txn_lock_parse(&row, &lock)) return !txn_lock_is_committed(&lock);
    x->failed = KV_CORRUPT;
    return true;
}

static bool still_holds(struct exec *x, const struct store_op *read)
{
    if (is_locked(x, read->row.key) && !MUTANT(batch_overtakes_lock)) return false;
    struct store_row row = read->row;
    if (!exec_get_row(x, &row)) return read->kind == STORE_DELETE;
    if (row.class == STORE_DEDUP) return !dedup_is_retained(row.value, x->dedup_retention_ms, x->clock_ms);
    return read->kind == STORE_PUT && kv_slice_eq(header_of(row.value), read->row.value);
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
    for (struct kv_slice reads = a[TXN_BATCH_READS]; holds && txn_change_next(&reads, &op); x->work++)
        holds = (still_holds(x, &op) || MUTANT(batch_unvalidated)) && x->failed == KV_OK;
    if (!holds) {
        exec_deny(x, KV_CONFLICT, "a key has changed since the batch read it");
        return;
    }
    for (struct kv_slice effects = a[TXN_BATCH_EFFECTS]; txn_change_next(&effects, &op); x->work++) exec_emit(x, &op);
    struct kv_slice events = a[TXN_BATCH_EVENTS];
    for (struct event e; x->events != NULL && events_next(&events, &e);) events_put(&x->events->list, &e);
    exec_reply_ok(x);
}
