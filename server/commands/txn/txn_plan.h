#ifndef SERVER_TXN_PLAN_H
#define SERVER_TXN_PLAN_H
#include "client/wire/txn.h"
#include "server/commands/txn/overlay.h"
#include "server/core/sketch.h"

/* A transaction's keys, and its execution as a pure function of their rows. The same code runs at apply for a
 * transaction inside one partition, and at the coordinator for all others. */
struct txn_key {
    struct kv_slice key;     /* encoded */
    bool needs_value;        /* false: existence, type and deadline are enough */
    struct kv_version grant; /* of its lock, which is also the version of what is written to it; zero: not locked */
    uint64_t clock_ms;       /* of its partition when it was locked or read */
    bool is_cut;             /* by a boundary of its partition, so it cannot hold a collection (element_key.h) */
    bool is_written;         /* The batch's effects change its value. */
    uint32_t slot;           /* the coordinator's */
    uint64_t watch_token;    /* Its leader had this token for it when it was locked (missing_keys.h), or 0. */
};

/* A condition KV_TXN_PLACEHOLDER with this epoch has a token as its index, and names no row. */
constexpr uint32_t TXN_WATCH_TOKEN_EPOCH = UINT32_MAX;

struct txn_plan {
    struct kv_txn_body body;
    struct txn_key *keys; /* distinct, in key order */
    uint32_t key_count, key_capacity;
    struct kv_slice first_key;       /* encoded; holds the record of the request's sequence number. Empty: none */
    struct kv_slice idempotency_key; /* encoded; holds the records of the caller's key. Empty: none */
    uint32_t feature;                /* the highest feature level among its commands */
    bool is_read_only;               /* needs neither a lock nor a log entry */
    bool is_logged_read;             /* it writes nothing, but runs among writers, and has a record as they do */
    bool adds_data;                  /* apart from its scripts (full_disk.h) */
    bool script_may_add_data;        /* txn_result.script_added_data tells whether it did */
    /* Set for a batch. As in Redis, it is then refused if it adds data, and so is a script's command that would add
     * data before the script has called any write. */
    bool is_over_budget;
    struct txn_scripts *scripts;     /* set for a batch; apply runs no script */
    struct txn_listings *listings;   /* likewise (txn_listing.h) */
    const struct overlay *earlier;   /* A batch sets it to the effects of the members before this one. */
    bool has_watch_token;            /* A condition has a token, so the transaction must lock its keys first. */
    bool must_keep_reply;            /* A batch sets it if the sender can get the reply again only from the record. */
    bool finds_keys;                 /* some command finds or lists keys, so it needs a batch */
    /* A read in the plan may need more memory than a replica has, or may ask when a key was used. */
    bool has_unloggable_read;
    /* txn_plan_make_whole() sets one of these two. Such a plan has its batch to itself. */
    bool is_flush;                   /* Its effects are one range deletion for each partition. */
    bool is_divided;                 /* It has no keys, and gets its reply with its listings (txn_listing.h). */
    bool runs_at_leader;             /* set by the router: only that keeps it from being a log entry of its own */
    bool is_undecoded;               /* KV_TOO_BIG came from decoding, where it may also be a lack of memory */
    struct kv_arena memory;
    char error[160];
};

/* Plans the operation TXN, or any other command as a transaction of its own, which then borrows `args`.
 * KV_BAD_ARGUMENT and KV_TOO_BIG come with p->error; KV_NO_MEMORY. Call txn_plan_free() in any case. */
enum kv_err txn_plan_make(struct txn_plan *p, const struct kv_key_rule *rule, const struct kv_txn_command *request);
/* The same for a request without a sequence number. It has no dedup record, so it needs only the keys it names. */
enum kv_err txn_plan_make_unsequenced(struct txn_plan *p, const struct kv_key_rule *rule,
                                      const struct kv_txn_command *request);
/* Plans a flush, or a read of many keys, that locks whole partitions instead of keys. Returns KV_OK or KV_NO_MEMORY. */
enum kv_err txn_plan_make_whole(struct txn_plan *p, const struct kv_key_rule *rule,
                                const struct kv_txn_command *request);
void txn_plan_free(struct txn_plan *p);
bool txn_allows(enum kv_op op); /* as a command of a transaction */
bool txn_finds_keys(const struct kv_txn_command *c); /* it may use keys that it does not name */
struct txn_key *txn_plan_find(const struct txn_plan *p, struct kv_slice encoded_key); /* NULL: it has no such key */
/* Adds the keys of txn_items, which execution has turned up; their slot is TXN_NO_SLOT. Errors as txn_plan_make(). */
#define TXN_NO_SLOT UINT32_MAX
enum kv_err txn_plan_extend(struct txn_plan *p, struct kv_slice items);

/* The caller's idempotency key has two records: a digest of the request, and the reply. */
struct txn_record_subs {
    uint8_t request[STORE_SUB_BYTES], reply[STORE_SUB_BYTES];
};
/* Those of the shared key, and then those of its owner if it has one. Returns how many. */
enum { TXN_RECORD_SUBS_MAX = 2 };
uint32_t txn_record_subs(const struct txn_plan *p, struct txn_record_subs out[TXN_RECORD_SUBS_MAX]);

struct txn_result {
    struct overlay effects;
    uint64_t undone_bytes; /* touched by what was rolled back */
    bool script_added_data;
    bool has_flushed;
    bool is_unrecordable;   /* It was refused because its record could not hold its reply. */
    bool is_over_allowance; /* This is the reason for its KV_NO_MEMORY (exec.h). */
    bool kept_to_declared;  /* its scripts and SORTs read only keys that they name. False too if that is unknown */
    struct slot_span found; /* of the keys that its commands used, if its plan finds keys in a hash keyspace */
    struct kv_reply reply; /* err, value, version and expire_ms, as client/wire/txn.h describes */
    struct kv_buf value;   /* owns reply.value */
    /* The reply is to have the version of this key's lock, which has not been granted yet. The plan owns the bytes. */
    struct kv_slice version_key;
};
/* From a state: it lacks rows that a command needs. That command is skipped, and the result is worthless. */
#define TXN_NOT_FETCHED KV_LOADING

/* Of a hash keyspace: the slots of the plan's keys, and of those that were `found`. */
struct slot_span txn_plan_span(const struct txn_plan *p, struct slot_span found);

/* Checks the conditions and runs the commands. Of `context` only the inputs of exec_run() are used. With a
 * `sequence_sub`, the record of that name is looked up first, and written last. Errors are those of exec_run().
 * Call txn_result_free() in any case. */
enum kv_err txn_execute(const struct txn_plan *p, const struct exec *context, const uint8_t *sequence_sub,
                        struct txn_result *out);
bool txn_op_takes_idempotency_key(enum kv_op op);
/* Adds to x->ops the records that make `refusal` the outcome under the transaction's idempotency key, if it has one
 * that is unused. Runs none of its commands. It may append to x->reply, into which `refusal` must not point. */
void txn_record_refusal(struct exec *x, const struct kv_txn_command *txn, const struct kv_reply *refusal);
void txn_result_free(struct txn_result *r);

/* How an execution runs EVAL and its relatives. */
struct txn_execution;
struct txn_scripts {
    /* Appends the reply. KV_TOO_BIG: the script broke a limit, which the reply names; the whole transaction is undone.
     * KV_CLOSED: it was halted, and nothing is appended; the whole transaction is undone too. */
    enum kv_err (*run)(struct txn_scripts *s, struct txn_execution *e, const struct kv_txn_command *eval,
                       struct kv_buf *reply);
    struct kv_buf messages; /* published in this execution: whether it is sharded, channel and payload, as RESP */
};
/* In the place of "whether it is sharded", before an empty channel and payload. */
enum txn_message_mark {
    TXN_MESSAGES_RECORDED = 2, /* those behind it come from the record of an earlier execution */
    TXN_MESSAGES_LOST          /* an earlier execution published more than its record holds */
};
/* Runs a script's command, which txn_allows() and whose arity fits, and appends its reply. False: the execution has
 * failed or broken a limit, and the script must end. */
bool txn_execution_call(struct txn_execution *e, const struct kv_txn_command *command, struct kv_buf *reply);
/* For a script whose flags let it write, before it runs. False: its keyspace's budget refuses it, as `reply` says. */
bool txn_execution_declare_writes(struct txn_execution *e, bool allows_oom, struct kv_buf *reply);
/* For what a script needs of the cluster besides keys; see txn_listing_ask(). */
bool txn_execution_ask(struct txn_execution *e, const struct kv_txn_command *question, struct kv_slice *answer);
const struct exec *txn_execution_context(const struct txn_execution *e); /* its clock, seed and keyspace */
#endif
