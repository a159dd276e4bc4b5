#ifndef SERVER_GROUP_EXPIRY_H
#define SERVER_GROUP_EXPIRY_H
#include "server/expiry/clock_reset.h"

/* Background expiry. The store finds the keys that are due, and the leader of each key's partition logs a KVEXPIRE
 * for them. The next page of keys is taken when those entries are applied, so expiry never fills the log ahead of
 * clients. */
enum { EXPIRY_WAITS_MAX = 16 };
struct expiry_state {
    struct {
        uint32_t group;
        uint64_t index;
    } waits[EXPIRY_WAITS_MAX]; /* the latest entries of the last page */
    uint32_t proposals;        /* of that page */
    uint64_t wait_until_ns;
    uint64_t expired_keys; /* removed by replicas here while they led, since the start */
    struct clock_reset reset;
};

void expiry_tick(struct worker *w, uint64_t now_ns);
enum kv_err expiry_execute(struct group *g, const struct command *c, struct exec *x); /* KVEXPIRE, as exec_run() */
struct kv_slice expiry_user_key(struct group *g, struct kv_slice encoded);      /* of a stored row */
#endif
