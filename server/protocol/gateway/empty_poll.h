#ifndef SERVER_GATEWAY_EMPTY_POLL_H
#define SERVER_GATEWAY_EMPTY_POLL_H
#include "server/request/request.h"

/* A pop across partitions that does not block, such as RPOPLPUSH or LMPOP, logs its locks even if it finds nothing. If
 * the pop before it on its connection found nothing, one atomic EXISTS of its sources comes first. */

bool pop_spans_partitions(const struct request *r); /* false also if a partition is unknown, or in an AP keyspace */
bool empty_poll_start(struct request *r);           /* for lists and sorted sets. True: it has taken the request */
#endif
