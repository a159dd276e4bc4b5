#ifndef SERVER_DATABASES_H
#define SERVER_DATABASES_H
#include "server/request/handler.h"

/* KVDATABASE number: creates the keyspace of a numbered database unless it exists. The reply, its id, waits until this
 * node knows the keyspace, so that the next command of the connection finds it. */
enum route_choice databases_route(struct request *r, const struct kv_key_rule *rule, struct partition **out);
#endif
