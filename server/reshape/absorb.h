#ifndef SERVER_GROUP_ABSORB_H
#define SERVER_GROUP_ABSORB_H
#include "server/commands/transitions.h"
#include "server/group/apply.h"
#include "server/net/peer.h"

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
bool merge_has_same_nodes(const struct descriptor *a, const struct descriptor *b); /* voters alone, of the same nodes */
/* ABSORB and VOID as pure functions of the descriptor. KV_OK; KV_CONFLICT: it has taken effect before; KV_CONDITION with `why`. */
enum kv_err absorb_of(const struct descriptor *left, const struct descriptor *right, uint32_t conf_epoch, uint64_t index,
                      struct descriptor *out, const char **why);
enum merge_outcome { MERGE_VOIDED,
                     MERGE_DONE };
enum merge_outcome void_of(const struct descriptor *d, const struct merge_name *merge, struct descriptor *out);
#endif
