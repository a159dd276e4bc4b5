#include "server/commands/keyed_records.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/dedup.h"
#include "server/commands/exec_impl.h"

enum { STAMP_BYTES = 8 };
enum key_form { KEY_TEXT, KEY_HASH }; /* the first byte of a record's body */

/* One line of text, or a short aggregate. Random bytes pass once in 10^10 times. */
static bool is_reply(const uint8_t bytes[DEDUP_DIGEST_BYTES])
{
    enum { END = DEDUP_DIGEST_BYTES - 2 };
    size_t text = 0;
    while (text < END && bytes[text] >= ' ' && bytes[text] <= '~') text++;
    bool is_aggregate = text == 2 && bytes[1] >= '0' && bytes[1] <= '9' && memcmp(bytes + 2, "\r\n", 2) == 0;
    return (text == END || is_aggregate) && memcmp(bytes + END, "\r\n", 2) == 0;
}

bool keyed_row_is_digest(struct kv_slice value)
{
    static const uint8_t no_outcome[DEDUP_HEADER_BYTES - STAMP_BYTES];
    return value.size == DEDUP_HEADER_BYTES + DEDUP_DIGEST_BYTES &&
           memcmp(value.data + STAMP_BYTES, no_outcome, sizeof no_outcome) == 0 &&
           !is_reply(value.data + DEDUP_HEADER_BYTES);
}

bool keyed_rows_are_of_one_use(struct kv_slice digest, struct kv_slice value)
{
    return value.size >= STAMP_BYTES && memcmp(digest.data, value.data, STAMP_BYTES) == 0;
}

size_t keyed_record_begin(struct kv_buf *out, enum kv_key_kind kind, struct kv_slice encoded_key)
{
    size_t start = backup_record_begin(out, BACKUP_KEYED, kv_key_user(kind, encoded_key));
    kv_buf_append_u8(out, kind == KV_KEY_LIST ? KEY_HASH : KEY_TEXT);
    return start;
}

enum kv_err keyed_record_place(const struct backup_record *record, const struct kv_key_rule *rule, struct kv_key *key,
                               struct kv_slice *rows)
{
    struct kv_slice body = backup_body(record->data);
    if (body.size == 0 || body.data[0] > KEY_HASH) return KV_MALFORMED;
    *rows = kv_slice(body.data + 1, body.size - 1);
    bool is_hash = body.data[0] == KEY_HASH;
    if (is_hash && (rule->kind != KV_KEY_LIST || record->key.size != sizeof(uint64_t))) return KV_NOT_FOUND;
    if (rule->kind != KV_KEY_LIST) return kv_key_encode(rule, record->key, key) == KV_OK ? KV_OK : KV_MALFORMED;
    dedup_list_key(rule->keyspace, is_hash ? le64_get(record->key.data) : kv_hash64(record->key, 0), key);
    return KV_OK;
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
