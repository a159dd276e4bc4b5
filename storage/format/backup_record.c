#include "storage/format/backup_record.h"

#include "client/base/endian.h"

enum { VALUE_BYTES = 1 + 1 + 8, ELEMENT_BYTES = 2 + 4 };
/* In place of the type, so that a release without field deadlines refuses the record. */
enum { TYPE_HASH_WITH_DEADLINES = 0x80 | VALUE_HASH };

size_t backup_record_begin(struct kv_buf *out, enum backup_kind kind, struct kv_slice key)
{
    size_t start = out->size;
    uint8_t header[BACKUP_HEADER_BYTES] = {0};
    le32_put(header, (uint32_t)key.size);
    kv_buf_append(out, header, sizeof header);
    kv_buf_append_slice(out, key);
    kv_buf_append_u8(out, (uint8_t)kind);
    return start;
}

void backup_record_end(struct kv_buf *out, size_t start)
{
    if (out->failed) return;
    uint8_t *header = out->data + out->start + start;
    le32_put(header + 4, (uint32_t)(out->size - start - BACKUP_HEADER_BYTES - le32_get(header)));
}

void backup_put_value(struct kv_buf *out, struct kv_slice key, const struct value *v)
{
    uint8_t fields[VALUE_BYTES] = {(uint8_t)v->type, v->flags};
    if (value_has_field_deadlines(v)) fields[0] = TYPE_HASH_WITH_DEADLINES;
    le64_put(fields + 2, v->expire_ms);
    size_t start = backup_record_begin(out, BACKUP_VALUE, key);
    kv_buf_append(out, fields, sizeof fields);
    kv_buf_append_slice(out, v->payload);
    backup_record_end(out, start);
}

void backup_put_ap(struct kv_buf *out, struct kv_slice key, struct kv_slice row)
{
    size_t start = backup_record_begin(out, BACKUP_AP, key);
    kv_buf_append_slice(out, row);
    backup_record_end(out, start);
}

void backup_put_element(struct kv_buf *out, struct kv_slice suffix, struct kv_slice payload)
{
    uint8_t sizes[ELEMENT_BYTES];
    le16_put(sizes, (uint16_t)suffix.size);
    le32_put(sizes + 2, (uint32_t)payload.size);
    kv_buf_append(out, sizes, sizeof sizes);
    kv_buf_append_slice(out, suffix);
    kv_buf_append_slice(out, payload);
}

void backup_put_half(struct kv_buf *out, struct kv_slice key, struct kv_slice suffix, struct kv_slice payload,
                     bool is_second)
{
    uint8_t offset[sizeof(uint32_t)];
    size_t middle = payload.size / 2, start = backup_record_begin(out, BACKUP_HALF, key);
    le32_put(offset, is_second ? (uint32_t)middle : 0);
    kv_buf_append(out, offset, sizeof offset);
    backup_put_element(out, suffix,
                       is_second ? kv_slice(payload.data + middle, payload.size - middle)
                                 : kv_slice(payload.data, middle));
    backup_record_end(out, start);
}

size_t backup_record_size(const uint8_t header[BACKUP_HEADER_BYTES])
{
    uint64_t size = (uint64_t)BACKUP_HEADER_BYTES + le32_get(header) + le32_get(header + 4);
    return le32_get(header + 4) == 0 || size > BACKUP_RECORD_BYTES_MAX ? 0 : (size_t)size;
}

static struct kv_slice take(struct kv_slice *from, size_t size)
{
    struct kv_slice front = kv_slice(from->data, size);
    *from = kv_slice(from->data + size, from->size - size);
    return front;
}

bool backup_record_next(struct kv_slice *records, struct backup_record *out)
{
    size_t size = records->size < BACKUP_HEADER_BYTES ? 0 : backup_record_size(records->data);
    if (size == 0 || size > records->size) return false;
    const uint8_t *header = take(records, BACKUP_HEADER_BYTES).data;
    out->key = take(records, le32_get(header));
    out->data = take(records, le32_get(header + 4));
    return out->data.data[0] >= BACKUP_VALUE && out->data.data[0] <= BACKUP_KEYED;
}

bool backup_element_next(struct kv_slice *body, struct kv_slice *suffix, struct kv_slice *payload)
{
    if (body->size < ELEMENT_BYTES) return false;
    size_t suffix_size = le16_get(body->data), payload_size = le32_get(body->data + 2);
    if (suffix_size + payload_size > body->size - ELEMENT_BYTES) return false;
    (void)take(body, ELEMENT_BYTES);
    *suffix = take(body, suffix_size);
    *payload = take(body, payload_size);
    return true;
}

bool backup_half_read(struct kv_slice body, uint32_t *offset, struct kv_slice *suffix, struct kv_slice *half)
{
    if (body.size < sizeof *offset) return false;
    *offset = le32_get(take(&body, sizeof *offset).data);
    return backup_element_next(&body, suffix, half) && body.size == 0;
}

bool backup_value_read(struct kv_slice body, struct value *out)
{
    if (body.size < VALUE_BYTES) return false;
    const uint8_t *fields = take(&body, VALUE_BYTES).data;
    *out = (struct value){
        .type = (enum value_type)fields[0], .flags = fields[1], .expire_ms = le64_get(fields + 2), .payload = body};
    if (fields[0] == TYPE_HASH_WITH_DEADLINES) out->type = VALUE_HASH;
    if (value_has_field_deadlines(out) != (fields[0] == TYPE_HASH_WITH_DEADLINES)) return false;
    return value_type_name(out->type) != NULL && (out->flags & VALUE_FLAG_PLACEHOLDER) == 0;
}
