#ifndef SERVER_PIECES_H
#define SERVER_PIECES_H
#include "server/commands/collection/element_key.h"
#include "server/commands/exec.h"
#include "storage/format/string_form.h"

/* A long string is stored as a head and pieces, so that a command which touches a few bytes reads and writes one piece.
 * The head is the key's row, with VALUE_FLAG_PIECES. Its payload is the string's u64 size and the u32 size of a piece.
 * The pieces are element rows of the head's generation: TAG_PIECE and a big-endian u32 index.
 *
 * (1) The bytes that a piece lacks are zeros, and so is a missing piece. The first piece always has a row, so that a
 *     split sees the string. From ENTRY_LONG_STRINGS on, no piece is written with a zero at its end.
 * (2) A command that is given a whole value writes it whole. pieces_split() divides it as the last step of applying an
 *     entry, so feeds and the effects of transactions hold that string in one row.
 * (3) Up to VALUE_WHOLE_BYTES_MAX, scans and backups get the joined string. Below ENTRY_BRIEF_EVENTS, a partition
 *     with a feed changes no such string in place, because each event holds the whole value.
 * (4) Coordinators get heads, and fetch pieces as they fetch elements. Below ENTRY_LONG_STRINGS they get joined
 *     strings. */
enum { PIECE_BYTES_MAX = 16 << 10 };

struct pieces {
    uint64_t size;
    uint32_t piece_bytes;
    struct element_key key; /* of the piece that was named last */
};

/* Returns the size of the string that a head stands for; 0: the head is malformed. */
uint64_t pieces_size(const struct value *head);
/* Whether `v` is the head of a string that is too long to be joined for a scan, a backup or a feed. */
static inline bool pieces_stay_apart(const struct value *v)
{
    return value_is_string_head(v) && pieces_size(v) > VALUE_WHOLE_BYTES_MAX;
}
/* Lays out a new string. `flags` are those of its head. */
void pieces_init(struct pieces *p, enum kv_key_kind kind, struct kv_slice encoded_key, uint64_t size, uint8_t flags);
/* Whether a string of that size is longer than one piece. */
bool pieces_are_due(size_t size);
/* Whether pieces under this key would keep no partition from being split. */
bool pieces_suit_key(enum kv_key_kind kind, struct kv_slice encoded_key);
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
/* Gives the stored bytes of a piece, which may be none, until the next one is read. KV_NOT_FOUND: the piece is too
 * long. KV_CORRUPT, or what the state returns. */
enum kv_err piece_get(struct pieces *p, struct exec_state *state, uint32_t index, struct kv_slice *out);

enum { PIECE_PAGE_ROWS = 16 };
struct piece_cursor {
    struct pieces layout; /* The caller sets it first. The other fields are private. */
    struct exec_state *state;
    bool takes_pages, has_more;
    uint32_t index_end, row_count, row_next;
    struct store_row rows[PIECE_PAGE_ROWS];
};
/* Begins to read the pieces of some bytes, at least one. With `may_take_pages`, very many pieces are read in pages.
 * That passes over missing pieces at no cost, and keeps the others from filling the store's cache. */
void piece_cursor_open(struct piece_cursor *r, struct exec_state *state, size_t offset, size_t size,
                       bool may_take_pages);
/* Does what piece_get() does. The index must not be below that of the last call. */
enum kv_err piece_cursor_get(struct piece_cursor *r, uint32_t index, struct kv_slice *out);

/* Adds the row of a piece to the command's changes. False: the command has ended. */
bool piece_put(struct exec *x, struct pieces *p, uint32_t index, struct kv_slice bytes);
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
