#include "server/request/request_impl.h"

const struct client_command client_command_none;

struct client_command *client_command_begin(struct request *r)
{
    if (r->command == nullptr) {
        r->command = (struct client_command *)((uintptr_t)r + REQUEST_COMMAND_OFFSET);
        *r->command = (struct client_command){.call = r};
    }
    assert(request_is_first_call(r));
    return r->command;
}

void client_command_begin_call(struct request *first, struct request *call)
{
    assert(first->state == REQUEST_SUSPENDED && first->body.hops == 0 && call->command == nullptr);
    if (first->command == nullptr) return;
    assert(first->command->call == first);
    call->command = first->command;
    call->command->call = call;
}

void client_command_end_call(struct request *call)
{
    struct client_command *c = call->command;
    if (c == nullptr) return;
    assert(c->call == call && !request_is_first_call(call));
    order_forget_call(call);
    c->call = client_command_first_call(c);
    call->command = nullptr;
}

void request_observe(struct request *r, struct request_observer *o,
                     void (*ended)(struct request_observer *o, struct request *r, struct kv_reply *reply))
{
    struct client_command *c = client_command_begin(r);
    *o = (struct request_observer){.next = c->observers, .ended = ended};
    c->observers = o;
}
