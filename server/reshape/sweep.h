#ifndef SERVER_RESHAPE_SWEEP_H
#define SERVER_RESHAPE_SWEEP_H
#include "server/core/node.h"

/* Destroys one partition that is left of a dropped keyspace, once the one before is gone. */
void keyspaces_tick(struct worker *w);
void keyspaces_look_again(struct worker *w); /* a group was opened, perhaps of a dropped one */
#endif
