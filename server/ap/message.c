#include "server/ap/message.h"

#include "client/base/key.h"
#include "client/base/proto_wire.h"

enum { PAIR_HEADER_BYTES = 6 };

void ap_message_parts(const struct ap_message *m, uint8_t header[AP_MESSAGE_HEADER_BYTES],
                      struct kv_slice parts[AP_MESSAGE_PARTS])
{
    header[0] = (uint8_t)m->kind;
    header[1] = (uint8_t)m->status;
    header[2] = m->flag;
    le64_put(header + 3, m->id);
    le64_put(header + 11, m->epoch);
    le64_put(header + 19, m->number);
    le16_put(header + 27, (uint16_t)m->key.size);
    le16_put(header + 29, (uint16_t)m->to.size);
    parts[0] = kv_slice(header, AP_MESSAGE_HEADER_BYTES);
    parts[1] = m->key;
    parts[2] = m->to;
    parts[3] = m->body;
}

bool ap_message_read(struct kv_slice bytes, struct ap_message *out)
{
    if (bytes.size < AP_MESSAGE_HEADER_BYTES || bytes.data[0] >= AP_KINDS) return false;
    const uint8_t *header = bytes.data;
    assert(header != NULL);
    struct kv_wire_cursor c = {header + AP_MESSAGE_HEADER_BYTES, header + bytes.size, false};
    *out = (struct ap_message){.kind = (enum ap_kind)header[0],
                               .status = (enum kv_err)header[1],
                               .flag = header[2] != 0,
                               .id = le64_get(header + 3),
                               .epoch = le64_get(header + 11),
                               .number = le64_get(header + 19)};
    out->key = kv_wire_bytes_get(&c, le16_get(header + 27));
    out->to = kv_wire_bytes_get(&c, le16_get(header + 29));
    out->body = kv_slice(c.at, (size_t)(c.end - c.at));
    return !c.failed && out->key.size <= KV_KEY_BYTES_MAX && out->to.size <= KV_KEY_BYTES_MAX;
}

void ap_pair_put(struct kv_buf *out, struct kv_slice key, struct kv_slice value)
{
    uint8_t header[PAIR_HEADER_BYTES];
    le16_put(header, (uint16_t)key.size);
    le32_put(header + 2, (uint32_t)value.size);
    kv_buf_append(out, header, sizeof header);
    kv_buf_append_slice(out, key);
    kv_buf_append_slice(out, value);
}

bool ap_pair_next(struct kv_slice *pairs, struct kv_slice *key, struct kv_slice *value)
{
    if (pairs->size < PAIR_HEADER_BYTES) return false;
    const uint8_t *header = pairs->data;
    assert(header != NULL);
    struct kv_wire_cursor c = {header + PAIR_HEADER_BYTES, header + pairs->size, false};
    *key = kv_wire_bytes_get(&c, le16_get(header));
    *value = kv_wire_bytes_get(&c, le32_get(header + 2));
    if (c.failed || key->size > KV_KEY_BYTES_MAX) return false;
    *pairs = kv_slice(c.at, (size_t)(c.end - c.at));
    return true;
}
