#ifndef SERVER_PACK_H
#define SERVER_PACK_H
#include "client/base/buf.h"
#include "client/base/proto_wire.h"
#include "server/commands/collection/element_shape.h"
#include "storage/checkpoint/checkpoint.h"

/* A *pack* is the payload of a small hash, set, list or sorted set that has no element rows. It stands for the rows
 * that the collection would have, and collection.c shows it to commands as those rows.
 *
 * It is a byte of options and then one item for each element. A string follows its size, a varint.
 *
 *   type          item                        ordered by its place, which is
 *   list          value                       the position; the first is PACK_FIRST_POSITION
 *   hash          name, value                 the sequence number; the first is 0
 *   set           name                        the hash of the name; ties by name
 *   sorted set    name, little-endian double  the sortable score; ties by name
 *
 * A numbered set (element_shape.h) is packed as a hash.
 *
 * A hash with field deadlines has the option PACK_DEADLINES. Before its items stand a u8 count and, for each such field
 * in their order, the u8 index of its item and its deadline as a varint. Behind them stands the trailer (value.h).
 *
 * Decoding trusts nothing. A pack that pack_open() accepts is safe for all other functions here. */
enum {
    PACK_OPTIONS_BYTES = 1,
    PACK_DEADLINES = 1,
    PACK_ROWS_OF_DEADLINE = 2,
    PACK_ROWS_MAX = 64,
    PACK_BYTES_MAX = 640,   /* so that a transaction with the most keys can read and write a pack under each */
    PACK_ROW_BYTES_MAX = 13 /* what a row has besides the name and the value */
};
#define PACK_FIRST_POSITION (UINT64_C(1) << 63)

struct pack {
    enum value_type type;
    uint32_t count;
    struct kv_slice items;
    struct kv_slice deadlines; /* behind their count */
};
struct pack_item {
    struct kv_slice name, value; /* the value of a sorted set's member is its score */
};

struct pack_deadline {
    struct kv_slice name;
    uint64_t ms;
};
enum { PACK_DEADLINES_MAX = PACK_ROWS_MAX / (1 + PACK_ROWS_OF_DEADLINE) };

/* Also derives the words that the head would have. False: it is malformed. */
bool pack_open(const struct value *head, struct pack *out, union collection_head *words);

/* False: there are no more, or from->failed. */
static inline bool pack_item_next(enum value_type type, struct kv_wire_cursor *from, struct pack_item *out)
{
    if (from->at == from->end) return false;
    *out = (struct pack_item){0};
    if (type != VALUE_LIST) out->name = kv_wire_bytes_get(from, kv_varint_get(from));
    if (type != VALUE_SET) out->value = kv_wire_bytes_get(from, type == VALUE_ZSET ? 8 : kv_varint_get(from));
    return !from->failed;
}
size_t pack_item_size(enum value_type type, const struct pack_item *item);
void pack_item_put(enum value_type type, const struct pack_item *item, uint8_t *to);
uint64_t pack_place(enum value_type type, const struct pack_item *item, uint32_t index);

uint32_t pack_deadlines(const struct pack *p, struct pack_deadline out[PACK_DEADLINES_MAX]); /* returns how many */

/* ---- the rows that it stands for ---- */

static inline uint32_t pack_rows_of_item(enum value_type type)
{
    return type == VALUE_ZSET ? 2 : 1;
}

/* The tag of the rows that have one item each. Those of a sorted set's score index repeat them. */
static inline enum element_tag pack_tag(enum value_type type)
{
    return type == VALUE_LIST ? TAG_POSITION : TAG_MEMBER;
}

/* Sets row->key to the key from the tag on, and row->value to the payload. Returns the end of the memory that it used,
 * which is at most PACK_ROW_BYTES_MAX more than the name and the value. */
uint8_t *pack_row(enum value_type type, enum element_tag tag, const struct pack_item *item, uint64_t place,
                  uint8_t *memory, struct store_row *row);

/* The same for the row of a deadline with TAG_DUE or TAG_DEADLINE. */
uint8_t *pack_deadline_row(enum element_tag tag, struct pack_deadline deadline, uint8_t *memory, struct store_row *row);

static inline size_t pack_rows_bytes(const struct pack *p)
{
    uint32_t rows_of_item = pack_rows_of_item(p->type) + (p->deadlines.size > 0 ? PACK_ROWS_OF_DEADLINE : 0);
    return rows_of_item * (p->items.size + (size_t)p->count * PACK_ROW_BYTES_MAX);
}
enum { PACK_ROWS_BYTES_MAX = (1 + PACK_ROWS_OF_DEADLINE) * PACK_BYTES_MAX + PACK_ROWS_MAX * PACK_ROW_BYTES_MAX };
/* Those whose key from the tag on lies in `suffixes`, ascending. `memory` has pack_rows_bytes(). Returns how many. */
uint32_t pack_rows(const struct pack *p, struct kv_range suffixes, uint8_t *memory,
                   struct store_row rows[PACK_ROWS_MAX]);
#define PACK_ALL_ROWS ((struct kv_range){kv_str(""), kv_str("\xff")})

/* The head that goes with those rows. Its payload is put into `memory`. False: the pack is malformed. */
bool pack_plain_head(struct value *head, uint8_t memory[sizeof(union collection_head)]);
#endif
