#ifndef SERVER_TXN_RECOVERY_H
#define SERVER_TXN_RECOVERY_H
#include "server/core/node.h"

/* Looks for overdue locks in the partitions that this worker leads, and ends their transactions. */
void recovery_tick(struct worker *w, uint64_t now_ns);
#endif
