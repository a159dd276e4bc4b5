#ifndef SERVER_QUORUM_CONTEXT_H
#define SERVER_QUORUM_CONTEXT_H
#include "server/ap/row.h"

/* A causal context: a row's version vector as text, which a client passes back to replace the siblings it read. It is
 * the hex digits of a row without entries and of a checksum that binds it to one encoded key. */
void ap_context_write(const struct ap_row *row, struct kv_slice key, struct kv_buf *out);
/* `out` is a `siblings` row without entries, in the arena. False: malformed, or of another key. */
bool ap_context_read(struct kv_slice text, struct kv_slice key, struct kv_arena *arena, struct ap_row *out);
#endif
