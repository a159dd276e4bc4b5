#ifndef SERVER_ADMIN_TO_WORKER_H
#define SERVER_ADMIN_TO_WORKER_H
#include "server/request/request.h"

/* For node commands whose first argument is the index of a worker. True: this worker is meant. False: the request has
 * gone to that worker, or has been refused. */
bool request_is_for_this_worker(struct request *r);
void request_finish_bulk(struct request *r, const struct kv_buf *bytes);
#endif
