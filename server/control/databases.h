#ifndef SERVER_DATABASES_H
#define SERVER_DATABASES_H
#include "server/request/handler.h"

/* KVDATABASE replies with the id of a keyspace, once this node knows it, so that the next command finds it.
 *
 *   number            creates dbN unless it exists
 *   number|name USE   finds the keyspace that SELECT means. Only partition 0 can say that there is none. Then, for
 *                     the numbers 1 to 15, USE decides; otherwise the reply is 0 */
#define DATABASE_USE_FIND  "FIND"  /* replies 0 */
#define DATABASE_USE_PEEK  "PEEK"  /* likewise, if the client may read dbN */
#define DATABASE_USE_READ  "READ"  /* creates dbN, if the client may read it */
#define DATABASE_USE_WRITE "WRITE" /* creates dbN, if the client may write it */
enum route_choice databases_route(struct request *r, const struct kv_key_rule *rule, struct partition **out);
#endif
