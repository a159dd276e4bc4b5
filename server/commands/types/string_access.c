#include "server/commands/types/string_access.h"

#include "server/commands/collection/collection.h"

enum {
    JOINED_BYTES_MAX = 16 << 20,
    HOLE_COST_BYTES = 1024, /* looking for a missing piece takes about as long as reading so many bytes */
    PASSED_SHARE = 16,      /* bytes that only share a row with those of a command are copied, which is quick */
    SCANNED_BYTES_PER_WORK = 1024,
    HOLE_WORK = 4
};

static const uint8_t zeros[PIECE_BYTES_MAX];

static bool is_head(const struct exec_entry *e)
{
    return e->live && value_is_string_head(&e->value);
}

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Ends the command unless `err`, from a function of pieces.h, is KV_OK. */
static bool is_found(struct exec *x, enum kv_err err)
{
    return exec_found(x, err) || (err == KV_NOT_FOUND && exec_refuse_missing(x));
}

static bool open_pieces(struct exec *x, const struct exec_entry *e, struct pieces *p)
{
    return pieces_open(p, x->rule->kind, kv_key_slice(&e->key), &e->value) || exec_refuse_missing(x);
}

static bool may_read_pieces(struct exec *x, const struct pieces *p)
{
    return x->chunks == NULL || p->size <= VALUE_WHOLE_BYTES_MAX || /* A large command would keep every piece. */
           exec_refuse(x, KV_TOO_BIG, "ERR a write of over 8 MiB cannot read so long an old value (applied: no)");
}

static bool charge_piece(struct exec *x, size_t stored_bytes)
{
    if (stored_bytes == 0) x->cost_bytes += HOLE_COST_BYTES;
    return exec_charge(x, stored_bytes);
}

bool string_piece_read(struct exec *x, struct pieces *p, uint32_t index, struct kv_slice *out)
{
    return may_read_pieces(x, p) && is_found(x, piece_get(p, x->state, index, out)) && charge_piece(x, out->size);
}

/* Lowers a transaction's cost of a row that the command has read or written for the sake of a few of its bytes. */
static void discount(struct exec *x, size_t row_bytes, size_t used_bytes)
{
    size_t passed_bytes = row_bytes - smaller(row_bytes, used_bytes);
    if (row_bytes <= PIECE_BYTES_MAX) x->cost_bytes -= (int64_t)(passed_bytes - passed_bytes / PASSED_SHARE);
}

void string_count_work(struct exec *x, size_t scanned_bytes)
{
    x->work += (uint32_t)(scanned_bytes / SCANNED_BYTES_PER_WORK);
}

/* ---- reading ---- */

bool string_open(struct exec *x, struct kv_slice user_key, struct exec_entry *e)
{
    return exec_load(x, user_key, e) && (!e->live || e->value.type == VALUE_STRING || exec_refuse_type(x));
}

bool string_open_part(struct exec *x, struct kv_slice user_key, struct exec_entry *e)
{
    if (!string_open(x, user_key, e)) return false;
    if (e->live) discount(x, e->value.payload.size, 0);
    return true;
}

bool string_join(struct exec *x, struct exec_entry *e)
{
    if (is_head(e) && string_size(e) > JOINED_BYTES_MAX)
        return exec_refuse(x, KV_TOO_BIG, "ERR the command needs the whole string, which is longer than %s%s",
                           limit_text(JOINED_BYTES_MAX).text, x->is_write ? " (applied: no)" : "");
    return !is_head(e) ||
           (exec_charge(x, string_size(e)) &&
            is_found(x, pieces_join(x->state, x->rule->kind, kv_key_slice(&e->key), &e->value, &x->scratch)));
}

bool string_open_short(struct exec *x, struct kv_slice user_key, struct exec_entry *e)
{
    if (!string_open(x, user_key, e)) return false;
    if (string_size(e) <= VALUE_WHOLE_BYTES_MAX) return string_join(x, e);
    e->value.payload = kv_slice(zeros, 1);
    return true;
}

size_t string_size(const struct exec_entry *e)
{
    if (!is_head(e)) return e->live ? e->value.payload.size : 0;
    return pieces_size(&e->value);
}

void string_expect(struct exec *x, const struct exec_entry *e, size_t offset, size_t size)
{
    struct pieces p;
    if (x->state->expect != NULL && is_head(e) && pieces_open(&p, x->rule->kind, kv_key_slice(&e->key), &e->value))
        pieces_expect(&p, x->state, offset, size);
}

/* Only a read outside the log may take pages, because a transaction fetches and counts them differently. */
static bool reader_init(struct string_reader *r, struct exec *x, const struct exec_entry *e, size_t offset, size_t size)
{
    assert(size == 0 || offset + size <= string_size(e));
    r->x = x;
    r->e = e;
    r->offset = r->end = offset;
    r->has_pieces = size > 0 && is_head(e);
    if (r->has_pieces) {
        if (!open_pieces(x, e, &r->pieces.layout) || !may_read_pieces(x, &r->pieces.layout)) return false;
        piece_cursor_open(&r->pieces, x->state, offset, size, exec_is_unlogged(x));
    }
    r->end += size;
    return true;
}

void string_reader_open(struct string_reader *r, struct exec *x, const struct exec_entry *e, size_t offset, size_t size)
{
    string_expect(x, e, offset, size);
    (void)reader_init(r, x, e, offset, size);
}

/* Gives the next bytes that lie together, and the size of the row that has them. */
static bool part_read(struct string_reader *r, struct kv_slice *out, size_t *row_bytes)
{
    const struct pieces *p = &r->pieces.layout;
    size_t skipped = r->offset;
    uint32_t index = 0;
    *out = r->e->value.payload;
    if (r->has_pieces) {
        index = (uint32_t)(r->offset / p->piece_bytes);
        skipped %= p->piece_bytes;
        if (!is_found(r->x, piece_cursor_get(&r->pieces, index, out)) || !charge_piece(r->x, out->size)) return false;
    }
    *row_bytes = out->size;
    if (skipped < out->size) *out = kv_slice(out->data + skipped, out->size - skipped);
    else *out = kv_slice(zeros, piece_size(p, index) - skipped);
    r->offset += out->size;
    return true;
}

bool string_reader_next(struct string_reader *r, struct kv_slice *out)
{
    size_t row_bytes;
    if (r->offset >= r->end || !part_read(r, out, &row_bytes)) return false;
    if (string_part_is_hole(*out)) r->x->work += HOLE_WORK;
    else if (r->has_pieces) string_count_work(r->x, out->size);
    return true;
}

bool string_part_is_hole(struct kv_slice part)
{
    return part.data == zeros;
}

bool string_read(struct exec *x, const struct exec_entry *e, size_t offset, size_t size, uint8_t *to)
{
    struct string_reader r;
    size_t done = 0, row_bytes = 0;
    if (!reader_init(&r, x, e, offset, offset < string_size(e) ? smaller(size, string_size(e) - offset) : 0))
        return false;
    for (struct kv_slice part; r.offset < r.end; done += part.size) {
        if (!part_read(&r, &part, &row_bytes)) return false;
        part.size = smaller(part.size, size - done);
        memcpy(to + done, part.data, part.size);
        if (is_head(e)) discount(x, row_bytes, part.size);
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
    if (x->is_write && size > VALUE_WHOLE_BYTES_MAX && size > server_limits.command_reply_bytes) {
        exec_refuse(x, KV_TOO_BIG, "ERR a write returns more than %s; next: GET (applied: no)",
                    limit_text(server_limits.command_reply_bytes).text);
        return;
    }
    if (size > x->reply->size_max && x->reply->size_max != 0 && size > VALUE_WHOLE_BYTES_MAX) {
        (void)kv_buf_reserve(x->reply, size); /* fails, before any piece is read */
        return;
    }
    string_count_work(x, size);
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

bool string_fits(struct exec *x, uint64_t size)
{
    uint32_t bytes_max = exec_string_bytes_max(x);
    if (size <= bytes_max) return true;
    if (!entry_has(x, ENTRY_LONG_STRINGS)) return exec_refuse_size(x);
    bool may_be_raised = size > VALUE_WHOLE_BYTES_MAX && size <= VALUE_STRING_BYTES_MAX;
    return exec_refuse(x, KV_TOO_BIG, "ERR " ARGS_SIZE_FORMAT "%s (applied: no)", bytes_max,
                       may_be_raised ? "; next: kvctl keyspace alter NAME --max-value SIZE" : "");
}

bool string_needs_pieces(const struct exec *x, const struct kv_key *key, size_t size)
{
    if (!entry_has(x, ENTRY_LONG_STRINGS) || !pieces_are_due(size) || x->place != NULL) return false;
    struct kv_slice encoded = kv_key_slice(key);
    return size > VALUE_WHOLE_BYTES_MAX ||
           (!x->feeds_whole_strings && pieces_suit_key(x->rule->kind, encoded) && !collection_key_is_cut(x, encoded));
}

bool string_may_have_pieces(struct exec *x, const struct kv_key *key)
{
    return !collection_key_is_cut(x, kv_key_slice(key)) ||
           exec_refuse(x, KV_TOO_BIG,
                       "ERR a partition boundary shares its first %d bytes with this key, so it cannot hold so long a "
                       "string; next: kvctl keyspace merge (applied: no)",
                       ELEMENT_ANCHOR_BYTES);
}

bool string_head_put(struct exec *x, const struct kv_key *key, const struct pieces *p, uint8_t flags,
                     uint64_t expire_ms)
{
    uint8_t payload[PIECES_HEAD_BYTES];
    pieces_head_write(p, payload);
    return exec_put_row(x, key,
                        &(struct value){.type = VALUE_STRING,
                                        .flags = flags | VALUE_FLAG_PIECES,
                                        .expire_ms = expire_ms,
                                        .payload = kv_slice(payload, sizeof payload)});
}

/* Below ENTRY_LONG_STRINGS every piece is stored in full, so a gap behind the old end is written too. */
static bool write_full_pieces(struct exec *x, struct pieces *old, struct pieces *grown, struct string_edit edit)
{
    for (size_t at = smaller(edit.offset, old->size) / old->piece_bytes * old->piece_bytes;
         at < edit.offset + edit.bytes.size; at += old->piece_bytes) {
        uint32_t index = (uint32_t)(at / old->piece_bytes);
        struct kv_slice before = {0};
        uint8_t piece[PIECE_BYTES_MAX];
        if (index < pieces_count(old) && !string_piece_read(x, old, index, &before)) return false;
        compose(piece, at, piece_size(grown, index), before, edit.offset, edit.bytes);
        if (!piece_put(x, grown, index, kv_slice(piece, piece_size(grown, index)))) return false;
    }
    return true;
}

struct editing {
    struct exec *x;
    struct pieces pieces;
    const struct string_edit *next, *end;
    bool is_new; /* the key has no pieces yet */
};

/* Applies the edits that meet a piece, whose bytes are `before`. */
static bool edit_piece(struct editing *ed, uint32_t index, struct kv_slice before)
{
    uint8_t piece[PIECE_BYTES_MAX];
    size_t start = (size_t)index * ed->pieces.piece_bytes, stop = start + piece_size(&ed->pieces, index);
    size_t size = before.size, edited_bytes = 0;
    if (size > 0) memcpy(piece, before.data, size);
    for (; ed->next < ed->end && ed->next->offset < stop; ed->next++) {
        size_t offset = ed->next->offset, from = offset > start ? offset : start;
        size_t to = smaller(offset + ed->next->bytes.size, stop);
        if (from - start > size) memset(piece + size, 0, from - start - size);
        if (from < to) memcpy(piece + (from - start), ed->next->bytes.data + (from - offset), to - from);
        if (to - start > size) size = to - start;
        edited_bytes += to - from;
        if (offset + ed->next->bytes.size > stop) break;
    }
    struct kv_slice after = piece_trimmed(kv_slice(piece, size));
    if (!ed->is_new) discount(ed->x, before.size, edited_bytes);
    if (ed->is_new ? after.size == 0 && index > 0 : kv_slice_eq(after, before)) return true;
    if (after.size == 0 && index > 0)
        return exec_add_change(ed->x, STORE_DELETE, STORE_ELEMENTS, piece_key(&ed->pieces, index), 0) != NULL;
    discount(ed->x, after.size, edited_bytes);
    if (ed->pieces.size > VALUE_WHOLE_BYTES_MAX && ed->x->rows->size > server_limits_default.command_write_bytes)
        return collection_refuse_writes(ed->x);
    return piece_put(ed->x, &ed->pieces, index, after);
}

/* Writes the pieces that change. A string that was one row, or none, is divided first. */
static bool edit_pieces(struct editing *ed, const struct exec_entry *e)
{
    struct pieces *p = &ed->pieces;
    struct kv_slice whole = ed->is_new && e->live ? e->value.payload : kv_str("");
    for (uint32_t index = 0; ed->is_new && (index == 0 || (size_t)index * p->piece_bytes < whole.size); index++) {
        size_t at = (size_t)index * p->piece_bytes;
        if (!edit_piece(ed, index, kv_slice(whole.data + at, smaller(whole.size - at, p->piece_bytes)))) return false;
    }
    uint32_t index = ed->is_new ? (uint32_t)((whole.size + p->piece_bytes - 1) / p->piece_bytes) : 0;
    if (ed->is_new && index == 0) index = 1;
    for (; ed->next < ed->end && ed->next->offset < p->size; index++) {
        struct kv_slice before = kv_str("");
        if (index < ed->next->offset / p->piece_bytes) index = (uint32_t)(ed->next->offset / p->piece_bytes);
        bool may_be_stored = !ed->is_new && (size_t)index * p->piece_bytes < string_size(e);
        if ((may_be_stored && !string_piece_read(ed->x, p, index, &before)) || !edit_piece(ed, index, before))
            return false;
    }
    return true;
}

static bool write_pieces(struct exec *x, const struct exec_entry *e, const struct string_edit *edits, size_t count,
                         uint8_t flags, size_t size)
{
    struct editing ed = {.x = x, .next = edits, .end = edits + count, .is_new = !is_head(e)};
    if (ed.is_new) {
        if (!string_may_have_pieces(x, &e->key)) return false;
        if (e->stored && head_has_rows(&e->value)) exec_delete_elements(x, &e->key);
        pieces_init(&ed.pieces, x->rule->kind, kv_key_slice(&e->key), size, 0);
    } else if (open_pieces(x, e, &ed.pieces)) {
        flags |= e->value.flags & VALUE_FLAG_ODD_PIECES;
    } else {
        return false;
    }
    struct pieces old = ed.pieces;
    ed.pieces.size = size;
    bool is_written =
        entry_has(x, ENTRY_LONG_STRINGS) ? edit_pieces(&ed, e) : write_full_pieces(x, &old, &ed.pieces, edits[0]);
    return is_written && string_head_put(x, &e->key, &ed.pieces, flags, exec_expire_of(e));
}

/* Whether a change to a string of that size leaves the pieces that it has. */
static bool stays_in_pieces(const struct exec *x, const struct exec_entry *e, size_t size)
{
    return is_head(e) && (!x->feeds_whole_strings || size > VALUE_WHOLE_BYTES_MAX);
}

bool string_edit(struct exec *x, struct exec_entry *e, const struct string_edit *edits, size_t count, uint8_t flags)
{
    assert(count == 1 || (count > 1 && entry_has(x, ENTRY_LONG_STRINGS)));
    size_t end = edits[count - 1].offset + edits[count - 1].bytes.size;
    size_t size = end > string_size(e) ? end : string_size(e);
    if (!string_fits(x, size)) return false;
    if (stays_in_pieces(x, e, size) || string_needs_pieces(x, &e->key, size))
        return write_pieces(x, e, edits, count, flags, size);
    uint8_t *payload = string_join(x, e) ? exec_put_begin(x, &e->key, size) : NULL;
    if (payload == NULL) return false;
    size_t edited_bytes = edits[0].bytes.size;
    compose(payload, 0, size, e->live ? e->value.payload : kv_slice(NULL, 0), edits[0].offset, edits[0].bytes);
    for (const struct string_edit *edit = edits + 1; edit < edits + count; edited_bytes += edit++->bytes.size)
        memcpy(payload + edit->offset, edit->bytes.data, edit->bytes.size);
    discount(x, size, edited_bytes);
    exec_put_end(x, &e->key, flags, exec_expire_of(e));
    return true;
}

bool string_write(struct exec *x, struct exec_entry *e, size_t offset, struct kv_slice bytes, uint8_t flags)
{
    return string_edit(x, e, &(struct string_edit){offset, bytes}, 1, flags);
}

bool string_put_deadline(struct exec *x, struct exec_entry *e, uint64_t expire_ms)
{
    e->value.expire_ms = expire_ms;
    if (stays_in_pieces(x, e, string_size(e))) return exec_put_row(x, &e->key, &e->value);
    return string_join(x, e) && exec_put(x, &e->key, e->value.payload, e->value.flags, expire_ms);
}
