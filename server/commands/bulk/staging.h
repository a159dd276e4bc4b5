#ifndef SERVER_COMMANDS_STAGING_H
#define SERVER_COMMANDS_STAGING_H
#include "server/commands/txn/txn_step.h"

/* A partition's part in a large command (docs/reference/large-commands.md).
 * (1) Staged rows are hidden by the head of their key (element_key.h), which cannot change while the key is locked.
 * (2) They exist only under a lock with TXN_STEP_STAGED. The entry that removes it shows them or deletes them.
 * (3) A staged row is written with one value only, so a late or repeated TXSTAGE changes nothing.
 * (4) The command commits only after all its locks have TXN_STEP_ENDS. Until then reads need not wait for them. */

/* Deletes all rows that the head hides. `head` is NULL if the key has no row. */
void staging_drop(struct exec *x, struct kv_slice encoded_key, const struct value *head);
/* The same for TXABORT, which has not read the head. */
void staging_abort(struct exec *x, struct kv_slice encoded_key);

/* Ends a command that is over the limits of one log entry, with KV_TOO_BIG. If it is an entry of its own, it leaves a
 * reservation: a lock on its lowest key that holds back all writes of the partition, so that none of a pipeline
 * overtakes it. x->read_version is then the grant of that lock. The first TXSTAGE turns it into a long lock.
 * A write that is over its allowance of memory ends likewise, with KV_NO_MEMORY. Its reservation only has to stop the
 * writes that are already in the log, so it is overdue at once, and recovery removes it. */
void staging_refuse_oversized(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
struct txn_id staging_reservation_id(struct kv_slice encoded_key, struct kv_version grant);
#endif
