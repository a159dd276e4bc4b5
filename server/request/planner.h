#ifndef SERVER_REQUEST_PLANNER_H
#define SERVER_REQUEST_PLANNER_H
#include "client/base/op.h"

/* The planner decides how a request runs. It is a pure function, and is asked again for every attempt, because
 * partitions split and merge, and because an attempt may show that the request needs another plan. */
struct txn_plan;

enum request_plan : uint8_t {
    PLAN_READ,    /* The request is a read of one partition. */
    PLAN_ENTRY,   /* It is one log entry of one partition. */
    PLAN_BATCH,   /* It joins a batch of transactions (txn/). */
    PLAN_WHOLE,   /* It is a transaction that locks whole partitions instead of keys (txn/commit/listing.h). */
    PLAN_LARGE,   /* It locks its keys and runs in chunks (txn/commit/large.h). */
    PLAN_FAN_OUT, /* It becomes one subrequest for each partition (fanout/). */
    PLAN_QUORUM   /* It runs at the replicas of an AP keyspace. ap/ refuses it in any other keyspace. */
};

/* What is known of a request beyond its arguments. The reason lasts until another one replaces it. */
enum plan_reason : uint8_t {
    PLAN_ORDINARY,
    PLAN_REPLICA_DECLINED, /* Any replica may serve this read, but the one that was asked could not. */
    PLAN_LOCKED,           /* It reads for a transaction that has locked the partitions of its keys. */

    /* The queue of its connection gives these reasons (order.h). */
    PLAN_PIPELINED,      /* It shares a batch with its neighbours. */
    PLAN_PIPELINED_READ, /* It is a read that shares a batch with writes, and so needs a dedup record. */
    PLAN_LOGGED_READ,    /* It is a read that follows a write into the log, as KVREAD. */
    PLAN_UNBATCHED,      /* It must neither be batched nor be logged for the sake of its pipeline. */

    /* With these reasons it overlaps with no other command of its connection. */
    PLAN_OVER_BATCH, /* It has proved too large for the batch of its pipeline. */
    PLAN_OVER_ENTRY, /* It needs more memory than its log entry was allowed at apply (commands/exec.h). */
    PLAN_OUTGROWN,   /* It has proved too large for one log entry, or for one transaction. */
    PLAN_LONG_VALUE  /* It sets a value that no log entry can hold. */
};

struct plan_facts {
    enum kv_op op;
    const struct kv_slice *args; /* Their number fits the operation's arity. */
    uint32_t arg_count;
    enum plan_reason reason;
    bool is_system;        /* The request concerns partition 0. */
    bool is_ap;            /* Its keyspace is an AP keyspace. */
    bool names_quorum;     /* It gives R or W. */
    bool is_anywhere;      /* It is a read that any replica may serve. */
    bool is_forwarded;     /* Another node has received it. */
    bool is_pinned;        /* It names its partition. */
    bool flushes_apart;    /* A flush covers only this node's slots, or the cluster is below feature level 7. */
    bool spans_partitions; /* Its keys lie in several known partitions. */
    /* Only txn/ decodes a transaction. So the plan is PLAN_BATCH at first, and txn/ asks again with this fact. */
    const struct txn_plan *transaction;
};

enum request_plan plan_choose(const struct plan_facts *f);

static inline bool plan_is_pipelined(enum plan_reason reason)
{
    return reason == PLAN_PIPELINED || reason == PLAN_PIPELINED_READ;
}

static inline bool plan_runs_alone(enum plan_reason reason)
{
    return reason >= PLAN_OVER_BATCH;
}

static inline bool plan_is_logged_read(enum plan_reason reason)
{
    return reason == PLAN_LOGGED_READ || reason == PLAN_PIPELINED_READ;
}
#endif
