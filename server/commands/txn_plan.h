#ifndef SERVER_TXN_PLAN_H
#define SERVER_TXN_PLAN_H
#include "client/wire/txn.h"
#include "server/commands/overlay.h"

/* A transaction's keys, and its execution as a pure function of their rows. The same code runs at apply for a
 * transaction inside one partition, and at the coordinator for all others. */
struct txn_key {
    struct kv_slice key;     /* encoded */
    bool needs_value;        /* false: existence, type and deadline are enough */
    struct kv_version grant; /* of its lock, which is also the version of what is written to it; zero: not locked */
    uint64_t clock_ms;       /* of its partition when it was locked */
};

struct txn_plan {
    struct kv_txn_body body;
    struct txn_key *keys; /* distinct, in key order */
    uint32_t key_count;
    struct kv_slice first_key;       /* encoded; holds the record of the request's sequence number */
    struct kv_slice idempotency_key; /* encoded; holds the records of the caller's key. Empty: none */
    bool is_read_only;               /* needs neither a lock nor a log entry */
    bool adds_data;                  /* more than reads and deletes, so it is refused on a full disk */
    struct kv_arena memory;
    char error[160];
};

/* Plans the operation TXN, or any other command as a transaction of its own, which then borrows `args`.
 * KV_BAD_ARGUMENT and KV_TOO_BIG come with p->error; KV_IO: out of memory. Call txn_plan_free() in any case. */
enum kv_err txn_plan_make(struct txn_plan *p, const struct kv_key_rule *rule, const struct kv_txn_command *request);
void txn_plan_free(struct txn_plan *p);
bool txn_allows(enum kv_op op); /* as a command of a transaction */
/* The key whose lock covers a change. NULL: a command wrote outside the keys it declared. */
struct txn_key *txn_plan_owner(const struct txn_plan *p, const struct store_op *change);

/* The caller's idempotency key has two records: a digest of the request, and the reply. */
struct txn_record_subs {
    uint8_t request[STORE_SUB_BYTES], reply[STORE_SUB_BYTES];
};
void txn_record_subs(const struct txn_plan *p, struct txn_record_subs *out);

struct txn_result {
    struct overlay effects;
    struct kv_reply reply; /* err, value, version and expire_ms, as client/wire/txn.h describes */
    struct kv_buf value;   /* owns reply.value */
};
/* Checks the conditions and runs the commands. Of `context` only the inputs of exec_run() are used. With a
 * `sequence_sub`, the record of that name is looked up first, and written last. Errors are those of exec_run().
 * Call txn_result_free() in any case. */
enum kv_err txn_execute(const struct txn_plan *p, const struct exec *context, const uint8_t *sequence_sub,
                        struct txn_result *out);
void txn_result_free(struct txn_result *r);
#endif
