#ifndef SERVER_RESHAPE_MEMBER_H
#define SERVER_RESHAPE_MEMBER_H
#include "server/replica/group/group.h"

/* Membership, at the leader. Replicas that are lost get a new id: learner, joint, leave (R4). */
void member_tick(struct group *g, const struct raft_status *s); /* a leader's */
void member_lost(struct group *g, raft_id replica);
/* KVREPLACE: rebuilds the voter on that node, if the others can do without it now. True: it gets a new id. On a node
 * that is away nothing changes: it gets one if the node comes back empty. A leader on that node only hands over. */
bool member_rebuild(struct group *g, uint32_t node);
void member_rowless(struct group *g, raft_id replica, uint64_t owed); /* it is there, and wants a snapshot */
void member_refused(struct group *g, raft_id replica);
/* Its snapshot would end a voter without which the others are not firm. */
bool member_holds_snapshot(const struct group *g, raft_id replica);
void member_move(struct group *g, struct request *r);   /* KVMOVE */
void member_lead(struct group *g, struct request *r);   /* KVLEAD */
void member_labels(struct group *g, struct request *r); /* KVLABELS */
void member_fence(struct group *g, struct request *r);  /* KVFENCE */
bool member_wants(const struct group *g);               /* something is to be done about its members, or who leads */
void member_forget(struct group *g);                    /* what was seen of the replicas of an older configuration */
#endif
