#ifndef SERVER_EVICTION_USES_H
#define SERVER_EVICTION_USES_H
#include "server/keys/eviction/recency.h"
#include "server/replica/group/group.h"

/* Keeps the recency of one keyspace about the same on all replicas, so that any of them can lead and evict.
 *
 * (1) Every replica sees the uses in its log. A use that only one node sees, such as a read or a command of a script,
 *     is sent to the replicas of the key's partition at the next tick.
 * (2) A node that opens a replica, after a restart or a move, asks another replica for its whole table.
 *
 * Messages may be lost, which only makes a key look colder. A message is little-endian: u32 keyspace, u8 kind, and for
 * each key u32 hash, u16 further bits of the hash, u16 count, u32 age in ms. */
struct uses { /* zero: empty */
    struct recency recency;
    uint32_t keyspace;
    uint64_t since_ns;      /* when it began to track */
    struct kv_map outboxes; /* node id -> struct outbox */
};

void uses_free(struct uses *u);                                                            /* leaves it zero */
void uses_note(struct uses *u, struct worker *w, struct kv_slice key, uint64_t logged_ms); /* as exec_uses.note */
/* A key of which nothing is known has been idle for as long as this node has tracked. */
struct exec_use uses_find(const struct uses *u, struct worker *w, struct kv_slice key);
/* (2). False: no other replica could be asked, so call it again later. */
bool uses_ask(const struct uses *u, const struct group *g);
void uses_send(struct uses *u, struct worker *w); /* at each tick */

uint32_t uses_keyspace_of(struct kv_slice message); /* 0: it is malformed */
void uses_receive(struct uses *u, struct worker *w, uint32_t node, struct kv_slice message);
#endif
