#ifndef SERVER_TXN_COORDINATOR_H
#define SERVER_TXN_COORDINATOR_H
#include "server/commands/txn/txn_plan.h"
#include "server/request/request.h"

/* Runs the transaction from this node and finishes the request. Takes over the plan, which may borrow only from
 * arguments that the request owns. */
void txn_coordinate(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan);
/* Finishes a request with an error that both kinds of clients can show. */
void txn_refuse(struct request *r, enum kv_err err, const char *why);
#endif
