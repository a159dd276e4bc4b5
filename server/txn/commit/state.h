#ifndef SERVER_TXN_STATE_H
#define SERVER_TXN_STATE_H
#include "server/cluster/keyspaces.h"
#include "server/core/node.h"
#include "server/txn/commit/ending.h"
#include "server/txn/commit/pacing.h"
#include "server/txn/commit/recent.h"

enum { TXN_CONTENDED_KEYS = 64 };

struct txn_state { /* worker.txn */
    struct scripts *scripts;
    struct txn_pacing pacing;
    uint64_t endings[TXN_ENDING_COUNT]; /* This node's batches have ended so often in each way. */
    uint64_t vote_recoveries;           /* Recovery has decided this many transactions by counting their votes. */

    /* driver.c */
    struct txn_driver *all;
    struct txn_driver *ready, **ready_end;
    struct kv_list lingering; /* txn_driver_linger() */
    struct kv_buf message;

    struct txn_recent recent;
    struct kv_map forgetting; /* This table maps a keyspace to its open list of votes (forget.c). */

    /* recovery.c */
    struct kv_map recovering;
    uint64_t recover_ns;

    /* What batches leave for the scheduler, which they never call. */
    bool has_news;            /* a member has left its batch, or one that waits may be able to go on */
    uint32_t mixing_count[2]; /* members of the batches under way that could have been mixed; [1]: readers */
    struct kv_map stalled;    /* ids of partitions that did not answer a step */
    uint64_t stalled_until_ns;
    struct {
        uint64_t hash, until_ns;
    } contended[TXN_CONTENDED_KEYS]; /* keys for which a batch has competed with another node's */
    uint64_t contended_until_ns;     /* the latest of them */

    struct txn_scheduler *scheduler;
    struct missing_keys *missing_keys;
};

#define TXN_BUSY(why) ((struct kv_reply){.err = KV_BUSY, .retry_after_ms = 20, .detail = kv_str(why)})

/* NULL: the keyspace is not known here. */
static inline const struct kv_key_rule *txn_rule(const struct worker *w, uint32_t keyspace)
{
    if (keyspace == KV_KEYSPACE_DEFAULT) return &kv_key_rule_default;
    const struct kv_keyspace *k = keyspaces_find(w, keyspace);
    return k == NULL ? NULL : &k->rule;
}

/* How long a keyspace keeps the idempotency keys that callers choose, as far as this node knows. 0: the default. */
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
