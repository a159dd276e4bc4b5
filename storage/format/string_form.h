#ifndef STORAGE_STRING_FORM_H
#define STORAGE_STRING_FORM_H
#include "client/base/endian.h"
#include "storage/format/value.h"

/* What the tools know of a string in pieces (server/commands/types/pieces.h).
 * A backup holds a string over VALUE_WHOLE_BYTES_MAX as a collection of its pieces. The payload of its last record is
 * that of its head, and then the u64 number of those pieces. */
enum { PIECES_HEAD_BYTES = 8 + 4, BACKUP_STRING_HEAD_BYTES = PIECES_HEAD_BYTES + 8 };

/* Returns the size of the string that a value record of a backup holds or ends. */
static inline uint64_t backup_string_size(const struct value *v)
{
    bool is_head = value_has_pieces(v) && v->payload.size == BACKUP_STRING_HEAD_BYTES;
    return is_head ? le64_get(v->payload.data) : v->payload.size;
}

/* Returns the bytes without the zeros at their end. */
static inline struct kv_slice piece_trimmed(struct kv_slice bytes)
{
    while (bytes.size >= sizeof(uint64_t) && le64_get(bytes.data + bytes.size - sizeof(uint64_t)) == 0)
        bytes.size -= sizeof(uint64_t);
    while (bytes.size > 0 && bytes.data[bytes.size - 1] == 0) bytes.size--;
    return bytes;
}
#endif
