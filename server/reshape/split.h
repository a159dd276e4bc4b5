#ifndef SERVER_RESHAPE_SPLIT_H
#define SERVER_RESHAPE_SPLIT_H
#include "server/group/apply.h"

/* The parent's side of a split. birth.h makes the replica of the new partition. */

/* SPLIT key id, as a pure function of the descriptor (R7): the left side keeps the id, the log and the learners; the
 * right begins with the voters, by the same ids, and finds out by itself which of them are not there. KV_OK;
 * KV_CONDITION and KV_BAD_ARGUMENT with `why`. */
enum kv_err split_of(const struct descriptor *whole, struct kv_slice key, uint32_t id, struct descriptor *left,
                     struct descriptor *right, const char **why);
/* op_handler.before_propose. Below level 3, apply overlooks the collections of keys that a boundary cuts already. */
bool split_before_propose(struct group *g, struct request *r, struct kv_buf *argument);
bool split_must_wait(const struct group *g, const struct command *c); /* group_op.must_wait */
void split_apply(struct applying *a);                                 /* group_op.apply */
#endif
