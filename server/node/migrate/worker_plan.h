#ifndef SERVER_MIGRATE_WORKER_PLAN_H
#define SERVER_MIGRATE_WORKER_PLAN_H
#include "storage/store/offline.h"

/* Decides which replica of each partition a node keeps when its workers' stores become one. Stores are numbered by
 * worker, and store 0 receives the others. */
enum { WORKERS_MERGED_MAX = 16, PLAN_TOMBSTONE = UINT8_MAX };

struct plan_step { /* one for each partition that any store knows */
    uint32_t group, replica;
    uint8_t state_from; /* the store that has its mark and rows; or PLAN_TOMBSTONE */
    uint8_t log_from;   /* the store that has its log and hard state; or PLAN_TOMBSTONE */
    bool ends_move;     /* its only other voter is dropped: see plan_end_move() */
    uint32_t absorbed;  /* of a tombstone, as in struct store_group */
};

/* Reads the stores and changes nothing. *steps is the caller's to free. KV_CONDITION: it cannot be done offline.
 * KV_CORRUPT: an only copy is damaged. Both set `why`, without a next step.
 * `has_peers`: the cluster has other nodes. */
enum kv_err plan_make(struct store_offline *stores, uint32_t store_count, bool has_peers, struct plan_step **steps,
                      uint32_t *step_count, char *why, size_t why_size);

/* If replica `g` of store `from` is in a joint configuration whose voters are all on this node, makes it the only
 * voter: commits its log and a last configuration change. That goes into the log of `to`, which is `from` or has a copy
 * of that log. Repeating it after a crash is harmless. */
enum kv_err plan_end_move(struct store_offline *to, struct store_offline *from, const struct offline_group *g);
#endif
