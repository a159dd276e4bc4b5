#ifndef SERVER_GATE_RESP_DATABASE_H
#define SERVER_GATE_RESP_DATABASE_H
#include "server/gateway/resp/gate_resp.h"

/* The numbers of SELECT. 0 is `default`. 1 to 15 are the keyspaces db1 to db15, which are made on first use. A number
 * without such a keyspace still selects the keyspace that has it as its id, unless that is one of those fifteen. */

uint32_t resp_database_find(const struct gate *g, uint32_t number); /* a keyspace id; 0: none */
uint32_t resp_database_of(const struct gate *g, uint32_t keyspace); /* the number that clients are shown */

bool resp_database_can_create(const struct gate *g, int64_t number);
/* Creates and selects it. Until the reply (resp_conn.awaits_database), the connection takes no command. */
enum resp_ran resp_database_create(struct gate *g, struct kv_slice number, struct kv_buf *out);
/* False: the reply is an error for the caller to pass on. */
bool resp_database_reply(struct gate *g, const struct kv_reply *reply);
#endif
