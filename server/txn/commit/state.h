#ifndef SERVER_TXN_STATE_H
#define SERVER_TXN_STATE_H
#include "server/cluster/keyspaces.h"
#include "server/core/node.h"
#include "server/txn/commit/ending.h"
#include "server/txn/commit/pacing.h"
#include "server/txn/commit/recent.h"

enum { TXN_CONTENDED_KEYS = 64 };

/* This is the state of txn/, at worker.txn. */
struct txn_state {
    struct scripts *scripts;
    struct txn_pacing pacing;
    uint64_t endings[TXN_ENDING_COUNT]; /* This node's batches have ended so often in each way. */
    uint64_t vote_recoveries;           /* Recovery has decided this many transactions by counting their votes. */

    /* driver.c */
    struct txn_driver *all;
    struct txn_driver *ready, **ready_end;
    struct kv_list lingering; /* These drivers delay their step: see txn_driver_linger(). */
    struct kv_buf message;

    struct txn_recent recent;
    struct kv_map forgetting; /* This table maps a keyspace to its open list of votes (forget.c). */

    /* recovery.c */
    struct kv_map recovering;
    uint64_t recover_ns;

    /* Batches never call the scheduler. They leave these notes for it instead. */
    bool has_news;            /* A member has left its batch, or a waiting transaction may be able to go on. */
    uint32_t mixing_count[2]; /* So many writers and readers are in running batches that could be mixed. */
    struct kv_map stalled;    /* The partitions with these ids have not answered a step. */
    uint64_t stalled_until_ns;
    struct {
        uint64_t hash, until_ns;
    } contended[TXN_CONTENDED_KEYS]; /* A batch has competed for these keys with a batch of another node. */
    uint64_t contended_until_ns;     /* This is the latest until_ns in that table. */

    struct txn_scheduler *scheduler;
    struct missing_keys *missing_keys;
};

#define TXN_BUSY(why) ((struct kv_reply){.err = KV_BUSY, .retry_after_ms = 20, .detail = kv_str(why)})

/* Returns the keyspace's key encoding, or NULL if this node does not know the keyspace. */
static inline const struct kv_key_rule *txn_rule(const struct worker *w, uint32_t keyspace)
{
    if (keyspace == KV_KEYSPACE_DEFAULT) return &kv_key_rule_default;
    const struct kv_keyspace *k = keyspaces_find(w, keyspace);
    return k == NULL ? NULL : &k->rule;
}

/* Returns how long a keyspace keeps the idempotency keys that callers choose, or 0 for the default. */
static inline uint64_t txn_retention_ms(const struct worker *w, uint32_t keyspace)
{
    const struct kv_keyspace *k = keyspaces_find(w, keyspace);
    return k == NULL ? 0 : k->idempotency_retention_ms;
}

static inline void txn_note_news(struct worker *w)
{
    if (w->txn->has_news) return;
    w->txn->has_news = true;
    worker_turn(w);
}
#endif
