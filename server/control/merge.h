#ifndef SERVER_MERGE_H
#define SERVER_MERGE_H
#include "server/replica/reshape/absorb.h"

/* merge.c: KVMERGE key, driven by the node that was asked, and what is left of a driver that died. */
void merge_start(struct request *r);
/* A merge needs every replica. Returns a node of `d` that cannot take part now; 0: none. */
uint32_t merge_awaited_node(const struct worker *w, const struct descriptor *d);
void merge_tick_all(struct worker *w, uint64_t now_ns);
void merge_tick(struct group *g, uint64_t now_ns);
void merge_drop(struct worker *w);
void merge_receive(struct worker *w, uint32_t node, const struct peer_merge *m);
#endif
