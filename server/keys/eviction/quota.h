#ifndef SERVER_EVICTION_QUOTA_H
#define SERVER_EVICTION_QUOTA_H
#include "server/replica/group/hooks.h"

/* Keyspaces with a budget (docs/guide/caches.md). The budget is soft, and covers the live rows of all partitions.
 *
 * The store meters each replica. Leaders tell all nodes their partition's size, and the worth of its coldest keys. So
 * every node knows about how far a keyspace is over its budget. Each leader evicts a part of that excess, which grows
 * with the size of its partition and falls with that worth: evictions go where the cold keys are.
 *
 * (1) Only a keyspace whose policy is not `none` loses keys, and only by a list of keyspaces that this node has
 *     confirmed since its start and that no connected node knows to be outdated.
 * (2) Writes that add data wait while they would take the keyspace 5 % over its budget. They are refused only if it is
 *     over its budget and cannot evict. Writes that are not applied yet count by an estimate (growth.h).
 *     They wait in their leader's lock queue. While they do, each round of evictions follows the last at once, and
 *     so do the writes for which it has made room. Otherwise there is a round in each tick.
 * (3) While a partition's size is unknown, as after a split, a node goes by the last total plus what the partitions
 *     that it leads have grown since.
 * (4) Only one large command may take the keyspace over its budget. It holds the overdraft, which goes to the command
 *     that last staged a chunk while there was room. The chunks of the others wait for evictions, or are refused.
 *     Among the leaders of a keyspace that cannot evict, the partition with the lower id has precedence. */
struct quota_status {
    uint32_t keyspace;
    struct kv_slice name;
    enum kv_eviction policy;
    uint64_t max_bytes, used_bytes; /* of the whole keyspace */
    bool is_spent;                  /* it refuses growth */
    /* Since this node started. */
    uint64_t hits, misses; /* of its clients */
    uint64_t evicted_keys; /* by its leaders */
};

struct quotas *quotas_create(struct worker *w); /* NULL: out of memory */
void quotas_destroy(struct quotas *all);
void quota_tick(struct worker *w, uint64_t now_ns);
void quota_run(struct worker *w); /* in each turn, after entries were applied */

struct peer_usage;
void quota_learn(struct worker *w, const struct peer_usage *usage);
void quota_receive_uses(struct worker *w, uint32_t node, struct kv_slice message); /* uses.h */

/* group_hooks, while group_state.has_budgets. */
bool quota_lacks_room(struct group *g, const struct request *r);
enum kv_err quota_admit(struct group *g, const struct request *r);
bool quota_is_spent(struct worker *w, uint32_t keyspace);
size_t quota_batch_bytes(const struct worker *w, uint32_t keyspace);
size_t quota_spare_bytes(struct worker *w, uint32_t keyspace);
void quota_observe(const struct applying *a);

enum kv_err quota_execute_evict(struct group *g, const struct command *c, struct exec *x); /* KVEVICT, as exec_run() */
void quota_count_lookups(struct worker *w, uint32_t keyspace, uint64_t hits, uint64_t misses);
/* False: the keyspace has no budget. The name is valid until the list of keyspaces changes. */
bool quota_status(const struct worker *w, uint32_t keyspace, struct quota_status *out);
bool quota_status_next(const struct worker *w, uint32_t *cursor, struct quota_status *out); /* *cursor from 0 */
uint64_t quota_evicted_keys(const struct worker *w);                                        /* of all keyspaces */
#endif
