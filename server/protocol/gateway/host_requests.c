#include <assert.h>

#include "client/base/prefetch.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/gateway/host_impl.h"

/* Requests between gate_services.submit() and gate_ops.reply(). Replies reach the gate as they come; a gate that must
 * send them in order keeps that queue itself. */
enum {
    WINDOW_BYTES = 4 << 20, /* of requests in flight, over all ordered connections */
    SMALL_BYTES = 256       /* Smaller requests are limited by their number alone. */
};

bool host_answered(struct gate *g)
{
    struct conn *c = conn_of(g);
    assert(g->pending > 0);
    g->pending--;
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

/* An ordered gate starts only the reads whose replies it expects to fit its share of limit.client_memory. Others cannot
 * wait for that, since their reads are independent. But they can repeat a read, so its reply is dropped if it does not
 * fit. A client then gets KV_BUSY, and another node routes the read again. */
static void reply_within_share(struct conn *c, const struct request *r, const struct kv_reply *reply)
{
    bool may_drop = reply->value.size > UNCHARGED_BYTES_MAX && !c->gate.ops->ordered && !r->is_write &&
                    kv_op_info(r->body.op)->kind == KV_OP_KIND_R;
    if (!may_drop || host_io_unsent_bytes(c) <= host_budget_reply_bytes(c)) {
        host_reply(c, reply);
        return;
    }
    host_reply(c, &(struct kv_reply){.id = reply->id,
                                     .err = c->gate.is_node ? KV_NOT_LEADER : KV_BUSY,
                                     .applied = KV_APPLIED_NO,
                                     .retry_after_ms = c->gate.is_node ? 0 : 20,
                                     .node = c->h->w->node_id,
                                     .detail = kv_str("this connection has left too many replies unread")});
}

static void request_done(struct request *r, const struct kv_reply *reply)
{
    struct conn *c = r->owner;
    assert(r->command->held_bytes <= c->h->request_bytes);
    c->h->request_bytes -= r->command->held_bytes;
    if (c->gate.ops->ordered) c->h->window_bytes -= r->command->held_bytes;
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
    reply_within_share(c, r, reply);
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

static size_t cost_of(const struct kv_request *request)
{
    size_t bytes = request->arg_count * sizeof *request->args;
    for (uint32_t i = 0; i < request->arg_count; i++) bytes += request->args[i].size;
    return bytes < SMALL_BYTES ? 0 : bytes;
}

/* Requests leave most of limit.client_memory to input, replies and commits. Another node's request is refused only if
 * it comes from a client, and only later than those of this node, since it cannot wait in its socket. Nor can the
 * attempt of a blocking command, whose connection is already charged for its arguments. */
static bool lacks_memory(const struct conn *c, const struct kv_request *body, size_t cost)
{
    if (c->gate.is_parked) return false;
    uint64_t limit_bytes = c->h->w->budget.limit_bytes;
    if (cost == 0 || c->h->request_bytes <= (c->gate.is_node ? limit_bytes / 3 * 2 : limit_bytes / 3)) return false;
    return !c->gate.is_node || body->order != KV_ORDER_NONE || kv_op_route(body->op) == KV_CMD_ROUTE_KEYS;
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
    bool is_short = lacks_memory(c, body, cost);
    struct request *r = is_short ? nullptr : request_make(w);
    if (r == NULL) {
        struct kv_reply reply = {.id = body->id,
                                 .err = KV_BUSY,
                                 .retry_after_ms = 50,
                                 .node = w->node_id,
                                 .detail = kv_str(is_short ? REQUEST_EVICTED_WHY : "the node is over limit.queue")};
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
    command->held_bytes = (uint32_t)cost;
    c->h->request_bytes += cost;
    if (g->ops->ordered) c->h->window_bytes += cost;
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
    size_t cost = cost_of(body);
    if (is_beyond_window(c, cost) || (g->ops->ordered && lacks_memory(c, body, cost))) return KV_BUSY;
    if (!g->is_node && body->order != KV_ORDER_NONE && !order_choose_queue(&c->order, w, body, &queue_id))
        return KV_BUSY;
    start(g, body, cost, queue_id);
    return KV_OK;
}

/* A request may grow when the node rewrites it: a logged read repeats its key, and a batch of pops its arguments. */
bool host_requests_are_counted(const struct host *h)
{
    uint64_t place = 0, bytes = 0;
    for (const struct request *r; (r = request_open_next(h->w, &place)) != nullptr;) {
        if (r->done != request_done) continue;
        bytes += r->command->held_bytes;
        bool has_copy = r->memory != nullptr && !r->command->is_probed && !r->command->needs_client;
        if (has_copy && cost_of(&r->body) > 2 * (size_t)r->command->held_bytes + 4 * SMALL_BYTES) return false;
    }
    return bytes == h->request_bytes;
}
