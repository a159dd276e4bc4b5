#ifndef SERVER_TXN_MEMBER_H
#define SERVER_TXN_MEMBER_H
#include "server/commands/txn/txn_listing.h"
#include "server/request/request.h"
#include "server/txn/commit/message.h"
#include "server/txn/commit/state.h"
#include "server/txn/script/script.h"

/* A member is one transaction as batches see it, and holds the transaction's suspended request. A batch either answers
 * the member, or lets it leave with nothing applied and notes why. The scheduler, which owns the member's memory, then
 * finds it another batch. */
enum {
    TXN_CONTENTION_MS = 10000, /* Without a deadline of its own, a member waits so long for batches and locks. */
    TXN_SHARING_BYTES_MAX = 64 << 10,
    TXN_SHARING_KEYS_MAX = 256, /* A member over either of these limits shares no two-phase batch. */
    TXN_CONFLICTS_MAX = 3       /* After so many conflicts, a member locks first and waits in key order. */
};

/* This says what a member's last batch has waited for. Only members with equal values share the next batch. */
struct txn_wait {
    enum { TXN_WAIT_NONE, TXN_WAIT_LOCK, TXN_WAIT_LONG_LOCK, TXN_WAIT_PARTITION } kind;
    uint64_t hash; /* This is the hash of the key, or the result of txn_partition_hash(). */
};

struct txn_member {
    struct worker *w;
    struct request *request; /* It is NULL once answered. The plan's commands must not be used then. */
    enum kv_op op;
    enum kv_key_kind kind;
    struct txn_plan plan; /* Its keys include those that earlier attempts have found. */
    uint64_t *hashes;     /* These are the hashes of the first TXN_SHARING_KEYS_MAX of those keys. */
    uint32_t hash_count;
    size_t request_bytes;
    uint64_t habit; /* This identifies transactions with the same commands and scripts (pacing.h). */
    uint64_t seed;
    uint64_t wait_end_ns; /* The member stops waiting at this time, but an attempt under way goes on. */
    uint64_t deadline_ns; /* Its client has chosen this deadline. With 0, resp.deadline bounds each step instead. */
    uint64_t expiry_ns;   /* This is its request's deadline, saved because a commit may shorten that. */
    uint64_t patient_ns;  /* See request/patience.h. A guest's request is patient only during a commit. */

    struct { /* A guest is a transaction that another node has received, and has sent here as TXRUN. */
        bool is_guest;
        enum txn_verdict verdict; /* Any verdict but TXN_DONE returns the guest to its origin. */
        struct txn_run_header header;
    } guest;

    /* Earlier attempts have set these fields. */
    bool needs_two_phases;
    bool runs_alone;        /* It is a plain command of a pipeline, and too large for a batch. */
    bool is_reader;         /* It runs without locks, and validates what it has read. */
    bool has_met_full_disk; /* Its locks claim to add no data, and it fails if its scripts add any. */
    bool has_paused_node;   /* An execution of it has held the event loop for longer than raft.election. */
    uint32_t attempt_count, conflict_count, yield_count;
    uint32_t miss_round_count; /* So many of its executions have lacked a key or an element. */
    uint32_t share_max;        /* Its two-phase batch may have at most so many members. */
    struct txn_wait wait;
    uint64_t locked_hash; /* In one phase, it has met a lock on the key with this hash, unless that is 0. */
    uint64_t retry_ns;    /* It joins no batch before this time. */

    /* These fields describe its current batch. */
    struct txn_batch *batch; /* It is NULL while the member is in no batch. */
    struct kv_list in_batch;
    bool is_settled; /* `result` is final if the batch commits. */
    bool is_late;    /* The batch may have read the partitions' clocks before the member joined. */
    bool has_effects, is_unrecorded;
    struct kv_buf found; /* These txn_items name the keys that it has used beyond its plan. */
    struct txn_result result;
    struct script_session scripts;
    struct txn_listings listings;
};

static inline uint64_t txn_partition_hash(uint32_t id)
{
    return id + UINT64_C(1);
}

static inline uint32_t txn_hashed_partition(uint64_t hash)
{
    return (uint32_t)(hash - 1);
}

/* Initializes a member that is zeroed apart from `guest`, and takes over the plan. The caller then suspends the request
 * with `m` as its holder. Returns false if memory is short. Call txn_member_free() in any case. */
bool txn_member_init(struct txn_member *m, struct request *r, enum kv_key_kind kind, struct txn_plan *plan);
void txn_member_free(struct txn_member *m); /* Frees its parts, and sends no reply. */
size_t txn_member_bytes(const struct txn_member *m);
bool txn_member_uses(const struct txn_member *m, uint64_t hash);
enum txn_lane txn_member_lane(const struct txn_member *m);
/* A read that is too large for one transaction may start again, and lock whole partitions. */
static inline bool txn_member_may_read_in_parts(const struct txn_member *m)
{
    return kv_op_has(m->op, KV_CMD_PER_KEY) && !kv_op_writes(m->op) && !m->plan.is_divided && !m->guest.is_guest;
}
/* Returns whether the member is a plain command that joined a batch only because of its pipeline. A write that may have
 * been applied must stay in batches, since only a batch finds its dedup record. */
static inline bool txn_member_may_run_alone(const struct txn_member *m)
{
    if (kv_op_route(m->op) != KV_CMD_ROUTE_KEYS) return false;
    if (m->guest.is_guest) return m->guest.header.is_pipelined;
    const struct request *r = m->request;
    return plan_is_pipelined(r->reason) &&
           (!kv_op_writes(m->op) || (r->body.sequence == 0 && !request_may_have_applied(r)));
}
/* Returns whether such a command has broken a limit of transactions, which would not apply outside its pipeline. */
static inline bool txn_member_is_oversized(const struct txn_member *m)
{
    return m->result.reply.err == KV_TOO_BIG && txn_member_may_run_alone(m);
}
/* Writes the subkey of the member's dedup record to `sub` and returns it, or returns NULL if it has no record. */
const uint8_t *txn_member_record(const struct txn_member *m, uint8_t sub[STORE_SUB_BYTES]);
void txn_member_learn(struct txn_member *m, struct kv_slice items); /* Adds keys to its plan, or fails it. */

/* ---- the order of its connection (request/order.h) ---- */

static inline bool txn_member_is_first(const struct txn_member *m)
{
    return m->request == NULL || !order_has_predecessor(m->request) || MUTANT(txn_pipeline_unordered);
}
/* Returns its predecessor, if it has one and this node's scheduler holds it. */
static inline struct txn_member *txn_member_before(const struct txn_member *m)
{
    const struct request *before = txn_member_is_first(m) ? NULL : order_predecessor_in(m->request, ORDER_IN_BATCH);
    return before != NULL ? before->holder : NULL;
}
/* A member executes after its predecessor has ended, or behind it in the same batch. */
static inline bool txn_member_is_in_order(const struct txn_member *m, const struct txn_batch *b)
{
    const struct txn_member *before = txn_member_before(m);
    return txn_member_is_first(m) || (before != NULL && b != NULL && before->batch == b);
}

/* ---- time ---- */

/* Sets wait_end_ns, which alone decides how long the member waits, at its origin and at its home. The wait begins when
 * the member arrives. It begins anew while the member has a predecessor, and after a pause of this process. */
void txn_member_begin_wait(struct txn_member *m);
bool txn_member_has_time(const struct txn_member *m); /* Tests whether it may wait once more. */
void txn_member_end_wait(struct txn_member *m);       /* Fails a member whose wait is over, or returns a guest. */
/* Fails a member that needs a lost partition (request/reach.h), or returns a guest. Returns whether `p` is lost. */
bool txn_member_end_if_lost(struct txn_member *m, const struct partition *p);
/* Returns a partition of the plan's keys that has no leader within reach, by preference a lost one; or nullptr. */
const struct partition *txn_leaderless_partition(const struct worker *w, const struct txn_plan *plan);
uint64_t txn_attempt_ns(const struct worker *w); /* Returns the time for one step and one script. */

/* ---- executing ---- */

/* Returns how many bytes of effects the keyspace's budget lets the members of one batch add together. */
size_t txn_budgeted_bytes(const struct worker *w, uint32_t keyspace);
bool txn_member_may_run(struct txn_member *m); /* Returns false if it has to leave its batch instead. */
/* Executes `plan` into m->result, and returns the error of txn_execute(). `plan` is the member's own, or a copy with
 * the keys of its batch. The result and the error count only if txn_member_may_stay() holds afterwards. */
enum kv_err txn_member_run(struct txn_member *m, const struct txn_plan *plan, struct exec *context, enum txn_lane lane);
bool txn_member_shows_versions(const struct txn_member *m); /* Tests whether its reply may contain a version. */
static inline bool txn_member_added_data(const struct txn_member *m)
{
    return m->has_effects && (m->plan.adds_data || m->result.script_added_data);
}
static inline bool txn_member_may_stay(const struct txn_member *m)
{
    return m->request != NULL && m->guest.verdict == TXN_DONE && !order_follows_failure(m->request);
}

/* ---- answering ---- */

struct request *txn_member_detach(struct txn_member *m); /* The caller must finish or route the request. */
/* Answers a member whose batch has committed. `reply` says where, and this function adds the member's result. It
 * publishes the member's messages even if the request has already ended. */
void txn_member_succeed(struct txn_member *m, struct kv_reply reply);
void txn_member_fail(struct txn_member *m, struct kv_reply failure); /* Sets failure.applied itself. */
void txn_member_evict(struct txn_member *m); /* Fails it for limit.client_memory, without a retry. */
void txn_member_refuse(struct txn_member *m, enum kv_err err, const char *why);
void txn_member_return(struct txn_member *m); /* Sends a guest back to its origin with its verdict. */
/* Finishes a request with an error that both kinds of clients can show. */
void txn_refuse(struct request *r, enum kv_err err, const char *why);

void txn_note_eviction(struct worker *w, size_t bytes); /* Counts and logs a refusal by limit.client_memory. */
#define TXN_LACKING_TEXT "transaction still lacks keys or elements after 10 s; next: declare its keys"
#endif
