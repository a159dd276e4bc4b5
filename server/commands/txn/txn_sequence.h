#ifndef SERVER_COMMANDS_TXN_SEQUENCE_H
#define SERVER_COMMANDS_TXN_SEQUENCE_H
#include "server/commands/dedup.h"
#include "server/commands/txn/txn_plan.h"

/* The record under a transaction's sequence number, which answers it if it is resent. The messages of its scripts are
 * published only when it is answered, so from feature level 5 the record holds them too, before the reply:
 *
 *   '|', 4 B size of the messages (little-endian), the messages. Size 0: they were too long to keep. */

/* Returns false if the record would have to hold a reply for which it has no room. */
bool txn_sequence_fits(struct dedup_id id, const struct txn_plan *p, const struct txn_result *result);
/* As dedup_record(), of result->reply and result->value. */
void txn_sequence_record(struct exec *x, struct dedup_id id, const struct txn_plan *p, const struct txn_result *result);
/* As dedup_find(); x->reply must be the empty result->value. The messages go to p->scripts, behind a mark. */
bool txn_sequence_find(struct exec *x, struct dedup_id id, const struct txn_plan *p, struct txn_result *result);
#endif
