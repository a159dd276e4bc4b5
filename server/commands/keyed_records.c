#include "server/commands/keyed_records.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/wire/client_id.h"
#include "server/commands/dedup.h"
#include "server/commands/exec_command.h"

enum { STAMP_BYTES = 8 };
/* The first byte of a record's body. KEY_HASH: a list keyspace's hash of an idempotency key, or a user key that looks
 * like one. KEY_SLOT: a hash keyspace's slot follows, which cannot be computed for a long key or for a flush. */
enum key_form { KEY_TEXT, KEY_HASH, KEY_SLOT };

/* Sequence number 0 is that of a transaction's commit record. */
bool keyed_row_is_saved(const struct store_row *row)
{
    return !kv_client_id_is_transient(row->sub.data) && le64_get(row->sub.data + STORE_SESSION_BYTES) != 0 &&
           dedup_is_record(row->value);
}

size_t keyed_record_begin(struct kv_buf *out, enum kv_key_kind kind, struct kv_slice encoded_key)
{
    struct kv_slice key = kv_key_user(kind, encoded_key);
    size_t start = backup_record_begin(out, BACKUP_KEYED, key);
    bool may_be_hash = kind == KV_KEY_LIST && key.size == sizeof(uint64_t) && kv_key_slot(encoded_key) == 0;
    kv_buf_append_u8(out, kind == KV_KEY_HASH ? KEY_SLOT : may_be_hash ? KEY_HASH : KEY_TEXT);
    if (kind == KV_KEY_HASH) kv_buf_append(out, encoded_key.data + sizeof(uint32_t), sizeof(uint16_t));
    return start;
}

/* A long key is known only as it is encoded, with its digest. */
static bool user_key_place(const struct kv_key_rule *rule, struct kv_slice key, const uint8_t *slot, struct kv_key *out)
{
    bool is_long = key.size > KV_SHORT_KEY_BYTES_MAX;
    if ((is_long && rule->kind == KV_KEY_HASH && slot == NULL) || kv_key_encode(rule, key, out) != KV_OK) return false;
    if (is_long) memcpy(out->bytes + out->size - key.size, key.data, key.size);
    if (rule->kind == KV_KEY_HASH && slot != NULL) memcpy(out->bytes + sizeof(uint32_t), slot, sizeof(uint16_t));
    return true;
}

/* Nothing tells the records of idempotency keys from numbered ones, so they go to both places where those differ. */
uint32_t keyed_record_place(const struct backup_record *record, const struct kv_key_rule *saved,
                            const struct kv_key_rule *rule, struct kv_key keys[KEYED_PLACES_MAX], struct kv_slice *rows)
{
    struct kv_slice body = backup_body(record->data), key = record->key;
    size_t head = body.size > 0 && body.data[0] == KEY_SLOT ? 1 + sizeof(uint16_t) : 1;
    if (body.size < head || body.data[0] > KEY_SLOT) return 0;
    if (key.size > KV_SHORT_KEY_BYTES_MAX && key.size != KV_SHORT_KEY_BYTES_MAX + KV_KEY_DIGEST_BYTES) return 0;
    *rows = kv_slice(body.data + head, body.size - head);
    bool is_hash = body.data[0] == KEY_HASH;
    if (is_hash && (key.size != sizeof(uint64_t) || saved->kind != KV_KEY_LIST)) return 0;
    bool is_user_key = !is_hash || (kv_key_encode(saved, key, keys) == KV_OK && kv_key_slot(kv_key_slice(keys)) == 0);
    uint32_t count = is_user_key && user_key_place(rule, key, head > 1 ? body.data + 1 : NULL, keys);
    if (rule->kind == KV_KEY_LIST && (is_hash || saved->kind != KV_KEY_LIST))
        dedup_list_key(rule->keyspace, is_hash ? le64_get(key.data) : kv_hash64(key, 0), &keys[count++]);
    return count;
}

/* ---- the commands ---- */

static bool is_encoded_key(struct kv_slice key)
{
    return key.size >= sizeof(uint32_t) && key.size <= KV_KEY_BYTES_MAX && kv_key_keyspace(key) != KV_KEYSPACE_SYSTEM;
}

/* False: they do not parse. Stores them unless `x` is NULL. */
static bool rows_take(struct exec *x, struct kv_slice key, struct kv_slice rows)
{
    struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_DEDUP, .key = key}};
    while (backup_element_next(&rows, &op.row.sub, &op.row.value)) {
        if (op.row.sub.size != STORE_SUB_BYTES) return false;
        if (op.row.value.size < STAMP_BYTES || op.row.value.size > STORE_DEDUP_VALUE_BYTES_MAX) return false;
        if (x != NULL && dedup_is_retained(op.row.value, x->dedup_retention_ms, x->clock_ms)) exec_emit(x, &op);
    }
    return rows.size == 0;
}

void exec_keyedload(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    bool parses = n % 2 == 0;
    for (uint32_t i = 0; parses && i < n; i += 2) parses = is_encoded_key(a[i]) && rows_take(NULL, a[i], a[i + 1]);
    if (!parses) exec_deny(x, KV_BAD_ARGUMENT, "the record of an idempotency key does not parse");
    if (!parses || x->probing) return;
    uint32_t taken = 0;
    for (; taken < n && kv_range_has(x->range, a[taken]); taken += 2) (void)rows_take(x, a[taken], a[taken + 1]);
    resp_put_integer(x->reply, taken / 2);
}

void exec_keyedclear(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_range range = {a[0], a[1]};
    if (!is_encoded_key(range.from) || !is_encoded_key(range.to) || kv_slice_cmp(range.from, range.to) >= 0 ||
        (!x->probing && !kv_range_has(x->range, range.from))) {
        exec_deny(x, KV_BAD_ARGUMENT, "the range is empty or does not begin in this partition");
        return;
    }
    if (x->probing) return;
    if (x->range.to.size > 0 && kv_slice_cmp(x->range.to, range.to) < 0) range.to = x->range.to;
    exec_emit(x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_DEDUP, .range = range});
    resp_put_bulk(x->reply, range.to);
}
