#include "server/commands/dedup.h"

#include <sodium.h>

#include "client/base/endian.h"
#include "client/wire/client_id.h"
#include "server/commands/entry_rules.h"
#include "storage/format/dedup_sub.h"

enum { STAMP_BYTES = 8, PIECE_BYTES = STORE_DEDUP_VALUE_BYTES_MAX - STAMP_BYTES };
enum { FLAG_CUT = 1, FLAG_LONG = 2, FLAG_NUMBERED = 4 };
static_assert(DEDUP_WHOLE_REPLY_BYTES / PIECE_BYTES < DEDUP_SUB_PIECES_MAX, "each piece has a number");

static void piece_sub(struct dedup_id id, uint8_t flags, size_t offset, uint8_t out[STORE_SUB_BYTES])
{
    if ((flags & FLAG_NUMBERED) != 0) {
        memcpy(out, id.sub, STORE_SUB_BYTES);
        dedup_sub_to_piece(out, (uint32_t)(offset / PIECE_BYTES));
        return;
    }
    uint8_t name[STORE_SUB_BYTES + 4];
    memcpy(name, id.sub, STORE_SUB_BYTES);
    le32_put(name + STORE_SUB_BYTES, (uint32_t)(offset / PIECE_BYTES));
    crypto_generichash(out, STORE_SUB_BYTES, name, sizeof name, NULL, 0);
}

static struct store_row row_of(struct dedup_id id)
{
    return (struct store_row){.class = STORE_DEDUP, .key = id.key, .sub = kv_slice(id.sub, STORE_SUB_BYTES)};
}

static bool pieces_read(struct exec *x, struct dedup_id id, uint8_t flags, size_t size)
{
    for (size_t offset = 0; offset < size; offset += PIECE_BYTES) {
        uint8_t sub[STORE_SUB_BYTES];
        piece_sub(id, flags, offset, sub);
        struct store_row row = row_of((struct dedup_id){id.key, sub});
        if (!exec_get_row(x, &row) || row.value.size < STAMP_BYTES) return false;
        kv_buf_append(x->reply, row.value.data + STAMP_BYTES, row.value.size - STAMP_BYTES);
    }
    return true;
}

void dedup_list_key(uint32_t keyspace, uint64_t hash, struct kv_key *out)
{
    kv_key_bucket_start(keyspace, 0, out);
    le64_put(out->bytes + out->size, hash);
    out->size += sizeof hash;
}

bool dedup_is_retained(struct kv_slice row, uint64_t retention_ms, uint64_t clock_ms)
{
    return row.size >= STAMP_BYTES && le64_get(row.data) + retention_ms >= clock_ms;
}

bool dedup_is_record(struct kv_slice row)
{
    if (row.size < DEDUP_HEADER_BYTES) return false;
    if ((row.data[9] & ~FLAG_NUMBERED) != FLAG_LONG) return row.data[9] <= FLAG_CUT;
    return row.size == DEDUP_HEADER_BYTES + 4 && le32_get(row.data + DEDUP_HEADER_BYTES) <= DEDUP_KEYED_REPLY_BYTES;
}

bool dedup_continuation(const struct store_row *record, uint32_t number, uint8_t sub[STORE_SUB_BYTES])
{
    const uint8_t *v = record->value.data;
    size_t offset = (size_t)number * PIECE_BYTES;
    if ((v[9] & FLAG_LONG) == 0 || offset >= le32_get(v + DEDUP_HEADER_BYTES)) return false;
    piece_sub((struct dedup_id){record->key, record->sub.data}, v[9], offset, sub);
    return true;
}

bool dedup_find(struct exec *x, struct dedup_id id, struct kv_reply *out)
{
    struct store_row row = row_of(id);
    if (!exec_get_row(x, &row) || row.value.size < DEDUP_HEADER_BYTES) return false;
    const uint8_t *v = row.value.data;
    if (!dedup_is_retained(row.value, x->dedup_retention_ms, x->clock_ms)) return false;
    out->err = (enum kv_err)v[8];
    out->version = (struct kv_version){le32_get(v + 10), le64_get(v + 14)};
    out->expire_ms = le64_get(v + 22);

    struct kv_slice rest = kv_slice(v + DEDUP_HEADER_BYTES, row.value.size - DEDUP_HEADER_BYTES);
    size_t start = x->reply->size;
    bool is_whole = (v[9] & FLAG_CUT) == 0;
    if ((v[9] & FLAG_LONG) != 0) is_whole = rest.size == 4 && pieces_read(x, id, v[9], le32_get(rest.data));
    else kv_buf_append_slice(x->reply, rest);
    if (!is_whole) {
        x->reply->size = start;
        out->detail = kv_str("done before; the reply was too long to keep");
    }
    struct kv_slice all = kv_buf_slice(x->reply);
    out->value = all.size == start ? kv_slice(NULL, 0) : kv_slice(all.data + start, all.size - start);
    return true;
}

static void put(struct exec *x, struct dedup_id id, struct kv_slice value)
{
    struct store_op op = {.kind = STORE_PUT, .row = row_of(id)};
    op.row.value = value;
    exec_emit(x, &op);
}

static void pieces_write(struct exec *x, struct dedup_id id, uint8_t flags, struct kv_slice reply)
{
    uint8_t v[STORE_DEDUP_VALUE_BYTES_MAX], sub[STORE_SUB_BYTES];
    le64_put(v, exec_lifetime_start(x));
    for (size_t offset = 0; offset < reply.size; offset += PIECE_BYTES) {
        size_t size = reply.size - offset < PIECE_BYTES ? reply.size - offset : PIECE_BYTES;
        memcpy(v + STAMP_BYTES, reply.data + offset, size);
        piece_sub(id, flags, offset, sub);
        put(x, (struct dedup_id){id.key, sub}, kv_slice(v, STAMP_BYTES + size));
    }
}

size_t dedup_record_bytes(struct dedup_id id, size_t reply_bytes)
{
    constexpr size_t FRAMING_BYTES = 16;
    size_t rows = 2 + reply_bytes / PIECE_BYTES;
    return reply_bytes + rows * (id.key.size + STORE_SUB_BYTES + DEDUP_HEADER_BYTES + FRAMING_BYTES);
}

void dedup_record(struct exec *x, struct dedup_id id, const struct kv_reply *reply, size_t reply_bytes_max)
{
    uint8_t v[STORE_DEDUP_VALUE_BYTES_MAX];
    size_t size = DEDUP_HEADER_BYTES;
    le64_put(v, exec_lifetime_start(x));
    v[8] = (uint8_t)reply->err;
    v[9] = 0;
    le32_put(v + 10, reply->version.epoch);
    le64_put(v + 14, reply->version.index);
    le64_put(v + 22, reply->expire_ms);
    if (reply->value.size > reply_bytes_max) {
        v[9] = FLAG_CUT;
    } else if (reply->value.size > DEDUP_SHORT_REPLY_BYTES) {
        /* A caller who numbers its own writes may use all bits of the sequence. */
        bool is_of_session = memcmp(id.sub + KV_CLIENT_TAG_AT, KV_CLIENT_TAG_SESSION, KV_CLIENT_TAG_BYTES) == 0;
        v[9] = FLAG_LONG | (is_of_session && entry_has(x, ENTRY_NUMBERED_PIECES) ? FLAG_NUMBERED : 0);
        le32_put(v + size, (uint32_t)reply->value.size);
        size += 4;
        pieces_write(x, id, v[9], reply->value);
    } else if (reply->value.size > 0) {
        memcpy(v + size, reply->value.data, reply->value.size);
        size += reply->value.size;
    }
    put(x, id, kv_slice(v, size));
}
