#ifndef SERVER_WORKER_H
#define SERVER_WORKER_H
#include "server/core/options.h"

/* A node's worker: one thread, one loop, one store, the raft groups of its partitions,
 * the links to the other nodes and the client connections. Everything it touches comes
 * through env, disk and checkpoint, so the same code runs on libuv and in the simulator. */

/* Recovers the store and its groups; blocking, before the loop runs. KV_CORRUPT, KV_VERSION, KV_CONFLICT
 * (another node's data), KV_IO, KV_BUSY (address in use): `why` says what and where. */
enum kv_err worker_create(const struct worker_options *o, struct worker **out, char *why, size_t why_size);
enum kv_err worker_start(struct worker *w, char *why, size_t why_size); /* listens, dials, ticks */
void worker_recheck_clients(struct worker *w);                          /* o.clients or o.users has changed */
/* Hands leadership over, answers what is open, closes; `stopped` runs once, within 5 s. */
void worker_stop(struct worker *w, void (*stopped)(void *context), void *context);
void worker_destroy(struct worker *w); /* after `stopped`, or to drop a crashed node (no callback runs) */

void worker_check(const struct worker *w); /* asserts every invariant of every group */
/* For tests and the simulator: each group's applied index and a hash of its rows' history. */
bool worker_group_next(const struct worker *w, uint32_t *cursor, uint32_t *group, uint64_t *applied, uint64_t *hash,
                       bool *is_leader);
#endif
