#ifndef KVCTL_REDIS_H
#define KVCTL_REDIS_H
#include "client/base/arena.h"
#include "client/wire/txn.h"
#include "tools/kvctl/kvctl.h"

/* Redis commands over the native protocol, with kvctl's key, keyspace and read level. Functions that return an int
 * return an exit code, and have explained a failure. */
struct redis_name {
    const char *name;             /* upper case */
    enum kv_op op;                /* KV_OP_NONE: the Redis gateway answers it itself, or refuses it */
    int16_t arity_min, arity_max; /* -1: no upper bound */
    const char *unsupported;      /* the feature that kvd lacks; else NULL */
};
bool redis_name_at(uint32_t index, struct redis_name *out);     /* false: past the last */
bool redis_name_find(const char *word, struct redis_name *out); /* in any case; `out` may be NULL */
/* Takes names in upper case; the subcommand may be empty. Returns NULL if kvd has the command. Otherwise returns the
 * feature that kvd lacks, or "" if it does not know the command. */
const char *redis_name_lack(struct kv_slice command, struct kv_slice subcommand);
void redis_name_help(const struct redis_name *n, FILE *out);

struct redis_call {
    struct redis_name command;
    struct kv_slice *args;
    uint32_t arg_count;
};
int redis_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
/* For `get`, which failed with `refusal`: shows the collection on a terminal, or names the command that does. */
int redis_get_collection(struct kvctl *k, struct kv_slice key, bool may_show, const struct kv_result *refusal);

/* Repeats a command with KV_CMD_BLOCKS until it has a reply, its timeout ends or SIGINT arrives. */
int redis_blocking_run(struct kvctl *k, struct redis_call *c);
/* A command without an operation: translates it to one, or says what to use. */
int redis_gateway_run(struct kvctl *k, const struct args *a, const struct redis_call *c);

/* MULTI and WATCH of one prompt. Zero it first. */
struct redis_multi {
    bool is_open, has_failed;
    char keyspace[KV_NAME_BYTES_MAX + 1]; /* of what is watched or queued */
    struct kv_buf conditions, commands;   /* arrays of kv_txn_condition and kv_txn_command */
    struct kv_arena memory;
};
static inline bool redis_multi_is_open(const struct kvctl *k)
{
    return k->multi != NULL && k->multi->is_open;
}
/* Runs MULTI, EXEC, DISCARD, WATCH and UNWATCH, and queues what follows MULTI. False: `c` is none of these. */
bool redis_multi_run(struct kvctl *k, const struct args *a, const struct redis_call *c, int *code);
void redis_multi_reset(struct redis_multi *m);
#endif
