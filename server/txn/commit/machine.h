#ifndef SERVER_TXN_COMMIT_MACHINE_H
#define SERVER_TXN_COMMIT_MACHINE_H
#include <stdint.h>

#include "server/txn/commit/ending.h"

/* The state machine that commits every batch. It does no I/O: coordinator.c performs its actions, and reports their
 * results as events. docs/design/transactions.md has a diagram, and tests/script/commit has transcripts. */

/* clang-format off */
#define COMMIT_MODES(X) \
    X(ONE_PHASE)   /* This node leads the only participant, so the prepare is also the commit. */ \
    X(OPTIMISTIC)  /* The batch executes over local replicas, and the participants vote on the result. */ \
    X(PESSIMISTIC) /* The batch executes over locked rows. An optimistic batch enters this mode after a conflict. */ \
    X(READ_ONLY)   /* The batch takes no locks, and validates its reads afterwards. */ \
    X(LARGE)       /* The batch is one large command, which executes in chunks over locked rows. */

#define COMMIT_STATES(X) \
    X(NEW) X(LISTING) X(READING) X(LOCKING) X(YIELDING) X(FETCHING) X(EXECUTING) X(CHECKING) X(VALIDATING) \
    X(PREPARING) X(WITHDRAWING) X(STAGING) X(SEALING) X(COMMITTING) X(RESOLVING) X(FORGETTING) X(ABORTING) X(ENDED)

#define COMMIT_EVENTS(X) \
    X(NONE)            /* The action has no result yet. The machine never gets this event. */ \
    X(OK)              /* The work of the state has succeeded. */ \
    X(FAILED)          /* The work has failed, and has certainly not committed the batch. */ \
    X(CONFLICT)        /* A participant has refused the step because of another transaction, or of recovery. */ \
    X(QUEUED)          /* A lock step has timed out, and has kept its place in the lock queue. */ \
    X(RESUMED)         /* A deferred execution may try again. */ \
    X(MISSED_KEYS)     /* The execution has used keys whose rows it did not have. */ \
    X(MISSED_ELEMENTS) /* The execution has lacked elements of keys that it has. */ \
    X(UNFIT)           /* The rows or the effects do not fit into one step for each participant. */ \
    X(UNANSWERED)      /* A vote is in doubt, and there is still time to withdraw another. */ \
    X(IN_DOUBT)        /* The coordinator cannot find out the outcome any more. */ \
    X(UNLOCKED)        /* The commit itself has resolved all keys, and has left no record. */

/* coordinator.h describes the actions. */
#define COMMIT_ACTIONS(X) \
    X(NOTHING) X(LIST) X(CHECK) X(END_LISTING) X(READ) X(READ_MORE) X(LOCK) X(LOCK_AGAIN) X(LOCK_MORE) X(FETCH) \
    X(VALIDATE) X(EXECUTE) X(DROP_GUESSES) X(PREPARE) X(WITHDRAW) X(KEEP_LOCKS) X(ATTACH) X(STAGE) X(COMMIT) \
    X(YIELD) X(ADMIT) X(SEAL) X(REMEMBER) X(REPLY) X(REGROUP) X(ABANDON) X(RESOLVE) X(FORGET) X(ABORT)

#define X(name) COMMIT_##name,
enum commit_mode : uint8_t { COMMIT_MODES(X) COMMIT_MODE_COUNT };
enum commit_state : uint8_t { COMMIT_STATES(X) COMMIT_STATE_COUNT };
#undef X
#define X(name) ON_##name,
enum commit_event : uint8_t { COMMIT_EVENTS(X) COMMIT_EVENT_COUNT };
#undef X
#define X(name) DO_##name,
enum commit_action : uint8_t { COMMIT_ACTIONS(X) COMMIT_ACTION_COUNT };
#undef X
/* clang-format on */

struct commit_machine {
    enum commit_state state;
    enum commit_mode mode;
    bool lists_keys; /* The batch locks whole partitions first, and checks them after its execution (listing.h). */
};

struct commit_actions {
    enum txn_ending ending; /* The batch is to be counted in this way, unless it is TXN_ENDING_NONE. */
    /* The coordinator performs these in order, until one returns an event. DO_NOTHING ends the list. */
    enum commit_action list[4];
};

bool commit_allows(const struct commit_machine *machine, enum commit_event event);
/* Moves to the next state. The machine must allow the event. */
struct commit_actions commit_step(struct commit_machine *machine, enum commit_event event);
#endif
