#include "server/commands/types/string_access.h"

#include "client/base/endian.h"
#include "server/commands/types/pieces.h"

static bool is_head(const struct exec_entry *e)
{
    return e->live && value_is_string_head(&e->value);
}

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Takes what a function of pieces.h returned. */
static bool is_found(struct exec *x, enum kv_err err)
{
    return exec_found(x, err) || (err == KV_NOT_FOUND && exec_refuse_missing(x));
}

static bool open_pieces(struct exec *x, const struct exec_entry *e, struct pieces *p)
{
    return pieces_open(p, x->rule->kind, kv_key_slice(&e->key), &e->value) || exec_refuse_missing(x);
}

static bool piece_read(struct exec *x, struct pieces *p, uint32_t index, struct kv_slice *out)
{
    return is_found(x, piece_get(p, x->state, index, out)) && exec_charge(x, out->size);
}

/* ---- reading ---- */

bool string_open(struct exec *x, struct kv_slice user_key, struct exec_entry *e)
{
    return exec_load(x, user_key, e) && (!e->live || e->value.type == VALUE_STRING || exec_refuse_type(x));
}

bool string_join(struct exec *x, struct exec_entry *e)
{
    return !is_head(e) ||
           (exec_charge(x, string_size(e)) &&
            is_found(x, pieces_join(x->state, x->rule->kind, kv_key_slice(&e->key), &e->value, &x->scratch)));
}

bool exec_load_string(struct exec *x, struct kv_slice user_key, struct exec_entry *e)
{
    return string_open(x, user_key, e) && string_join(x, e);
}

size_t string_size(const struct exec_entry *e)
{
    if (!is_head(e)) return e->live ? e->value.payload.size : 0;
    return e->value.payload.size == PIECES_HEAD_BYTES ? le64_get(e->value.payload.data) : 0;
}

void string_expect(struct exec *x, const struct exec_entry *e, size_t offset, size_t size)
{
    struct pieces p;
    if (x->state->expect != NULL && is_head(e) && pieces_open(&p, x->rule->kind, kv_key_slice(&e->key), &e->value))
        pieces_expect(&p, x->state, offset, size);
}

bool string_part(struct exec *x, const struct exec_entry *e, size_t offset, struct kv_slice *out)
{
    struct pieces p;
    assert(offset < string_size(e));
    *out = e->value.payload;
    if (is_head(e)) {
        if (!open_pieces(x, e, &p) || !piece_read(x, &p, (uint32_t)(offset / p.piece_bytes), out)) return false;
        offset %= p.piece_bytes;
    }
    *out = kv_slice(out->data + offset, out->size - offset);
    return true;
}

bool string_read(struct exec *x, const struct exec_entry *e, size_t offset, size_t size, uint8_t *to)
{
    size_t done = 0;
    for (struct kv_slice part; done < size && offset + done < string_size(e); done += part.size) {
        if (!string_part(x, e, offset + done, &part)) return false;
        part.size = smaller(part.size, size - done);
        memcpy(to + done, part.data, part.size);
    }
    if (done < size) memset(to + done, 0, size - done);
    return true;
}

void string_reply(struct exec *x, const struct exec_entry *e, size_t offset, size_t size)
{
    if (!is_head(e)) {
        resp_put_bulk(x->reply, kv_slice(e->value.payload.data + offset, size));
        return;
    }
    string_expect(x, e, offset, size); /* also if the reply has no room, as in a rehearsal */
    char digits[21];
    kv_buf_append_u8(x->reply, RESP_BULK);
    kv_buf_append(x->reply, digits, kv_format_i64((int64_t)size, digits));
    kv_buf_append(x->reply, "\r\n", 2);
    uint8_t *to = kv_buf_reserve(x->reply, size + 2);
    if (to == NULL || !string_read(x, e, offset, size, to)) return;
    to[size] = '\r';
    to[size + 1] = '\n';
    kv_buf_commit(x->reply, size + 2);
}

void exec_reply_value(struct exec *x, const struct exec_entry *e)
{
    if (e->live) string_reply(x, e, 0, string_size(e));
    else resp_put_null(x->reply);
}

/* ---- writing ---- */

/* Fills `to`, which stands for `size` bytes of the string from `start` on: `old`, then zeros, and `bytes` over both. */
static void compose(uint8_t *to, size_t start, size_t size, struct kv_slice old, size_t offset, struct kv_slice bytes)
{
    if (old.size > 0) memcpy(to, old.data, old.size);
    memset(to + old.size, 0, size - old.size);
    size_t from = offset > start ? offset : start, end = smaller(offset + bytes.size, start + size);
    if (from < end) memcpy(to + (from - start), bytes.data + (from - offset), end - from);
}

static bool write_pieces(struct exec *x, const struct exec_entry *e, size_t offset, struct kv_slice bytes,
                         uint8_t flags, size_t size)
{
    struct pieces old, grown;
    uint8_t payload[PIECES_HEAD_BYTES];
    if (size > x->value_bytes_max) return exec_refuse_size(x);
    if (!open_pieces(x, e, &old)) return false;
    grown = old;
    grown.size = size;
    for (size_t at = smaller(offset, old.size) / old.piece_bytes * old.piece_bytes; at < offset + bytes.size;
         at += old.piece_bytes) {
        uint32_t index = (uint32_t)(at / old.piece_bytes);
        struct kv_slice before = {0}, key = piece_key(&grown, index);
        if (index < pieces_count(&old) && !piece_read(x, &old, index, &before)) return false;
        size_t row_bytes = ROW_CHECKSUM_BYTES + piece_size(&grown, index);
        uint8_t *row = exec_add_change(x, STORE_PUT, STORE_ELEMENTS, key, row_bytes);
        if (row == NULL) return false;
        compose(row + ROW_CHECKSUM_BYTES, at, row_bytes - ROW_CHECKSUM_BYTES, before, offset, bytes);
        row_seal(key, row, row_bytes);
    }
    pieces_head_write(&grown, payload);
    return exec_put_row(x, &e->key,
                        &(struct value){.type = VALUE_STRING,
                                        .flags = flags | VALUE_FLAG_PIECES,
                                        .expire_ms = e->value.expire_ms,
                                        .payload = kv_slice(payload, sizeof payload)});
}

bool string_write(struct exec *x, struct exec_entry *e, size_t offset, struct kv_slice bytes, uint8_t flags)
{
    size_t size = offset + bytes.size > string_size(e) ? offset + bytes.size : string_size(e);
    if (is_head(e) && !x->has_feed) return write_pieces(x, e, offset, bytes, flags, size);
    uint8_t *payload = string_join(x, e) ? exec_put_begin(x, &e->key, size) : NULL;
    if (payload == NULL) return false;
    compose(payload, 0, size, e->live ? e->value.payload : kv_slice(NULL, 0), offset, bytes);
    exec_put_end(x, &e->key, flags, exec_expire_of(e));
    return true;
}

bool string_put_deadline(struct exec *x, struct exec_entry *e, uint64_t expire_ms)
{
    e->value.expire_ms = expire_ms;
    if (is_head(e) && !x->has_feed) return exec_put_row(x, &e->key, &e->value);
    return string_join(x, e) && exec_put(x, &e->key, e->value.payload, e->value.flags, expire_ms);
}
