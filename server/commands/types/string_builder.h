#ifndef SERVER_STRING_BUILDER_H
#define SERVER_STRING_BUILDER_H
#include "server/commands/exec_command.h"
#include "server/commands/types/pieces.h"

/* Replaces a key with a string that is computed from other strings, one piece at a time:
 *
 *     if (!string_builder_open(&b, x, target, size, sources, count)) return;
 *     while (string_builder_next(&b)) {
 *         .. string_builder_source(&b, i, &bytes) ..
 *         string_builder_put(&b, result);
 *     }
 *     if (string_builder_close(&b, flags, expire_ms)) .. reply
 *
 * A result that is too long for one log entry makes its command a large one (bulk/chunks.h). The loop then goes on
 * where the last run paused. False from any of these functions ends the run. */
struct string_builder {
    size_t offset, size; /* of the current piece */
    /* private */
    struct exec *x;
    struct kv_key key;
    struct pieces pieces;
    uint8_t flags;
    uint8_t *whole; /* the payload, if the result is one row */
    struct string_source *sources;
    uint32_t source_count;
    uint32_t visit_count;          /* how often this run has looked at a source */
    uint32_t own_index, *index;    /* of the current piece; a large command keeps it between its runs */
    struct chunk_reader **readers; /* of a large command: one for each source in pieces */
};

/* All keys are user keys, and a source is a string or missing. `size` is not 0. */
bool string_builder_open(struct string_builder *b, struct exec *x, struct kv_slice target, size_t size,
                         const struct kv_slice *sources, uint32_t source_count);
bool string_builder_next(struct string_builder *b);
/* Gives a source's bytes at the current piece, until the next call. Those that it lacks are zeros. Call it once for
 * each source and piece. */
bool string_builder_source(struct string_builder *b, uint32_t source, struct kv_slice *out);
void string_builder_put(struct string_builder *b, struct kv_slice bytes); /* zeros fill the rest of the piece */
bool string_builder_close(struct string_builder *b, uint8_t flags, uint64_t expire_ms);

/* Copies the string `from` and its deadline over the key `to`. `keys` holds their names, as the client sent them. */
bool string_copy(struct exec *x, const struct kv_slice keys[2], struct exec_entry *from, const struct kv_key *to);
#endif
