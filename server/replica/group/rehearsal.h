#ifndef SERVER_GROUP_REHEARSAL_H
#define SERVER_GROUP_REHEARSAL_H
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"
#include "server/replica/group/group.h"

/* Which elements a command on a collection reads depends on what it finds. So another thread runs the command against
 * the checkpoint alone and discards the result, which leaves those pages in the page cache.
 * `first` is its first key. */
void rehearsal_start(struct group *g, struct store_warm *warm, const struct command *c, const struct kv_key *first);
void rehearsal_start_step(struct group *g, struct store_warm *warm, enum kv_op op, struct txn_step step);
void rehearsal_start_pieces(struct store *store, struct store_warm *warm,
                            const struct pieces *p); /* of a whole string */
#endif
