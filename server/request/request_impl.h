#ifndef SERVER_REQUEST_IMPL_H
#define SERVER_REQUEST_IMPL_H
#include "server/request/request.h"

/* What the request*.c files share. A request passes through them in this order:
 *
 *   request_start.c     checks it, once
 *   request_dispatch.c  asks order.h, and chooses its path (path.h); it comes back here after every wait
 *   request_locate.c    finds its partition
 *   request_collect.c   holds writes until the end of the turn
 *   request_route.c     takes it to a replica, here or on another node
 *
 * request.c parks and ends requests, and request_open.c lists them. lifecycle.h has their states. */
bool request_open_add(struct worker *w, struct request *r); /* false: out of memory */
void request_open_remove(struct request *r);
bool request_is_of_system(const struct request *r); /* of partition 0 */
void request_dispatch(struct request *r);
enum route_choice request_locate(struct request *r, const struct kv_key_rule *rule, struct partition **out);
void request_route(struct request *r, struct partition *p);
void request_route_unknown(struct request *r);                /* this node does not know its partition */
bool request_collect(struct request *r, struct partition *p); /* false: it must be routed at once */
void request_uncollect(struct request *r);                    /* it is routed no more */
size_t request_args_bytes(const struct request *r);
void request_args_move(struct request *r, void *memory); /* of so many bytes */
#endif
