#include "server/request/backpressure.h"

#include <stdlib.h>

#include "server/request/request.h"

enum { DELAY_MS_MAX = 1000 };

struct delayed_reply {
    struct delayed_reply *next;
    struct request *request;
    uint64_t due_ns;
    struct kv_reply reply;
    uint8_t bytes[]; /* what the reply points to */
};

static void enqueue(struct backpressure *b, struct delayed_reply *d)
{
    if (b->head == NULL || d->due_ns < b->due_ns) b->due_ns = d->due_ns;
    if (b->head == NULL) b->head = d;
    else b->tail->next = d;
    b->tail = d;
    d->next = NULL;
}

/* A large command would otherwise fill the memtable with its chunks, and leave no room for other writers. */
static bool is_chunk(enum kv_op op)
{
    return kv_op_route(op) == KV_CMD_ROUTE_STEP && !kv_op_has(op, KV_CMD_UNLOCKS | KV_CMD_FETCHES);
}

static bool is_users_write(const struct request *r)
{
    if (r->is_write && is_chunk(r->body.op)) return true;
    return r->is_write && !r->internal && !kv_op_is_maintenance(r->body.op) && !kv_op_is_directory(r->body.op) &&
           r->body.keyspace != KV_KEYSPACE_SYSTEM;
}

static uint8_t *slice_move(struct kv_slice *s, uint8_t *to)
{
    if (s->size > 0) memcpy(to, s->data, s->size);
    s->data = to;
    return to + s->size;
}

bool backpressure_delay(struct request *r, const struct kv_reply *reply)
{
    if (!is_users_write(r) || reply->applied != KV_APPLIED_YES || r->state == REQUEST_PACED) return false;
    uint64_t now_ns = worker_event_now_ns(r->w);
    if (r->deadline_ns < now_ns + KV_MS(4 * NODE_TICK_MS)) return false; /* ticks are too coarse */
    struct delayed_reply *d = malloc(sizeof *d + reply->value.size + reply->detail.size);
    if (d == NULL) return false;
    uint64_t delay_ns = (r->deadline_ns - now_ns) / 2;
    d->request = r;
    d->due_ns = now_ns + (delay_ns < KV_MS(DELAY_MS_MAX) ? delay_ns : KV_MS(DELAY_MS_MAX));
    d->reply = *reply;
    uint8_t *at = slice_move(&d->reply.value, d->bytes);
    slice_move(&d->reply.detail, at);
    request_enter(r, REQUEST_PACED);
    r->w->routing->backpressure.delayed++;
    enqueue(&r->w->routing->backpressure, d);
    return true;
}

static void release_until(struct backpressure *b, uint64_t until_ns)
{
    struct delayed_reply *d = b->head;
    b->head = b->tail = NULL;
    for (struct delayed_reply *next; d != NULL; d = next) {
        next = d->next;
        if (d->due_ns > until_ns) {
            enqueue(b, d);
            continue;
        }
        request_finish(d->request, &d->reply);
        free(d);
    }
}

void backpressure_step(struct worker *w)
{
    struct backpressure *b = &w->routing->backpressure;
    b->is_on = store_is_behind(w->store) && !w->stopping;
    if (b->head == NULL) return;
    uint64_t until_ns = b->is_on ? env_now_ns(w->env) : UINT64_MAX;
    if (b->due_ns <= until_ns) release_until(b, until_ns);
}

void backpressure_release_all(struct worker *w)
{
    w->routing->backpressure.is_on = false;
    release_until(&w->routing->backpressure, UINT64_MAX);
}

void backpressure_free(struct backpressure *b)
{
    while (b->head != NULL) {
        struct delayed_reply *d = b->head;
        b->head = d->next;
        free(d);
    }
}
