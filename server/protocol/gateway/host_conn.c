#include <assert.h>

#include "client/base/colored.h"
#include "client/wire/txn.h"
#include "server/protocol/gateway/host_impl.h"
#include "server/protocol/gateway/tls.h"

enum { NODE_OUTPUT_FACTOR = 8 }; /* times limit.output: a node reads the replies for all of its clients */

struct worker *host_worker(struct gate *g)
{
    return conn_of(g)->h->w;
}

/* ---- its end ---- */

/* A dead connection may wait long for its requests. */
static void buffers_free(struct conn *c)
{
    assert(c->dead);
    kv_list_remove(&c->in_held);
    kv_buf_free(&c->in);
    kv_buf_free(&c->out);
    kv_buf_free(&c->sending);
    host_budget_leave(c);
    host_budget_charge(c);
    host_shared_drop(c);
}

static void conn_free(struct conn *c)
{
    struct host *h = c->h;
    assert(c->dead && c->gate.pending == 0 && !c->is_dirty);
    assert(h->count > 0);
    if (c->prev != NULL) c->prev->next = c->next;
    else h->conns = c->next;
    if (c->next != NULL) c->next->prev = c->prev;
    host_probation_end(c);
    h->node_count -= c->gate.is_node;
    h->count--;
    h->commands += c->gate.commands;
    buffers_free(c);
    kv_map_free(&c->order.tails);
    order_link_free(&c->link_order);
    tls_session_free(c->socket.filter);
    kv_colored_free(c);
}

void host_conn_reap(struct conn *c)
{
    if (c->dead && c->gate.pending == 0 && !c->is_dirty) conn_free(c);
}

void host_conn_close(struct conn *c)
{
    kv_list_remove(&c->in_held);
    if (c->open) c->h->w->env->ops->close(c->h->w->env, &c->socket);
}

void host_drop(struct gate *g)
{
    host_conn_close(conn_of(g));
}

static void on_close(struct env_conn *s, enum kv_err err)
{
    struct conn *c = container_of(s, struct conn, socket);
    assert(c->open && !c->dead);
    if (err != KV_OK && err != KV_CLOSED)
        JOURNAL(c->h->w->journal, client, INFO, "client-lost", "peer=%s:%u why=\"%s\"", c->gate.peer.host,
                c->gate.peer.port,
                err == KV_TIMEOUT ? "its machine acknowledges nothing (limit.silence)" : kv_err_text(err));
    if (c->is_plain) plain_clients_note(&c->h->plain_clients, &c->gate, env_now_ns(c->h->w->env));
    c->open = false;
    host_note_departure(c);
    c->dead = true;
    c->gate.ops->close(&c->gate);
    buffers_free(c);
    host_conn_reap(c);
}

void host_conn_destroy(struct conn *c)
{
    bool was_dead = c->dead;
    c->dead = true;
    if (!was_dead) c->gate.ops->close(&c->gate);
    c->is_dirty = false;
    c->gate.pending = 0;
    conn_free(c);
}

/* ---- its beginning ---- */

/* CLIENT LIST and CLIENT KILL span nodes, so each has a range of ids. All are exact as a double, for JavaScript. */
static uint64_t first_id(const struct worker *w)
{
    enum { RANGES = 9000 };
    return (w->node_id - 1) % RANGES * UINT64_C(1000000000000);
}

static void on_handshake(struct env_conn *s, enum kv_err err)
{
    assert(err == KV_OK);
    struct conn *c = container_of(s, struct conn, socket);
    const struct tls_client *client = tls_session_client(s->filter);
    c->awaits_handshake = false;
    c->gate.transport = client->transport;
    c->is_plain = client->transport == TRANSPORT_PLAIN;
    if (c->is_plain) c->owes_alert = false;
    if (!c->h->w->config->tls_client_user || client->name[0] == '\0') return;
    c->gate.certified = client->name;
    if (c->gate.ops->certify != nullptr) c->gate.ops->certify(&c->gate);
}

struct conn *host_conn_make(const struct front *front, const struct env_addr *peer)
{
    struct host *h = front->h;
    /* All that an answer looks at is in one page: each of a turn mostly goes to another connection. */
    struct conn *c = kv_colored_make(0, sizeof *c + front->ops->state_bytes, h->next_id);
    if (c == NULL) return NULL;
    c->h = h;
    c->open = c->reading = true;
    c->socket.on_open = on_handshake;
    c->socket.on_bytes = host_io_on_bytes;
    c->socket.on_close = on_close;
    c->out.size_max = 0;
    kv_list_init(&c->shared.uses);
    c->account.evict = host_budget_evict;
    c->progress_ns = env_now_ns(h->w->env);
    c->gate = (struct gate){.ops = front->ops,
                            .services = &h->services,
                            .out = &c->out,
                            .state = c->state,
                            .id = first_id(h->w) + ++h->next_id,
                            .opened_ns = c->progress_ns};
    c->gate.peer = *peer;
    c->gate.local = front->addr;
    c->next = h->conns;
    if (h->conns != NULL) h->conns->prev = c;
    h->conns = c;
    h->count++;
    return c;
}

bool host_conn_open(struct conn *c)
{
    struct tls *tls = c->h->w->o.tls;
    bool has_filter = tls != NULL && !c->gate.ops->is_encrypted;
    c->owes_alert = has_filter;
    /* A pool of plain-text clients may leave a new connection idle. */
    c->awaits_handshake = has_filter && !c->h->w->config->tls_allow_plain;
    if (has_filter) {
        c->gate.transport = TRANSPORT_TLS;
        c->socket.filter = tls_accept(tls);
    }
    if ((has_filter && c->socket.filter == NULL) || c->gate.ops->open(&c->gate) != KV_OK) {
        c->dead = true;
        conn_free(c);
        return false;
    }
    host_touch(&c->gate);
    return true;
}

/* ---- limits ---- */

/* limit.handshake. One whose password is being checked has said who it is: the check, and its queue, is ours. */
static bool is_late_stranger(const struct conn *c, uint64_t now_ns)
{
    bool is_stranger = c->gate.is_stranger || c->awaits_handshake;
    return is_stranger && c->gate.pending == 0 && now_ns - c->gate.opened_ns > c->h->w->config->handshake_seconds;
}

/* What another node fetches for a transaction may be larger than a small limit.output. */
static uint64_t unread_bytes_max(const struct conn *c)
{
    uint64_t bytes = c->h->w->config->output_max;
    if (!c->gate.is_node) return bytes + c->excused_bytes;
    return NODE_OUTPUT_FACTOR * (bytes > KV_TXN_BYTES_MAX ? bytes : KV_TXN_BYTES_MAX);
}

/* Bounded output: a reader that lets too much pile up, or takes nothing for too long, is closed. */
static void close_if_slow(struct conn *c)
{
    struct worker *w = c->h->w;
    size_t unread = host_io_unsent_bytes(c);
    bool stuck = host_stalled_ns(&c->gate) > w->config->output_seconds;
    if (unread <= unread_bytes_max(c) && !stuck) return;
    JOURNAL(w->journal, client, WARN, "slow-reader", "peer=%s:%u unread=%zu reason=%s", c->gate.peer.host,
            c->gate.peer.port, unread, stuck ? "limit.output_time" : "limit.output");
    host_conn_close(c);
}

void host_conn_tick(struct conn *c, uint64_t now_ns)
{
    if (c->dead) return;
    assert(c->open);
    if (c->gate.ops->tick != NULL) c->gate.ops->tick(&c->gate, now_ns);
    if (is_late_stranger(c, now_ns)) {
        JOURNAL(c->h->w->journal, client, INFO, "stranger-closed", "peer=%s:%u reason=limit.handshake",
                c->gate.peer.host, c->gate.peer.port);
        host_conn_close(c);
        return;
    }
    if (c->blocked) host_io_update_reading(c);
    if (!c->is_trimmed && budget_slack(&c->h->w->budget) == 0) host_budget_trim(c);
    close_if_slow(c);
}
