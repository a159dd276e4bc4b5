#ifndef SERVER_CONTROL_REGROW_H
#define SERVER_CONTROL_REGROW_H
#include "client/wire/message.h"

/* A keyspace that was created or restored on too few nodes has a target: the usual replicas, or the replicas and
 * quorums that it had before. The coordinator alters it towards that whenever more nodes can take replicas. */
struct worker;
void regrow_tick(struct worker *w, uint64_t now_ns);
/* The replicas that its target asks for by now; 0 without one. If nobody chose the target, a cluster that is too small
 * for it has no fault. */
uint32_t regrow_due(const struct worker *w, const struct kv_keyspace *k);

/* Sets replicas and quorums as near to k->target as so many nodes allow, and clears the target if that reaches it. */
void regrow_fit(struct kv_keyspace *k, uint32_t nodes);
#endif
