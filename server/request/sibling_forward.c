#include "server/net/siblings_frame.h"
#include "server/request/request.h"

/* Requests handed to another worker of this node. */

enum kv_err siblings_forward(struct worker *w, uint32_t way, struct request *r)
{
    struct way *y = &w->siblings->ways[UINT32_MAX - way];
    uint64_t now = env_now_ns(w->env);
    struct kv_request body = r->body;
    if (!way_has_room(y) || !kv_map_put(&y->forwards, y->forward_next + 1, r)) return KV_BUSY;
    body.id = ++y->forward_next;
    body.hops = r->body.hops + 1;
    body.is_poll = body.is_poll && !r->maybe;
    body.deadline_ms = (uint32_t)(r->deadline_ns > now ? (r->deadline_ns - now) / 1000000u + 1 : 1);
    uint8_t flags = (body.roams ? FLAG_ROAMS : 0) | (body.follows_failure ? FLAG_FOLLOWS_FAILURE : 0);
    kv_request_encode(&body, way_frame_begin(y, FRAME_REQUEST, flags, 0));
    way_frame_end(y);
    r->doubted = r->maybe;
    r->maybe = r->maybe || r->is_write;
    r->state = REQUEST_FORWARDED;
    r->context = body.id;
    r->forward_node = way;
    return KV_OK;
}

void siblings_forget(struct worker *w, struct request *r)
{
    kv_map_remove(&w->siblings->ways[UINT32_MAX - r->forward_node].forwards, r->context);
}
