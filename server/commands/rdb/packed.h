#ifndef SERVER_RDB_PACKED_H
#define SERVER_RDB_PACKED_H
#include "client/base/buf.h"

/* The containers that Redis stores as one string. A cursor checks every length against the bytes that are there. */
enum packed_kind { PACKED_LISTPACK, PACKED_ZIPLIST, PACKED_INTSET, PACKED_ZIPMAP };

struct packed {
    bool is_malformed;
    /* private */
    enum packed_kind kind;
    struct kv_slice rest;
    uint64_t count, count_stated; /* the latter is UINT64_MAX if the header does not say */
    size_t width;                 /* of an intset's numbers */
};

struct packed_value {
    bool is_number;
    int64_t number;
    struct kv_slice bytes;
    char digits[21];
};

void packed_open(struct packed *p, enum packed_kind kind, struct kv_slice bytes);
/* False at the end, and if the container is malformed. */
bool packed_next(struct packed *p, struct packed_value *out);
/* Points into the container or into `v`. */
struct kv_slice packed_text(struct packed_value *v);
/* Little-endian two's complement of 1 to 8 bytes. */
int64_t packed_signed(struct kv_slice bytes);

/* These append one element of a listpack. */
void listpack_put_number(struct kv_buf *out, int64_t number);
void listpack_put_bytes(struct kv_buf *out, struct kv_slice bytes, bool is_compact);
/* An element ends in its own size. For strings of 16,378, 2,097,146 and 268,435,450 bytes that size has two forms, and
 * most servers misread the one that they do not write. `is_compact` chooses the shorter form. */
bool listpack_has_two_forms(size_t string_bytes);
#endif
