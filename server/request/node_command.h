#ifndef SERVER_ADMIN_NODE_COMMAND_H
#define SERVER_ADMIN_NODE_COMMAND_H
#include "server/request/request.h"

/* The first argument of KVBACKUP, KVCOMPACT and KVQUARANTINE is reserved, and must be 0. False: it has been refused. */
bool request_check_reserved(struct request *r);
void request_finish_bulk(struct request *r, const struct kv_buf *bytes);
#endif
