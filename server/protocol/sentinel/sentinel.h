#ifndef SERVER_GATEWAY_SENTINEL_H
#define SERVER_GATEWAY_SENTINEL_H
#include "server/protocol/resp/gate_resp.h"

/* Redis Sentinel's discovery, on resp.sentinel_port (docs/reference/redis.md). Its connections are those of the Redis
 * gate, with their own few commands. No command reaches data or changes the cluster.
 *
 *   master.c    which node is named
 *   sentinel.c  the port, the master's names, and the events of each tick
 *   commands.c  SENTINEL, INFO, ROLE, and which other commands exist
 *   events.c    subscriptions, which are separate from those of pubsub/ */
struct peer_beat;

bool sentinel_init(struct worker *w); /* false: out of memory */
void sentinel_free(struct worker *w);
/* After worker_start(). If the port was not set and is taken, the node runs without it. */
enum kv_err sentinel_listen(struct worker *w, char *why, size_t why_size);
void sentinel_tick(struct worker *w, uint64_t now_ns);
void sentinel_fill_beat(const struct worker *w, struct peer_beat *beat);

/* Runs a whole command, words[0] being its name. */
resp_run sentinel_run;
void sentinel_drain(struct gate *g); /* gate_ops.drain */
void sentinel_unsubscribe_all(struct gate *g);
#endif
