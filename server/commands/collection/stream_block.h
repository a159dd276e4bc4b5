#ifndef SERVER_STREAM_BLOCK_H
#define SERVER_STREAM_BLOCK_H
#include "client/base/buf.h"
#include "client/base/proto_wire.h"
#include "server/commands/collection/element_shape.h"

/* A *block* holds consecutive small entries of a stream. Numbers are varints, and a string follows its size. A list is
 * strings, one after the other.
 *
 *   block   a base in ms; the list of its first entry's field names, as a string; entries, ascending
 *   entry   the ms of its id less the base; the sequence of its id; 2 x the size of the rest, plus 1 if it has names of
 *           its own; the list of those, as a string; the list of its values
 *
 * Decoding trusts nothing. */
enum {
    STREAM_BLOCK_BYTES_MAX = 1408, /* a block that is not full, and the largest entry that it takes */
    STREAM_BLOCK_ENTRIES_MAX = STREAM_BLOCK_BYTES_MAX / 3,
    STREAM_BLOCK_WORDS_MAX = STREAM_BLOCK_BYTES_MAX / 3, /* names and values of one entry */
    STREAM_BLOCK_MARK = 1 /* in the subkey of a block's row, behind the id of its last entry */
};

struct stream_entry {
    struct stream_id id;
    struct kv_slice names;  /* a list; empty if the entry is not from a block */
    struct kv_slice fields; /* the list of values; without names, the RESP array of names and values */
};
/* Appends its names and values as a RESP array. False: they are malformed. */
bool stream_entry_put_fields(const struct stream_entry *e, struct kv_buf *out);
size_t stream_entry_fields_bytes(const struct stream_entry *e);          /* of that array */
size_t stream_words_bytes(const struct kv_slice *words, uint32_t count); /* likewise */

static inline int stream_id_cmp(struct stream_id a, struct stream_id b)
{
    if (a.ms != b.ms) return a.ms < b.ms ? -1 : 1;
    return (a.sequence > b.sequence) - (a.sequence < b.sequence);
}

struct stream_row { /* a block, or one entry */
    struct stream_id last;
    bool is_block;
    struct kv_slice payload;
};

/* ---- reading ---- */

struct stream_block {
    uint64_t base_ms;
    struct kv_slice names;
    struct kv_wire_cursor entries; /* those not read yet */
};
/* False: it is malformed, or has no entry. */
bool stream_block_open(struct stream_block *b, struct kv_slice bytes);

/* False: there are no more, or b->entries.failed. */
static inline bool stream_block_next(struct stream_block *b, struct stream_entry *out)
{
    struct kv_wire_cursor *from = &b->entries;
    if (from->at == from->end || from->failed) return false;
    out->id.ms = b->base_ms + kv_varint_get(from);
    out->id.sequence = kv_varint_get(from);
    uint64_t word = kv_varint_get(from);
    out->names = b->names;
    out->fields = kv_wire_bytes_get(from, word / 2);
    if (word % 2 == 1) {
        struct kv_wire_cursor body = kv_wire_cursor(out->fields);
        out->names = kv_wire_bytes_get(&body, kv_varint_get(&body));
        out->fields = kv_slice(body.at, (size_t)(body.end - body.at));
        from->failed |= body.failed || out->names.size == 0;
    }
    return !from->failed;
}

/* The first entry from `id` on. KV_NOT_FOUND; KV_MALFORMED. */
enum kv_err stream_block_find(struct kv_slice bytes, struct stream_id id, struct stream_entry *out);
/* How many entries it has, and the id of the last. 0: it is malformed. */
uint32_t stream_block_count(struct kv_slice bytes, struct stream_id *last);

/* ---- writing ---- */

/* Whether an entry of these names and values is small enough for a block. */
bool stream_block_takes(const struct kv_slice *words, uint32_t count);
bool stream_block_is_full(size_t size);
/* Adds such an entry to a block that is not full, and is empty if `size` is 0. Returns its size; 0: it is malformed. */
size_t stream_block_append(uint8_t block[STREAM_BLOCK_BYTES_MAX], size_t size, struct stream_id id,
                           const struct kv_slice *words, uint32_t count);

struct stream_removal {
    struct stream_id first;      /* entries below it go */
    const struct stream_id *ids; /* so do these, which ascend */
    size_t id_count;
    /* out */
    size_t size;                         /* of what is left; 0: no entry is */
    uint32_t removed;                    /* of `ids`, from `first` on */
    struct stream_id last, last_removed; /* the highest that is left; the highest of those */
};
/* Copies what is left into `to`, which may be the block itself. False: it is malformed. */
bool stream_block_remove(struct kv_slice bytes, struct stream_removal *r, uint8_t to[STREAM_BLOCK_BYTES_MAX]);
#endif
