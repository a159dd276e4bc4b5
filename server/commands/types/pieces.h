#ifndef SERVER_PIECES_H
#define SERVER_PIECES_H
#include "server/commands/collection/element_key.h"
#include "server/commands/exec.h"

/* A long string is stored as a head and pieces, so that a command which touches a few bytes reads and writes one piece.
 * The head is the key's row, with VALUE_FLAG_PIECES. Its payload is the string's u64 size and the u32 size of a piece.
 * The pieces are element rows of the even generation: TAG_PIECE and a big-endian u32 index.
 *
 * (1) Commands write a new value whole. Only pieces_split() makes pieces, as the last step of applying an entry. So
 *     feeds, notifications, locks and the effects of transactions hold whole strings.
 * (2) A head has all its pieces, and each but the last is full.
 * (3) Heads do not leave their partition. Coordinators, scans and backups get the joined string.
 * (4) A partition with a feed changes no string in place, because each event holds the whole value. */
enum { PIECES_HEAD_BYTES = 8 + 4 };

struct pieces {
    uint64_t size;
    uint32_t piece_bytes;
    struct element_key key; /* of the piece that was named last */
};

/* False: the head is malformed. */
bool pieces_open(struct pieces *p, enum kv_key_kind kind, struct kv_slice encoded_key, const struct value *head);
void pieces_head_write(const struct pieces *p, uint8_t payload[PIECES_HEAD_BYTES]);
static inline uint32_t pieces_count(const struct pieces *p)
{
    return (uint32_t)((p->size + p->piece_bytes - 1) / p->piece_bytes);
}
size_t piece_size(const struct pieces *p, uint32_t index);
struct kv_slice piece_key(struct pieces *p, uint32_t index); /* valid until the next call */

/* Tells the state that these bytes of the string are read next. */
void pieces_expect(struct pieces *p, struct exec_state *state, size_t offset, size_t size);
/* The bytes of a piece, until the next one is read. KV_NOT_FOUND: it is missing, or has another size.
 * KV_CORRUPT, or what the state returns. */
enum kv_err piece_get(struct pieces *p, struct exec_state *state, uint32_t index, struct kv_slice *out);
/* If `v` is a head, gives it the whole string as its payload, in `memory`, and VALUE_FLAG_JOINED. Errors as above, and
 * KV_NO_MEMORY. */
enum kv_err pieces_join(struct exec_state *state, enum kv_key_kind kind, struct kv_slice encoded_key, struct value *v,
                        struct kv_arena *memory);
/* The row of a value that pieces_join() has joined, in the same memory. */
struct kv_slice pieces_joined_row(struct kv_slice encoded_key, const struct value *v);

/* Replaces each long string that the entry's changes leave behind by a head and pieces. `range` is the partition's.
 * A failure is left in x->failed. */
void pieces_split(struct exec *x, struct kv_range range);
#endif
