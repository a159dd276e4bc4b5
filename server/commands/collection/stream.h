#ifndef SERVER_STREAM_H
#define SERVER_STREAM_H
#include "server/commands/collection/collection.h"

/* An entry that has a row of its own has its id as subkey. The payload is the RESP array of its fields and values,
 * which is how every reply shows them. stream_group.h has the rows of consumer groups.
 *
 * From feature level 5 small entries go into blocks (stream_block.h). The newest is the *open block*: the tail of the
 * head, which XADD rewrites anyway. Once full it is *sealed*: it becomes a row among those of single entries.
 *
 * (1) The subkey of a block is the id of its last entry and a mark, so one seek finds the row of any id.
 * (2) Rows do not overlap, and all lie below the open block.
 * (3) Trimming rewrites no row. The first block may begin with entries below the head's first id, which are gone.
 *     Its last entry is not. */

enum { STREAM_ID_BYTES = 16, STREAM_ID_TEXT_BYTES = 48 };
#define STREAM_ID_MIN ((struct stream_id){0, 0})
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})

bool stream_id_next(struct stream_id *id); /* false: it was the highest */
void stream_id_add_to_key(struct element_key *key, struct stream_id id);
struct stream_id stream_id_of_subkey(struct kv_slice subkey); /* its last bytes */
struct kv_slice stream_id_format(struct stream_id id, char text[STREAM_ID_TEXT_BYTES]);
void stream_id_reply(struct exec *x, struct stream_id id);

/* "ms-sequence", or "ms" with `missing_sequence`. Does not refuse. */
bool stream_id_read(struct kv_slice text, uint64_t missing_sequence, struct stream_id *out);
/* These refuse. The ends of an interval may also be "-", "+", or an id behind "(" that is excluded. */
bool stream_id_parse(struct exec *x, struct kv_slice text, struct stream_id *out);
bool stream_id_parse_start(struct exec *x, struct kv_slice text, struct stream_id *out);
bool stream_id_parse_end(struct exec *x, struct kv_slice text, struct stream_id *out);
bool stream_id_refuse(struct exec *x);

struct stream_range { /* inclusive */
    struct stream_id start, end;
};
/* Narrows a cursor over rows whose keys end in an id. */
void stream_cursor_narrow(struct element_cursor *cursor, struct stream_range range);

static inline bool stream_has_blocks(const struct collection *c)
{
    return (c->flags & COLLECTION_FLAG_PACKED) != 0;
}
void stream_entry_key(struct collection *c, struct stream_id id, struct element_key *out);

/* ---- stream_read.c ---- */

struct stream_row stream_row_of(struct element e);
/* Whether an entry with this id or a higher one could only be in the open block. */
bool stream_is_beyond_rows(const struct collection *c, struct stream_id id);
/* The first row whose last id is `id` or higher. */
bool stream_row_from(struct collection *c, struct stream_id id, struct stream_row *out);
/* The row's first entry from `id` on. */
bool stream_row_find(struct collection *c, const struct stream_row *row, struct stream_id id, struct stream_entry *out);
/* Sets out->id in any case. */
bool stream_entry_get(struct collection *c, struct stream_id id, struct stream_entry *out);

enum stream_place { STREAM_IN_ROW, STREAM_IN_BLOCK, STREAM_ENDS_BLOCK /* one that has a row */ };
struct stream_cursor {
    enum stream_place place;   /* of the entry that it has yielded last */
    struct stream_range range; /* without what was trimmed */
    struct element_cursor rows;
    /* private */
    enum { STREAM_AT_OPEN_BLOCK, STREAM_AT_LAST_BLOCK, STREAM_AT_ROWS, STREAM_AT_END } stage; /* what it reads next */
    uint64_t expected;
    uint32_t page_rows, start_count;
    bool block_has_row;
    struct stream_block block;
    uint16_t starts[STREAM_BLOCK_ENTRIES_MAX]; /* of the entries that a descending cursor has yet to yield */
};
/* It sees the rows as they were before the command, and the open block as it is. */
void stream_cursor_open(struct stream_cursor *cursor, struct collection *c, struct stream_range range,
                        bool is_descending, uint64_t expected);
bool stream_next(struct stream_cursor *cursor, struct stream_entry *out);
bool stream_end_entry(struct collection *c, bool is_last, struct stream_entry *out);

void stream_reply_entry(struct collection *c, const struct stream_entry *e);
/* An array of at most `count` entries (0: all). Returns how many it has. */
size_t stream_reply_range(struct collection *c, struct stream_range range, bool is_descending, uint64_t count);

/* ---- stream_write.c ---- */

/* Completes the key of a block's row, which has its tag. */
void stream_block_key(struct stream_id last, struct element_key *key);
/* `id` is above the last one. True: the entry is in the open block. */
bool stream_append(struct collection *c, struct stream_id id, const struct kv_slice *words, uint32_t count);

/* To trim a stream, delete the rows that its oldest entries end, for one entry after the other or for all up to an id.
 * Then set the head's count and first id, and call stream_trim_end(). */
void stream_trim_entry(struct collection *c, struct stream_id id, enum stream_place place);
void stream_trim_through(struct collection *c, struct stream_id id);
void stream_trim_end(struct collection *c);
/* Deletes those entries that exist, and updates the head. It sorts `ids`. */
void stream_delete(struct collection *c, struct stream_id *ids, size_t count);
#endif
