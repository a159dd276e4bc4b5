#ifndef SERVER_TXN_TWO_PHASE_H
#define SERVER_TXN_TWO_PHASE_H
#include "server/commands/events.h"
#include "server/txn/commit/batch.h"
#include "server/txn/commit/listing.h"
#include "server/txn/commit/workspace.h"

/* The coordinator of a two-phase batch. Its files:
 *
 *   two_phase.c          the phases
 *   two_phase_vote.c     executes before any key is locked, and sends the effects with the locks
 *   two_phase_execute.c  takes rows from the answers to steps, and executes the members over them
 *   two_phase_regroup.c  after a failure: which members are at fault, and how each goes on */
struct coordinator {
    struct txn_driver driver;
    struct txn_batch batch;
    struct txn_workspace space; /* its plan has the keys of all members, and no commands */
    struct txn_listing_attempt *listing; /* NULL: its member lists no keys, or the listings have been checked */

    /* Of the settled members. */
    struct txn_series series;
    struct kv_buf writes;      /* if shared: their changes to STORE_DATA, overwritten ones too, for feeds */
    struct exec_events events; /* their notifications */
    size_t reply_bytes;

    bool is_locking;
    bool executes_first;  /* The batch has asked for no lock yet, and executes over guessed rows. */
    bool validates;       /* its readers need a second round */
    bool has_clock;       /* an execution has used clock_ms */
    bool has_passed_over; /* a step of this phase has left out a key, or found it changed */
    uint32_t execution_count;
    uint64_t clock_ms, latest_ms; /* of the execution; of the partitions */
    uint32_t value_bytes_max;
    uint32_t answer_count; /* that brought rows */
    uint32_t done_count;   /* keys locked in order so far; after the commit, keys resolved by it */
    uint32_t mixing_count; /* its share of txn_state.mixing_count */
    uint32_t withdraw_count;      /* The batch has begun this many rounds of TXN_WITHDRAW. */
    uint64_t commit_deadline_ns;  /* The members wait until this time for the outcome of the votes. */
    struct kv_reply vote_failure; /* This failure left a vote in doubt. */
    uint64_t phase_started_ns;
    struct kv_list turn; /* pacing.h */
    enum txn_lane lane;
    uint64_t phase_ns[TXN_PHASES]; /* for receipts */
    struct budget_account account; /* pinned in VOTE, PREPARE and COMMIT, and once it has no open member */
    bool is_evicted;               /* it has dropped its rows and its results, and must not commit */
};

static inline struct coordinator *coordinator_of(struct txn_driver *d)
{
    return container_of(d, struct coordinator, driver);
}

/* TXN_WITHDRAW is included, because after that phase the batch handles the error of its prepares. */
static inline bool is_taking_locks(const struct txn_driver *d)
{
    return d->phase == TXN_LOCK || d->phase == TXN_VOTE || d->phase == TXN_WITHDRAW;
}

/* It has had several members. */
static inline bool is_shared(const struct coordinator *c)
{
    return c->batch.member_count > 1;
}

/* ---- two_phase.c ---- */

bool coordinator_charge(struct coordinator *c); /* after its memory has changed. False: it is evicted */
void coordinator_extend_deadline(struct coordinator *c);
void coordinator_extend_commit(struct coordinator *c); /* the same from PREPARE or COMMIT on */
void coordinator_name_attempt(struct coordinator *c);  /* Gives the driver a new header for its locks. */
void coordinator_count_attempt(struct coordinator *c); /* Counts the attempt for each member, and sets the ttl. */
void coordinator_ask_records(struct coordinator *c);   /* Makes the slots ask for the members' dedup records. */
enum kv_err coordinator_attach_effects(struct coordinator *c); /* Moves the effects and events into the slots. */

/* ---- two_phase_vote.c ---- */

bool vote_is_worth_trying(const struct coordinator *c);
enum kv_err vote_begin_reading(struct coordinator *c);
/* Executes the members over guesses, and attaches the prepares. Returns false if the batch has to lock first. */
bool vote_execute(struct coordinator *c);
void vote_begin(struct coordinator *c);
/* Prepares a batch that has got a no to execute again, as if it had taken its locks in TXN_LOCK. */
void vote_go_on_locked(struct coordinator *c);
/* Runs coordinator_execute() over the locked rows, and reads elements from local replicas that have the same heads. */
enum kv_err vote_execute_again(struct coordinator *c);
/* Begins a round of TXN_WITHDRAW after a phase that left a vote in doubt. Returns false if no time is left. */
bool vote_withdraw(struct coordinator *c, enum kv_err err);

/* ---- two_phase_execute.c ---- */

enum kv_err coordinator_answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition);
void coordinator_drop_results(struct coordinator *c); /* no member is settled afterwards */
/* With KV_OK, either the cache has misses, or all members that it still has are settled. It may have none. */
enum kv_err coordinator_execute(struct coordinator *c);

/* ---- two_phase_regroup.c. These answer members or note how they go on; the caller lets them go. ---- */

void regroup_after_conflict(struct coordinator *c);  /* a key was locked or has changed, or recovery took the locks */
bool regroup_after_lock_wait(struct coordinator *c); /* true: all that are left wait for the same lock */
void regroup_after_error(struct coordinator *c, enum kv_err err);
void regroup_passed_over(struct coordinator *c); /* itself removes the members with such a key */
void regroup_fail(struct coordinator *c, struct txn_member *m, enum kv_err err);
#endif
