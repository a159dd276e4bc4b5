#ifndef SERVER_TXN_VOTE_H
#define SERVER_TXN_VOTE_H
#include "client/wire/message.h"
#include "server/commands/txn/txn_step.h"

/* Prepares with effects, and the votes on them (docs/design/transactions.md).
 *
 * A prepare is a TXLOCK with TXN_STEP_VOTE. Its first item is a *vote key*, which is named as a primary of its own is.
 * Its other items are keys, each with a proposal. One log entry locks those keys and stores the vote as a lock row at
 * the vote key. The first vote of a transaction is its primary, and lists all its other votes and keys. From level 7
 * each other vote lists the primary and then the votes that follow it in a ring, in case a partition is lost.
 * Invariants:
 * (1) A vote is cast once. Only the transaction's home may withdraw a yes, and only until recovery has counted it.
 * (2) The transaction has committed once all its votes are yes and its home can no longer withdraw any.
 * (3) After a no, only a TXCOMMIT that carries effects can commit it, and the effects of its prepares do not count.
 * (4) A yes outlives all locks of its transaction, unless the transaction is aborted.
 * (5) While the home may still repeat a prepare, a deleted vote leaves a dedup record of the outcome. A deleted primary
 *     always does. */

/* An execution that runs before its keys are locked gives its rows this version. The prepare replaces it by the grant.
 * A transaction with votes also has it as the grant in its id. That id needs no real grant, because by (5) a late
 * prepare cannot lock the primary again. */
#define TXN_PENDING ((struct kv_version){UINT32_MAX, 1})

static inline bool txn_is_pending(struct kv_version version)
{
    return kv_version_cmp(version, TXN_PENDING) == 0;
}

static inline bool txn_has_votes(const struct txn_id *id)
{
    return txn_is_pending(id->grant);
}

/* A partition votes no if its clock is further than this from the clock of the execution. */
constexpr uint64_t TXN_CLOCK_SLACK_MS = 100;

/* The record of an outcome lasts at least this long from the clock of the execution. After that, a partition cannot
 * tell a transaction that has committed from one that it has never seen. */
constexpr uint64_t TXN_OUTCOME_MS = KV_DEDUP_MS - TXN_CLOCK_SLACK_MS;

/* A ballot is the data of a vote key's item. */
struct txn_ballot {
    uint64_t clock_ms;        /* The execution used this clock. */
    uint32_t value_bytes_max; /* The execution used this limit on the size of a value. */
    struct kv_slice others;   /* This is the vote's list. In that of the primary, each vote key precedes its keys. */
};

/* A proposal is the data of any other item of a prepare. */
struct txn_proposal {
    struct kv_slice subs;    /* The execution assumed that the key has no dedup records with these subs. */
    struct kv_slice header;  /* The execution read a row with this header. It is empty for a missing key. */
    struct kv_slice effects; /* These are as in a TXCOMMIT, but bear the version TXN_PENDING. */
};

/* A caller may append `others` or `effects` after the rest. The parsers return false for malformed bytes. */
void txn_ballot_put(struct kv_buf *out, const struct txn_ballot *ballot);
bool txn_ballot_parse(struct kv_slice bytes, struct txn_ballot *out);
void txn_proposal_put(struct kv_buf *out, const struct txn_proposal *proposal);
bool txn_proposal_parse(struct kv_slice bytes, struct txn_proposal *out);

/* The answer for a vote key has one of these as its only byte of data, and the vote's grant. After TXN_VOTE_NO, the
 * answer to a prepare goes on as that to a TXLOCK with TXN_STEP_TRY. */
enum txn_vote : uint8_t {
    TXN_VOTE_MISSING, /* This value is never sent. */
    TXN_VOTE_NO,
    TXN_VOTE_YES,
    TXN_VOTE_ABORTED,  /* The vote has no row, and can no longer be cast. */
    TXN_VOTE_COMMITTED /* The vote has no row, since all keys of its transaction are resolved. */
};

static inline bool txn_vote_is_yes(enum txn_vote vote)
{
    return vote == TXN_VOTE_YES || vote == TXN_VOTE_COMMITTED;
}

/* Gives all rows of STORE_DATA among the effects the version `grant`. */
void txn_effects_stamp(uint8_t *effects, size_t size, struct kv_version grant);
#endif
