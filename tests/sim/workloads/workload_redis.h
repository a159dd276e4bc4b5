#ifndef SIM_WORKLOAD_REDIS_H
#define SIM_WORKLOAD_REDIS_H
#include "client/wire/resp.h"
#include "tests/sim/workloads/workload_plugin.h"

/* A Redis client for plug-in workloads, with one call open at a time. It connects to a random gateway node when it has
 * no connection, and selects its keyspace before it sends anything else. A call times out after three seconds. */
struct sim_redis;
enum sim_redis_outcome {
    SIM_REDIS_REPLIED,  /* every command has a reply, which may be an error */
    SIM_REDIS_NOT_SENT, /* no connection, or the node does not know the keyspace: nothing took effect */
    SIM_REDIS_UNKNOWN   /* the connection broke or timed out: the commands may take effect, even later */
};
/* `replies` holds one RESP2 value per command and is valid until the callback returns or makes the next call. */
typedef void sim_redis_done(void *context, enum sim_redis_outcome outcome, struct kv_slice replies);

struct sim_redis *sim_redis_create(struct workload_context *x, const char *keyspace, sim_redis_done *done,
                                   void *context);
/* Sends inline commands as one pipeline, each ended by a newline: "SET a 1\nGET a\n". `done` runs once, later. */
void sim_redis_call(struct sim_redis *c, const char *commands);
void sim_redis_call_encoded(struct sim_redis *c, struct kv_slice commands, uint32_t count); /* the same, in RESP */
/* Later calls send a few bytes at a time, that far apart. 0, the default, sends all at once. */
void sim_redis_pace(struct sim_redis *c, uint64_t gap_ns);
bool sim_redis_is_busy(const struct sim_redis *c);
/* The next call uses a new connection, probably to another node. */
void sim_redis_reconnect(struct sim_redis *c);
/* Runs no callback and does not run the simulator. Not from inside `done`. */
void sim_redis_destroy(struct sim_redis *c);
/* Whether a reply is the one error after which a write may still take effect. */
bool sim_redis_is_uncertain(const struct resp_value *reply);
#endif
