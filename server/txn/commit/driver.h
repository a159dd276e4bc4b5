#ifndef SERVER_TXN_DRIVER_H
#define SERVER_TXN_DRIVER_H
#include "server/commands/txn/txn_outcome.h"
#include "server/request/request.h"
#include "server/txn/commit/state.h"
#include "server/txn/locks/locks.h"

/* A driver takes a transaction through its phases. In each phase it sends one kind of step for a run of keys: it
 * groups them by partition, regroups them after splits and merges, and retries until a deadline. Coordinators,
 * listings and recovery embed a driver, and decide which phase comes next. */
enum txn_phase {
    TXN_READ,     /* all keys, without locks */
    TXN_VALIDATE, /* the same again */
    TXN_VOTE,     /* Each vote is sent together with its keys, and all votes at once. */
    TXN_LOCK,     /* all keys, one partition after the other; with TXN_STEP_TRY or _NO_WAIT, the primary's first */
    TXN_COMMIT,   /* the primary */
    TXN_RESOLVE,  /* This phase resolves the remaining keys. Its step for the primary, if any, is a commit. */
    TXN_FORGET,   /* This phase deletes the commit record, or votes. */
    TXN_ABORT,
    TXN_FENCE,    /* Recovery makes the votes final. */
    TXN_WITHDRAW, /* The home withdraws its votes, as far as they are not final. */
    TXN_STATUS,   /* the primary */
    TXN_FETCH,    /* the keys whose items have data */
    TXN_STAGE,
    TXN_PREPARE,        /* the keys whose items have data, one step after the other */
    TXN_PARTITION_LOCK, /* These three have a key of each partition (listing.h). One after the other. */
    TXN_PARTITION_CHECK,
    TXN_PARTITION_UNLOCK,
    TXN_ENTRY, /* This phase has the one entry of a one-phase batch, or its read. */
    TXN_PHASES
};
const char *txn_phase_name(enum txn_phase phase);

/* TXN_WITHDRAW is included, because after that phase a batch handles the error of its prepares. */
static inline bool txn_phase_locks(enum txn_phase phase)
{
    return phase == TXN_LOCK || phase == TXN_VOTE || phase == TXN_WITHDRAW;
}

constexpr size_t TXN_ENTRY_BYTES_MAX = LOG_ENTRY_BYTES_MAX - (64 << 10);

/* A step asks for at most this many values. They fit its answer, since a string in pieces comes as its head. */
constexpr uint32_t TXN_STEP_VALUES_MAX = KV_TXN_BYTES_MAX / (17 << 10);

struct txn_driver;
struct txn_driver_ops {
    /* The step for the keys from `first` on has succeeded. An error ends the phase. May run while an entry is being
     * applied, so it must start no request. May be NULL. */
    enum kv_err (*answered)(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition);
    /* No step of the phase is under way any more. Calls txn_driver_begin(), _defer() or _end(), or else is called again
     * after txn_driver_wake(). */
    void (*phase_ended)(struct txn_driver *d, enum kv_err err);
    void (*destroy)(struct txn_driver *d);
    void (*woken)(struct txn_driver *d); /* before the driver goes on, also while steps are under way. May be NULL */
};

struct txn_slot {
    struct txn_item item; /* what is sent for this key; its bytes are the embedder's */
    bool is_vote;         /* The key is a vote key. The slots up to the next vote are the keys of its prepare. */
    bool may_be_cast;     /* The driver has sent this vote's prepare, and it may have been applied. */
    enum txn_vote vote;   /* The partition has answered this. With a yes, the driver also sets the keys' grants. */
    bool is_due;          /* private */
};

struct txn_driver {
    /* Set by the embedder. */
    const struct txn_driver_ops *ops;
    struct worker *w;
    uint32_t keyspace;
    struct txn_step header;
    struct txn_slot *slots; /* in the order of locking; the first is the primary */
    uint32_t slot_count;
    uint64_t deadline_ns; /* of the phase; may be moved at any time */
    uint64_t patient_ns;  /* of TXN_COMMIT, as in a request */
    bool roams;           /* give up at once when this node is cut off */
    bool waits_first;     /* TXN_STEP_TRY does not apply to the step that locks the primary */
    bool may_guess;       /* TXN_READ may use a replica here unconfirmed, since TXN_VALIDATE will check its rows */
    bool must_guess;      /* TXN_READ uses any replica unconfirmed, since TXN_VOTE will check its rows. */
    bool renews;          /* keep the primary lock from expiring */
    bool renews_partitions; /* likewise the locks on the partitions of all slots */
    bool has_lost_partition; /* Each renewal of those locks then releases them instead. */

    bool has_guessed;        /* in any phase so far */
    uint64_t heard_clock_ms; /* This is the latest clock that a partition has answered with, in any phase. */

    /* Of the current phase. */
    enum txn_phase phase;
    uint32_t sent_end;       /* no key from here on has been sent */
    bool is_instant;         /* all steps were confirmed and answered at once, so nothing was applied in between */
    bool is_in_doubt;        /* a failed step may have been applied */
    struct kv_reply reply;   /* This is the last failure, or any reply to TXN_ENTRY. It has no value. */
    struct txn_awaited awaited; /* by that step */

    /* Private. */
    char detail[160];
    enum kv_err err;
    uint32_t first, end, open;
    uint64_t retry_ns, renew_ns;
    uint64_t commit_wall_ms; /* TXN_COMMIT began at this time of the wall clock. */
    bool is_ready;
    struct kv_list lingering;
    const struct partition *lingers_for; /* only compared */
    struct txn_driver *next, **link, *next_ready;
};

/* Begins a phase for the slots [first, end). The first call registers the driver. No callback runs inside it. */
void txn_driver_begin(struct txn_driver *d, enum txn_phase phase, uint32_t first, uint32_t end);
/* Begins TXN_ENTRY, and returns a TXCONFIRM that the caller completes and starts. It is never repeated. Returns NULL if
 * the phase has failed already. */
struct request *txn_driver_begin_entry(struct txn_driver *d);
void txn_driver_skip(struct txn_driver *d, uint32_t slot); /* Leaves a slot out of a phase that has just begun. */
/* phase_ended() is called again, with the same result, once that time has come. */
void txn_driver_defer(struct txn_driver *d, uint64_t until_ns);
/* Right after a phase of one step has begun: holds it back for a moment, so that it can share a sync and a message with
 * the next write that a driver sends to its partition. */
void txn_driver_linger(struct txn_driver *d);
void txn_driver_end(struct txn_driver *d); /* destroys it */
void txn_driver_wake(struct txn_driver *d); /* woken() runs in this turn; the driver must not end before */
/* The same for a phase that no client waits for. If it fails, recovery starts it again. */
void txn_driver_begin_cleanup(struct txn_driver *d, enum txn_phase phase, uint32_t first, uint32_t end);
/* Replaces the slots by those of a list of items, which they borrow. Returns false for an empty list, or if memory is
 * short. */
bool txn_driver_take_items(struct txn_driver *d, struct kv_slice items);
void txn_driver_sort(struct txn_driver *d, uint32_t first); /* Puts the slots from `first` on in key order. */
/* Returns the outcome that the answers in the slots show. No step may be under way. */
enum txn_outcome txn_driver_outcome(const struct txn_driver *d);
bool txn_error_is_transient(enum kv_err err); /* a step is sent again after it, while there is time */
uint32_t txn_partition_id(const struct worker *w, struct kv_slice encoded_key); /* UINT32_MAX: not known */

/* Sends the next steps of the drivers whose replies have come. Never call it while an entry is being applied. */
void txn_drivers_run(struct worker *w);
void txn_drivers_tick(struct worker *w, uint64_t now_ns); /* retries and renewals */
void txn_drivers_free(struct worker *w);
#endif
