#ifndef SERVER_TXN_MEMBER_H
#define SERVER_TXN_MEMBER_H
#include "server/commands/txn/txn_listing.h"
#include "server/request/request.h"
#include "server/script/script.h"

/* One request for a transaction across partitions. It waits in the queue (queue.h), and then is a member of a
 * coordinator's batch, which answers it or sends it back. Whoever has it in a list frees it. */
struct coordinator;
struct txn_member {
    struct kv_list link;
    struct worker *w;
    struct request *request;         /* NULL: answered. The plan's commands must not be used then */
    struct coordinator *coordinator; /* NULL: it is in the queue */
    struct txn_plan plan;
    enum kv_key_kind kind;
    uint64_t habit; /* its name in pacing.h */
    uint64_t seed;
    uint8_t sequence_sub[STORE_SUB_BYTES];
    bool has_sequence;
    uint64_t started_ns, deadline_ns;
    size_t request_bytes;

    /* For the queue. */
    uint64_t number, queued_ns;
    const void *connection;            /* whose requests keep their order; NULL: it has none */
    struct txn_member *before, *after; /* the nearest unanswered ones of that connection */
    struct budget_account account;     /* while it waits */
    bool is_evicted;
    bool has_left, is_away; /* it was sent to another node (meeting.h); the answer has not come */
    uint32_t conflict_count;
    bool is_reader;    /* it takes no locks */
    bool is_alone;     /* it shares no batch */
    bool is_contended; /* it has met another transaction, so it waits for its keys, in key order */
    bool is_regrouping; /* its batch has waited long for a lock; its next begins with those that have the same keys */

    /* For its coordinator. */
    bool is_settled; /* `result` is final, if this attempt commits */
    bool is_late;    /* the clocks of the partitions may have been read before it arrived */
    struct txn_result result;
    struct script_session scripts;
    struct txn_listings listings;

    uint64_t keys_hash;  /* the sum of `hashes` */
    uint32_t hash_count; /* of the plan's keys; 0 if it is too large to share a batch */
    uint64_t hashes[];
};

enum {
    TXN_CONTENTION_MS = 10000, /* how long a request without a deadline of its own may wait for locks and rows */
    TXN_GRACE_MS = 200,        /* a request outlives its steps, whose errors say more than its own timeout */
    TXN_SHARING_BYTES_MAX = 64 << 10,
    TXN_SHARING_KEYS_MAX = 256 /* a request beyond either runs alone */
};

static inline struct txn_member *txn_member_of(struct kv_list *link)
{
    return container_of(link, struct txn_member, link);
}

/* Takes over the plan and holds the request. NULL: out of memory, and the request has been answered. */
struct txn_member *txn_member_make(struct request *r, enum kv_key_kind kind, struct txn_plan *plan);
void txn_member_free(struct txn_member *m); /* answers nobody */
size_t txn_member_bytes(const struct txn_member *m);
struct request *txn_member_detach(struct txn_member *m); /* the caller finishes the request */
/* Without a deadline of the client's own, resp.deadline bounds each step and not the whole transaction. The request
 * lives at least until `least_ns` then. */
void txn_member_extend_deadline(struct txn_member *m, uint64_t least_ns);
bool txn_member_has_time_left(const struct txn_member *m);
/* A read of values that are too large for one transaction may fetch them key by key. */
bool txn_member_may_read_in_parts(const struct txn_member *m);
void txn_note_eviction(struct worker *w, size_t bytes); /* counts and logs a refusal by limit.client_memory */
#define TXN_EVICTED_TEXT "the node is over limit.client_memory"
#endif
