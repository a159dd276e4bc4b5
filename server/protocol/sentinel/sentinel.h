#ifndef SERVER_GATEWAY_SENTINEL_H
#define SERVER_GATEWAY_SENTINEL_H
#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/sentinel/address_check.h"
#include "server/protocol/sentinel/master.h"
#include "server/protocol/sentinel/names.h"

/* Redis Sentinel's discovery, on resp.sentinel_port (docs/reference/redis.md). Its connections are those of the Redis
 * gate, with their own few commands. No command reaches data.
 *
 *   master.c         which node is named
 *   names.c          under which names
 *   replicas.c       the other nodes as its replicas
 *   sentinel.c       the ports, and the events of each tick
 *   commands.c       SENTINEL, INFO, ROLE, and which other commands exist
 *   events.c         subscriptions, which are separate from those of pubsub/
 *   address_check.c  whether the announced addresses lead anywhere */
struct peer_beat;

bool sentinel_init(struct worker *w); /* false: out of memory */
void sentinel_free(struct worker *w);
/* After worker_start(). If a port was not set and is taken, the node runs without it. */
enum kv_err sentinel_listen(struct worker *w, char *why, size_t why_size);
void sentinel_tick(struct worker *w, uint64_t now_ns);
void sentinel_fill_beat(const struct worker *w, struct peer_beat *beat);
uint32_t sentinel_master_node(const struct worker *w); /* Returns 0 unless the named master can serve. */

/* ROLE, and the standard fields of INFO replication, on a Redis port. For ROLE `w` may be NULL. */
void sentinel_put_role(const struct worker *w, bool is_replica, struct kv_buf *out);
void sentinel_put_replication(const struct worker *w, uint32_t keyspace, bool is_replica, struct kv_buf *out);

/* For doctor. */
const struct address_check *sentinel_address_check(const struct worker *w);
bool sentinel_was_asked(const struct worker *w); /* a client has recently sent a command to the Sentinel port */

/* Runs a whole command, words[0] being its name. */
resp_run sentinel_run;
void sentinel_drain(struct gate *g); /* gate_ops.drain */
void sentinel_unsubscribe_all(struct gate *g);
bool sentinel_is_replica(const struct worker *w, bool is_replica_port); /* Says what the port calls itself. */
#endif
