#ifndef SERVER_LIST_H
#define SERVER_LIST_H
#include "server/commands/collection/collection.h"

/* The elements of a list have consecutive 64-bit positions as subkeys. The first one pushed gets the middle position,
 * so either end can grow and an index is one lookup. Inserting or removing inside shifts the shorter side. */

void list_push(struct collection *c, bool is_right, struct kv_slice value);
/* Over `count` elements from the index `first` on; if descending, from the last of those. */
void list_cursor_open(struct element_cursor *cursor, struct collection *c, uint64_t first, uint64_t count,
                      bool is_descending);
#endif
