#ifndef SERVER_TXN_COMMIT_COORDINATOR_H
#define SERVER_TXN_COMMIT_COORDINATOR_H
#include "server/commands/events.h"
#include "server/txn/commit/batch.h"
#include "server/txn/commit/listing.h"
#include "server/txn/commit/machine.h"
#include "server/txn/commit/workspace.h"

/* The coordinator of a batch performs the actions of its machine. To the participants, a batch is one transaction. The
 * coordinator keeps nothing durable: if it dies, recovery.c finishes its work. */
struct coordinator {
    struct txn_driver driver;
    struct txn_batch batch;
    struct commit_machine machine;
    enum kv_err err;                     /* This error has caused the last ON_FAILED, ON_CONFLICT or ON_IN_DOUBT. */
    struct txn_workspace space;          /* Its plan has the keys of all members, but none in one phase. */
    struct txn_listing_attempt *listing; /* It exists from DO_LIST until DO_END_LISTING. */
    struct large *large;
    struct group *leader; /* In one phase, this is the participant. It is valid only until the entry is proposed. */
    uint64_t leader_life;
    struct kv_version version; /* In one phase, the entry must stand at this place in the log. */
    bool is_contested;         /* In one phase, entries that the execution has not seen stand before its own. */

    /* These fields describe the execution, and the results of the settled members. */
    uint32_t execution_count, value_bytes_max;
    uint64_t clock_ms;         /* The execution has used this clock, if `has_clock`. */
    uint64_t written_ms;       /* No key in the cache was written at a later time than this. */
    struct overlay effects;    /* A row that several members have written is here once. */
    struct kv_buf writes;      /* With `keeps_writes`, it has each member's changes, for feeds and notifications. */
    struct exec_events events; /* These are the members' notifications. */
    size_t reply_bytes;
    size_t reserved_bytes; /* The effects that it commits may take so much of its keyspace's budget. */
    uint64_t reserved_ns;  /* It reserved them then. Before that, it last saw then that others had reserved the room. */
    bool has_clock, keeps_writes, shows_versions;
    bool needs_clock; /* A key has expired only by the execution's clock, so the log must get that clock (R14). */
    enum txn_lane lane;
    struct kv_list turn; /* This is the batch's place in its lane (pacing.h). */

    /* These fields describe the participants' answers. */
    uint64_t latest_ms;    /* This is the latest of their clocks, or for a reader the earliest. */
    uint32_t answer_count; /* This many answers have brought rows. */
    uint32_t done_count;   /* This many slots are locked in order. After the commit, this many are resolved. */
    bool has_asked_locks;
    bool has_passed_over; /* A step of this phase has left out a key, or has found it changed. */
    uint32_t withdraw_count;
    uint64_t commit_deadline_ns;  /* The members wait until this time for the outcome of the votes. */
    struct kv_reply vote_failure; /* This failure left a vote in doubt. */

    uint32_t mixing_count;                           /* This is the batch's share of txn_state.mixing_count. */
    uint64_t phase_started_ns, phase_ns[TXN_PHASES]; /* Receipts show these times. */
    struct budget_account account; /* It is pinned while the batch commits, and once it has no open member. */
    bool is_evicted;               /* The batch has dropped its rows and its results, and must not commit. */
};

static inline struct coordinator *coordinator_of(struct txn_batch *b)
{
    return container_of(b, struct coordinator, batch);
}

static inline bool is_shared(const struct coordinator *c)
{
    return c->batch.member_count > 1;
}

static inline enum commit_event coordinator_fail(struct coordinator *c, enum kv_err err)
{
    assert(err != KV_OK);
    c->err = err;
    return ON_FAILED;
}

/* An action returns its result as an event, or ON_NONE if the result comes later or if the next action may follow. */
typedef enum commit_event commit_action_fn(struct coordinator *c);

/* ---- coordinator.c ---- */

void coordinator_run(struct coordinator *c, enum commit_event event); /* It may free the coordinator. */
bool coordinator_charge(struct coordinator *c); /* Call it when the memory has changed. Returns false if evicted. */
void coordinator_pin(struct coordinator *c, bool is_pinned);
bool coordinator_awaits_budget(struct coordinator *c);  /* Other batches have reserved its keyspace's room. */
bool coordinator_pin_for_commit(struct coordinator *c); /* Returns false if the batch is evicted instead. */
void coordinator_extend_deadline(struct coordinator *c);
void coordinator_release(struct coordinator *c);               /* Lets all members go. */
enum kv_err coordinator_attach_effects(struct coordinator *c); /* Moves the effects and events into the slots. */
commit_action_fn do_reply, do_abort;

/* ---- batch.c ---- */

bool txn_batch_is_open(const struct txn_batch *b); /* Tests whether any member is still unanswered. */
/* Members without a deadline of their own wait `step_ns` for the commit. Returns the last deadline of all. */
uint64_t txn_batch_begin_commit(struct txn_batch *b, uint64_t step_ns);
void txn_batch_end_commit(struct txn_batch *b); /* The commit has certainly failed, so members may leave again. */

/* ---- gather.c gets the rows that an execution needs. ---- */

commit_action_fn do_list, do_check, do_read, do_read_more, do_lock, do_lock_again, do_lock_more, do_fetch, do_validate;
void gather_name_attempt(struct coordinator *c);  /* Gives the driver a new header for its locks. */
void gather_count_attempt(struct coordinator *c); /* Counts the attempt for each member, and sets the locks' ttl. */
void gather_ask_records(struct coordinator *c);   /* Makes the slots ask for the members' dedup records. */
enum kv_err gather_answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition);
enum commit_event gather_ended(struct coordinator *c, enum kv_err err);
enum commit_event gather_listing_ended(struct coordinator *c);

/* ---- execute.c runs the members. ---- */

commit_action_fn do_execute;
void execute_drop_effects(struct coordinator *c);              /* The members keep their replies. */
void execute_drop_results(struct coordinator *c);              /* No member is settled afterwards. */
bool execute_context(struct coordinator *c, struct exec *out); /* Returns false if the keyspace is unknown. */

/* ---- prepare.c sends what an execution has read, together with its effects. ---- */

commit_action_fn do_prepare, do_withdraw, do_drop_guesses, do_keep_locks;
enum commit_event prepare_ended(struct coordinator *c, enum kv_err err);
struct lock_turns *prepare_turns(const struct coordinator *c); /* Returns those of its sole participant, or nullptr. */

/* ---- regroup.c answers members after a failure, or notes how they go on. ---- */

commit_action_fn do_regroup;
bool regroup_after_lock_wait(struct coordinator *c);    /* Returns whether all that are left wait for the same lock. */
enum kv_err regroup_passed_over(struct coordinator *c); /* Removes the members with such a key, or fails the batch. */
void regroup_fail(struct coordinator *c, struct txn_member *m, enum kv_err err);

/* ---- large.c supplies the steps of a large command. ---- */

extern commit_action_fn *const large_actions[COMMIT_ACTION_COUNT]; /* These replace the usual actions. */
enum kv_err large_take_rows(struct coordinator *c, uint32_t slot, struct kv_slice changes);
enum commit_event large_step_ended(struct coordinator *c, enum kv_err err);
size_t large_bytes(const struct large *l);
void large_free(struct large *l);
#endif
