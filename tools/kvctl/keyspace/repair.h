#ifndef KVCTL_REPAIR_H
#define KVCTL_REPAIR_H
#include "tools/kvctl/nodes.h"

/* Appends each node's hints and last repair, from its answer to KVSTATUS. Nothing if there is no AP keyspace. */
void repair_status_table(struct kvctl *k, const struct node *nodes, uint32_t count, struct kv_buf *out);
#endif
