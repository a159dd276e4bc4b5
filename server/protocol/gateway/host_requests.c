#include <assert.h>

#include "client/base/prefetch.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/gateway/host_impl.h"

/* Requests between gate_services.submit() and gate_ops.reply(). Replies reach the gate as they come; a gate that must
 * send them in order keeps that queue itself. */
enum { WINDOW_BYTES = 4 << 20, WINDOW_SMALL_BYTES = 256 }; /* of requests in flight, over all connections */

void host_uncount(struct conn *c)
{
    struct gate *g = &c->gate;
    assert(g->pending > 0 && c->window_bytes <= c->h->window_bytes);
    if (c->h->window_bytes > 0) { /* an average request's worth; the last reply settles the rest */
        size_t bytes = c->window_bytes / g->pending;
        c->window_bytes -= bytes;
        c->h->window_bytes -= bytes;
    }
    g->pending--;
    assert(g->pending > 0 || c->window_bytes == 0);
}

bool host_answered(struct gate *g)
{
    struct conn *c = conn_of(g);
    host_uncount(c);
    conn_set_dirty(c);
    return !c->dead;
}

void host_prefetch(const struct request *r)
{
    /* Numbers, not pointers: the owner may be none, or no connection. */
    uintptr_t c = (uintptr_t)r->owner, state = c + offsetof(struct conn, state);
    kv_prefetch((const void *)c);
    kv_prefetch((const void *)state);
    kv_prefetch((const void *)(state + GATE_SLOTS_AT + r->owner_id % GATE_SLOTS * GATE_SLOT_BYTES));
}

/* The node has started the request before it knew the size of the reply, and writes cannot be taken back. So replies
 * close no connection by limit.output: the gate pauses, and limit.output_time and limit.client_memory still apply. */
void host_reply(struct conn *c, const struct kv_reply *reply)
{
    c->gate.ops->reply(&c->gate, reply);
    if (c->out.size > UNCHARGED_BYTES_MAX) host_excuse_reply(&c->gate, host_io_unsent_bytes(c));
    if (reply->value.size > UNCHARGED_BYTES_MAX) host_budget_charge(c);
}

/* A gate without an order starts all reads that arrive, before it knows the size of any reply. A read can be repeated,
 * so its reply is not kept for a client that has left a whole limit.output unread. */
static bool is_surplus_read(const struct conn *c, const struct request *r, const struct kv_reply *reply)
{
    if (reply->value.size <= UNCHARGED_BYTES_MAX || c->gate.is_node || c->gate.ops->ordered) return false;
    return !r->is_write && kv_op_info(r->body.op)->kind == KV_OP_KIND_R &&
           host_io_unsent_bytes(c) > c->h->w->config->output_max;
}

static void refuse_surplus_read(struct conn *c, uint64_t id)
{
    host_reply(c, &(struct kv_reply){.id = id,
                                     .err = KV_BUSY,
                                     .applied = KV_APPLIED_NO,
                                     .retry_after_ms = 20,
                                     .node = c->h->w->node_id,
                                     .detail = kv_str("this connection has left limit.output of replies unread")});
}

static void request_done(struct request *r, const struct kv_reply *reply)
{
    struct conn *c = r->owner;
    if (r->command->needs_client) c->is_listening = false;
    if (!c->gate.is_node) traffic_end(&c->h->traffic, &c->gate, r, reply);
    if (!host_answered(&c->gate)) return;
    if (c->departure == DEPARTURE_DOUBTED) c->order.pause = ORDER_PAUSES_ALL;
    if (r->w->changes_wanted != 0 && r->is_write && !c->gate.is_node && r->plan != PLAN_QUORUM)
        changes_raise_barrier(r->w, &c->out_barrier, r->plan == PLAN_FAN_OUT ? CHANGES_ALL_NODES : reply->node);
    /* This link is about to end. The other node then repeats what has no answer, but it would pass a "maybe" on. */
    if (c->gate.is_node && c->h->stopping && reply->err == KV_CLOSED && reply->applied == KV_APPLIED_MAYBE) return;
    if (r->command->read_undeclared && c->gate.ops->read_undeclared != NULL)
        c->gate.ops->read_undeclared(&c->gate, reply->id);
    if (is_surplus_read(c, r, reply)) refuse_surplus_read(c, reply->id);
    else host_reply(c, reply);
}

void host_expire_closing(struct host *h)
{
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(h->w, &place)) != NULL;) {
        if (r->done != request_done || !((const struct conn *)r->owner)->gate.closing) continue;
        request_update_deadline(r, DEADLINE_GIVEN_UP);
    }
}

bool host_is_owner(const struct request *r)
{
    return r->done == request_done;
}

bool host_owner_is_gone(const struct request *r)
{
    struct conn *c = r->owner;
    if (c->dead || c->gate.closing) return true;
    return !c->is_listening && (c->has_input_ended || r->w->env->ops->is_hung_up(r->w->env, &c->socket));
}

bool host_confirm_listener(struct gate *g)
{
    struct conn *c = conn_of(g);
    struct env *env = c->h->w->env;
    c->is_listening = env->ops->acked_bytes != NULL && host_io_unsent_bytes(c) == 0 &&
                      env->ops->acked_bytes(env, &c->socket) >= c->written_bytes;
    return c->is_listening;
}

/* What a request counts against WINDOW_BYTES. Small ones are limited by their number alone. */
static size_t window_cost(const struct kv_request *request)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < request->arg_count; i++) bytes += request->args[i].size;
    return bytes < WINDOW_SMALL_BYTES ? 0 : bytes;
}

/* Flow control for pipelines. A command beyond the window stays in the socket, where it takes no memory and its
 * deadline has not begun. A connection with nothing in flight may always start one, so none starves. */
static bool is_beyond_window(const struct conn *c, size_t cost)
{
    const struct worker *w = c->h->w;
    if (c->gate.pending == 0 || !c->gate.ops->ordered) return false;
    if (cost > 0 && c->h->window_bytes > WINDOW_BYTES) return true;
    return w->routing->open.count >= w->config->queue_max / 4; /* the rest is for fan-out and other nodes */
}

/* A flush that fails for an outdated list of masters tells the client so, and the next one may run. */
static void note_connected(struct conn *c, struct request *r)
{
    bool is_flush = kv_op_has(r->body.op, KV_CMD_FLUSH);
    r->command->connected_ns = is_flush && c->flushed_ns != 0 ? c->flushed_ns : c->gate.opened_ns;
    if (is_flush) c->flushed_ns = env_now_ns(r->w->env);
}

/* Returns false if memory is short. */
static bool enter_queue(struct conn *c, struct request *r, uint64_t queue_id)
{
    if (r->body.order == KV_ORDER_NONE) return true;
    return c->gate.is_node ? order_link_append(&c->link_order, r) : order_append(&c->order, r, queue_id);
}

/* An encoded key, such as the cursor of a scan, cannot follow its keyspace's name. */
static bool has_replaced_key(const struct worker *w, const struct kv_request *body)
{
    if (kv_op_info(body->op) == nullptr || body->arg_count == 0 || body->args[0].size < sizeof(uint32_t)) return false;
    enum kv_cmd_right right = kv_op_right(body->op);
    if (right != KV_CMD_RIGHT_READ_BY_KEY && right != KV_CMD_RIGHT_WRITE_BY_KEY) return false;
    return keyspaces_current_id(w, kv_key_keyspace(body->args[0])) != kv_key_keyspace(body->args[0]);
}

static void start(struct gate *g, const struct kv_request *body, size_t cost, uint64_t queue_id)
{
    struct conn *c = conn_of(g);
    struct worker *w = c->h->w;
    struct request *r = request_make(w);
    if (r == NULL) {
        struct kv_reply reply = {.id = body->id,
                                 .err = KV_BUSY,
                                 .retry_after_ms = 50,
                                 .node = w->node_id,
                                 .detail = kv_str("the node is over limit.queue")};
        if (g->is_node && body->order != KV_ORDER_NONE) order_link_reject(&c->link_order, body);
        g->ops->reply(g, &reply);
        return;
    }
    r->body = *body;
    r->done = request_done;
    r->owner = c;
    r->owner_id = body->id;
    struct client_command *command = client_command_begin(r);
    command->needs_client = g->is_parked && !MUTANT(closed_client_pops);
    command->is_probed = g->is_resending;
    if (g->ops->outlasts_elections && !g->is_parked && body->deadline_ms == 0) r->patient_ns = worker_event_now_ns(w);
    if (body->led_only) note_connected(c, r);
    if (g->pending == 0 && !c->blocked) c->busy_ns = worker_event_now_ns(w);
    g->pending++;
    c->window_bytes += cost;
    c->h->window_bytes += cost;
    if (!g->is_node) traffic_begin(r);
    if (!enter_queue(c, r, queue_id)) request_fail(r, KV_BUSY, "out of memory");
    else if (g->is_node) request_start(r);
    else if (has_replaced_key(w, body)) request_fail(r, KV_NO_KEYSPACE, "a restore has replaced it");
    else access_start(r, &g->caller, &g->peer);
}

enum kv_err host_submit(struct gate *g, const struct kv_request *body)
{
    struct conn *c = conn_of(g);
    struct worker *w = c->h->w;
    uint64_t queue_id = 0;
    struct kv_request followed;
    uint32_t named_id = body->keyspace == KV_KEYSPACE_SYSTEM ? KV_KEYSPACE_DEFAULT : body->keyspace;
    uint32_t current_id = g->is_node ? named_id : keyspaces_current_id(w, named_id);
    if (current_id != named_id) { /* A restore has given the name to other storage, with other partitions. */
        followed = *body;
        followed.keyspace = current_id;
        followed.pinned = false;
        body = &followed;
    }
    if (!g->is_node && g->pending >= w->config->requests_max) return KV_BUSY;
    size_t cost = g->ops->ordered ? window_cost(body) : 0;
    if (is_beyond_window(c, cost)) return KV_BUSY;
    if (!g->is_node && body->order != KV_ORDER_NONE && !order_choose_queue(&c->order, w, body, &queue_id))
        return KV_BUSY;
    start(g, body, cost, queue_id);
    return KV_OK;
}
