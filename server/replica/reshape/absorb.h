#ifndef SERVER_GROUP_ABSORB_H
#define SERVER_GROUP_ABSORB_H
#include "server/cluster/net/peer.h"
#include "server/commands/transitions.h"
#include "server/replica/group/apply.h"

/* Merges: the partition on the left absorbs its neighbour on the right (R9). See docs/design/splits-and-merges.md.
 *
 *   FREEZE    in the right's log: nothing is written or read there any more
 *   ABSORB    in the left's log, once every replica of the right has FREEZE in a checkpoint: its rows stay where they are and
 *             are the left's, its replica beside each of the left's ends
 *   VOID      in the log of whoever ends where the right begins: no ABSORB of that merge takes effect from then on, or it has
 *   UNFREEZE  in the right's log, behind a VOID that took effect */

/* group_op.apply of these four. */
void merge_apply_freeze(struct applying *a);
void merge_apply_absorb(struct applying *a);
void merge_apply_void(struct applying *a);
void merge_apply_unfreeze(struct applying *a);
/* ABSORB: the right side's replica here is not as far as its FREEZE. */
bool merge_must_wait(const struct group *g, const struct command *c);
#endif
