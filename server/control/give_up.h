#ifndef SERVER_CONTROL_GIVE_UP_H
#define SERVER_CONTROL_GIVE_UP_H
#include "server/replica/group/group.h"

/* A CP partition that has lost its majority for good gets a *successor*: a new partition with the same keys, no rows
 * and a much later range epoch. The successor refuses commands until a restore fills it. The replicas that are left of
 * the old partition see a later owner of their keys, and end. See docs/design/recovery.md. */

/* op_handler.before_propose of KSSUCCEED: checks that the partition is lost, and plans its successor. */
bool give_up_before_propose(struct group *g, struct request *r, struct kv_buf *argument);
/* Offers the successors that have not begun to their nodes. */
void give_up_tick(struct worker *w, uint64_t now_ns);
#endif
