#include "server/commands/collection/backup_form.h"

#include "client/base/endian.h"
#include "server/commands/collection/pack.h"
#include "server/commands/collection/stream.h"
#include "storage/format/backup_record.h"

static bool put_block(struct kv_buf *out, const struct value *head, struct kv_slice bytes)
{
    struct stream_id first_id = head_words_get(head).first_id;
    struct stream_block b;
    struct kv_buf fields = {0};
    bool is_sound = stream_block_open(&b, bytes);
    for (struct stream_entry e; is_sound && stream_block_next(&b, &e);) {
        struct element_key suffix;
        if (stream_id_cmp(e.id, first_id) < 0) continue;
        element_key_set(&suffix, kv_slice(&(uint8_t){TAG_ENTRY}, 1));
        stream_id_add_to_key(&suffix, e.id);
        kv_buf_clear(&fields);
        is_sound = stream_entry_put_fields(&e, &fields);
        out->failed |= fields.failed;
        backup_put_element(out, element_key_slice(&suffix), kv_buf_slice(&fields));
    }
    kv_buf_free(&fields);
    return is_sound && !b.entries.failed;
}

bool backup_form_put_element(struct kv_buf *out, const struct value *head, struct kv_slice suffix,
                             struct kv_slice payload)
{
    if (element_is_block(suffix)) return put_block(out, head, payload);
    backup_put_element(out, suffix, payload);
    return true;
}

static bool put_open_block(struct kv_buf *out, struct kv_slice user_key, const struct value *head)
{
    size_t start = backup_record_begin(out, BACKUP_ELEMENTS, user_key);
    bool is_sound = put_block(out, head, head_tail(head));
    backup_record_end(out, start);
    return is_sound;
}

static bool put_pack(struct kv_buf *out, struct kv_slice user_key, const struct value *head)
{
    struct pack p;
    union collection_head words;
    struct store_row rows[PACK_ROWS_MAX];
    uint8_t memory[PACK_ROWS_BYTES_MAX];
    if (!pack_open(head, &p, &words)) return false;
    uint32_t count = pack_rows(&p, PACK_ALL_ROWS, memory, rows);
    size_t start = backup_record_begin(out, BACKUP_ELEMENTS, user_key);
    for (uint32_t i = 0; i < count; i++) backup_put_element(out, rows[i].key, rows[i].value);
    backup_record_end(out, start);
    return true;
}

void backup_form_put_string_head(struct kv_buf *out, struct kv_slice user_key, struct value v, const struct pieces *p,
                                 uint64_t count)
{
    uint8_t payload[BACKUP_STRING_HEAD_BYTES];
    pieces_head_write(p, payload);
    le64_put(payload + PIECES_HEAD_BYTES, count);
    v.flags = (v.flags & (uint8_t)~VALUE_FLAGS_OF_PIECES) | VALUE_FLAG_PIECES;
    v.payload = kv_slice(payload, sizeof payload);
    backup_put_value(out, user_key, &v);
}

/* Divides a string that kvlog has joined. */
static void put_long_string(struct kv_buf *out, struct kv_slice user_key, const struct value *v)
{
    struct pieces p = {.size = v->payload.size, .piece_bytes = server_limits.string_piece_bytes};
    uint64_t count = 0;
    for (uint32_t i = 0; i < pieces_count(&p); i++) {
        struct kv_slice piece = piece_trimmed(kv_slice(v->payload.data + (size_t)i * p.piece_bytes, piece_size(&p, i)));
        uint8_t suffix[1 + sizeof i] = {TAG_PIECE};
        if (piece.size == 0 && i > 0) continue;
        be32_put(suffix + 1, i);
        size_t start = backup_record_begin(out, BACKUP_ELEMENTS, user_key);
        backup_put_element(out, kv_slice(suffix, sizeof suffix), piece);
        backup_record_end(out, start);
        count++;
    }
    backup_form_put_string_head(out, user_key, *v, &p, count);
}

bool backup_form_put_value(struct kv_buf *out, struct kv_slice user_key, struct value v)
{
    uint8_t words[sizeof(union collection_head)];
    if (v.type == VALUE_STRING && v.payload.size > VALUE_WHOLE_BYTES_MAX) {
        put_long_string(out, user_key, &v);
        return true;
    }
    if (head_is_pack(&v) && !(put_pack(out, user_key, &v) && pack_plain_head(&v, words))) return false;
    if (v.type == VALUE_STREAM && head_tail(&v).size > 0 && !put_open_block(out, user_key, &v)) return false;
    v = element_head_for_backup(v);
    backup_put_value(out, user_key, &v);
    return true;
}
