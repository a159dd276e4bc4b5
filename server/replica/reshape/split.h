#ifndef SERVER_RESHAPE_SPLIT_H
#define SERVER_RESHAPE_SPLIT_H
#include "server/replica/group/apply.h"

/* The parent's side of SPLIT and RECLAIM. birth.h makes the replica of the new partition. */

bool split_must_wait(const struct group *g, const struct command *c); /* group_op.must_wait */
void split_apply(struct applying *a);                                 /* group_op.apply */
void split_apply_reclaim(struct applying *a);                         /* likewise */
#endif
