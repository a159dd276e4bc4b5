#ifndef SERVER_TXN_LISTING_H
#define SERVER_TXN_LISTING_H
#include "client/wire/txn.h"
#include "server/commands/exec.h"

/* KEYS, SCAN, DBSIZE, RANDOMKEY and the flushes in a transaction. They run over listings of keys, which a coordinator
 * fetches anew for each attempt (txn/commit/listing.h). A listing speaks only for the keys outside the plan. Those in
 * it are judged by their rows, so the transaction sees its own writes.
 *
 * What else a transaction needs to know of the cluster is fetched once, before it joins a batch. */
struct txn_listing {
    struct kv_slice pattern;
    bool is_count;    /* it has only the number of all keys */
    enum kv_op flush; /* unless KV_OP_NONE, it is only the permission for that flush (fanout/flush_guard.h) */
    /* Unless its op is KV_OP_NONE, it is only the reply to this request, and `pattern` tells it from others. */
    struct kv_txn_command question;
    bool is_fetched;
    struct kv_slice answer;
    uint64_t count;
    struct txn_name *names; /* private: in the order of SCAN */
};

struct txn_listings {     /* zeroed at first, but for miss_count */
    uint32_t *miss_count; /* raised by a command that needs a listing which is not here yet */
    struct kv_buf reply;  /* This is the reply of a divided read (txn_plan.h), until its execution takes it. */
    /* private */
    struct kv_buf all; /* of txn_listing */
    struct txn_listing permit;
    bool wants_permit;
    size_t size_bytes, key_bytes; /* of patterns and answers; of the listings of keys */
    struct kv_arena memory, key_memory;
};

static inline bool txn_lists_keys(enum kv_op op)
{
    return kv_op_route(op) == KV_CMD_ROUTE_FAN_OUT && kv_op_has(op, KV_CMD_MULTI);
}

/* The next permission or question that is missing; the next listing of keys. NULL: none. */
const struct txn_listing *txn_listings_wanted(const struct txn_listings *l);
const struct txn_listing *txn_listings_wanted_keys(const struct txn_listings *l);
/* These take the reply for that one. KV_TOO_BIG: over txn_read_bytes in all; KV_NO_MEMORY; KV_MALFORMED. */
enum kv_err txn_listings_fill(struct txn_listings *l, struct kv_slice reply);
enum kv_err txn_listings_fill_keys(struct txn_listings *l, struct kv_slice reply);
void txn_listings_forget_keys(struct txn_listings *l); /* they are all wanted again */
static inline size_t txn_listings_bytes(const struct txn_listings *l)
{
    return l->memory.size + l->key_memory.size + l->reply.size;
}
void txn_listings_free(struct txn_listings *l);

struct txn_plan;
struct overlay;
struct txn_listing_run {
    const struct txn_plan *plan;
    struct exec *x;          /* reads through `effects` */
    struct overlay *effects; /* is charged for the work */
    uint32_t sample_number;  /* in and out: of the next RANDOMKEY in this execution */
    struct kv_buf doomed;    /* out: the keys that a flush has to delete, as RESP bulk strings; the caller frees it */
};
/* Appends the reply of a command that txn_lists_keys(), and ends like exec_run(). It changes no row itself.
 * False: the transaction needs more than txn_listings listings. */
bool txn_listing_run(struct txn_listing_run *run, const struct kv_txn_command *c);
/* Finds the reply to a request that changes nothing. Empty: it is a miss. False: as above. */
bool txn_listing_ask(struct txn_listing_run *run, const struct kv_txn_command *question, struct kv_slice *answer);
#endif
