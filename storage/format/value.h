#ifndef STORAGE_VALUE_H
#define STORAGE_VALUE_H
#include "client/base/err.h"
#include "client/base/key.h"

/* What stands in a STORE_DATA row, little-endian (stored_row.h has the checkpoint's form):
 *
 *   0  u32 checksum   low half of XXH3-64 over the payload, seeded with that over bytes
 *                     4..27, seeded with that over the long key if there is one, seeded
 *                     with that over the key, seeded with 0 (R21)
 *   4  u8  type       enum value_type
 *   5  u8  flags      enum value_flags
 *   6  u16 size of the long key; 0 unless the encoded key has a digest (key.h)
 *   8  u32 version epoch   R16: the range epoch and log index of the last write
 *  12  u64 version index
 *  20  u64 expire_ms  absolute deadline, 0 = none
 *  28  long key, then payload
 */
enum { VALUE_HEADER_BYTES = 28 };
/* The payload of every type but the first is the head of a collection (server/commands/collection/collection.h). */
enum value_type { VALUE_STRING = 1, VALUE_LIST, VALUE_SET, VALUE_ZSET, VALUE_HASH, VALUE_STREAM };
const char *value_type_name(enum value_type type); /* as TYPE replies; NULL: no such type */
enum value_flags { VALUE_FLAG_RAW = 1 /* made by APPEND, SETRANGE..: OBJECT ENCODING says raw */ };
enum { VALUE_FLAG_PLACEHOLDER = 0x80 }; /* no value: the version of a missing key that was watched at expire_ms */
enum {
    VALUE_FLAG_PIECES = 0x20,     /* a string that is stored in element rows (server/commands/types/pieces.h) */
    VALUE_FLAG_JOINED = 0x10,     /* never stored: its payload is the whole string all the same */
    VALUE_FLAG_ODD_PIECES = 0x40, /* the generation of its pieces, as COLLECTION_FLAG_ODD */
    VALUE_FLAGS_OF_PIECES = VALUE_FLAG_PIECES | VALUE_FLAG_JOINED | VALUE_FLAG_ODD_PIECES,
};
enum {
    VALUE_WHOLE_BYTES_MAX = 8 << 20,   /* of an element, and of a string that one row, record or event holds */
    VALUE_STRING_BYTES_MAX = 512 << 20 /* of a string in pieces */
};

enum { VALUE_FLAG_FIELD_DEADLINES = 2 }; /* of a hash: its payload ends with a trailer */

struct value {
    enum value_type type;
    uint8_t flags;
    uint32_t version_epoch;
    uint64_t version_index;
    uint64_t expire_ms;
    struct kv_slice payload; /* points into the row */
    struct kv_slice long_key; /* likewise: the user key, if the encoded key does not hold all of it */
};
void value_header_write(struct kv_slice key, const struct value *v, uint8_t header[VALUE_HEADER_BYTES]);
/* The same with a checksum that was computed before. */
void value_header_restore(uint32_t checksum, const struct value *v, uint8_t header[VALUE_HEADER_BYTES]);
/* KV_CORRUPT: checksum, size or type. */
enum kv_err value_read(struct kv_slice key, struct kv_slice row, struct value *out);
/* The header alone, unchecked, of a row read with keys_only. All zero if the row is too short. */
void value_peek(struct kv_slice row, struct value *out);
/* How many bytes of a row come before its payload. */
size_t value_payload_offset(struct kv_slice row);

static inline bool value_has_pieces(const struct value *v)
{
    return v->type == VALUE_STRING && (v->flags & VALUE_FLAG_PIECES) != 0;
}

/* Its payload describes the pieces, and is not the string. */
static inline bool value_is_string_head(const struct value *v)
{
    return v->type == VALUE_STRING && (v->flags & (VALUE_FLAG_PIECES | VALUE_FLAG_JOINED)) == VALUE_FLAG_PIECES;
}

/* False only if the key has no element rows that its head shows. */
static inline bool value_may_have_elements(const struct value *v)
{
    return v->type != VALUE_STRING || value_has_pieces(v);
}

/* A hash ends with its last field. So if all its fields have deadlines, and the key has none before the latest of them,
 * that is its `expire_ms`. The trailer, three u64, has what else must be known without reading any field. */
enum { VALUE_TRAILER_BYTES = 24 };
struct value_trailer {
    uint64_t first_ms;  /* the earliest deadline of a field; 0: none */
    uint64_t hidden_ms; /* fields are due up to this time, whatever the partition's clock says */
    uint64_t own_ms;    /* the key's own deadline */
};
/* `tail` ends where the payload of a hash with field deadlines does. */
struct value_trailer value_trailer_read(struct kv_slice tail);
void value_trailer_write(struct value_trailer trailer, uint8_t to[VALUE_TRAILER_BYTES]);

static inline bool value_has_field_deadlines(const struct value *v)
{
    return (v->flags & VALUE_FLAG_FIELD_DEADLINES) != 0 && v->type == VALUE_HASH;
}

/* As TTL shows it; 0: none. */
static inline uint64_t value_own_expire_ms(const struct value *v)
{
    return value_has_field_deadlines(v) ? value_trailer_read(v->payload).own_ms : v->expire_ms;
}

/* Whether it is a hash with a field whose deadline is not after `clock_ms`. */
static inline bool value_has_due_fields(const struct value *v, uint64_t clock_ms)
{
    return value_has_field_deadlines(v) && value_trailer_read(v->payload).first_ms <= clock_ms;
}

static inline struct kv_slice value_user_key(enum kv_key_kind kind, struct kv_slice encoded, const struct value *v)
{
    return v->long_key.size > 0 ? v->long_key : kv_key_user(kind, encoded);
}
#endif
