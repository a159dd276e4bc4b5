#ifndef SERVER_TXN_MEMBER_H
#define SERVER_TXN_MEMBER_H
#include "server/commands/txn/txn_listing.h"
#include "server/request/request.h"
#include "server/txn/commit/message.h"
#include "server/txn/commit/state.h"
#include "server/txn/script/script.h"

/* One transaction, as batches see it. It holds its suspended request. A batch either answers it, or lets it leave with
 * nothing applied and notes why; the scheduler then finds it a better batch. The scheduler owns its memory. */
enum {
    TXN_CONTENTION_MS = 10000, /* how long one without a deadline of its own may wait for a batch, locks and rows */
    TXN_SHARING_BYTES_MAX = 64 << 10,
    TXN_SHARING_KEYS_MAX = 256, /* one beyond either shares no two-phase batch */
    TXN_CONFLICTS_MAX = 3       /* from then on it takes locks, and waits for them in key order */
};

/* What kept its last batch waiting. It shares the next only with those that wait for the same. */
struct txn_wait {
    enum { TXN_WAIT_NONE, TXN_WAIT_LOCK, TXN_WAIT_LONG_LOCK, TXN_WAIT_PARTITION } kind;
    uint64_t hash; /* of the key, or from txn_partition_hash() */
};

struct txn_member {
    struct worker *w;
    struct request *request; /* NULL: answered. The plan's commands must not be used then */
    enum kv_op op;
    enum kv_key_kind kind;
    struct txn_plan plan; /* its keys include those that earlier attempts found */
    uint64_t *hashes;     /* of the first of those keys */
    uint32_t hash_count;
    size_t request_bytes;
    uint64_t habit; /* its name in pacing.h */
    uint64_t seed;
    uint64_t wait_end_ns; /* it waits no longer, but an attempt under way goes on */
    uint64_t deadline_ns; /* that its client chose; 0: resp.deadline bounds each step instead */
    uint64_t expiry_ns;   /* the deadline of its request, except during a commit */
    uint64_t patient_ns;  /* as in a request; a guest's request has it only during a commit */

    struct { /* of a guest: another node has received it, and has sent it here as TXRUN */
        bool is_guest;
        enum txn_verdict verdict; /* unless TXN_DONE, it is to be returned */
        struct txn_run_header header;
    } guest;

    /* What its attempts have shown. */
    bool needs_two_phases;
    bool runs_alone;        /* a plain command of a pipeline that no batch can run */
    bool is_reader;         /* it runs without locks, and validates what it read */
    bool has_met_full_disk; /* it locks as one that adds no data, and commits only if its scripts add none */
    uint32_t attempt_count, conflict_count, yield_count;
    uint32_t miss_round_count; /* executions that lacked a key or an element */
    uint32_t share_max; /* members of its two-phase batch */
    struct txn_wait wait;
    uint64_t locked_hash; /* one phase: it has met a lock on this key; 0: it has not */
    uint64_t retry_ns;    /* it joins no batch before this */

    /* In a batch. */
    struct txn_batch *batch; /* NULL: it is in none */
    struct kv_list in_batch;
    bool is_settled; /* `result` is final, if the batch commits */
    bool is_late;    /* the clocks of the partitions may have been read before it joined */
    bool has_effects, is_unrecorded;
    struct kv_buf found; /* txn_items: the keys that it has used beyond its plan */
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

/* `m` is zeroed, but for its guest. It takes over the plan, and leaves the request to be suspended by the caller, with
 * `m` as its holder. False: out of memory. Call txn_member_free() in any case. */
bool txn_member_init(struct txn_member *m, struct request *r, enum kv_key_kind kind, struct txn_plan *plan);
void txn_member_free(struct txn_member *m); /* answers nobody */
size_t txn_member_bytes(const struct txn_member *m);
bool txn_member_uses(const struct txn_member *m, uint64_t hash);
enum txn_lane txn_member_lane(const struct txn_member *m);
/* A read of values that are too large for one transaction may fetch them key by key. */
static inline bool txn_member_may_read_in_parts(const struct txn_member *m)
{
    return kv_op_has(m->op, KV_CMD_PER_KEY) && !kv_op_has(m->op, KV_CMD_BLIND) && !m->guest.is_guest;
}
/* It is a transaction only for the sake of its pipeline. A write whose earlier sending may have been applied stays one,
 * since only that finds the record. */
static inline bool txn_member_may_run_alone(const struct txn_member *m)
{
    if (kv_op_route(m->op) != KV_CMD_ROUTE_KEYS) return false;
    if (m->guest.is_guest) return m->guest.header.is_pipelined;
    const struct request *r = m->request;
    return plan_is_pipelined(r->reason) &&
           (!kv_op_writes(m->op) || (r->body.sequence == 0 && !request_may_have_applied(r)));
}
/* Its execution has broken a limit of transactions, which it would not have had outside its pipeline. */
static inline bool txn_member_is_oversized(const struct txn_member *m)
{
    return m->result.reply.err == KV_TOO_BIG && txn_member_may_run_alone(m);
}
/* The subkey of its record for retries, written to `sub`. NULL: it has none. */
const uint8_t *txn_member_record(const struct txn_member *m, uint8_t sub[STORE_SUB_BYTES]);
void txn_member_learn(struct txn_member *m, struct kv_slice items); /* adds keys to its plan, or refuses it */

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

/* Sets wait_end_ns, which alone decides how long it waits, at its origin and at its home. The wait begins when it
 * comes, and again when the one before it on its connection no longer holds it back. */
void txn_member_begin_wait(struct txn_member *m);
bool txn_member_has_time(const struct txn_member *m); /* for another wait */
void txn_member_end_wait(struct txn_member *m);  /* it has none, and is in no batch: fails it, or returns a guest */
uint64_t txn_attempt_ns(const struct worker *w); /* for a step and a script, if nothing is in their way */

/* ---- executing ---- */

/* Returns how many bytes of effects the keyspace's budget lets the members of one batch add together. */
size_t txn_budgeted_bytes(const struct worker *w, uint32_t keyspace);
bool txn_member_may_run(struct txn_member *m); /* now, in its batch. False: it has to leave */
/* Runs `plan`, which is its own but perhaps for the keys, into m->result. Errors as from txn_execute().
 * Ask txn_member_may_stay() before looking at either. */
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

struct request *txn_member_detach(struct txn_member *m); /* the caller finishes or routes the request */
/* Its batch has committed. `reply` says where; the result is filled in. Its messages are published
 * even if it has been answered. */
void txn_member_succeed(struct txn_member *m, struct kv_reply reply);
void txn_member_fail(struct txn_member *m, struct kv_reply failure); /* says request_applied() */
void txn_member_evict(struct txn_member *m); /* Fails it for limit.client_memory, without a retry. */
void txn_member_refuse(struct txn_member *m, enum kv_err err, const char *why);
void txn_member_return(struct txn_member *m); /* a guest, with its verdict */
/* Finishes a request with an error that both kinds of clients can show. */
void txn_refuse(struct request *r, enum kv_err err, const char *why);

void txn_note_eviction(struct worker *w, size_t bytes); /* counts and logs a refusal by limit.client_memory */
#define TXN_LACKING_TEXT "transaction still lacks keys or elements after 10 s; next: declare its keys"
#endif
