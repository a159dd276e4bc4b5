#ifndef SERVER_REQUEST_IMPL_H
#define SERVER_REQUEST_IMPL_H
#include "server/request/request.h"

/* What request.c (lives of requests, waiting, deadlines), request_route.c (where they go), request_open.c (which there are), request_collect.c (writes until
 * the end of the turn) and request_here.c (what is answered without a partition) share. */
bool request_open_add(struct worker *w, struct request *r); /* false: out of memory */
void request_open_remove(struct request *r);
bool request_is_of_system(const struct request *r); /* of partition 0 */
void request_route(struct request *r, struct partition *p);
bool request_collect(struct request *r, struct partition *p); /* false: it must be routed at once */
void request_uncollect(struct request *r);                    /* it is routed no more */
size_t request_args_bytes(const struct request *r);
void request_args_move(struct request *r, void *memory); /* of so many bytes */
#endif
