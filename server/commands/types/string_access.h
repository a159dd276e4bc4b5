#ifndef SERVER_STRING_ACCESS_H
#define SERVER_STRING_ACCESS_H
#include "server/commands/exec_command.h"
#include "server/commands/types/pieces.h"

/* How commands read and change a string, whether it is one row or in pieces (pieces.h). `e` is a string or not live.
 * False: the command has ended. */

/* exec_load() that refuses a collection. Use the functions below instead of the payload. */
bool string_open(struct exec *x, struct kv_slice user_key, struct exec_entry *e);
/* The same for a command that uses only a few of its bytes, and so costs a transaction less. */
bool string_open_part(struct exec *x, struct kv_slice user_key, struct exec_entry *e);
/* Makes the payload the whole string, until the command ends. Does nothing to a value of another type. Refuses a string
 * that no reply of a write could hold. */
bool string_join(struct exec *x, struct exec_entry *e);

/* Opens and joins a string for a command that takes only short values. Of a string that is too long to be joined, the
 * payload is one zero byte, which is neither a number nor a HyperLogLog. */
bool string_open_short(struct exec *x, struct kv_slice user_key, struct exec_entry *e);

size_t string_size(const struct exec_entry *e); /* 0 if it is not live */
/* Comes before many bytes are read, so that a disk can read them together. */
void string_expect(struct exec *x, const struct exec_entry *e, size_t offset, size_t size);

struct string_reader { /* All fields are private. */
    struct exec *x;
    const struct exec_entry *e;
    size_t offset, end;
    bool has_pieces;
    struct piece_cursor pieces;
};
/* Begins to read bytes that lie inside the string, and calls string_expect() for them. */
void string_reader_open(struct string_reader *r, struct exec *x, const struct exec_entry *e, size_t offset,
                        size_t size);
/* Gives the next bytes, at least one, until the next read. The last part may go on behind the bytes that were asked
 * for. False: none are left, or the command has ended. */
bool string_reader_next(struct string_reader *r, struct kv_slice *out);

/* Adds to exec.work, so that a pipeline of such commands cannot hold the event loop (replica/group/work_limit.h).
 * string_reader_next() already counts the stored pieces that it gives. */
void string_count_work(struct exec *x, size_t scanned_bytes);
/* Whether a part is zeros that are not stored, which the caller need not look at. */
bool string_part_is_hole(struct kv_slice part);
/* Copies `size` bytes. Those beyond the end of the string are zero. */
bool string_read(struct exec *x, const struct exec_entry *e, size_t offset, size_t size, uint8_t *to);
/* Replies with bytes that lie inside the string. */
void string_reply(struct exec *x, const struct exec_entry *e, size_t offset, size_t size);

/* Refuses the command if a string may not grow to that size. */
bool string_fits(struct exec *x, uint64_t size);
/* Whether a string of that size under the key is written as pieces at once, and not as one row. */
bool string_needs_pieces(const struct exec *x, const struct kv_key *key, size_t size);
/* Refuses the command if a partition boundary would separate the key from its pieces. */
bool string_may_have_pieces(struct exec *x, const struct kv_key *key);

struct string_edit {
    size_t offset;
    struct kv_slice bytes;
};
/* Overwrites bytes, and fills a gap behind the old end with zeros. It keeps the deadline. Once in a command.
 * The edits ascend and do not overlap. Below ENTRY_LONG_STRINGS there is only one. */
bool string_edit(struct exec *x, struct exec_entry *e, const struct string_edit *edits, size_t count, uint8_t flags);
/* The same with one edit. */
bool string_write(struct exec *x, struct exec_entry *e, size_t offset, struct kv_slice bytes, uint8_t flags);
/* Writes a live string again with another deadline; 0: none. */
bool string_put_deadline(struct exec *x, struct exec_entry *e, uint64_t expire_ms);

/* string_builder.h and restores use these to write a string piece by piece. */
bool string_piece_read(struct exec *x, struct pieces *p, uint32_t index, struct kv_slice *out); /* as piece_get() */
bool string_head_put(struct exec *x, const struct kv_key *key, const struct pieces *p, uint8_t flags,
                     uint64_t expire_ms);
#endif
