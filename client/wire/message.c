/* Packs and unpacks the protobuf messages of message_request.c, message_keyspace.c and message_map.c.
 * (1) Packing goes straight into the caller's buffer, and appends a whole message or nothing.
 * (2) Unpacking takes its memory from the caller's arena, so nothing is freed message by message.
 * (3) Input with more top-level fields than its limit is refused before any memory is taken. */
#include <assert.h>

#include "client/wire/message_impl.h"

enum { FIELD_BYTES_MIN = 2 };

/* Whether the message has at most `fields_max` fields at its top level. protobuf-c
 * notes every field down before it looks at one, some 40 B for 2 B of input; this
 * walk costs nothing and comes first. A frame too short to hold more is not walked.
 * Bytes that do not parse are left for unpack to refuse. */
static bool message_fields_fit(struct kv_slice bytes, size_t fields_max)
{
    if (bytes.size / FIELD_BYTES_MIN <= fields_max) return true;
    const uint8_t *p = bytes.data, *end = p + bytes.size;
    for (size_t fields = 0; p < end; fields++) {
        if (fields == fields_max) return false;
        uint8_t wire_type = *p & 7;
        while (p < end && *p >= 0x80) p++;
        if (p == end) return true;
        p++;
        uint64_t skip = 0;
        if (wire_type == 0) {
            while (p < end && *p >= 0x80) p++;
            skip = 1;
        } else if (wire_type == 1) {
            skip = 8;
        } else if (wire_type == 5) {
            skip = 4;
        } else if (wire_type == 2) {
            for (unsigned shift = 0; p < end && shift < 64; shift += 7) {
                skip |= (uint64_t)(*p & 0x7F) << shift;
                if (*p++ < 0x80) break;
            }
        } else {
            return true;
        }
        if (skip > (uint64_t)(end - p)) return true;
        p += skip;
    }
    assert(p == end);
    return true;
}

ProtobufCMessage *message_unpack(const ProtobufCMessageDescriptor *descriptor, struct kv_slice bytes, size_t fields_max,
                                 struct kv_arena *arena, enum kv_err *err)
{
    if (!message_fields_fit(bytes, fields_max)) {
        *err = KV_TOO_BIG;
        return NULL;
    }
    return kv_proto_unpack(descriptor, bytes, arena, err);
}

void message_pack(const ProtobufCMessage *m, int kind, struct kv_buf *out)
{
    assert(kind >= -1 && kind <= UINT8_MAX);
    size_t size = protobuf_c_message_get_packed_size(m), prefix = kind >= 0;
    uint8_t *p = kv_buf_reserve(out, prefix + size);
    if (p == NULL) return;
    if (kind >= 0) p[0] = (uint8_t)kind;
    size_t packed = protobuf_c_message_pack(m, p + prefix);
    assert(packed == size);
    kv_buf_commit(out, prefix + packed);
}
