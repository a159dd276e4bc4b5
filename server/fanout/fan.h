#ifndef SERVER_FANOUT_FAN_H
#define SERVER_FANOUT_FAN_H
#include "server/core/node.h"

/* A fan-out runs a command on many keys, or on a whole keyspace, as one subrequest for each partition. */
struct kv_key_rule;

/* Returns true if it has taken the request, and false if the request can run at a single partition. */
bool fan_start(struct request *r, const struct kv_key_rule *rule);
void fan_free_cursors(struct worker *w);
#endif
