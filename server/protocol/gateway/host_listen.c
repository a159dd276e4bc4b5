#include <assert.h>
#include <stdio.h>

#include "server/cluster/nodes.h"
#include "server/protocol/gateway/host_impl.h"

/* ---- limit.connections ---- */

static bool is_at_limit(const struct host *h)
{
    assert(h->node_count + h->probation_count <= h->count);
    return h->count - h->node_count - h->probation_count >= h->w->config->connections_max;
}

/* Whoever asks may have taken the last place, so that alone says nothing. */
bool host_is_full(const struct host *h)
{
    enum { RECENT_S = 60 };
    return is_at_limit(h) && h->surplus_ns != 0 && env_now_ns(h->w->env) - h->surplus_ns < KV_SECONDS(RECENT_S);
}

static struct conn **probation_find(struct conn *c)
{
    for (uint32_t i = 0; i < PROBATION_MAX; i++)
        if (c->h->probation[i] == c) return &c->h->probation[i];
    return NULL;
}

void host_probation_end(struct conn *c)
{
    struct conn **place = probation_find(c);
    if (place == NULL) return;
    assert(c->h->probation_count > 0);
    *place = NULL;
    c->h->probation_count--;
}

/* The oldest makes room, so idle connections cannot lock a node or a probe out. Each kind has its own places. */
static void probation_begin(struct conn *c)
{
    bool is_probe = c->gate.ops->serves_probes;
    uint32_t turn = c->h->probation_next[is_probe]++;
    struct conn **place =
        &c->h->probation[is_probe ? PROBATION_NODES + turn % PROBATION_PROBES : turn % PROBATION_NODES];
    if (*place != NULL) host_drop(&(*place)->gate);
    else c->h->probation_count++;
    *place = c;
    assert(c->h->probation_count <= PROBATION_MAX);
}

bool host_is_surplus(struct gate *g)
{
    return probation_find(conn_of(g)) != NULL;
}

bool host_admit(struct gate *g)
{
    struct conn *c = conn_of(g);
    assert(g->ops->serves_nodes || g->ops->serves_probes);
    if (!g->is_node && is_at_limit(c->h) && probation_find(c) != NULL) {
        c->h->rejected++;
        return false;
    }
    host_probation_end(c);
    c->h->node_count += g->is_node;
    return true;
}

static struct env_conn *accept_conn(struct env_listener *l, const struct env_addr *peer)
{
    struct front *front = container_of(l, struct front, listener);
    bool is_surplus = is_at_limit(front->h);
    bool is_rejected = is_surplus && !front->ops->serves_nodes && !front->ops->serves_probes;
    if (is_surplus) front->h->surplus_ns = env_now_ns(front->h->w->env);
    front->h->rejected += is_rejected;
    if (front->h->stopping || is_rejected) return NULL;
    struct conn *c = host_conn_make(front, peer);
    if (c == NULL) return NULL;
    if (is_surplus) probation_begin(c);
    return host_conn_open(c) ? &c->socket : NULL;
}

/* ---- ports ---- */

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

static enum kv_err front_listen(struct host *h, struct front *front, const struct gate_ops *ops, const char *host,
                                uint64_t port, char *why, size_t why_size)
{
    assert(!front->listening);
    uint32_t silence_ms = (uint32_t)(h->w->config->silence_seconds / 1000000u);
    *front = (struct front){
        .h = h, .ops = ops, .listener = {.accept = accept_conn, .silence_ms = silence_ms, .refusal = ops->refusal}};
    front->listener.allows_half_close = ops->input_ended != NULL;
    front->listener.allows_threads = !ops->serves_nodes; /* a second thread would delay each round of Raft */
    addr_set(&front->addr, host, port);
    enum kv_err err = listen_on(h->w->env, &front->listener, &front->addr, why, why_size);
    front->listening = err == KV_OK;
    return err;
}

enum kv_err host_listen(struct host *h, char *why, size_t why_size)
{
    const struct config *c = h->w->config;
    const struct {
        const struct gate_ops *ops;
        const char *host;
        uint64_t port;
    } ports[FRONT_ADDED] = {
        [FRONT_NATIVE] = {&gate_native, c->native_host, c->native_port},
        [FRONT_RESP] = {&gate_resp, c->resp_host, c->resp_port},
        [FRONT_RESP_CLUSTER] = {&gate_resp_cluster, c->resp_host, c->resp_cluster_port},
    };
    for (int i = 0; i < FRONT_ADDED; i++) {
        if (ports[i].port == 0 || (!ports[i].ops->serves_nodes && !nodes_takes_clients(h->w))) continue;
        enum kv_err err = front_listen(h, &h->fronts[i], ports[i].ops, ports[i].host, ports[i].port, why, why_size);
        if (err != KV_OK) return err;
    }
    return KV_OK;
}

/* That node may start later. Its HTTP port is not in the list, so the default is assumed. */
static bool is_claimed(const struct worker *w, const char *host, uint64_t port)
{
    const struct nodes_entry *n, *self = nodes_find(w, w->node_id);
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        bool is_here = strcmp(n->host, host) == 0 || (self != NULL && strcmp(n->host, self->host) == 0);
        bool is_its_http = n != self && n->resp != 0 && n->resp + 3U == port && port != w->config->http_port;
        if (is_here && (n->native == port || n->resp == port || n->resp_cluster == port || is_its_http)) return true;
    }
    return false;
}

enum kv_err host_add_front(struct host *h, const struct gate_ops *ops, const char *host, uint64_t port,
                           bool is_optional, char *why, size_t why_size)
{
    struct front *front = &h->fronts[FRONT_ADDED];
    while (front->listening) front++;
    assert(front < h->fronts + FRONTS_MAX);
    if (!is_optional || !is_claimed(h->w, host, port)) return front_listen(h, front, ops, host, port, why, why_size);
    (void)snprintf(why, why_size, "port %u belongs to another listener of this cluster", (unsigned)port);
    return KV_DENIED;
}

void host_unlisten(struct host *h)
{
    for (int i = 0; i < FRONTS_MAX; i++)
        if (h->fronts[i].listening) h->w->env->ops->unlisten(h->w->env, &h->fronts[i].listener);
}
