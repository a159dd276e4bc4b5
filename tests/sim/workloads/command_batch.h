#ifndef SIM_COMMAND_BATCH_H
#define SIM_COMMAND_BATCH_H
#include "tests/sim/commands/grammar.h"
#include "tests/sim/workloads/workload_redis.h"

/* What the workloads of generated commands share: their keys, and the ways to send a few commands. */
enum { KEY_POOL_MAX = 6, KEY_POOL_BYTES = 640 };
struct key_pool {
    struct kv_slice keys[KEY_POOL_MAX];
    uint32_t count;
    char bytes[KEY_POOL_MAX][KEY_POOL_BYTES];
};

/* Draws short and long keys, some in one slot and some beside a long boundary. Each contains `tag`. */
void key_pool_draw(struct key_pool *pool, struct workload_context *x, const char *tag);
/* A CP keyspace of one to three partitions. A range keyspace may have a boundary that can divide a collection. */
struct kv_keyspace key_pool_keyspace(struct workload_context *x, const char *name);

enum batch_way { BATCH_PLAIN, BATCH_MULTI, BATCH_WATCH, BATCH_SCRIPT, BATCH_SAGA };
enum { BATCH_COMMANDS_MAX = 4 };
struct command_batch { /* zero it once */
    enum batch_way way;
    struct grammar_command commands[BATCH_COMMANDS_MAX];
    uint32_t count;
    uint32_t repeats; /* in MULTI: how many more times the commands are sent */
};

/* Not for a saga. In a transaction or script the last reply is an array with one for each command, or says why not. */
void command_batch_send(const struct command_batch *b, struct workload_context *x, struct sim_redis *redis);
/* Asks for a saga that runs the commands as one step. It sets the key `marker` to "begun" before, and at its end to
 * "done" or "undone". */
void command_batch_open_saga(const struct command_batch *b, struct workload_context *x, uint32_t keyspace,
                             struct kv_slice marker);
void command_batch_free(struct command_batch *b);
#endif
