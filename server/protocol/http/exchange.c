#include "server/protocol/http/exchange.h"

#include <stdlib.h>

#include "server/protocol/gateway/host.h"

enum { SILENT_SECONDS = 1 };

static void timer_fired(struct env_timer *t)
{
    struct http_exchange *x = container_of(t, struct http_exchange, timer);
    worker_clock_forget(x->connection->w);
    x->on_timer(x);
}

struct http_exchange *http_exchange_open(struct http_connection *c)
{
    struct http_exchange *x = calloc(1, sizeof *x);
    if (x == NULL) return NULL;
    x->connection = c;
    x->id = ++c->next_id;
    x->timer.fire = timer_fired;
    /* `roams`: a node that is cut off answers 503 at once, so that a load balancer can try another. */
    x->options = (struct kv_request){.keyspace = KV_KEYSPACE_DEFAULT, .wants_receipt = true, .roams = true};
    x->next = c->exchanges;
    c->exchanges = x;
    c->exchange_count++;
    return x;
}

void http_exchange_end(struct http_exchange *x)
{
    struct http_connection *c = x->connection;
    struct http_exchange **link = &c->exchanges;
    while (*link != x) link = &(*link)->next;
    *link = x->next;
    c->exchange_count--;
    if (x->on_end != NULL) x->on_end(x);
    if (x->idempotency_hash != 0) kv_map_remove(&c->server->idempotency_keys, x->idempotency_hash);
    c->w->env->ops->timer_stop(c->w->env, &x->timer);
    json_decref(x->json);
    json_decref(x->message_id);
    kv_buf_free(&x->text);
    kv_buf_free(&x->body);
    kv_buf_free(&x->headers);
    free(x->state);
    free(x);
}

void http_exchange_after(struct http_exchange *x, uint64_t delay_ns, http_handler *then)
{
    struct env *env = x->connection->w->env;
    x->on_timer = then;
    env->ops->timer_start(env, &x->timer, delay_ns);
}

void http_submit(struct http_exchange *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count,
                 http_reply_handler *on_reply)
{
    struct gate *g = x->connection->gate;
    struct kv_request request = x->options;
    assert(x->on_reply == NULL);
    request.id = x->id;
    request.op = op;
    request.args = args;
    request.arg_count = arg_count;
    x->on_reply = on_reply;
    host_touch(g);
    g->caller.is_counted = x->is_counted;
    x->is_counted = true;
    enum kv_err err = g->services->submit(g, &request);
    g->caller.is_counted = g->caller.is_judged = false;
    if (err == KV_OK) return;
    struct kv_reply busy = {
        .id = x->id, .err = KV_BUSY, .retry_after_ms = 20, .detail = kv_str("too many open requests")};
    http_deliver(x->connection, &busy);
}

bool http_admit_read(struct http_exchange *x, uint32_t keyspace, const char *action)
{
    struct gate *g = x->connection->gate;
    struct kv_slice word = kv_str(action);
    struct access_demand demand = {keyspace, RIGHT_READ, .counts = true, .words = &word, .word_count = 1};
    struct kv_reply refusal;
    struct worker *w = x->connection->w;
    struct kv_request q = {.op = keyspace == ACCESS_CLUSTER ? KV_OP_KVSTATUS : KV_OP_KVWATCH, .keyspace = keyspace};
    bool is_permitted = keyspace == ACCESS_CLUSTER
                            ? access_permits(w, &g->caller, &g->peer, &q, &refusal)
                            : access_permits_prefix(w, &g->caller, &g->peer, &q, http_field(x, HTTP_PREFIX), &refusal);
    if (is_permitted && g->services->authorize(g, &demand, 1, &refusal)) return true;
    (void)http_failed(x, &refusal);
    return false;
}

void http_deliver(struct http_connection *c, const struct kv_reply *reply)
{
    struct http_exchange *x = c->exchanges;
    while (x != NULL && x->id != reply->id) x = x->next;
    if (x == NULL) return; /* a watch that was cancelled */
    http_reply_handler *on_reply = x->on_reply;
    x->on_reply = NULL;
    if (c->websocket == NULL || websocket_takes(x, reply)) on_reply(x, reply);
}

static bool claim_fits(const struct http_connection *c, size_t bytes)
{
    return c->server->buffered_bytes - c->buffered_bytes + bytes <= HTTP_BUFFERED_BYTES_MAX;
}

/* A declared length is claimed before it arrives, so connections that send nothing could keep all others out. */
static bool claim_make_room(struct http_connection *c, size_t bytes)
{
    kv_list_each(at, &c->server->claimants)
    {
        struct http_connection *other = container_of(at, struct http_connection, in_claimants);
        if (claim_fits(c, bytes) || c->w->listened_ns < other->claimed_ns + KV_SECONDS(SILENT_SECONDS)) break;
        if (other != c) http_connection_evict(other);
    }
    return claim_fits(c, bytes);
}

bool http_buffer_claim(struct http_connection *c, size_t bytes)
{
    enum { ALWAYS_BYTES = 16 << 10 }; /* small requests go on while large ones fill the budget */
    if (bytes > ALWAYS_BYTES && bytes > c->buffered_bytes && !claim_make_room(c, bytes)) return false;
    c->server->buffered_bytes = c->server->buffered_bytes - c->buffered_bytes + bytes;
    c->buffered_bytes = bytes;
    kv_list_remove(&c->in_claimants);
    if (bytes <= ALWAYS_BYTES) return true;
    c->claimed_ns = c->w->listened_ns;
    kv_list_append(&c->server->claimants, &c->in_claimants);
    return true;
}
