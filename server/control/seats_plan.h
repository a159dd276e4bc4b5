#ifndef SERVER_CONTROL_SEATS_PLAN_H
#define SERVER_CONTROL_SEATS_PLAN_H
#include "server/cluster/seats.h"

/* Decides which worker of this node holds which replica. Runs on worker 0. */

/* Where the rows of a replica that is nowhere yet are to go: the same for each piece of them. UINT32_MAX: nowhere now. */
uint32_t seats_place(struct worker *w, uint32_t group, raft_id replica, struct kv_slice descriptor);
/* Moves replicas among the workers until each has as many, a few at a time, by asking their leaders. */
void seats_tick(struct worker *w, uint64_t now_ns);
/* Both are on one worker here; else the right one has been asked to move there. */
bool seats_are_beside(struct worker *w, uint32_t left, uint32_t right);
#endif
