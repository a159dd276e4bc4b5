#ifndef SERVER_TXN_PARTICIPANT_H
#define SERVER_TXN_PARTICIPANT_H
#include "server/commands/txn/txn_vote.h"

/* One step in one partition. txn_participant.c handles its keys, and txn_vote.c its votes. */
struct participant {
    struct exec *x;
    struct txn_step step;
    struct kv_slice local, remote; /* These are the items in this partition's range, and those after them. */
};

/* ---- txn_participant.c ---- */

/* Takes the next local item. Returns false at their end, and after a refusal or a fault. */
bool participant_next(struct participant *p, struct txn_item *item);
/* Finds the lock on a key, which may be that of another transaction. */
bool participant_get_lock(struct participant *p, struct kv_slice key, struct txn_lock *out);
/* Returns a new lock of the step's transaction, with further flags. */
struct txn_lock participant_new_lock(const struct participant *p, uint32_t flags);
/* Locks the item's key and answers with its rows. With TXN_STEP_TRY it passes over a key that another transaction has
 * locked, and over a free key whose item has a grant. `rows` is scratch memory. */
void participant_lock(struct participant *p, const struct txn_item *item, struct kv_buf *rows);
/* A dedup record at a primary or a vote key keeps the outcome after the row is gone. `outcome.err` is KV_OK for a
 * commit, and KV_NOT_FOUND for an abort. */
void participant_remember(struct participant *p, struct kv_slice key, struct kv_reply outcome);
bool participant_recall(struct participant *p, struct kv_slice key, struct kv_reply *outcome);

/* ---- txn_vote.c ---- */

void vote_cast(struct participant *p);  /* Handles a TXLOCK with TXN_STEP_VOTE. */
void vote_fence(struct participant *p); /* Handles a TXABORT with TXN_STEP_FENCES. */
/* Keeps the vote from being cast later, unless its outcome is recorded already. */
void vote_remember_abort(struct participant *p, struct kv_slice key);
#endif
