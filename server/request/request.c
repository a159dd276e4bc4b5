#include "server/request/request_impl.h"

#include <stdlib.h>

/* A request is open from request_make() until request_finish(). */

struct request *request_make(struct worker *w)
{
    if (w->routing->open.count >= w->config->queue_max) {
        w->routing->refused++;
        return nullptr;
    }
    struct request *r = kv_slab_take(&w->routing->requests);
    if (r == nullptr) return nullptr;
    *r = (struct request){.w = w};
    if (request_open_add(w, r)) return r;
    kv_slab_give(&w->routing->requests, r);
    return nullptr;
}

size_t request_args_bytes(const struct request *r)
{
    size_t bytes = r->body.arg_count * sizeof(struct kv_slice);
    for (uint32_t i = 0; i < r->body.arg_count; i++) bytes += r->body.args[i].size;
    return bytes;
}

void request_args_move(struct request *r, void *memory)
{
    struct kv_slice *args = memory;
    uint8_t *to = (uint8_t *)(args + r->body.arg_count);
    for (uint32_t i = 0; i < r->body.arg_count; i++) {
        struct kv_slice from = r->body.args[i];
        if (from.size > 0) memcpy(to, from.data, from.size);
        args[i] = kv_slice(to, from.size);
        to += from.size;
    }
    r->body.args = args;
}

bool request_own(struct request *r)
{
    if (r->memory != nullptr || r->body.arg_count == 0) return true;
    r->memory = malloc(request_args_bytes(r));
    if (r->memory == nullptr) {
        request_fail(r, KV_BUSY, "out of memory");
        return false;
    }
    request_args_move(r, r->memory);
    return true;
}

void request_suspend(struct request *r, void *holder, void (*abandon)(struct request *r, void *holder))
{
    assert(holder != nullptr);
    request_enter(r, REQUEST_SUSPENDED);
    r->held_in = ORDER_NOWHERE;
    r->holder = holder;
    r->abandon = abandon;
}

void request_resume(struct request *r, const void *holder)
{
    assert(r->state == REQUEST_SUSPENDED && r->holder == holder);
    request_enter(r, REQUEST_ROUTING);
    r->holder = nullptr;
}

void request_abandon(struct request *r, void *holder)
{
    assert(r->state == REQUEST_SUSPENDED && r->holder == holder);
    r->abandon(r, holder);
    request_enter(r, REQUEST_ROUTING);
    r->holder = nullptr;
}

void request_finish(struct request *r, struct kv_reply *reply)
{
    struct worker *w = r->w;
    order_leave(r, reply);
    if (r->is_admitted) pace_excuse(r);
    request_enter(r, REQUEST_ENDED);
    request_open_remove(r);
    reply->id = r->owner_id;
    assert(r->command == nullptr || (request_is_first_call(r) && r->command->call == r));
    for (struct request_observer *o; (o = request_client(r)->observers) != nullptr;) {
        r->command->observers = o->next;
        o->ended(o, r, reply);
    }
    r->done(r, reply);
    free(r->memory);
    kv_slab_give(&w->routing->requests, r);
}

static uint8_t *move_slice(struct kv_slice *s, uint8_t *to)
{
    if (s->size > 0) memcpy(to, s->data, s->size);
    s->data = to;
    return to + s->size;
}

bool request_hold_reply(struct request *r, const struct kv_reply *reply)
{
    struct kv_reply *copy = malloc(sizeof *copy + reply->value.size + reply->detail.size);
    if (copy == nullptr) return false;
    *copy = *reply;
    (void)move_slice(&copy->detail, move_slice(&copy->value, (uint8_t *)(copy + 1)));
    request_enter(r, REQUEST_PACED);
    r->holder = copy;
    r->queue_next = nullptr;
    return true;
}

void request_release_reply(struct request *r)
{
    assert(r->state == REQUEST_PACED);
    struct kv_reply *reply = r->holder;
    request_finish(r, reply);
    free(reply);
}

bool request_is_of_system(const struct request *r)
{
    return kv_op_is_directory(r->body.op) || r->body.keyspace == KV_KEYSPACE_SYSTEM;
}
