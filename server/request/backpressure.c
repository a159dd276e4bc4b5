#include "server/request/request_impl.h"

enum { DELAY_MS_MAX = 1000 };

static void enqueue(struct backpressure *b, struct request *r)
{
    if (b->head == nullptr || r->retry_ns < b->due_ns) b->due_ns = r->retry_ns;
    *(b->head == nullptr ? &b->head : &b->tail->queue_next) = r;
    b->tail = r;
    r->queue_next = nullptr;
}

/* The chunks of a large command count too. They would otherwise fill the memtable, and leave no room for others. */
static bool is_users_write(const struct request *r)
{
    enum kv_op op = r->body.op;
    if (!r->is_write) return false;
    if (kv_op_route(op) == KV_CMD_ROUTE_STEP && !kv_op_has(op, KV_CMD_UNLOCKS | KV_CMD_FETCHES)) return true;
    return !r->internal && !kv_op_is_maintenance(op) && !request_is_of_system(r);
}

bool backpressure_delay(struct request *r, const struct kv_reply *reply)
{
    struct backpressure *b = &r->w->routing->backpressure;
    if (!b->is_on || !is_users_write(r) || reply->applied != KV_APPLIED_YES) return false;
    uint64_t now_ns = worker_event_now_ns(r->w);
    if (r->deadline_ns < now_ns + KV_MS(4 * NODE_TICK_MS)) return false; /* Ticks are too coarse for less. */
    if (!request_hold_reply(r, reply)) return false;
    uint64_t delay_ns = (r->deadline_ns - now_ns) / 2;
    r->retry_ns = now_ns + (delay_ns < KV_MS(DELAY_MS_MAX) ? delay_ns : KV_MS(DELAY_MS_MAX));
    b->delayed++;
    enqueue(b, r);
    return true;
}

static void release_until(struct backpressure *b, uint64_t until_ns)
{
    struct request *r = b->head;
    b->head = b->tail = nullptr;
    for (struct request *next; r != nullptr; r = next) {
        next = r->queue_next;
        if (r->retry_ns > until_ns) enqueue(b, r);
        else request_release_reply(r);
    }
}

void backpressure_step(struct worker *w)
{
    struct backpressure *b = &w->routing->backpressure;
    b->is_on = store_is_behind(w->store) && !w->stopping;
    if (b->head == nullptr) return;
    uint64_t until_ns = b->is_on ? env_now_ns(w->env) : UINT64_MAX;
    if (b->due_ns <= until_ns) release_until(b, until_ns);
}

void backpressure_release_all(struct worker *w)
{
    w->routing->backpressure.is_on = false;
    release_until(&w->routing->backpressure, UINT64_MAX);
}
