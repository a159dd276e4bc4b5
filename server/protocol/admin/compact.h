#ifndef SERVER_ADMIN_COMPACT_H
#define SERVER_ADMIN_COMPACT_H
#include "server/cluster/net/peer_codec.h"
#include "server/core/node.h"

void compact_start(struct request *r); /* KVCOMPACT */
void compact_tick(struct worker *w);   /* begins a compaction when the store wants one and it is this node's turn */
bool compact_is_own_turn(const struct worker *w); /* to begin one by itself */
void compact_fill_beat(const struct worker *w, struct peer_beat *beat);
#endif
