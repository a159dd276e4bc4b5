#include "server/commands/bulk/staging.h"

#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "server/commands/collection/collection.h"

enum { RESERVATION_TTL_MS = 1500, LONG_TTL_MS = 3000 };

/* ---- rows ---- */

static bool head_get(struct exec *x, struct kv_slice key, struct value *out)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    if (!exec_get_row(x, &row)) return false;
    if (value_read(key, row.value, out) != KV_OK) x->failed = KV_CORRUPT;
    return x->failed == KV_OK;
}

static bool lock_get(struct exec *x, struct kv_slice key, struct txn_lock *out)
{
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    if (!exec_get_row(x, &row)) return false;
    if (!txn_lock_parse(&row, out)) x->failed = KV_CORRUPT;
    return x->failed == KV_OK;
}

static void delete_range(struct exec *x, const struct element_key *from, const struct element_key *to)
{
    struct kv_range range = {element_key_slice(from), element_key_slice(to)};
    exec_emit(x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range});
}

/* ---- deleting staged rows ---- */

static void drop_groups(struct exec *x, const struct element_key *prefix, const struct value *head)
{
    struct element_key from = *prefix, to;
    element_key_add_u8(&from, TAG_OF_GROUP | element_generation(head->flags));
    to = from;
    element_key_successor(&to);
    element_key_add_u64(&from, element_next_group(head));
    delete_range(x, &from, &to);
}

void staging_drop(struct exec *x, struct kv_slice encoded_key, const struct value *head)
{
    struct element_key from, to;
    element_prefix(x->rule->kind, encoded_key, &from);
    to = from;
    bool has_rows = head != NULL && value_may_have_elements(head);
    if (has_rows && head->type == VALUE_STREAM) drop_groups(x, &from, head);
    if (has_rows && element_generation(head->flags) != 0) element_key_add_u8(&to, ELEMENT_TAG_ODD);
    else element_key_successor(&to);
    if (has_rows && element_generation(head->flags) == 0) element_key_add_u8(&from, ELEMENT_TAG_ODD);
    delete_range(x, &from, &to);
}

void staging_abort(struct exec *x, struct kv_slice encoded_key)
{
    struct value head;
    if (!MUTANT(bulk_abort_keeps_rows)) staging_drop(x, encoded_key, head_get(x, encoded_key, &head) ? &head : NULL);
}

/* ---- TXSTAGE ---- */

static void stage_rows(struct exec *x, const struct txn_item *item)
{
    struct element_key prefix;
    struct value head = {.type = VALUE_STRING};
    struct kv_slice rest = item->data;
    (void)head_get(x, item->key, &head);
    element_prefix(x->rule->kind, item->key, &prefix);
    bool is_cut = element_range_cuts(x->rule->kind, x->range, item->key);
    for (struct store_op op; exec_is_running(x) && txn_change_next(&rest, &op);) {
        struct kv_slice key = op.row.key, payload;
        bool is_own = op.kind == STORE_PUT && op.row.class == STORE_ELEMENTS && op.row.sub.size == 0 &&
                      key.size > prefix.size && key.size <= STORE_KEY_BYTES_MAX &&
                      memcmp(key.data, prefix.bytes, prefix.size) == 0;
        if (!is_own || is_cut || !element_is_staged(&head, kv_slice(key.data + prefix.size, key.size - prefix.size)) ||
            row_unseal(key, op.row.value, &payload) != KV_OK)
            exec_deny(x, KV_MALFORMED, "a row cannot be staged under this key");
        exec_emit(x, &op);
        x->work++;
    }
    if (rest.size > 0) exec_deny(x, KV_MALFORMED, "transaction step does not parse");
}

static void stage(struct exec *x, const struct txn_step *step, const struct txn_item *item)
{
    struct txn_lock lock;
    bool is_held = lock_get(x, item->key, &lock) && txn_id_eq(&lock.step.id, &step->id) &&
                   kv_version_cmp(lock.grant, item->grant) == 0 && !txn_lock_is_committed(&lock);
    if (!is_held && !MUTANT(bulk_stages_unlocked)) {
        exec_deny(x, KV_NOT_FOUND, "transaction was aborted");
        return;
    }
    uint32_t flags = TXN_STEP_LONG | (step->flags & TXN_STEP_ENDS) | (item->data.size > 0 ? TXN_STEP_STAGED : 0);
    flags |= step->flags >> TXN_STEP_STREAM_SHIFT << TXN_STEP_STREAM_SHIFT;
    if (is_held && (lock.step.flags & flags) != flags) {
        lock.step.flags = (lock.step.flags & ~(uint32_t)TXN_STEP_RESERVES) | flags;
        lock.step.ttl_ms = LONG_TTL_MS;
        lock.step.node = step->node;
        txn_lock_put(x, item->key, &lock);
    }
    if (item->data.size > 0) stage_rows(x, item);
}

void exec_txstage(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct txn_step step;
    struct txn_answer answer = {.value_bytes_max = x->value_bytes_max, .clock_ms = x->clock_ms};
    if (x->probing) return;
    if (!txn_step_parse(a[1], &step)) {
        exec_deny(x, KV_MALFORMED, "transaction step does not parse");
        return;
    }
    for (struct txn_item item; txn_item_next(&step.items, &item) && kv_range_has(x->range, item.key); answer.count++)
        stage(x, &step, &item);
    if (answer.count == 0) exec_deny(x, KV_WRONG_SHARD, "transaction step has no key of this partition");
    txn_answer_put(x->reply, &answer);
}

/* ---- reservations ---- */

struct txn_id staging_reservation_id(struct kv_slice encoded_key, struct kv_version grant)
{
    uint64_t nonce = kv_hash64(encoded_key, grant.index);
    return (struct txn_id){.nonce = {nonce, kv_hash64(encoded_key, nonce + grant.epoch)}, .grant = grant};
}

static bool lowest_key(const struct exec *x, struct kv_keys keys, struct kv_key *out)
{
    struct kv_key key;
    for (uint32_t i = 0; i < keys.count; i++) {
        if (kv_key_encode(x->rule, kv_keys_at(&keys, i), &key) != KV_OK) return false;
        if (i == 0 || kv_slice_cmp(kv_key_slice(&key), kv_key_slice(out)) < 0) *out = key;
    }
    return keys.count > 0 && keys.count <= server_limits.txn_keys; /* else no coordinator would come */
}

void staging_refuse_oversized(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    struct kv_key key;
    struct txn_lock lock;
    assert((x->refused == KV_TOO_BIG || x->refused == KV_NO_MEMORY) && x->op_count == 0);
    x->err = x->refused;
    x->read_version = (struct kv_version){0};
    if (!x->may_reserve || MUTANT(bulk_is_overtaken)) return;
    if (!lowest_key(x, kv_op_key_args(kv_op_info(op), args, arg_count), &key)) return;
    struct kv_slice primary = kv_key_slice(&key);
    if (lock_get(x, primary, &lock)) { /* a commit record, which goes at once */
        x->reply->size = x->reply_start;
        resp_put_error(x->reply, "BUSY a transaction on its key is still ending (applied: no)");
        x->err = KV_BUSY;
        return;
    }
    lock = (struct txn_lock){.grant = x->version,
                             .since_ms = x->clock_ms,
                             .step = {.id = staging_reservation_id(primary, x->version),
                                      .flags = TXN_STEP_RESERVES,
                                      .ttl_ms = x->err == KV_TOO_BIG ? RESERVATION_TTL_MS : 0,
                                      .primary = primary}};
    txn_lock_put(x, primary, &lock);
    x->read_version = x->version;
}
