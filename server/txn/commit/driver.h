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
    TXN_READ,           /* This phase reads all keys without locks. */
    TXN_VALIDATE,       /* This phase checks that those keys are unchanged and unlocked. */
    TXN_VOTE,           /* Each vote is sent together with its keys, and all votes at once. */
    TXN_LOCK,           /* This phase locks the primary first. Steps that may wait go one after the other. */
    TXN_COMMIT,         /* This phase turns the primary into the commit record. */
    TXN_RESOLVE,        /* This phase resolves the remaining keys. Its step for the primary, if any, is a commit. */
    TXN_FORGET,         /* This phase deletes the commit record, or votes. */
    TXN_ABORT,          /* This phase unlocks the keys without effect. */
    TXN_FENCE,          /* Recovery makes the votes final. */
    TXN_WITHDRAW,       /* The home withdraws its votes, as far as they are not final. */
    TXN_STATUS,         /* This phase asks whether the primary still exists. */
    TXN_FETCH,          /* This phase gets the elements that the slots' data ask for. */
    TXN_STAGE,          /* This phase stores a chunk of a large command. */
    TXN_PREPARE,        /* This phase stores effects in their keys' locks, one step after the other. */
    TXN_PARTITION_LOCK, /* These three phases have one slot for each partition (listing.h). */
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
    /* Takes the answer to the step for the slots from `first` on. An error that it returns ends the phase. It may run
     * while an entry is being applied, so it must start no request. It may be NULL. */
    enum kv_err (*answered)(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition);
    /* Runs when no step of the phase is under way any more. It calls txn_driver_begin(), txn_driver_defer() or
     * txn_driver_end(). If it calls none of them, it runs again after txn_driver_wake(). */
    void (*phase_ended)(struct txn_driver *d, enum kv_err err);
    void (*destroy)(struct txn_driver *d);
    /* Runs each time before the driver goes on, also while steps are under way. It may be NULL. */
    void (*woken)(struct txn_driver *d);
};

struct txn_slot {
    struct txn_item item; /* Steps send this for the key. The embedder owns its bytes. */
    bool is_vote;         /* The key is a vote key. The slots up to the next vote are the keys of its prepare. */
    bool may_be_cast;     /* The driver has sent this vote's prepare, and it may have been applied. */
    enum txn_vote vote;   /* The partition has answered this. With a yes, the driver also sets the keys' grants. */
    bool is_due;          /* The driver has yet to send the slot in this phase. */
};

struct txn_driver {
    /* The embedder sets these fields. */
    const struct txn_driver_ops *ops;
    struct worker *w;
    uint32_t keyspace;
    struct txn_step header;
    struct txn_slot *slots; /* They are in the order of locking, and the first is the primary. */
    uint32_t slot_count;
    uint64_t deadline_ns; /* The phase fails at this time, which the embedder may move. */
    uint64_t patient_ns;  /* TXN_COMMIT outlasts a failover as a request with this value does (patience.h). */
    uint64_t time_ms;     /* Unless it is 0, the commit and the resolves raise their partitions' clocks to this time. */
    bool roams;           /* The clients know other nodes, so a phase fails at once if this one is cut off. */
    bool waits_first;     /* TXN_STEP_TRY does not apply to the step that locks the primary. */
    bool may_guess;       /* TXN_READ may use a local replica unconfirmed, since TXN_VALIDATE checks the rows. */
    bool must_guess;      /* TXN_READ uses any replica unconfirmed, since TXN_VOTE will check its rows. */
    bool renews;          /* The driver keeps the primary lock from expiring. */
    bool renews_partitions;  /* It does the same for the partition locks of all slots. */
    bool has_lost_partition; /* Each renewal of those locks then releases them instead. */

    bool has_guessed;        /* Some phase has read an unconfirmed replica. */
    uint64_t heard_clock_ms; /* This is the latest clock that a partition has answered with, in any phase. */

    /* These fields describe the current phase. */
    enum txn_phase phase;
    uint32_t sent_end;       /* No slot from this one on has been sent. */
    bool is_instant;         /* All steps were confirmed and answered at once, with no entry applied in between. */
    bool is_in_doubt;        /* A step that has failed may have been applied. */
    struct kv_reply reply;   /* This is the last failure, or any reply to TXN_ENTRY. It has no value. */
    struct txn_awaited awaited; /* The failed step was waiting for this lock. */

    /* Only driver.c uses these fields. */
    char detail[160];
    enum kv_err err;
    uint32_t first, end, open;
    uint64_t retry_ns, renew_ns;
    uint64_t commit_wall_ms; /* TXN_COMMIT began at this time of the wall clock. */
    bool is_ready;
    struct kv_list lingering;
    const struct partition *lingers_for; /* This pointer is only compared, since the partition may be gone. */
    struct txn_driver *next, **link, *next_ready;
};

/* Begins a phase for the slots [first, end). The first call registers the driver. No callback runs inside it. */
void txn_driver_begin(struct txn_driver *d, enum txn_phase phase, uint32_t first, uint32_t end);
/* Begins TXN_ENTRY, and returns a TXCONFIRM that the caller completes and starts. It is never repeated. Returns NULL if
 * the phase has failed already. */
struct request *txn_driver_begin_entry(struct txn_driver *d);
void txn_driver_skip(struct txn_driver *d, uint32_t slot); /* Leaves a slot out of a phase that has just begun. */
/* Makes the driver call phase_ended() again at that time, with the same result. */
void txn_driver_defer(struct txn_driver *d, uint64_t until_ns);
/* Delays a phase of one step that has just begun. The step can then share a sync and a message with the next write that
 * any driver sends to its partition. */
void txn_driver_linger(struct txn_driver *d);
void txn_driver_end(struct txn_driver *d);  /* Unregisters the driver, and calls destroy(). */
void txn_driver_wake(struct txn_driver *d); /* Schedules woken(). The driver must not end before that has run. */
/* Begins a phase that no client waits for. If the phase fails, recovery does its work later. */
void txn_driver_begin_cleanup(struct txn_driver *d, enum txn_phase phase, uint32_t first, uint32_t end);
/* Replaces the slots by those of a list of items, which they borrow. Returns false for an empty list, or if memory is
 * short. */
bool txn_driver_take_items(struct txn_driver *d, struct kv_slice items);
void txn_driver_sort(struct txn_driver *d, uint32_t first); /* Puts the slots from `first` on in key order. */
/* Returns the outcome that the answers in the slots show. No step may be under way. */
enum txn_outcome txn_driver_outcome(const struct txn_driver *d);
bool txn_error_is_transient(enum kv_err err); /* Tests whether a step is sent again after this error. */
uint32_t txn_partition_id(const struct worker *w, struct kv_slice encoded_key); /* Returns UINT32_MAX if unknown. */

/* Sends the next steps of the drivers whose replies have come. Never call it while an entry is being applied. */
void txn_drivers_run(struct worker *w);
void txn_drivers_tick(struct worker *w, uint64_t now_ns); /* Sends the retries and renewals that are due. */
void txn_drivers_free(struct worker *w);
#endif
