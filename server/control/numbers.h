#ifndef SERVER_CONTROL_NUMBERS_H
#define SERVER_CONTROL_NUMBERS_H
#include "server/replica/group/group.h"

/* Each node resolves a database number by its own list of keyspaces, also while it is cut off. So that no two nodes
 * ever mean different keyspaces, it is the change of a number that waits (client/wire/database.h):
 *
 * (1) Each beat tells the version of the sender's list.
 * (2) Once every node that is not removed has the current one, the leader of partition 0 frees the former numbers.
 * (3) A node that has started compares its list with partition 0 at once, and not only when a client needs a number,
 *     since it may be cut off by then (keyspaces_trust_numbers()). */
struct peer_beat;
void numbers_fill_beat(const struct worker *w, struct peer_beat *beat);
void numbers_tick(struct worker *w, uint64_t now_ns);
/* op_handler.before_propose of KSSET. While a node is away, a number that is given up would serve nobody. */
bool numbers_before_set(struct group *g, struct request *r, struct kv_buf *argument);
/* Likewise of KSDROP, for a number that the operator has given, and unless it is forced. */
bool numbers_before_drop(struct group *g, struct request *r, struct kv_buf *argument);
#endif
