#ifndef SERVER_TXN_H
#define SERVER_TXN_H
#include "server/request/handler.h"
#include "server/txn/commit/recovery.h"

/* Transactions (docs/design/transactions.md). One is submitted like any other request, as a command or as the operation
 * TXN (client/wire/txn.h); this header is only what the worker wires up. The folders call downwards:
 *
 *   schedule/  where, when and with whom a transaction runs
 *   commit/    how a batch or a large command executes and commits; recovery
 *   locks/     a replica's locks, and the requests that wait for them */
struct script_host;
bool txn_init(struct worker *w, const struct script_host *host); /* false: out of memory */
void txn_free(struct worker *w); /* answers nobody */

/* Sends the next steps of transactions whose replies have come. Never call it while an entry is being applied. */
void txn_run(struct worker *w);
bool txn_has_work(const struct worker *w);        /* for txn_run() */
bool txn_is_driving(const struct worker *w);      /* it has steps to send, if only to unlock */
void txn_tick(struct worker *w, uint64_t now_ns); /* retries, renewals and recovery */

/* routers.transaction, and op_handler.route of the steps, of TXRUN and of TXLIST. */
enum route_choice txn_route(struct request *r, const struct kv_key_rule *rule, struct partition **out);
enum route_choice txn_route_step(struct request *r, const struct kv_key_rule *rule, struct partition **out);
enum route_choice txn_route_run(struct request *r, const struct kv_key_rule *rule, struct partition **out);
enum route_choice txn_route_list(struct request *r, const struct kv_key_rule *rule, struct partition **out);
void txn_watch_start(struct request *r); /* op_handler.start of TXWATCH */
void txn_function_start(struct request *r);
void txn_script_start(struct request *r); /* of SCRIPT and SCRIPTRELAY */
bool txn_before_propose(struct group *g, struct request *r, struct kv_buf *argument); /* of TXN */
bool txn_refuse_retention(struct request *r); /* op_handler.refuse of KSCREATE and KSALTER */
#endif
