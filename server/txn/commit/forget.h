#ifndef SERVER_TXN_FORGET_H
#define SERVER_TXN_FORGET_H
#include "server/txn/commit/driver.h"

/* Deletes the votes of a transaction whose commit record and resolves are durable. Nobody waits for that, so the votes
 * of all transactions that end within a moment share one log entry in each partition. If it fails, recovery does it. */
void txn_forget_votes(const struct txn_driver *finished);
#endif
