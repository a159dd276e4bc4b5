/* The commit of a batch across partitions (docs/design/transactions.md), for spin. tests/model/check.sh runs it.
 *
 * Two keys lie in two partitions, and each has a vote. Vote 0 is the primary. Raft is not modelled: a step is one
 * atomic, durable change. All steps but a prepare act on one row at a time, so a split or a merge may come anywhere.
 *
 * Attempt 0 meets every fault. A step that was sent may arrive late, again, or never, and its answer may be lost.
 * Any number of recoveries run at any time, also while the home is alive and after it has finished.
 * Attempt 1 has a healthy home, and prepares in parallel or locks in key order. It is a rival, the next batch of the
 * same home, or the client's retry of the same request. A plain write may delete key 1 whenever that is unlocked.
 *
 * The judge is a serial store, in which an attempt takes effect once its outcome can first be seen. It asserts:
 * (1) An attempt takes effect at most once and in one form, over the rows that the serial store has at that moment.
 * (2) An unlocked key has the serial store's row. So no read misses an answered batch, or sees part of a batch.
 * (3) What a home has retried or reported as not applied never takes effect. No request takes effect twice.
 * (4) From every state, recovery alone removes all locks and votes.
 * (5) A cut of the archive, and a backup of drained partitions, equal the serial store.
 * (6) If either partition is lost with the homes and given up, the other is left without locks. Its key has the serial
 *     store's row, or is listed. A guess never drops an attempt that took effect by its votes.
 *
 * The model leaves out clocks, the expiry of outcome records, and fairness among waiters.
 * Each -DFAULT_* plants a bug, which one of the assertions must find. */
#define NONE 0

/* These are the states of a vote row. The last two are also the outcome records. */
#define NO 1
#define YES 2
#define PINNED 3
#define COMMITTED 4
#define ABORTED 5

/* A commit applies the tentative effects of the prepares, or explicit ones from an execution under the locks. */
#define BY_VOTES 1
#define EXPLICIT 2

/* These are the phases of a home. It has answered its clients from ANSWERED on. */
#define PREPARING 1
#define LOCKING 2
#define WITHDRAWING 3
#define COMMITTING 4
#define ANSWERED 5
#define ABORTING 6

/* A grant is 1 for the first prepare that locks, and 2 for a late copy. An outcome record names no grant. */
#define GRANTS 2
#define NO_GRANT 3

/* Both forms of an attempt's effects have the same header, since they have the same grant. */
#define ABSENT 0
#define ROW(t, form) (2 * (t) + (form))
#define HEADER(row) (((row) + 1) / 2)

typedef Key {
    unsigned row : 3;
    unsigned serial_row : 3;
    unsigned holder : 2; /* This is 1 + the attempt that has locked the key. */
    unsigned grant : 2
}
typedef Vote {
    unsigned row : 3;
    unsigned record : 3;
    unsigned grant : 2;        /* This is the newest grant, which the row has if it exists. */
    unsigned listed_grant : 2; /* The commit record lists this grant. A slow recovery knows it for ever. */
    unsigned fenced_grant : 2; /* A recovery has heard yes with this grant. */

    /* The home keeps the other fields. */
    unsigned read : 3;
    unsigned heard : 2;
    unsigned heard_grant : 2;
    bit holds_key;
    bit is_refused /* No copy of the prepare has been applied, and none is on its way. */
}
typedef Attempt {
    unsigned phase : 3;
    unsigned form : 2; /* The commit record has this form. */
    unsigned serial_form : 2;
    bit is_ordered;
    bit has_withdrawn;
    bit has_fenced_no
}

Key keys[2];
Vote votes[4];
Attempt attempts[2];
bool is_retry, is_archived;
bool has_dedup_record, has_request_run; /* Both concern the request of attempt 0, whose record lies at key 0. */
bool knows_dedup_record;                /* The home of the retry has been sent that record. */
hidden byte answer, answer_grant, attempt, each;

#define A(t) attempts[t]
#define V(t, k) votes[2 * (t) + (k)]
#define PRIMARY(t) V(t, 0)
#define HOLDS(t, k) (keys[k].holder == (t) + 1)
#define HOLDS_UNDER(t, k, g) (HOLDS(t, k) && keys[k].grant == (g))
#define IS_YES(t, k) (V(t, k).row == YES || V(t, k).row == PINNED)
#define IS_COMMITTED(t, k) (V(t, k).row == COMMITTED || V(t, k).record == COMMITTED)
#define HAS_REQUEST(t) ((t) == 0 || is_retry)
#define WRITES(t, k) ((k) == 0 || HAS_REQUEST(t)) /* Any other batch only reads key 1. */
#define USES(t, k, form) ((form) == BY_VOTES || V(t, k).holds_key)

/* ---- the judge ---- */

inline take_effect(t, how)
{
    if
    :: A(t).serial_form == NONE ->
        A(t).serial_form = how;
        for (each : 0 .. 1) {
            assert(!USES(t, each, how) || V(t, each).read == keys[each].serial_row);
            keys[each].serial_row = (USES(t, each, how) && WRITES(t, each) -> ROW(t, how) : keys[each].serial_row)
        }
        if
        :: HAS_REQUEST(t) && USES(t, 0, how) -> assert(!has_request_run); has_request_run = true
        :: else
        fi
    :: else -> assert(A(t).serial_form == how)
    fi
}

#ifdef FAULT_read_passes_vote
#define IS_READABLE(k) (keys[k].holder == NONE || PRIMARY(keys[k].holder - 1).row == YES)
#else
#define IS_READABLE(k) (keys[k].holder == NONE)
#endif
#define IS_CURRENT(k) (keys[k].row == keys[k].serial_row)
#define KEEPS_PROMISE(t) \
    ((A(t).phase != ABORTING || A(t).serial_form == NONE) && (A(t).phase != COMMITTING || A(t).serial_form != BY_VOTES))

#ifdef FAULT_drained_despite_vote
#define IS_DRAINED(t) (PRIMARY(t).row != COMMITTED)
#else
#define IS_DRAINED(t) (A(t).is_ordered -> PRIMARY(t).row != COMMITTED : PRIMARY(t).row + V(t, 1).row == NONE)
#endif

/* A cut decides the locks of attempt 0 from its rows alone. */
#ifdef FAULT_cut_ignores_grants
#define IS_LISTED(k) HOLDS(0, k)
#else
#define IS_LISTED(k) HOLDS_UNDER(0, k, V(0, k).listed_grant)
#endif
#define ARE_ALL_YES (IS_YES(0, 0) && IS_YES(0, 1))
#define CUT_ROW(k) \
    (PRIMARY(0).row == COMMITTED && IS_LISTED(k) -> ROW(0, A(0).form) : \
     (ARE_ALL_YES && HOLDS(0, k) -> ROW(0, BY_VOTES) : keys[k].row))

/* ---- the steps in a partition ---- */

inline write_record(t, k, outcome)
{
#ifdef FAULT_record_overwritten
    V(t, k).record = outcome
#else
    V(t, k).record = (V(t, k).record == NONE -> outcome : V(t, k).record)
#endif
}

inline unlock(k)
{
    keys[k].holder = NONE;
    keys[k].grant = NONE
}

inline report_vote(t, k)
{
    answer = (IS_YES(t, k) || IS_COMMITTED(t, k) -> YES : NO);
    answer_grant = (V(t, k).row != NONE -> V(t, k).grant : NO_GRANT)
}

#ifdef FAULT_absent_key_not_validated
#define IS_AS_READ(t, k) (V(t, k).read == ABSENT || HEADER(keys[k].row) == HEADER(V(t, k).read))
#elif defined FAULT_only_writes_validated
#define IS_AS_READ(t, k) (!WRITES(t, k) || HEADER(keys[k].row) == HEADER(V(t, k).read))
#else
#define IS_AS_READ(t, k) (HEADER(keys[k].row) == HEADER(V(t, k).read))
#endif
#define FINDS_DEDUP_RECORD(t, k) ((k) == 0 && HAS_REQUEST(t) && has_dedup_record)
#ifdef FAULT_prepare_ignores_dedup_record
#define IS_VALID(t, k) IS_AS_READ(t, k)
#else
#define IS_VALID(t, k) (IS_AS_READ(t, k) && !FINDS_DEDUP_RECORD(t, k))
#endif
#define IS_FIRST_PREPARE(t, k) (V(t, k).row == NONE && V(t, k).record == NONE)

/* A prepare finds its key here or split off. It may also vote no for a reason of its own, such as a deadline. */
#define KEY_HERE 0
#define KEY_SPLIT_OFF 1
#define TOO_LATE 2

inline prepare(t, k, circumstance)
{
    if
    :: IS_FIRST_PREPARE(t, k) ->
        V(t, k).grant++;
        V(t, k).row = NO;
        if
        :: circumstance != KEY_SPLIT_OFF && keys[k].holder == NONE ->
            keys[k].holder = t + 1;
            keys[k].grant = V(t, k).grant;
            V(t, k).row = (circumstance == KEY_HERE && IS_VALID(t, k) -> YES : NO)
#ifdef FAULT_split_prepare_votes_yes
        :: circumstance == KEY_SPLIT_OFF -> V(t, k).row = YES
#endif
        :: else
        fi
    :: else
    fi
}

/* This is a prepare without effects, in key order. Its caller has waited for the key. Only the primary has a row. */
inline lock(t, k)
{
    V(t, k).grant = 1;
    V(t, k).row = (k == 0 -> NO : NONE);
    keys[k].holder = t + 1;
    keys[k].grant = 1
}

inline fence(t, k)
{
    if
#ifndef FAULT_fence_does_not_pin
    :: V(t, k).row == YES -> V(t, k).row = PINNED
#endif
#ifndef FAULT_missing_prepare_not_fenced
    :: V(t, k).row == NONE -> write_record(t, k, ABORTED)
#endif
    :: else
    fi;
    report_vote(t, k)
}

#ifdef FAULT_archived_vote_withdrawn
#define MAY_WITHDRAW true
#else
#define MAY_WITHDRAW (!is_archived)
#endif

inline withdraw(t, k)
{
    V(t, k).row = (V(t, k).row == YES && MAY_WITHDRAW -> NO : V(t, k).row);
    fence(t, k)
}

/* A repeated commit changes nothing, whatever form and grants it names. */
inline commit(t, how, first_grant, second_grant)
{
    if
    :: IS_YES(t, 0) || how == EXPLICIT && PRIMARY(t).row == NO ->
        take_effect(t, how);
        PRIMARY(t).row = COMMITTED;
#ifndef FAULT_commit_leaves_no_record
        write_record(t, 0, COMMITTED);
#endif
        A(t).form = how;
        V(t, 0).listed_grant = first_grant;
        V(t, 1).listed_grant = second_grant
    :: else
    fi
}

#ifdef FAULT_resolve_ignores_grant
#define MAY_RESOLVE(t, k, g) HOLDS(t, k)
#else
#define MAY_RESOLVE(t, k, g) HOLDS_UNDER(t, k, g)
#endif

inline resolve(t, k, how, named_grant)
{
    if
    :: MAY_RESOLVE(t, k, named_grant) ->
        take_effect(t, how);
        keys[k].row = (USES(t, k, how) && WRITES(t, k) -> ROW(t, how) : keys[k].row);
        has_dedup_record = has_dedup_record || k == 0 && USES(t, k, how) && HAS_REQUEST(t);
#ifdef FAULT_resolve_leaves_no_marker
        V(t, k).row = (k == 0 -> V(t, k).row : NONE);
#endif
        unlock(k)
    :: else
    fi
}

#ifdef FAULT_abort_removes_commit_record
#define MAY_ABORT(t, k) true
#elif defined FAULT_abort_spares_pinned_vote
#define MAY_ABORT(t, k) (V(t, k).row != COMMITTED && V(t, k).row != PINNED)
#else
#define MAY_ABORT(t, k) (V(t, k).row != COMMITTED)
#endif

inline abort_vote(t, k)
{
    if
    :: MAY_ABORT(t, k) ->
#ifndef FAULT_abort_leaves_no_record
        write_record(t, k, ABORTED);
#endif
        V(t, k).row = NONE
    :: else
    fi
}

inline forget(t, k, named_grant)
{
    V(t, k).row = (V(t, k).grant == named_grant -> NONE : V(t, k).row)
}

#define IS_LISTED_VOTE(t, k) (V(t, k).row != NONE && V(t, k).grant == V(t, k).listed_grant)

/* The home may still be repeating its prepare, or asking for the vote. */
inline forget_with_record(t, k)
{
#ifndef FAULT_recovery_forgets_without_record
    if
    :: IS_LISTED_VOTE(t, k) -> write_record(t, k, COMMITTED)
    :: else
    fi;
#endif
    forget(t, k, V(t, k).listed_grant)
}

/* ---- the home ---- */

#ifdef FAULT_repeated_prepare_without_rows
#define RETURNS_ROWS(is_first) (is_first)
#else
#define RETURNS_ROWS(is_first) true
#endif

/* A vote of no returns the rows of the keys that it has locked. */
inline hear_prepare(t, k, is_first)
{
    report_vote(t, k);
    V(t, k).heard = answer;
    V(t, k).heard_grant = (A(t).is_ordered -> 1 : answer_grant);
    V(t, k).holds_key = answer == YES || HOLDS_UNDER(t, k, V(t, k).heard_grant);
    if
    :: answer == NO && V(t, k).holds_key && RETURNS_ROWS(is_first) ->
        V(t, k).read = keys[k].row;
        knows_dedup_record = knows_dedup_record || t == 1 && FINDS_DEDUP_RECORD(t, k);
        V(t, k).holds_key = !FINDS_DEDUP_RECORD(t, k) /* The record answers the member, which leaves the batch. */
    :: else
    fi
}

#define AWAITS(t, k) (A(t).phase == PREPARING && V(t, k).heard == NONE)
#define HEARD_ALL(t, vote) (V(t, 0).heard == (vote) && V(t, 1).heard == (vote))
#define HEARD_ANY(t, vote) (V(t, 0).heard == (vote) || V(t, 1).heard == (vote))
#define HOME_FORM(t) (HEARD_ALL(t, YES) -> BY_VOTES : EXPLICIT)

/* The acknowledgement of a step is modelled by the lasting fact that the step establishes. */
#define HOME_HAS_RESOLVED(t) (!HOLDS_UNDER(t, 0, V(t, 0).heard_grant) && !HOLDS_UNDER(t, 1, V(t, 1).heard_grant))
#ifdef FAULT_forgets_before_commit
#define HOME_MAY_FORGET(t) HOME_HAS_RESOLVED(t)
#elif defined FAULT_forgets_before_resolve
#define HOME_MAY_FORGET(t) IS_COMMITTED(t, 0)
#else
#define HOME_MAY_FORGET(t) (IS_COMMITTED(t, 0) && HOME_HAS_RESOLVED(t))
#endif

#ifdef FAULT_answers_on_primary_vote
#define MAY_ANSWER(t) (V(t, 0).heard == YES)
#else
#define MAY_ANSWER(t) HEARD_ALL(t, YES)
#endif
#ifdef FAULT_explicit_commit_without_no
#define HAS_DURABLE_NO(t) true
#else
#define HAS_DURABLE_NO(t) HEARD_ANY(t, NO)
#endif
#define IS_DECIDING(t) (A(t).phase == PREPARING || A(t).phase == WITHDRAWING)

#define HOME_KEY_STEPS(t, k) \
    :: d_step { AWAITS(t, k) && IS_FIRST_PREPARE(t, k) -> prepare(t, k, KEY_HERE); hear_prepare(t, k, true) } \
    :: d_step { A(t).phase == ANSWERED && HOLDS(t, k) -> resolve(t, k, HOME_FORM(t), V(t, k).heard_grant) } \
    :: d_step { A(t).phase == ANSWERED && V(t, k).row != NONE && HOME_MAY_FORGET(t) -> \
                forget(t, k, V(t, k).heard_grant) } \
    :: d_step { A(t).phase == ABORTING && HOLDS(t, k) -> unlock(k) } \
    :: d_step { A(t).phase == ABORTING && (V(t, k).row != NONE || V(t, k).record == NONE) -> abort_vote(t, k) }

/* After a vote of no, the members without their keys leave. The others execute again and commit, or all retry. */
#define HOME_STEPS(t) \
    HOME_KEY_STEPS(t, 0) HOME_KEY_STEPS(t, 1) \
    :: d_step { IS_DECIDING(t) && MAY_ANSWER(t) -> take_effect(t, BY_VOTES); A(t).phase = ANSWERED } \
    :: d_step { IS_DECIDING(t) && HEARD_ANY(t, NO) -> A(t).phase = ABORTING } \
    :: d_step { (A(t).phase == PREPARING || A(t).phase == LOCKING) && !HEARD_ANY(t, NONE) && HAS_DURABLE_NO(t) && \
                (V(t, 0).holds_key || V(t, 1).holds_key) -> A(t).phase = COMMITTING } \
    :: d_step { (A(t).phase == COMMITTING || A(t).phase == ANSWERED) && PRIMARY(t).row != NONE && \
                PRIMARY(t).row != COMMITTED -> commit(t, HOME_FORM(t), V(t, 0).heard_grant, V(t, 1).heard_grant) } \
    :: d_step { A(t).phase == COMMITTING && IS_COMMITTED(t, 0) -> take_effect(t, EXPLICIT); A(t).phase = ANSWERED } \
    :: d_step { A(t).phase == COMMITTING && PRIMARY(t).row == NONE && !IS_COMMITTED(t, 0) -> A(t).phase = ABORTING }

/* ---- the faults of attempt 0 ---- */

#ifdef FAULT_refusal_after_timeout_trusted
#define IS_ON_ITS_WAY(k) true
#else
#define IS_ON_ITS_WAY(k) (!V(0, k).is_refused)
#endif
#define MAY_ARRIVE(k) (IS_ON_ITS_WAY(k) && IS_FIRST_PREPARE(0, k) && V(0, k).grant < GRANTS)

/* A home in doubt asks for the votes again, and no longer trusts what its prepares have answered. */
inline begin_withdrawal(k)
{
#ifndef FAULT_prepare_answer_after_withdrawal
    V(0, k).heard = NONE;
    V(0, k).heard_grant = NONE;
    V(0, k).holds_key = false;
#endif
    A(0).has_withdrawn = true
}

/* The home hears a first answer at once, or from a repeated prepare. Only the repeat can lack its rows. */
#define FAULTY_STEPS(k) \
    :: d_step { MAY_ARRIVE(k) -> prepare(0, k, KEY_HERE) } \
    :: d_step { MAY_ARRIVE(k) -> prepare(0, k, KEY_SPLIT_OFF) } \
    :: d_step { MAY_ARRIVE(k) -> prepare(0, k, TOO_LATE) } \
    :: d_step { AWAITS(0, k) && !IS_FIRST_PREPARE(0, k) -> hear_prepare(0, k, false) } \
    :: d_step { AWAITS(0, k) && V(0, k).grant == NONE -> V(0, k).is_refused = true; A(0).phase = ABORTING } \
    :: d_step { A(0).has_withdrawn -> withdraw(0, k) } \
    :: d_step { A(0).phase == WITHDRAWING && V(0, k).heard == NONE -> \
                withdraw(0, k); V(0, k).heard = answer; V(0, k).heard_grant = answer_grant }

/* ---- recovery ---- */

#define HAS_RESOLVED(t) (!HOLDS_UNDER(t, 0, V(t, 0).listed_grant) && !HOLDS_UNDER(t, 1, V(t, 1).listed_grant))
#define HAS_FENCED_ALL (V(0, 0).fenced_grant != NONE && V(0, 1).fenced_grant != NONE)
#ifdef FAULT_missing_primary_not_fenced
#define HAS_ENDED(t) (PRIMARY(t).row == NONE)
#else
#define HAS_ENDED(t) (PRIMARY(t).row == NONE && PRIMARY(t).record != NONE)
#endif
#ifdef FAULT_recovery_forgets_primary_first
#define HAS_FORGOTTEN_OTHERS true
#else
#define HAS_FORGOTTEN_OTHERS (!IS_LISTED_VOTE(0, 1))
#endif
#ifdef FAULT_recovery_aborts_on_timeout
#define MAY_ABORT_PRIMARY true
#else
#define MAY_ABORT_PRIMARY A(0).has_fenced_no
#endif

/* A recovery resolves what the commit record lists. The grants that it has fenced may be those of a late prepare. */
#ifdef FAULT_recovery_resolves_fenced_grants
#define RESOLVE_STEP(k) \
    :: d_step { HAS_FENCED_ALL && IS_COMMITTED(0, 0) && HOLDS(0, k) -> resolve(0, k, BY_VOTES, V(0, k).fenced_grant) }
#elif defined FAULT_recovery_resolves_tentative_effects
#define RESOLVE_STEP(k) :: d_step { A(0).form != NONE && HOLDS(0, k) -> resolve(0, k, BY_VOTES, V(0, k).listed_grant) }
#else
#define RESOLVE_STEP(k) :: d_step { A(0).form != NONE && HOLDS(0, k) -> resolve(0, k, A(0).form, V(0, k).listed_grant) }
#endif

/* A recovery fences the votes only once it has seen the primary. Another lock's recovery fences only the primary. */
#define RECOVERY_STEPS(k) \
    RESOLVE_STEP(k) \
    :: d_step { V(0, 0).grant != NONE || k == 0 && V(0, 1).grant != NONE -> \
                fence(0, k); \
                A(0).has_fenced_no = A(0).has_fenced_no || answer == NO; \
                V(0, k).fenced_grant = (answer == YES -> answer_grant : V(0, k).fenced_grant) } \
    :: d_step { HAS_ENDED(0) && HOLDS(0, k) -> unlock(k) }

/* This runs the recoveries of one attempt to their end, without interference. */
inline recover(t)
{
    if
    :: IS_YES(t, 0) ->
        fence(t, 0);
        fence(t, 1);
        if
        :: answer == YES -> commit(t, BY_VOTES, V(t, 0).grant, answer_grant)
        :: else -> abort_vote(t, 0)
        fi
    :: PRIMARY(t).row == NO -> abort_vote(t, 0)
    :: else
    fi;
    if
    :: PRIMARY(t).row == COMMITTED ->
        resolve(t, 0, A(t).form, V(t, 0).listed_grant);
        resolve(t, 1, A(t).form, V(t, 1).listed_grant);
        forget_with_record(t, 1);
        forget(t, 0, V(t, 0).listed_grant)
    :: else
    fi;
    if
#ifdef FAULT_lone_vote_not_recovered
    :: PRIMARY(t).row == NONE && (HOLDS(t, 0) || HOLDS(t, 1)) ->
#else
    :: PRIMARY(t).row == NONE && (HOLDS(t, 0) || HOLDS(t, 1) || V(t, 1).row != NONE) ->
#endif
        fence(t, 0);
        abort_vote(t, 1);
        for (each : 0 .. 1) {
            if
            :: HOLDS(t, each) -> unlock(each)
            :: else
            fi
        }
    :: else
    fi
}

/* ---- a lost partition ---- */

hidden byte is_listed;

#ifdef FAULT_successor_denies_votes
#define IS_GUESSED(t, k) false
#else
#define IS_GUESSED(t, k) IS_YES(t, k)
#endif

/* Only partition `k` has survived, and no decision reads the rows of the other. Recovery still decides by a surviving
 * primary that is a commit record, a no, or gone. Give-up does the rest. */
inline give_up(t, k)
{
    if
    :: !HOLDS(t, k)
    :: else ->
        if
        :: k == 0 && PRIMARY(t).row == COMMITTED -> resolve(t, 0, A(t).form, V(t, 0).listed_grant)
        :: IS_GUESSED(t, k) ->
            keys[k].row = (WRITES(t, k) -> ROW(t, BY_VOTES) : keys[k].row);
            is_listed = true
        :: else ->
            assert(A(t).serial_form != BY_VOTES || IS_CURRENT(k));
#ifndef FAULT_give_up_lists_only_commits
            is_listed = is_listed || k == 1
#endif
        fi;
        unlock(k)
    fi
}

#define LOSS_STEP(k) \
    :: d_step { is_listed = false; for (attempt : 0 .. 1) { give_up(attempt, k) } \
                assert(keys[k].holder == NONE && (IS_CURRENT(k) || is_listed)) }; \
       break

/* ---- attempt 1 ---- */

/* Its home executes over a replica of any age, or over the committed effects of attempt 0 before they are resolved. */
#ifdef FAULT_home_keeps_tentative_effects
#define EARLIER_ROW ROW(0, BY_VOTES)
#else
#define EARLIER_ROW ROW(0, A(0).serial_form)
#endif
#define BEGIN_STEP(first_row, second_row) \
    :: d_step { MAY_BEGIN && (A(0).serial_form != NONE || (first_row) + (second_row) == 0) -> A(1).phase = PREPARING; \
                V(1, 0).read = ((first_row) -> EARLIER_ROW : ABSENT); \
                V(1, 1).read = ((second_row) -> EARLIER_ROW : ABSENT) }
#define MAY_BEGIN (A(1).phase == NONE && !is_archived)

#define LOCK_STEP(k) \
    :: d_step { A(1).phase == LOCKING && V(1, k).heard == NONE && (k == 0 || V(1, 0).heard != NONE) && \
                keys[k].holder == NONE -> lock(1, k); hear_prepare(1, k, true) }

active proctype cluster()
{
    if
    :: is_archived = true
    :: is_retry = true
    :: skip
    fi;
    A(0).phase = PREPARING;
    do
    HOME_STEPS(0) FAULTY_STEPS(0) FAULTY_STEPS(1)
    :: d_step { A(0).phase == PREPARING && !HEARD_ANY(0, NO) && HEARD_ANY(0, NONE) ->
                A(0).phase = WITHDRAWING; begin_withdrawal(0); begin_withdrawal(1) }
#ifdef FAULT_home_aborts_in_doubt
    :: d_step { A(0).phase == PREPARING -> A(0).phase = ABORTING }
#endif

    RECOVERY_STEPS(0) RECOVERY_STEPS(1)
    :: d_step { HAS_FENCED_ALL && IS_YES(0, 0) -> commit(0, BY_VOTES, V(0, 0).fenced_grant, V(0, 1).fenced_grant) }
    :: d_step { MAY_ABORT_PRIMARY && PRIMARY(0).row != NONE -> abort_vote(0, 0) }
    :: d_step { HAS_ENDED(0) && V(0, 1).grant != NONE -> abort_vote(0, 1) }
    :: d_step { A(0).form != NONE && HAS_RESOLVED(0) -> forget_with_record(0, 1) }
    :: d_step { A(0).form != NONE && HAS_RESOLVED(0) && HAS_FORGOTTEN_OTHERS -> forget(0, 0, V(0, 0).listed_grant) }

    BEGIN_STEP(false, false) BEGIN_STEP(true, false) BEGIN_STEP(true, true)
    :: d_step { MAY_BEGIN -> A(1).phase = LOCKING; A(1).is_ordered = true }
    HOME_STEPS(1) LOCK_STEP(0) LOCK_STEP(1)

    :: d_step { keys[1].holder == NONE && keys[1].row != ABSENT -> keys[1].row = ABSENT; keys[1].serial_row = ABSENT }

    /* A standby applies a cut in which all votes are yes, so the attempt has taken effect then. */
    :: d_step { is_archived -> if :: ARE_ALL_YES -> take_effect(0, BY_VOTES) :: else fi;
                assert(CUT_ROW(0) == keys[0].serial_row && CUT_ROW(1) == keys[1].serial_row) }

    LOSS_STEP(0)
    LOSS_STEP(1)

    /* This is checked in every state. All homes then stop for good, and recovery finishes their work. */
    :: d_step { assert((!IS_READABLE(0) || IS_CURRENT(0)) && (!IS_READABLE(1) || IS_CURRENT(1)));
                assert(KEEPS_PROMISE(0) && KEEPS_PROMISE(1) && (!knows_dedup_record || has_request_run));
                assert(!IS_DRAINED(0) || !IS_DRAINED(1) || IS_CURRENT(0) && IS_CURRENT(1));
                for (attempt : 0 .. 1) { recover(attempt) }
                for (each : 0 .. 3) { assert(votes[each].row == NONE) }
                assert(keys[0].holder == NONE && keys[1].holder == NONE && IS_CURRENT(0) && IS_CURRENT(1));
                assert(KEEPS_PROMISE(0) && KEEPS_PROMISE(1)) };
       break
    od
}
