#include "server/txn/commit/machine.h"

#include <assert.h>

/* tests/unit/server/txn/test_commit_machine.c checks on every path through this table that:
 * (1) A batch replies only after its commit point, and never aborts afterwards.
 * (2) A batch whose outcome is in doubt releases no lock.
 * (3) A batch lets its members go exactly once, and is then counted by its ending. */
struct transition {
    uint32_t from; /* This is a set of states. */
    enum commit_event event;
    uint32_t when; /* The row applies to these modes, and with LISTS to a batch that lists keys. */
    enum commit_state to;
    struct commit_actions actions;
};

#define IS(name) (1u << COMMIT_##name)
#define ROW(from, event, when, to, ending, ...)                                                                        \
    {                                                                                                                  \
        from, ON_##event, when, COMMIT_##to,                                                                           \
        {                                                                                                              \
            TXN_ENDING_##ending,                                                                                       \
            {                                                                                                          \
                __VA_ARGS__                                                                                            \
            }                                                                                                          \
        }                                                                                                              \
    }

constexpr uint32_t LISTS = IS(MODE_COUNT);
constexpr uint32_t ANY = LISTS - 1;
constexpr uint32_t LOCKS = IS(PESSIMISTIC) | IS(LARGE);
constexpr uint32_t UNDECIDED = (IS(RESOLVING) - 1) & ~IS(NEW);

/* The first row that matches applies. */
/* clang-format off */
static const struct transition transitions[] = {
    /*  from             event            when             to           ending      actions */
    ROW(IS(NEW),         OK,              LISTS,           LISTING,     NONE,       DO_LIST),
    ROW(IS(NEW),         OK,              IS(ONE_PHASE),   EXECUTING,   NONE,       DO_EXECUTE),
    ROW(IS(NEW) | IS(LISTING), OK,        LOCKS,           LOCKING,     NONE,       DO_LOCK),
    ROW(IS(NEW) | IS(LISTING), OK,        ANY,             READING,     NONE,       DO_READ),

    /* A large command alternates between executing a chunk, staging its rows and fetching those of the next. */
    ROW(IS(LOCKING),     CONFLICT,        IS(LARGE),       YIELDING,    NONE,       DO_YIELD),
    ROW(IS(YIELDING),    OK,              IS(LARGE),       LOCKING,     NONE,       DO_LOCK),
    ROW(IS(LOCKING),     OK,              IS(LARGE),       STAGING,     NONE,       DO_ADMIT),
    ROW(IS(STAGING),     OK,              IS(LARGE),       FETCHING,    NONE,       DO_FETCH),
    ROW(IS(EXECUTING),   UNFIT,           IS(LARGE),       STAGING,     NONE,       DO_STAGE),
    ROW(IS(EXECUTING),   OK,              IS(LARGE),       SEALING,     NONE,       DO_SEAL),
    ROW(IS(SEALING),     OK,              IS(LARGE),       COMMITTING,  NONE,       DO_ATTACH, DO_COMMIT),

    /* An execution is repeated until it has all rows. An optimistic batch that lacks any locks its keys instead. */
    ROW(IS(READING) | IS(LOCKING) | IS(FETCHING), OK, ANY, EXECUTING,   NONE,       DO_EXECUTE),
    ROW(IS(LOCKING),     QUEUED,          LOCKS,           LOCKING,     NONE,       DO_LOCK_AGAIN),
    ROW(IS(EXECUTING),   RESUMED,         ANY,             EXECUTING,   NONE,       DO_EXECUTE),
    ROW(IS(EXECUTING),   MISSED_KEYS,     IS(OPTIMISTIC),  LOCKING,     NONE,       DO_DROP_GUESSES, DO_LOCK),
    ROW(IS(EXECUTING),   MISSED_KEYS,     IS(PESSIMISTIC), LOCKING,     NONE,       DO_LOCK_MORE),
    ROW(IS(EXECUTING),   MISSED_KEYS,     IS(READ_ONLY),   READING,     NONE,       DO_READ_MORE),
    ROW(IS(EXECUTING),   MISSED_ELEMENTS, IS(PESSIMISTIC) | IS(READ_ONLY), FETCHING, NONE, DO_FETCH),
    ROW(IS(EXECUTING),   OK,              LISTS,           CHECKING,    NONE,       DO_CHECK),
    ROW(IS(EXECUTING),   OK,              IS(PESSIMISTIC), COMMITTING,  NONE,       DO_ATTACH, DO_COMMIT),
    ROW(IS(EXECUTING),   OK,              IS(READ_ONLY),   VALIDATING,  NONE,       DO_VALIDATE),
    ROW(IS(EXECUTING),   OK,              ANY,             PREPARING,   NONE,       DO_PREPARE),
    ROW(IS(CHECKING),    OK,              IS(PESSIMISTIC), COMMITTING,  NONE, DO_END_LISTING, DO_ATTACH, DO_COMMIT),
    ROW(IS(CHECKING),    OK,              IS(READ_ONLY),   VALIDATING,  NONE,       DO_END_LISTING, DO_VALIDATE),
    ROW(IS(VALIDATING),  OK,              IS(READ_ONLY),   ENDED,       READS,      DO_REPLY),

    /* A sole participant commits in its prepare, and holds no lock afterwards. */
    ROW(IS(PREPARING),   OK,              IS(ONE_PHASE),   ENDED,       ONE_PHASE,  DO_REPLY),
    ROW(IS(PREPARING),   IN_DOUBT,        IS(ONE_PHASE),   ENDED,       FAILED,     DO_ABANDON),
    ROW(UNDECIDED,       FAILED,          IS(ONE_PHASE),   ENDED,       FAILED,     DO_REGROUP),

    /* Several participants have committed once all their votes are yes. */
    ROW(IS(READING) | IS(PREPARING), UNFIT, IS(OPTIMISTIC), LOCKING,    NONE,       DO_DROP_GUESSES, DO_LOCK),
    ROW(IS(PREPARING),   CONFLICT,        IS(OPTIMISTIC),  EXECUTING,   NONE,       DO_KEEP_LOCKS, DO_EXECUTE),
    ROW(IS(PREPARING) | IS(WITHDRAWING), OK, ANY,          RESOLVING,   VOTES,      DO_REMEMBER, DO_REPLY, DO_RESOLVE),
    ROW(IS(PREPARING) | IS(WITHDRAWING), UNANSWERED, IS(OPTIMISTIC), WITHDRAWING, NONE, DO_WITHDRAW),
    ROW(IS(PREPARING) | IS(WITHDRAWING), IN_DOUBT, ANY,    ENDED,       RECOVERY,   DO_ABANDON),
    ROW(IS(WITHDRAWING), FAILED,          ANY,             ABORTING,    WITHDRAWAL, DO_REGROUP, DO_ABORT),

    /* A batch that has executed over locked rows commits by one record at its primary. */
    ROW(IS(COMMITTING),  UNFIT,           IS(PESSIMISTIC), STAGING,     NONE,       DO_STAGE),
    ROW(IS(STAGING),     OK,              IS(PESSIMISTIC), COMMITTING,  NONE,       DO_COMMIT),
    ROW(IS(COMMITTING),  OK,              LOCKS,           RESOLVING,   LOCKS,      DO_REMEMBER, DO_REPLY, DO_RESOLVE),
    ROW(IS(COMMITTING),  CONFLICT,        LOCKS,           ABORTING,    RECOVERY,   DO_REGROUP, DO_ABORT),
    ROW(IS(COMMITTING),  IN_DOUBT,        LOCKS,           ENDED,       RECOVERY,   DO_ABANDON),
    ROW(UNDECIDED | IS(NEW), FAILED,      ANY,             ABORTING,    FAILED,     DO_REGROUP, DO_ABORT),

    /* No client waits for the remaining steps. If one of them fails, recovery finishes the work. */
    ROW(IS(RESOLVING),   OK,              ANY,             FORGETTING,  NONE,       DO_FORGET),
    ROW(IS(RESOLVING),   UNLOCKED,        LOCKS,           ENDED,       NONE,       DO_NOTHING),
    ROW(IS(FORGETTING) | IS(ABORTING), OK, ANY,            ENDED,       NONE,       DO_NOTHING),
    ROW(IS(RESOLVING) | IS(FORGETTING) | IS(ABORTING), FAILED, ANY, ENDED, NONE,    DO_NOTHING),
};
/* clang-format on */

static const struct transition *transition_for(const struct commit_machine *machine, enum commit_event event)
{
    uint32_t facts = 1u << machine->mode | (machine->lists_keys ? LISTS : 0);
    for (const struct transition *t = transitions; t < transitions + sizeof transitions / sizeof *t; t++)
        if (t->event == event && (t->from >> machine->state & 1) != 0 && (t->when & facts) != 0) return t;
    return nullptr;
}

bool commit_allows(const struct commit_machine *machine, enum commit_event event)
{
    return transition_for(machine, event) != nullptr;
}

struct commit_actions commit_step(struct commit_machine *machine, enum commit_event event)
{
    assert(!machine->lists_keys || machine->mode == COMMIT_PESSIMISTIC || machine->mode == COMMIT_READ_ONLY);
    const struct transition *t = transition_for(machine, event);
    assert(t != nullptr);
    enum commit_action first = t->actions.list[0];
    if (first == DO_DROP_GUESSES || first == DO_KEEP_LOCKS) machine->mode = COMMIT_PESSIMISTIC;
    machine->state = t->to;
    return t->actions;
}
