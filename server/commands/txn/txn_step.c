#include "server/commands/txn/txn_step.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "client/base/proto_wire.h"

enum { VARINT_BYTES_MAX = 10, CHECKSUM_BYTES = 4 };
constexpr size_t LOCK_FIELDS_BYTES = 80; /* The numbers of a lock row usually fit, so its buffer grows only once. */

static void put_number(struct kv_buf *out, uint64_t number)
{
    uint8_t *room = kv_buf_reserve(out, VARINT_BYTES_MAX);
    if (room != NULL) kv_buf_commit(out, (size_t)(kv_varint_put(room, number) - room));
}

static void put_bytes(struct kv_buf *out, struct kv_slice bytes)
{
    put_number(out, bytes.size);
    kv_buf_append_slice(out, bytes);
}

static void put_version(struct kv_buf *out, struct kv_version version)
{
    put_number(out, version.epoch);
    put_number(out, version.index);
}

static uint32_t get_small(struct kv_wire_cursor *c, uint32_t max)
{
    uint64_t number = kv_varint_get(c);
    if (number <= max) return (uint32_t)number;
    c->failed = true;
    return 0;
}

static struct kv_slice get_bytes(struct kv_wire_cursor *c, uint32_t size_max)
{
    return kv_wire_bytes_get(c, get_small(c, size_max));
}

static struct kv_version get_version(struct kv_wire_cursor *c)
{
    uint32_t epoch = get_small(c, UINT32_MAX);
    return (struct kv_version){epoch, kv_varint_get(c)};
}

static bool get_rest(const struct kv_wire_cursor *c, struct kv_slice *out)
{
    if (!c->failed) *out = kv_slice(c->at, (size_t)(c->end - c->at));
    return !c->failed;
}

bool txn_id_eq(const struct txn_id *a, const struct txn_id *b)
{
    return a->nonce[0] == b->nonce[0] && a->nonce[1] == b->nonce[1] && kv_version_cmp(a->grant, b->grant) == 0;
}

bool txn_names_own_key(const struct txn_id *id, struct kv_slice key)
{
    return key.size > TXN_PRIMARY_SUFFIX_BYTES && le64_get(key.data + key.size - 8) == id->nonce[0];
}

void txn_step_put(struct kv_buf *out, const struct txn_step *s)
{
    put_number(out, s->id.nonce[0]);
    put_number(out, s->id.nonce[1]);
    put_version(out, s->id.grant);
    put_number(out, s->flags);
    put_number(out, s->node);
    put_number(out, s->ttl_ms);
    put_bytes(out, s->primary);
    put_bytes(out, s->held);
    kv_buf_append_slice(out, s->items);
}

bool txn_step_parse(struct kv_slice bytes, struct txn_step *out)
{
    struct kv_wire_cursor c = kv_wire_cursor(bytes);
    out->id.nonce[0] = kv_varint_get(&c);
    out->id.nonce[1] = kv_varint_get(&c);
    out->id.grant = get_version(&c);
    out->flags = get_small(&c, UINT32_MAX);
    out->node = get_small(&c, UINT32_MAX);
    out->ttl_ms = get_small(&c, UINT32_MAX);
    out->primary = get_bytes(&c, KV_KEY_BYTES_MAX);
    out->held = get_bytes(&c, KV_KEY_BYTES_MAX);
    return get_rest(&c, &out->items);
}

void txn_item_put(struct kv_buf *out, const struct txn_item *item)
{
    put_bytes(out, item->key);
    put_number(out, item->needs_value);
    put_version(out, item->grant);
    put_bytes(out, item->data);
}

bool txn_item_next(struct kv_slice *items, struct txn_item *out)
{
    if (items->size == 0) return false;
    struct kv_wire_cursor c = kv_wire_cursor(*items);
    out->key = get_bytes(&c, KV_KEY_BYTES_MAX);
    out->needs_value = get_small(&c, 1) != 0;
    out->grant = get_version(&c);
    out->data = get_bytes(&c, UINT32_MAX);
    return get_rest(&c, items);
}

void txn_want_put(struct kv_buf *out, const struct txn_want *want)
{
    put_bytes(out, want->key);
    put_number(out, want->rows);
    put_number(out, want->bytes);
    put_number(out, want->is_descending);
}

bool txn_want_next(struct kv_slice *wants, struct txn_want *out)
{
    if (wants->size == 0) return false;
    struct kv_wire_cursor c = kv_wire_cursor(*wants);
    out->key = get_bytes(&c, STORE_KEY_BYTES_MAX);
    out->rows = get_small(&c, UINT32_MAX);
    out->bytes = get_small(&c, UINT32_MAX);
    out->is_descending = get_small(&c, 1) != 0;
    return get_rest(&c, wants);
}

void txn_change_put(struct kv_buf *out, const struct store_op *op)
{
    put_number(out, op->kind);
    put_number(out, op->row.class);
    if (op->kind == STORE_DELETE_RANGE) {
        put_bytes(out, op->range.from);
        put_bytes(out, op->range.to);
        return;
    }
    put_bytes(out, op->row.key);
    put_bytes(out, op->row.sub);
    put_bytes(out, op->row.value);
}

bool txn_change_next(struct kv_slice *changes, struct store_op *out)
{
    if (changes->size == 0) return false;
    struct kv_wire_cursor c = kv_wire_cursor(*changes);
    *out = (struct store_op){.kind = (enum store_op_kind)get_small(&c, STORE_DELETE_RANGE)};
    out->row.class = (enum store_class)get_small(&c, STORE_CLASSES - 1);
    if (out->kind == STORE_DELETE_RANGE) {
        out->range.from = get_bytes(&c, UINT16_MAX);
        out->range.to = get_bytes(&c, UINT16_MAX);
    } else {
        out->row.key = get_bytes(&c, UINT16_MAX);
        out->row.sub = get_bytes(&c, STORE_SUB_BYTES);
        out->row.value = get_bytes(&c, UINT32_MAX);
    }
    return get_rest(&c, changes);
}

void txn_answer_put(struct kv_buf *out, const struct txn_answer *a)
{
    put_number(out, a->count);
    put_number(out, a->value_bytes_max);
    put_number(out, a->clock_ms);
    kv_buf_append_slice(out, a->items);
}

bool txn_answer_parse(struct kv_slice bytes, struct txn_answer *out)
{
    struct kv_wire_cursor c = kv_wire_cursor(bytes);
    out->count = get_small(&c, UINT32_MAX);
    out->value_bytes_max = get_small(&c, UINT32_MAX);
    out->clock_ms = kv_varint_get(&c);
    return get_rest(&c, &out->items);
}

void txn_lock_encode(struct kv_slice key, const struct txn_lock *lock, struct kv_buf *out)
{
    uint8_t checksum[CHECKSUM_BYTES];
    kv_buf_clear(out);
    (void)kv_buf_reserve(out, LOCK_FIELDS_BYTES + lock->step.primary.size + lock->step.items.size);
    put_version(out, lock->grant);
    put_number(out, lock->since_ms);
    txn_step_put(out, &lock->step);
    le32_put(checksum, kv_hash32(kv_buf_slice(out), kv_hash64(key, 0)));
    kv_buf_append(out, checksum, sizeof checksum);
}

struct kv_slice txn_lock_items(const struct txn_lock *lock)
{
    struct txn_item first;
    struct kv_slice rest = lock->step.items;
    if (txn_lock_is_committed(lock)) return rest;
    bool is_primary_vote =
        txn_lock_is_vote(lock) && txn_item_next(&rest, &first) && !kv_slice_eq(first.key, lock->step.primary);
    return is_primary_vote ? lock->step.items : kv_slice(NULL, 0);
}

struct kv_slice txn_lock_effects(const struct txn_lock *lock, uint32_t commit_flags)
{
    bool is_void = (lock->step.flags & TXN_STEP_TENTATIVE) != 0 && (commit_flags & TXN_STEP_BY_VOTES) == 0 &&
                   !MUTANT(txn_stale_effects_count);
    return is_void || txn_lock_is_committed(lock) || txn_lock_is_vote(lock) ? kv_slice(NULL, 0) : lock->step.items;
}

bool txn_lock_parse(const struct store_row *row, struct txn_lock *out)
{
    if (row->value.size < CHECKSUM_BYTES) return false;
    struct kv_slice bytes = kv_slice(row->value.data, row->value.size - CHECKSUM_BYTES);
    if (le32_get(bytes.data + bytes.size) != kv_hash32(bytes, kv_hash64(row->key, 0))) return false;
    struct kv_wire_cursor c = kv_wire_cursor(bytes);
    out->grant = get_version(&c);
    out->since_ms = kv_varint_get(&c);
    return get_rest(&c, &bytes) && txn_step_parse(bytes, &out->step);
}
