#ifndef SERVER_TXN_COORDINATOR_H
#define SERVER_TXN_COORDINATOR_H
#include "server/commands/txn/txn_plan.h"
#include "server/request/request.h"

/* Runs the transaction from this node and finishes the request. Takes over the plan, which may borrow only from
 * arguments that the request owns. */
void txn_coordinate(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan);
/* Its connection's previous write is still in txn_coordinate(). It has to go there too, to keep its order. */
bool txn_follows_member(const struct request *r);
/* Finishes a request with an error that both kinds of clients can show. */
void txn_refuse(struct request *r, enum kv_err err, const char *why);

/* For the queue and its members (queue.h). A coordinator is made, gets members, and is started in one pass. */
struct coordinator;
struct txn_batch;
struct txn_member;
struct txn_batch *coordinator_make(struct worker *w); /* NULL: out of memory */
struct coordinator *coordinator_of_batch(struct txn_batch *b);
struct txn_batch *coordinator_batch(struct coordinator *c);
void coordinator_add(struct coordinator *c, struct txn_member *m);
void coordinator_start(struct coordinator *c);
bool coordinator_takes_late(const struct coordinator *c, const struct txn_member *m); /* after it has started */
bool coordinator_needs_errand(const struct txn_member *m);                            /* then it has to run alone */
bool coordinator_is_committing(const struct coordinator *c);
void coordinator_member_ended(struct coordinator *c); /* at its deadline */
#endif
