#ifndef SERVER_TXN_RECOVERY_H
#define SERVER_TXN_RECOVERY_H
#include "server/core/node.h"

/* Looks for overdue locks in the partitions that this worker leads, and ends their transactions. */
void recovery_tick(struct worker *w, uint64_t now_ns);
/* A node was busy for `lag_ns`, so its locks may be renewed that much later. Node 0: this one, and all locks. */
void txn_excuse(struct worker *w, uint32_t node, uint64_t lag_ns, uint64_t now_ns);
#endif
