#ifndef SERVER_TXN_OUTCOME_H
#define SERVER_TXN_OUTCOME_H
#include "server/commands/txn/txn_vote.h"

/* Decides the outcome of an open transaction from what its participants hold. The coordinator, recovery, the replay of
 * an archive and kvlog differ only in how they gather that evidence. */

/* This is what one participant holds at its vote key. A transaction without votes has only a primary. */
enum txn_holding : uint8_t {
    TXN_HOLDS_UNKNOWN, /* The participant has not answered, or its rows are lost. This never means that it has none. */
    TXN_HOLDS_NOTHING, /* The participant has no vote, and can no longer cast one. */
    TXN_HOLDS_LOCK,    /* The participant has a lock that promises nothing: a no, or a lock without a vote. */
    TXN_HOLDS_YES,
    TXN_HOLDS_COMMIT, /* The participant has the commit record, or remembers the commit. */
    TXN_HOLDINGS
};

enum txn_holding txn_holding_of_lock(const struct txn_lock *row);
enum txn_holding txn_holding_of_vote(enum txn_vote answer); /* A missing answer is unknown. */

struct txn_evidence {
    enum txn_holding primary;
    uint32_t others[TXN_HOLDINGS]; /* These count the other participants by what they hold. */
};

enum txn_outcome : uint8_t {
    TXN_OUTCOME_COMMITTED,
    /* The transaction has not committed, and its votes cannot commit it. A live coordinator may still send a commit
     * with new effects, so recovery logs an abort at the primary before it unlocks anything. */
    TXN_OUTCOME_ABORTED,
    /* Some participants are unknown, and all the others have voted yes. */
    TXN_OUTCOME_IN_DOUBT,
    /* The votes have not committed the transaction, but the primary is unknown and may hold a commit record. */
    TXN_OUTCOME_UNKNOWN
};

enum txn_outcome txn_outcome_of(const struct txn_evidence *evidence);

/* ---- cuts ---- */

/* An archive or a salvage sees the lock rows of all partitions at one cut. */
struct txn_cut {
    bool (*find)(struct txn_cut *cut, struct kv_slice key, struct txn_lock *out); /* Returns false without a row. */
    bool (*lacks)(struct txn_cut *cut, struct kv_slice key); /* Tests for a lost partition. NULL means none is lost. */
};

/* Returns the outcome of the transaction whose primary is this row. Any other row is reported as aborted. */
enum txn_outcome txn_cut_outcome(struct txn_cut *cut, const struct txn_lock *primary);
/* Returns the items that a primary lists if its transaction has committed in the cut, and otherwise nothing. */
struct kv_slice txn_cut_committed(struct txn_cut *cut, const struct txn_lock *primary);
/* Finds the effects that are stored in the lock of one of those items. Apply them before the item's own effects.
 * Returns false if the key has been resolved. */
bool txn_cut_effects(struct txn_cut *cut, const struct txn_lock *primary, const struct txn_item *item,
                     struct kv_slice *out);
#endif
