#ifndef SERVER_TXN_RETENTION_H
#define SERVER_TXN_RETENTION_H
#include "client/wire/txn.h"
#include "server/core/node.h"

/* How long a keyspace keeps the idempotency keys that callers choose, as far as this node knows. 0: the default. */
uint64_t txn_retention_ms(const struct worker *w, uint32_t keyspace);
#endif
