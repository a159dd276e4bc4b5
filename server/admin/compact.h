#ifndef SERVER_ADMIN_COMPACT_H
#define SERVER_ADMIN_COMPACT_H
#include "server/core/node.h"

void compact_start(struct request *r); /* KVCOMPACT */
void compact_tick(struct worker *w);   /* begins a compaction when the store wants one and it is this node's turn */
#endif
