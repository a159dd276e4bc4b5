#ifndef SERVER_STRING_ACCESS_H
#define SERVER_STRING_ACCESS_H
#include "server/commands/exec_command.h"

/* How commands read and change a string, whether it is one row or in pieces (pieces.h). `e` is a string or not live.
 * False: the command has ended. */

/* exec_load_string() that leaves a string in its pieces. Use the functions below instead of the payload. */
bool string_open(struct exec *x, struct kv_slice user_key, struct exec_entry *e);
/* Makes the payload the whole string, until the command ends. Does nothing to a value of another type. */
bool string_join(struct exec *x, struct exec_entry *e);

size_t string_size(const struct exec_entry *e); /* 0 if it is not live */
/* Comes before string_part() is called for many bytes, so that a disk can read them together. */
void string_expect(struct exec *x, const struct exec_entry *e, size_t offset, size_t size);
/* Some bytes from `offset` on, at least one; offset < string_size(). Valid until the next read. */
bool string_part(struct exec *x, const struct exec_entry *e, size_t offset, struct kv_slice *out);
/* Copies `size` bytes. Those beyond the end of the string are zero. */
bool string_read(struct exec *x, const struct exec_entry *e, size_t offset, size_t size, uint8_t *to);
/* Replies with bytes that lie inside the string. */
void string_reply(struct exec *x, const struct exec_entry *e, size_t offset, size_t size);

/* Overwrites bytes, and fills a gap behind the old end with zeros. It keeps the deadline. Once in a command. */
bool string_write(struct exec *x, struct exec_entry *e, size_t offset, struct kv_slice bytes, uint8_t flags);
/* Writes a live string again with another deadline; 0: none. */
bool string_put_deadline(struct exec *x, struct exec_entry *e, uint64_t expire_ms);
#endif
