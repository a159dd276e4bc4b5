#ifndef SERVER_CONTROL_REMOVAL_H
#define SERVER_CONTROL_REMOVAL_H
#include "server/request/handler.h"

/* op_handler.refuse of KSNODE: decides whether a node may be drained or removed. True: the request has been refused,
 * or waits for the node's hints to be delivered. */
bool removal_refuse(struct request *r);
/* A partition that could not give a new machine the data of that dead node. NULL: there is none. */
const struct partition *removal_partition_needing(const struct worker *w, uint32_t node);
/* For KSREPLACE: the node runs, or, without FORCE, one of its partitions has no majority without it. */
bool removal_refuse_replace(struct request *r);
/* For KSJOIN: the node that the token replaces has come back since the token was made. */
bool removal_refuse_join(struct request *r);
#endif
