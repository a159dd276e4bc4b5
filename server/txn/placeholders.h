#ifndef SERVER_TXN_PLACEHOLDERS_H
#define SERVER_TXN_PLACEHOLDERS_H
#include "server/core/node.h"

/* A flush must leave the placeholders of WATCH, but cannot search its range for them. So a leader remembers the keys
 * that it marked last, and names those of the range in the flush's entry. They are only hints: apply keeps a row if it
 * is still a placeholder, and one that is not named merely fails its watch. */
struct placeholders;
void placeholders_free(struct placeholders *p);
#endif
