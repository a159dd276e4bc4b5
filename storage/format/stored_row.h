#ifndef STORAGE_STORED_ROW_H
#define STORAGE_STORED_ROW_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "storage/format/row_class.h"
#include "storage/format/value.h"

/* How a checkpoint stores a row from state format 6 on: with a short header, and compressed if that saves space.
 * Everything above the checkpoint sees *plain* rows: commands, memtables, the cache and the scrub. So replicas need not
 * agree on the stored form. A plain row is also a valid stored row.
 *
 * A stored row keeps the plain row's checksum. Decoding therefore verifies nothing that its caller would: a damaged row
 * comes out as one that fails row_is_intact(). Layouts: docs/reference/storage-formats.md. */
enum { STORED_ROW_FORMAT = 6, STORED_ROW_PREFIX_BYTES = 48 };
/* Both decide what ENTRY_KEPT_ROWS counts, so they are part of the log's rules. */
enum {
    STORED_ROW_LARGE_BYTES = 256,           /* less is not worth compressing, and quick to verify */
    STORED_ROW_STRING_BYTES_MAX = 64 << 10, /* more stays plain in STORE_DATA, where a command may want a few bytes */
};

/* Returns `plain` itself, or a smaller form in `memory`, which it clears first. Without memory the row stays plain. */
struct kv_slice stored_row_encode(enum store_class class, struct kv_slice key, struct kv_slice plain,
                                  struct kv_buf *memory);
/* Replaces *value by the plain row, which may lie in `memory`. False: out of memory. */
bool stored_row_decode(enum store_class class, struct kv_slice key, struct kv_slice *value, struct kv_arena *memory);
/* The same for a row of STORE_DATA whose payload is not needed. It may come out as an intact row without a payload. */
bool stored_row_decode_header(struct kv_slice key, struct kv_slice *value, struct kv_arena *memory);

/* row_is_intact() of the plain row. Also true if there is no memory to find out. */
bool stored_row_is_intact(enum store_class class, struct kv_slice key, struct kv_slice value);
/* value_peek() of a row of STORE_DATA, without payload or long key. Returns the size of the plain row. */
size_t stored_row_peek(struct kv_slice value, struct value *out);
/* The size of the plain row, unchecked, from the first STORED_ROW_PREFIX_BYTES of a stored row of `size` bytes. */
size_t stored_row_plain_bytes(enum store_class class, struct kv_slice prefix, size_t size);
#endif
