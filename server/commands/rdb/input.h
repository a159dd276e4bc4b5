#ifndef SERVER_RDB_INPUT_H
#define SERVER_RDB_INPUT_H
#include "server/commands/rdb/format.h"
#include "server/commands/rdb/packed.h"
#include "server/commands/rdb/reader.h"

/* The reader's primitives. The first error sticks: after it they read nothing and return zero or empty. Every loop over
 * a count from the input must test input_ok(). */
static inline bool input_ok(const struct rdb_reader *r)
{
    return r->err == KV_OK;
}
static inline bool input_is_valkey(const struct rdb_reader *r)
{
    return r->version >= FORMAT_VERSION_VALKEY;
}
void input_fail(struct rdb_reader *r, enum kv_err err, const char *format, ...) __attribute__((format(printf, 3, 4)));
void input_malformed(struct rdb_reader *r, const char *what);

void input_bytes(struct rdb_reader *r, uint8_t *out, size_t size);
void input_skip(struct rdb_reader *r, uint64_t size);
uint8_t input_byte(struct rdb_reader *r);
uint64_t input_le64(struct rdb_reader *r);
uint64_t input_length(struct rdb_reader *r);
void input_skip_lengths(struct rdb_reader *r, uint32_t count);
/* The result lies in `buffer`. One over bytes_max is empty, and the value is passed over. */
struct kv_slice input_string(struct rdb_reader *r, struct kv_buf *buffer);
/* Returns false instead of passing over. */
bool input_string_if_small(struct rdb_reader *r, struct kv_buf *buffer, struct kv_slice *out);
/* Emits the value of a string key, whole or in parts. */
void input_emit_string(struct rdb_reader *r);
void input_skip_string(struct rdb_reader *r);
/* Opens the container that the next string holds. False: an error, or the value is passed over. */
bool input_packed(struct rdb_reader *r, enum packed_kind kind, struct packed *out);

void input_emit(struct rdb_reader *r, const struct rdb_item *item);
/* Emits RDB_UNSUPPORTED, and no further item of this value. */
void input_pass_over(struct rdb_reader *r, enum rdb_unsupported what, struct kv_slice name);

/* reader_value.c, reader_stream.c and reader_template.c */
bool rdb_value_type_of(const struct rdb_reader *r, uint8_t code, enum rdb_type *out);
void rdb_value_read(struct rdb_reader *r, uint8_t code);
void rdb_value_skip_module(struct rdb_reader *r, enum rdb_unsupported what);
void rdb_value_read_stream(struct rdb_reader *r, uint8_t code);
void rdb_value_read_templated(struct rdb_reader *r, uint8_t code);
void rdb_template_read(struct rdb_reader *r); /* the record CODE_TEMPLATE */
void rdb_templates_free(struct rdb_reader *r);
#endif
