#ifndef SERVER_REQUEST_IMPL_H
#define SERVER_REQUEST_IMPL_H
#include "server/request/request.h"

/* A request passes through these files in this order:
 *
 *   request_start.c     checks it, once
 *   request_dispatch.c  asks order.h whether it may go on, and planner.h how it runs; every attempt begins here
 *   request_locate.c    finds its partition
 *   request_collect.c   holds a write until the end of the event-loop iteration
 *   request_route.c     takes it to a replica, here or through peer_forward.c
 *   request_conclude.c  retries it, or lets it finish
 *
 * request.c makes and finishes requests, request_wait.c parks and expires them, and request_open.c lists them. */
bool request_open_add(struct worker *w, struct request *r); /* Returns false if memory is short. */
void request_open_remove(struct request *r);
bool request_is_of_system(const struct request *r); /* Returns whether it concerns partition 0. */
void request_dispatch(struct request *r);
enum route_choice request_locate(struct request *r, const struct kv_key_rule *rule, struct partition **out);
void request_route(struct request *r, struct partition *p);   /* `p` is nullptr if the partition is not known. */
bool request_collect(struct request *r, struct partition *p); /* Returns false if it must be routed at once. */
void request_uncollect(struct request *r);
bool peer_may_resend(const struct request *r); /* Returns whether a sending with an unknown outcome may be repeated. */
size_t request_args_bytes(const struct request *r);
void request_args_move(struct request *r, void *memory); /* `memory` has request_args_bytes(). */
/* Copies the reply, to finish the request with it later. Returns false if memory is short. */
bool request_hold_reply(struct request *r, const struct kv_reply *reply);
void request_release_reply(struct request *r);
void deadline_report(struct request *r, enum deadline_event event, uint64_t now_ns); /* The caller knows the time. */
void deadline_allow_for_slow_link(struct request *r, uint16_t passed_ms, uint64_t now_ns);
#endif
