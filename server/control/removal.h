#ifndef SERVER_CONTROL_REMOVAL_H
#define SERVER_CONTROL_REMOVAL_H
#include "server/request/handler.h"

/* op_handler.refuse of KSNODE: decides whether a node may be drained or removed. True: the request has been refused,
 * or waits for the node's hints to be delivered. */
bool removal_refuse(struct request *r);
#endif
