#include "server/gateway/host.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/colored.h"
#include "client/base/prefetch.h"
#include "server/cluster/cluster_face.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/nodes.h"
#include "server/core/feature.h"
#include "server/gateway/auth.h"
#include "server/gateway/traffic.h"
#include "server/gateway/tls.h"
#include "server/net/peer.h"
#include "server/net/siblings.h"
#include "server/request/request.h"

/* Connections. Invariants:
 * (1) A connection's memory lives until its socket is closed and no request points to it.
 * (2) At most one write is under way; what comes meanwhile collects in `out`.
 *     It leaves in steps of WRITE_BYTES_MAX: who takes one now and then is slow, not stuck.
 * (3) Bytes wait in `in` only while the gate refuses to take them; then reading is off,
 *     so a peer can make us hold one read buffer and one unfinished command. The exception: reads_ahead(). */
enum { WRITE_BYTES_MAX = 1 << 20, PROBATION_MAX = 16, STALL_MS = 100 };
enum { NODE_OUTPUT_FACTOR = 8 }; /* times limit.output: a node reads the replies for all of its clients */
enum { WINDOW_BYTES = 4 << 20, WINDOW_SMALL_BYTES = 256 }; /* of requests in flight, over all connections */
struct conn {
    /* One line of memory, up to gate.services: answers of one turn go to many connections, each to another one than the last. */
    _Alignas(REQUEST_LINE_BYTES) struct host *h;
    struct conn *dirty_next;
    bool is_dirty, open, dead, writing, reading, blocked;
    struct gate gate;

    struct env_conn socket;
    struct conn *prev, *next; /* all connections */
    struct kv_buf in, out, sending; /* with TLS only `sending` is encrypted */
    struct tls_session *tls;        /* NULL: none */
    size_t window_bytes; /* of its requests in flight */
    struct env_write write;
    struct kv_slice part;
    size_t sent;                                  /* of `sending` */
    uint64_t progress_ns;                         /* when output last moved, or began to wait */
    uint64_t heard_ns;                            /* when input last came while output waited */
    _Alignas(REQUEST_LINE_BYTES) uint8_t state[]; /* the gate's */
};

static_assert(offsetof(struct conn, gate.id) == REQUEST_LINE_BYTES, "what every answer looks at is one line");

enum { FRONTS = 3, FRONTS_MAX = FRONTS + 1 };
static const struct gate_ops *const front_ops[FRONTS] = {&gate_native, &gate_resp, &gate_resp_cluster};
struct front { /* one listening port */
    struct env_listener listener;
    struct host *h;
    const struct gate_ops *ops;
    struct env_addr addr;
    bool listening;
};

struct host {
    struct worker *w;
    struct front fronts[FRONTS_MAX];
    struct gate_services services;
    struct conn *conns, *dirty;
    uint32_t count, node_count; /* of all connections; of those from other nodes */
    /* Native connections accepted beyond limit.connections, until the handshake shows whether they are nodes. */
    struct conn *probation[PROBATION_MAX];
    uint32_t probation_next, probation_count;
    size_t window_bytes; /* of all connections */
    struct kv_buf plain; /* what one read of a TLS connection held */
    uint64_t next_id;
    uint64_t access_serial; /* that the connections were last checked against */
    uint64_t commands; /* of connections that are gone */
    bool stopping;
    struct traffic traffic;
};

static struct conn *conn_of(struct gate *g)
{
    return container_of(g, struct conn, gate);
}

struct worker *host_worker(struct gate *g)
{
    return conn_of(g)->h->w;
}

void host_touch(struct gate *g)
{
    struct conn *c = conn_of(g);
    if (!c->is_dirty) {
        c->is_dirty = true;
        c->dirty_next = c->h->dirty;
        c->h->dirty = c;
    }
    worker_turn(c->h->w);
}

static bool is_at_limit(const struct host *h)
{
    return h->count - h->node_count - h->probation_count >= h->w->config->connections_max;
}

static struct conn **probation_find(struct conn *c)
{
    for (uint32_t i = 0; i < PROBATION_MAX; i++)
        if (c->h->probation[i] == c) return &c->h->probation[i];
    return NULL;
}

static void probation_end(struct conn *c)
{
    struct conn **place = probation_find(c);
    if (place == NULL) return;
    *place = NULL;
    c->h->probation_count--;
}

/* The oldest makes room, so idle connections cannot lock a node out. */
static void probation_begin(struct conn *c)
{
    struct conn **place = &c->h->probation[c->h->probation_next++ % PROBATION_MAX];
    if (*place != NULL) host_drop(&(*place)->gate);
    else c->h->probation_count++;
    *place = c;
}

bool host_admit(struct gate *g)
{
    struct conn *c = conn_of(g);
    if (!g->is_node && is_at_limit(c->h) && probation_find(c) != NULL) return false;
    probation_end(c);
    c->h->node_count += g->is_node;
    return true;
}

static void conn_free(struct conn *c)
{
    struct host *h = c->h;
    assert(c->dead && c->gate.pending == 0 && !c->is_dirty);
    if (c->prev != NULL) c->prev->next = c->next;
    else h->conns = c->next;
    if (c->next != NULL) c->next->prev = c->prev;
    probation_end(c);
    h->node_count -= c->gate.is_node;
    h->count--;
    h->commands += c->gate.commands;
    kv_buf_free(&c->in);
    kv_buf_free(&c->out);
    kv_buf_free(&c->sending);
    tls_session_free(c->tls);
    kv_colored_free(c);
}

static void conn_close(struct conn *c)
{
    if (c->open) c->h->w->env->ops->close(c->h->w->env, &c->socket);
}

static void on_close(struct env_conn *s, enum kv_err err)
{
    struct conn *c = container_of(s, struct conn, socket);
    if (err != KV_OK && err != KV_CLOSED)
        JOURNAL(c->h->w->journal, client, INFO, "client-lost", "peer=%s:%u why=\"%s\"", c->gate.peer.host,
                c->gate.peer.port,
                err == KV_TIMEOUT ? "its machine acknowledges nothing (limit.silence)" : kv_err_text(err));
    c->open = false;
    if (!c->dead) c->gate.ops->close(&c->gate);
    c->dead = true;
    if (c->gate.pending == 0 && !c->is_dirty) conn_free(c);
}

/* Who knows no other node, and cannot be told of one: what was read of it is answered, then it is closed. */
static bool is_leaving(const struct conn *c)
{
    return c->h->stopping && c->gate.ops != &gate_native;
}

/* Many Redis clients send a whole pipeline before they read a reply. If we waited for them to read while they wait for
 * us, both would be stuck. So while output is stalled, up to limit.output of commands are buffered. */
static bool reads_ahead(const struct conn *c)
{
    const struct worker *w = c->h->w;
    if (c->gate.is_parked && c->in.size < WRITE_BYTES_MAX) return true;
    return c->writing && c->gate.ops->ordered && !c->gate.is_stranger && c->in.size < w->config->output_max &&
           env_now_ns(w->env) - c->progress_ns > KV_MS(STALL_MS);
}

static void reading_update(struct conn *c)
{
    bool want = (!c->blocked || reads_ahead(c)) && !c->gate.closing && !is_leaving(c);
    if (want == c->reading || !c->open) return;
    c->reading = want;
    c->h->w->env->ops->read(c->h->w->env, &c->socket, want);
}

/* Feeds the gate; what it leaves waits in `in`. */
static void conn_feed(struct conn *c, struct kv_slice bytes)
{
    if (c->dead || c->gate.closing) return;
    worker_clock_forget(c->h->w);
    bool buffered = c->in.size > 0;
    if (buffered) {
        kv_buf_append_slice(&c->in, bytes);
        bytes = kv_buf_slice(&c->in);
    }
    size_t consumed = 0;
    bool held = c->blocked; /* the gate may keep whole commands itself */
    enum kv_err err = bytes.size == 0 && !held ? KV_OK : c->gate.ops->feed(&c->gate, bytes, &consumed);
    assert(consumed <= bytes.size);
    if (buffered) kv_buf_consume(&c->in, consumed);
    else if (consumed < bytes.size) kv_buf_append(&c->in, bytes.data + consumed, bytes.size - consumed);
    if (c->in.size == 0) kv_buf_shrink(&c->in, 0);
    c->blocked = err == KV_BUSY;
    if (err != KV_OK && err != KV_BUSY) c->gate.closing = true;
    if (c->in.failed) c->gate.closing = true;
    reading_update(c);
    host_touch(&c->gate);
}

static void feed_encrypted(struct conn *c, struct kv_slice bytes)
{
    struct kv_buf *plain = &c->h->plain;
    const char *why = NULL;
    if (c->dead || c->gate.closing) return;
    enum kv_err err = tls_open(c->tls, bytes, plain, &why);
    conn_feed(c, kv_buf_slice(plain));
    kv_buf_clear(plain);
    if (err == KV_MALFORMED)
        JOURNAL(c->h->w->journal, client, WARN, "tls-refused", "peer=%s:%u why=\"%s\"", c->gate.peer.host,
                c->gate.peer.port, why);
    if (err != KV_OK) c->gate.closing = true;
    reading_update(c);
}

static void on_bytes(struct env_conn *s, struct kv_slice bytes)
{
    struct conn *c = container_of(s, struct conn, socket);
    struct worker *w = c->h->w;
    if (c->blocked) c->heard_ns = env_now_ns(w->env);
    if (c->tls != NULL) feed_encrypted(c, bytes);
    else conn_feed(c, bytes);
    w->host_events->took(w, bytes.size);
}

static void write_done(struct env_write *write, enum kv_err err);

static void write_next(struct conn *c)
{
    struct kv_slice rest = kv_slice(kv_buf_slice(&c->sending).data + c->sent, c->sending.size - c->sent);
    c->part = kv_slice(rest.data, rest.size < WRITE_BYTES_MAX ? rest.size : WRITE_BYTES_MAX);
    c->write = (struct env_write){.done = write_done, .parts = &c->part, .part_count = 1};
    c->writing = true;
    c->progress_ns = env_now_ns(c->h->w->env);
    c->h->w->env->ops->write(c->h->w->env, &c->socket, &c->write);
}

static void write_done(struct env_write *write, enum kv_err err)
{
    struct conn *c = container_of(write, struct conn, write);
    c->writing = false;
    c->sent += c->part.size;
    if (err == KV_OK && c->open && c->sent < c->sending.size) {
        write_next(c);
        return;
    }
    kv_buf_clear(&c->sending);
    kv_buf_shrink(&c->sending, 64 << 10);
    bool more = c->out.size > 0 || c->blocked || c->gate.closing || is_leaving(c); /* else a turn would find nothing to do */
    if (c->tls != NULL && tls_pending(c->tls) > 0) more = true;
    if (err != KV_OK) conn_close(c);
    else if (!c->dead && more) host_touch(&c->gate);
}

static void write_begin(struct conn *c, bool is_last)
{
    if (c->tls != NULL && !c->out.failed) {
        tls_seal(c->tls, kv_buf_slice(&c->out), is_last, &c->sending);
        kv_buf_clear(&c->out);
        kv_buf_shrink(&c->out, 64 << 10);
    } else if (c->tls == NULL && c->out.size > 0) {
        struct kv_buf swap = c->sending;
        c->sending = c->out;
        c->out = swap;
    }
    c->sent = 0;
    if (c->sending.size > 0) write_next(c);
}

static void conn_flush(struct conn *c)
{
    if (c->dead) {
        if (c->gate.pending == 0 && !c->open) conn_free(c);
        return;
    }
    /* A node's pending requests may be waiting for the Raft messages behind them on this connection. */
    bool node_has_room = c->gate.is_node && c->out.size == 0;
    if (c->blocked && (c->gate.pending == 0 || c->in.size > 0 || node_has_room)) conn_feed(c, kv_slice(NULL, 0));
    if (c->gate.ops == &gate_native) gate_native_seal(&c->gate);
    bool is_finished = (c->gate.closing || (is_leaving(c) && !c->blocked)) && c->gate.pending == 0;
    if (!c->writing && c->open) write_begin(c, is_finished);
    if (c->out.failed || c->sending.failed || (is_finished && !c->writing && c->out.size == 0)) conn_close(c);
}

void host_flush(struct host *h)
{
    struct conn *c = h->dirty;
    h->dirty = NULL;
    while (c != NULL) {
        struct conn *next = c->dirty_next;
        c->is_dirty = false;
        conn_flush(c);
        c = next;
    }
}

/* ---- services ---- */

bool host_answered(struct gate *g)
{
    struct conn *c = conn_of(g);
    assert(g->pending > 0);
    if (c->h->window_bytes > 0) { /* an average request's worth; the last reply settles the rest */
        size_t bytes = c->window_bytes / g->pending;
        c->window_bytes -= bytes;
        c->h->window_bytes -= bytes;
    }
    g->pending--;
    host_touch(g);
    return !c->dead;
}

void host_prefetch(const struct request *r)
{
    uintptr_t c = (uintptr_t)r->owner, state = c + offsetof(struct conn, state); /* numbers: the owner may be none, or no connection */
    kv_prefetch((const void *)c);
    kv_prefetch((const void *)state);
    kv_prefetch((const void *)(state + GATE_SLOTS_AT + r->owner_id % GATE_SLOTS * GATE_SLOT_BYTES));
}

static void request_done(struct request *r, const struct kv_reply *reply)
{
    struct conn *c = r->owner;
    if (!c->gate.is_node) traffic_end(&c->h->traffic, &c->gate, r, reply);
    if (host_answered(&c->gate)) c->gate.ops->reply(&c->gate, reply);
}

static bool owner_is_gone(const struct request *r)
{
    struct conn *c = r->owner;
    return c->dead || c->gate.closing || r->w->env->ops->is_hung_up(r->w->env, &c->socket);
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

static enum kv_err submit(struct gate *g, const struct kv_request *body)
{
    struct conn *c = conn_of(g);
    struct worker *w = c->h->w;
    if (!g->is_node && g->pending >= w->config->requests_max) return KV_BUSY;
    size_t cost = g->ops->ordered ? window_cost(body) : 0;
    if (is_beyond_window(c, cost)) return KV_BUSY;
    struct request *r = request_make(w);
    if (r == NULL) {
        struct kv_reply reply = {.id = body->id, .err = KV_BUSY, .retry_after_ms = 50, .node = w->node_id, .detail = kv_str("the node is over limit.queue")};
        g->ops->reply(g, &reply);
        return KV_OK;
    }
    r->body = *body;
    if (!g->is_node) r->body.stream = (uint8_t)(1 + (g->id + (uint64_t)w->node_id * 97) % UINT8_MAX);
    r->done = request_done;
    r->owner = c;
    r->owner_id = body->id;
    r->needs_client = g->is_parked && !MUTANT(closed_client_pops);
    g->pending++;
    c->window_bytes += cost;
    c->h->window_bytes += cost;
    if (!g->is_node) traffic_begin(r);
    if (g->is_node) request_start(r);
    else access_start(r, &g->caller, &g->peer);
    return KV_OK;
}

static bool config_next_visible(void *node, uint32_t *cursor, const char **name, char value[256])
{
    struct worker *w = node;
    if (!config_next(w->config, cursor, name, value)) return false;
    if (strcmp(*name, "resp.password") == 0 || strcmp(*name, "cluster.token") == 0) value[0] = '\0';
    static_assert(JOURNAL_TEXT_BYTES <= 256, "levels fit a value");
    if (strcmp(*name, "log.level") == 0) journal_text(w->journal, value); /* it changes at run time */
    return true;
}

static enum kv_err config_change(void *node, struct kv_slice name, struct kv_slice value, const char **why)
{
    struct worker *w = node;
    char text[CONFIG_TEXT_BYTES];
    if (!kv_slice_eq(name, kv_str("log.level"))) {
        *why = "it is read at start";
        return KV_BAD_ARGUMENT;
    }
    if (value.size >= sizeof text) return KV_TOO_BIG;
    memcpy(text, value.data, value.size);
    text[value.size] = '\0';
    return worker_log_levels(w, text, why);
}

static void connections(void *node, const char *name, bool (*each)(void *, struct gate *), void *context)
{
    struct worker *w = node;
    for (struct conn *c = w->host->conns, *next; c != NULL; c = next) {
        next = c->next;
        if (!c->dead && strcmp(c->gate.ops->name, name) == 0 && !each(context, &c->gate)) return;
    }
}

static void kill_conn(void *node, struct gate *g)
{
    (void)node;
    g->closing = true;
    host_touch(g);
}

static bool auth_required(void *node)
{
    return access_needs_password(node);
}

static bool has_passwords(void *node)
{
    return access_has_passwords(node);
}

static const char *authorize(struct gate *g, uint32_t keyspace, enum access_right right, const struct kv_slice *words,
                             uint32_t count)
{
    return access_command(host_worker(g), &g->caller, &g->peer, keyspace, right, words, count);
}

static bool user_is_current(void *node, struct kv_slice user, uint64_t mark)
{
    struct access_login login;
    if (mark == 0) return !access_needs_password(node); /* anonymous */
    return access_login(node, user, &login) && login.mark == mark;
}

static uint32_t replicas_connected(void *node)
{
    return peer_connected_count(((struct worker *)node)->peers);
}

static void checkpoint(void *node)
{
    struct worker *w = node;
    store_checkpoint(w->store, NULL);
    siblings_order_checkpoint(w);
    worker_turn(w);
}

static struct env_conn *accept_conn(struct env_listener *l, const struct env_addr *peer)
{
    struct front *front = container_of(l, struct front, listener);
    struct host *h = front->h;
    bool is_surplus = is_at_limit(h);
    if (h->stopping || (is_surplus && front->ops != &gate_native)) return NULL;
    /* All that an answer looks at is in one page: each of a turn mostly goes to another connection. */
    struct conn *c = kv_colored_make(0, sizeof *c + front->ops->state_bytes, h->next_id);
    if (c == NULL) return NULL;
    c->h = h;
    c->open = c->reading = true;
    c->socket.on_bytes = on_bytes;
    c->socket.on_close = on_close;
    c->out.size_max = 0;
    c->progress_ns = env_now_ns(h->w->env);
    c->gate = (struct gate){.ops = front->ops,
                            .services = &h->services,
                            .out = &c->out,
                            .state = c->state,
                            .id = ++h->next_id,
                            .opened_ns = c->progress_ns};
    c->gate.peer = *peer;
    c->gate.local = front->addr;
    c->next = h->conns;
    if (h->conns != NULL) h->conns->prev = c;
    h->conns = c;
    h->count++;
    if (is_surplus) probation_begin(c);
    c->gate.is_tls = h->w->o.tls != NULL && front->ops != &gate_native;
    if (c->gate.is_tls) c->tls = tls_accept(h->w->o.tls);
    if ((c->gate.is_tls && c->tls == NULL) || front->ops->open(&c->gate) != KV_OK) {
        c->dead = true;
        conn_free(c);
        return NULL;
    }
    host_touch(&c->gate);
    return &c->socket;
}

static uint32_t keyspace_named(void *node, struct kv_slice name)
{
    const struct kv_keyspace *k = keyspaces_named(node, name);
    return k == NULL ? 0 : k->id;
}

static uint32_t user_home(void *node, const char *user)
{
    struct access_login login;
    return access_login(node, kv_str(user), &login) ? keyspace_named(node, kv_str(login.home)) : 0;
}

static const struct kv_keyspace *ap_keyspace(void *node, uint32_t id)
{
    return keyspaces_is_ap(node, id) ? keyspaces_find(node, id) : NULL;
}

static bool has_transactions(void *node, uint32_t keyspace)
{
    const struct kv_keyspace *k = keyspaces_find(node, keyspace);
    return feature_level(node) >= 2 && (k == NULL || k->mode != KV_MODE_AP);
}

static bool has_keyspace(void *node, uint32_t id)
{
    return keyspaces_find(node, id) != NULL;
}

/* ---- life ---- */

static void front_init(struct host *h, struct front *front, const struct gate_ops *ops)
{
    uint32_t silence_ms = (uint32_t)(h->w->config->silence_seconds / 1000000u);
    *front = (struct front){
        .h = h, .ops = ops, .listener = {.accept = accept_conn, .silence_ms = silence_ms, .refusal = ops->refusal}};
}

enum kv_err host_create(struct worker *w, struct host **out)
{
    struct host *h = calloc(1, sizeof *h);
    if (h == NULL) return KV_NO_SPACE;
    h->w = w;
    w->routing->prefetch_owner = host_prefetch;
    w->routing->owner_is_gone = owner_is_gone;
    h->services = (struct gate_services){.env = w->env,
                                         .node = w,
                                         .submit = submit,
                                         .info = w->host_events->info,
                                         .config_next = config_next_visible,
                                         .config_set = config_change,
                                         .connections = connections,
                                         .kill = kill_conn,
                                         .auth_required = auth_required,
                                         .has_passwords = has_passwords,
                                         .authorize = authorize,
                                         .auth = auth_start,
                                         .user_home = user_home,
                                         .user_is_current = user_is_current,
                                         .replicas_connected = replicas_connected,
                                         .keyspace = keyspace_named,
                                         .has_keyspace = has_keyspace,
                                         .has_transactions = has_transactions,
                                         .ap_keyspace = ap_keyspace,
                                         .checkpoint = checkpoint,
                                         .traffic = &h->traffic,
                                         .owner = cluster_face_owner,
                                         .range_next = cluster_face_range_next,
                                         .node_next = cluster_face_node_next,
                                         .value_bytes_max = (uint32_t)w->config->value_max,
                                         .output_bytes_max = w->config->output_max};
    for (int i = 0; i < FRONTS; i++) front_init(h, &h->fronts[i], front_ops[i]);
    *out = h;
    return KV_OK;
}

static void addr_set(struct env_addr *a, const char *host, uint64_t port)
{
    size_t n = strnlen(host, sizeof a->host - 1);
    memcpy(a->host, host, n);
    a->host[n] = '\0';
    a->port = (uint16_t)port;
}

static enum kv_err listen_on(struct env *env, struct env_listener *l, const struct env_addr *addr, char *why,
                             size_t why_size)
{
    enum kv_err err = env->ops->listen(env, l, addr);
    const char *cause = kv_err_text(err);
    if (err == KV_BUSY) cause = "address in use";
    if (err == KV_DENIED) cause = "not an address of this machine, or a privileged port";
    if (err == KV_BAD_ARGUMENT) cause = "not an IP address that this machine supports";
    if (err == KV_NO_SPACE) cause = "out of file descriptors or memory";
    if (err != KV_OK) snprintf(why, why_size, "cannot listen on %s port %u: %s", addr->host, addr->port, cause);
    return err;
}

enum kv_err host_probe(struct env *env, const char *host, uint64_t port, char *why, size_t why_size)
{
    struct env_listener listener = {0};
    struct env_addr addr;
    if (port == 0) return KV_OK;
    addr_set(&addr, host, port);
    enum kv_err err = listen_on(env, &listener, &addr, why, why_size);
    if (err == KV_OK) env->ops->unlisten(env, &listener);
    return err;
}

enum kv_err host_listen(struct host *h, char *why, size_t why_size)
{
    const struct config *c = h->w->config;
    addr_set(&h->fronts[0].addr, c->native_host, c->native_port);
    addr_set(&h->fronts[1].addr, c->resp_host, c->resp_port);
    addr_set(&h->fronts[2].addr, c->resp_host, c->resp_cluster_port);
    for (int i = 0; i < FRONTS; i++) {
        const struct env_addr *addr = &h->fronts[i].addr;
        if (addr->port == 0 || (i > 0 && !nodes_takes_clients(h->w))) continue;
        enum kv_err err = listen_on(h->w->env, &h->fronts[i].listener, addr, why, why_size);
        if (err != KV_OK) return err;
        h->fronts[i].listening = true;
    }
    return KV_OK;
}

enum kv_err host_add_front(struct host *h, const struct gate_ops *ops, const char *host, uint64_t port, char *why,
                           size_t why_size)
{
    struct front *front = &h->fronts[FRONTS];
    assert(!front->listening);
    front_init(h, front, ops);
    addr_set(&front->addr, host, port);
    enum kv_err err = listen_on(h->w->env, &front->listener, &front->addr, why, why_size);
    front->listening = err == KV_OK;
    return err;
}

static bool is_welcome(struct gate *g)
{
    if (g->ops == &gate_native) return gate_native_is_welcome(g);
    return g->ops->is_welcome == NULL || g->ops->is_welcome(g);
}

static void close_revoked(struct host *h)
{
    h->access_serial = access_serial(h->w);
    for (struct conn *c = h->conns; c != NULL; c = c->next) {
        if (c->dead || c->gate.closing || is_welcome(&c->gate)) continue;
        char event[32];
        (void)snprintf(event, sizeof event, "%s-revoked", c->gate.ops->name);
        JOURNAL(h->w->journal, client, WARN, event, "peer=%s:%u", c->gate.peer.host, (unsigned)c->gate.peer.port);
        c->gate.closing = true;
        host_touch(&c->gate);
    }
}

/* Bounded output: a reader that lets too much pile up, or takes nothing for too long, is closed. So
 * is who does not say in time who it is. */
void host_tick(struct host *h, uint64_t now_ns)
{
    if (h->access_serial != access_serial(h->w)) close_revoked(h);
    for (struct conn *c = h->conns, *next; c != NULL; c = next) {
        next = c->next;
        if (c->gate.ops->tick != NULL && !c->dead) c->gate.ops->tick(&c->gate, now_ns);
        /* One whose password is being checked has said who it is: the check, and the queue before it, is ours. */
        bool is_stranger = c->gate.is_stranger || (c->tls != NULL && !tls_is_established(c->tls));
        bool is_late = is_stranger && c->gate.pending == 0 &&
                       now_ns - c->gate.opened_ns > h->w->config->handshake_seconds;
        if (c->open && is_late) {
            JOURNAL(h->w->journal, client, INFO, "stranger-closed", "peer=%s:%u reason=limit.handshake",
                    c->gate.peer.host, c->gate.peer.port);
            conn_close(c);
            continue;
        }
        size_t unread = c->out.size + (c->writing ? c->sending.size - c->sent : 0);
        if (c->tls != NULL) unread += tls_pending(c->tls);
        if (c->blocked) reading_update(c);
        uint64_t active_ns = c->gate.ops->ordered && c->heard_ns > c->progress_ns ? c->heard_ns : c->progress_ns;
        bool stuck = c->writing && now_ns - active_ns > h->w->config->output_seconds;
        uint64_t unread_max = h->w->config->output_max * (c->gate.is_node ? NODE_OUTPUT_FACTOR : 1);
        if (c->open && (unread > unread_max || stuck)) {
            JOURNAL(h->w->journal, client, WARN, "slow-reader", "peer=%s:%u unread=%zu reason=%s", c->gate.peer.host,
                    c->gate.peer.port, unread, stuck ? "limit.output_time" : "limit.output");
            conn_close(c);
        }
    }
}

void host_stop(struct host *h)
{
    h->stopping = true;
    for (int i = 0; i < FRONTS_MAX; i++)
        if (h->fronts[i].listening) h->w->env->ops->unlisten(h->w->env, &h->fronts[i].listener);
    for (struct conn *c = h->conns; c != NULL; c = c->next) {
        if (!c->dead && c->gate.ops == &gate_native) gate_native_drain(&c->gate);
        if (is_leaving(c) && c->open && c->reading) {
            c->reading = false;
            h->w->env->ops->read(h->w->env, &c->socket, false);
        }
        host_touch(&c->gate);
    }
}

bool host_is_empty(const struct host *h)
{
    return h->count == 0;
}

void host_recheck_clients(struct host *h)
{
    access_files_changed(h->w);
    close_revoked(h);
}

const struct traffic *host_traffic(const struct host *h)
{
    return &h->traffic;
}

uint32_t host_connections(const struct host *h)
{
    return h->count;
}

struct host_stats host_stats(const struct host *h)
{
    struct host_stats s = {.connections = h->next_id, .commands = h->commands};
    for (const struct conn *c = h->conns; c != NULL; c = c->next) {
        s.commands += c->gate.commands;
        s.waiting += c->gate.pending > 0 && !c->gate.is_node;
    }
    return s;
}

void host_drop(struct gate *g)
{
    conn_close(conn_of(g));
}

void host_close_all(struct host *h)
{
    for (struct conn *c = h->conns; c != NULL; c = c->next) conn_close(c);
}

void host_destroy(struct host *h)
{
    if (h == NULL) return;
    h->dirty = NULL;
    while (h->conns != NULL) {
        struct conn *c = h->conns;
        if (!c->dead) c->gate.ops->close(&c->gate);
        c->dead = true;
        c->is_dirty = false;
        c->gate.pending = 0;
        conn_free(c);
    }
    kv_buf_free(&h->plain);
    free(h);
}
