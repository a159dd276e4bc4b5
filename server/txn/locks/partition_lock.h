#ifndef SERVER_TXN_PARTITION_LOCK_H
#define SERVER_TXN_PARTITION_LOCK_H
#include "server/commands/txn/txn_step.h"
#include "server/replica/group/group.h"

/* A transaction that lists keys (commit/listing.h) locks each partition as a whole, with two steps:
 *
 *   TXPARTLOCK    waits in the lock queue until no key is locked, takes the lock, and waits until all earlier entries
 *                 are applied. It returns a token: the range epoch and the applied index. With TXN_STEP_RENEW or
 *                 TXN_STEP_ENDS it renews or releases the lock instead. Renewing a lost lock fails with KV_CONFLICT.
 *   TXPARTCHECK   a linearizable read. KV_CONFLICT if a key has changed since the token of its item, or if another
 *                 transaction that may have committed holds a lock. An item without a token passes.
 *
 * The lock holds back the writes and locks of everyone else. It exists only in the leader's memory, so it costs no log
 * entry, and is lost with the leadership, in a split or a merge, and when its renewals stop. Correctness rests on the
 * check alone; the lock is what lets the check pass under load. */
struct partition_lock {
    bool is_held;
    struct txn_id id;
    uint64_t due_ns;
    uint64_t last_index;    /* of the entries that were proposed before it */
    uint64_t changed_index; /* On every replica, no key has changed in a later entry. Expiry counts as no change. */
};

bool partition_is_locked(const struct group *g); /* Tests for this lock, and for one with TXN_STEP_FLUSHES. */
void partition_lock_serve(struct group *g, struct request *r);                                      /* TXPARTLOCK */
enum kv_err partition_lock_execute_check(struct group *g, const struct command *c, struct exec *x); /* TXPARTCHECK */

/* For the lock queue, with a TXPARTLOCK whose turn has come. */
void partition_lock_take(struct group *g, const struct request *r);
void partition_lock_grant(struct group *g, struct request *r); /* answers it */
#endif
