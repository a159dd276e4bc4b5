#ifndef SERVER_GROUP_EXPIRY_H
#define SERVER_GROUP_EXPIRY_H
#include "server/keys/expiry/clock_reset.h"

/* Background expiry. The store finds the keys that are due, and the leader of each key's partition logs a KVEXPIRE
 * for them. The next page of keys is taken when those entries are applied, so expiry never fills the log ahead of
 * clients.
 *
 * The pending head of a restore (commands/exec_restore.c) is renewed instead, if any partition of its keyspace has
 * taken records within STORE_PLACEHOLDER_MS. Leaders tell all nodes of that once a minute. */
enum { EXPIRY_WAITS_MAX = 16, EXPIRY_RESTORES = 64 };
struct expiry_state {
    struct {
        uint32_t group;
        uint64_t index;
    } waits[EXPIRY_WAITS_MAX]; /* the latest entries of the last page */
    uint32_t proposals;        /* of that page */
    uint64_t wait_until_ns;
    uint64_t expired_keys; /* removed by replicas here while they led, since the start */
    /* Wall times. A node cannot know what was restored before its first tick. */
    uint64_t started_ms, restored_ms[EXPIRY_RESTORES]; /* by keyspace id, modulo their number */
    struct clock_reset reset;
};

void expiry_tick(struct worker *w, uint64_t now_ns);
void expiry_observe_restore(struct group *g, const struct command *c); /* a KVRESTORE is being applied */
void expiry_note_restore(struct worker *w, uint32_t keyspace);         /* another node has told of one */
enum kv_err expiry_execute(struct group *g, const struct command *c, struct exec *x); /* KVEXPIRE, as exec_run() */
struct kv_slice expiry_user_key(struct group *g, struct kv_slice encoded);      /* of a stored row */
#endif
