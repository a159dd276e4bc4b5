#include <sodium.h>
#include <stdlib.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/gateway/own_address.h"
#include "server/protocol/sentinel/sentinel_impl.h"
#include "server/request/reach.h"

/* ---- addresses ---- */

static struct client_address without_closed_ports(const struct sentinel *s, struct client_address own)
{
    if (!s->is_listening) own.sentinel = 0;
    if (!s->is_replica_listening) own.replica = 0;
    return own;
}

struct client_address sentinel_address(const struct worker *w, const struct nodes_entry *n)
{
    struct client_address address = client_address_of(w, n);
    return n->id == w->node_id ? without_closed_ports(w->sentinel, address) : address;
}

const char *sentinel_host(struct gate *g, const struct nodes_entry *n)
{
    return own_address_for(g, client_address_of(host_worker(g), n).host);
}

void sentinel_put_port(struct kv_buf *out, uint16_t port)
{
    char digits[21];
    resp_put_bulk(out, kv_slice(digits, kv_format_i64(port, digits)));
}

void sentinel_id(const struct nodes_entry *n, char id[SENTINEL_ID_BYTES])
{
    (void)sodium_bin2hex(id, SENTINEL_ID_BYTES, n->key, SENTINEL_ID_BYTES / 2); /* as on the cluster port */
}

/* ---- its life ---- */

bool sentinel_init(struct worker *w)
{
    w->sentinel = calloc(1, sizeof *w->sentinel);
    return w->sentinel != NULL;
}

void sentinel_free(struct worker *w)
{
    if (w->sentinel != NULL) address_check_stop(w, &w->sentinel->address_check);
    free(w->sentinel);
}

struct port {
    const struct gate_ops *ops;
    const char *name;
    uint64_t number;
    enum config_row_index setting;
    bool *is_listening;
};

static enum kv_err port_open(struct worker *w, struct port port, char *why, size_t why_size)
{
    const char *host = w->config->resp_host;
    bool is_optional = w->config->places[port.setting] == CONFIG_PLACE_DEFAULT;
    if (port.number == 0) return KV_OK;
    enum kv_err err = host_add_front(w->host, port.ops, host, port.number, is_optional, why, why_size);
    *port.is_listening = err == KV_OK;
    if (err == KV_OK)
        JOURNAL(w->journal, main, INFO, "sentinel-serving", "address=%s:%u role=%s", host, (unsigned)port.number,
                port.name);
    if (err == KV_OK || !is_optional) return err;
    JOURNAL(w->journal, main, WARN, "sentinel-off", "why=\"%s\" next=\"set resp.%s_port\"", why, port.name);
    why[0] = '\0';
    return KV_OK;
}

static enum kv_err replica_port_open(struct worker *w, char *why, size_t why_size)
{
    struct port port = {&gate_resp_replica, "replica", w->config->resp_replica_port, CONFIG_ROW_resp_replica_port,
                        &w->sentinel->is_replica_listening};
    return port_open(w, port, why, why_size);
}

enum kv_err sentinel_listen(struct worker *w, char *why, size_t why_size)
{
    const struct config *c = w->config;
    struct sentinel *s = w->sentinel;
    if (!nodes_takes_clients(w)) return KV_OK;
    struct port port = {&gate_sentinel, "sentinel", c->resp_sentinel_port, CONFIG_ROW_resp_sentinel_port,
                        &s->is_listening};
    enum kv_err err = port_open(w, port, why, why_size);
    if (c->places[CONFIG_ROW_resp_replica_port] != CONFIG_PLACE_DEFAULT)
        return err == KV_OK ? replica_port_open(w, why, why_size) : err;
    s->awaits_other_nodes = c->resp_sentinel_port != 0;
    return err;
}

uint32_t sentinel_master_node(const struct worker *w)
{
    return w->sentinel->master.vouches ? w->sentinel->master.node : 0;
}

void sentinel_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    const struct sentinel *s = w->sentinel;
    struct client_address own = without_closed_ports(s, client_address_configured(w->config));
    beat->clients = (struct peer_clients){"", own.resp, own.cluster, own.sentinel, own.replica};
    if (own.host[0] != '\0') (void)kv_host_set(beat->clients.host, kv_str(own.host));
    beat->transports = transport_set_of(w->config);
    beat->serves_redis = master_can_serve(w, w->node_id);
    beat->has_sentinel_subscribers = s->subscriber_count > 0;
    beat->master_epoch = s->master.epoch;
    beat->master = sentinel_master_node(w);
    beat->master_was_chosen = s->master.was_chosen;
}

/* ---- for doctor ---- */

bool sentinel_is_recent(const struct worker *w, uint64_t asked_ns)
{
    return asked_ns != 0 && env_now_ns(w->env) < asked_ns + KV_SECONDS(SENTINEL_REFUSED_S);
}

bool sentinel_was_asked(const struct worker *w)
{
    return sentinel_is_recent(w, w->sentinel->asked_ns);
}

const struct address_check *sentinel_address_check(const struct worker *w)
{
    return &w->sentinel->address_check;
}

/* ---- events ---- */

struct event {
    enum { EVENT_SWITCH, EVENT_DOWN, EVENT_UP } kind;
    const struct nodes_entry *node, *master; /* EVENT_SWITCH: the old master, and the new one */
    bool is_of_replica;                      /* This describes the node's replica port, and not its Sentinel port. */
    const struct name_list *names;
    enum transport transport; /* Only subscribers that use this one are told. */
};

static void put_address(struct gate *g, const struct nodes_entry *n, struct kv_buf *out)
{
    kv_buf_printf(out, " %s %u", sentinel_host(g, n), sentinel_address(host_worker(g), n).resp);
}

static void put_event(struct gate *g, const struct event *e, struct kv_slice name, struct kv_buf *out)
{
    struct client_address address = sentinel_address(host_worker(g), e->node);
    if (e->is_of_replica) {
        const char *host = sentinel_host(g, e->node);
        kv_buf_printf(out, "slave %s:%u %s %u @ ", host, address.replica, host, address.replica);
    } else if (e->kind != EVENT_SWITCH && e->node == e->master) {
        kv_buf_append_text(out, "master ");
    } else if (e->kind != EVENT_SWITCH) {
        char id[SENTINEL_ID_BYTES];
        sentinel_id(e->node, id);
        kv_buf_printf(out, "sentinel %s %s %u @ ", id, sentinel_host(g, e->node), address.sentinel);
    }
    kv_buf_append_slice(out, name);
    if (e->kind == EVENT_SWITCH) put_address(g, e->node, out);
    put_address(g, e->master, out);
}

/* Clients ignore the events of other masters, so each event is sent once for every name. */
static bool tell(void *context, struct gate *g)
{
    static const char *const channels[] = {
        [EVENT_SWITCH] = "+switch-master", [EVENT_DOWN] = "+sdown", [EVENT_UP] = "-sdown"};
    const struct event *e = context;
    struct kv_buf payload = {0};
    if (g->transport != e->transport) return true;
    for (uint32_t i = 0; i < e->names->count && resp_conn(g)->sentinel_topics != NULL; i++) {
        kv_buf_clear(&payload);
        put_event(g, e, e->names->at[i], &payload);
        if (!payload.failed) sentinel_deliver(g, channels[e->kind], kv_buf_slice(&payload));
    }
    kv_buf_free(&payload);
    return true;
}

static void publish(struct worker *w, struct event e)
{
    struct name_list names;
    if (w->sentinel->subscriber_count == 0 || e.node == NULL || e.master == NULL) return;
    names_announced(w, &names);
    e.names = &names;
    host_each(w->host, gate_sentinel.name, tell, &e);
    e.is_of_replica = e.kind != EVENT_SWITCH && e.node != e.master && sentinel_address(w, e.node).replica != 0;
    if (e.is_of_replica) host_each(w->host, gate_sentinel.name, tell, &e);
}

static bool was_serving(const struct sentinel *s, uint32_t node)
{
    for (uint32_t i = 0; i < s->serving_count; i++)
        if (s->serving[i] == node) return true;
    return false;
}

/* A client may use any node that was once named, and some look for the master again only on +sdown. */
static void publish_failures(struct worker *w)
{
    struct sentinel *s = w->sentinel;
    uint32_t serving[KV_NODES_MAX], count = 0;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        bool serves = master_can_serve(w, n->id);
        if (serves) serving[count++] = n->id;
        if (serves == was_serving(s, n->id)) continue;
        for (enum transport t = 0; t < TRANSPORT_COUNT; t++) {
            const struct nodes_entry *master = nodes_find(w, s->announced[t]);
            struct event e = {.kind = serves ? EVENT_UP : EVENT_DOWN, .node = n, .master = master, .transport = t};
            if (!serves || transport_is_accepted(w, n->id, t)) publish(w, e);
        }
    }
    memcpy(s->serving, serving, count * sizeof *serving);
    s->serving_count = count;
}

static bool drop_subscriber(void *context, struct gate *g)
{
    (void)context;
    if (resp_conn(g)->sentinel_topics != NULL) host_drop(g);
    return true;
}

/* Its connections stay to the end: a library that loses its Sentinel may drop its other connections at once. */
void sentinel_drain(struct gate *g)
{
    (void)g;
}

/* Libraries drop their connections on an event, and repeat the commands that were under way. A node that is stopping
 * answers those and closes the connections itself, so events wait for that. Questions get the new master at once. */
static bool awaits_stop(struct worker *w, uint64_t now_ns)
{
    enum { STOP_MS_MAX = 1000 };
    struct sentinel *s = w->sentinel;
    bool is_stopping = false;
    for (uint32_t i = 0; i < s->serving_count; i++)
        is_stopping |= peer_is_stopping(w->peers, s->serving[i]) && peer_connected(w->peers, s->serving[i]);
    if (!is_stopping) s->stopping_ns = 0;
    else if (s->stopping_ns == 0) s->stopping_ns = now_ns;
    return w->stopping || (is_stopping && now_ns - s->stopping_ns < KV_MS(STOP_MS_MAX));
}

static bool close_client(void *transport, struct gate *g)
{
    if (g->ops != &gate_resp || g->transport != *(enum transport *)transport) return true;
    g->closing = true;
    host_touch(g);
    return true;
}

static void announce_master(struct worker *w, enum transport transport)
{
    struct sentinel *s = w->sentinel;
    uint32_t old = s->announced[transport], next = master_announced(w, &s->master, transport, old);
    if (next == old || next == 0) return;
    s->announced[transport] = next;
    if (reach_is_main_side(w) && archive_is_master(w))
        publish(w, (struct event){EVENT_SWITCH, nodes_find(w, old), nodes_find(w, next), .transport = transport});
    /* As in Redis, the old master ends its connections. Many libraries ask for the master only when they connect. */
    if (s->master.was_chosen && old == w->node_id) host_each(w->host, gate_resp.name, close_client, &transport);
}

void sentinel_tick(struct worker *w, uint64_t now_ns)
{
    struct sentinel *s = w->sentinel;
    uint32_t before = s->master.node;
    if (s->awaits_other_nodes && !nodes_are_one(w) && !w->stopping) {
        char why[256];
        s->awaits_other_nodes = false;
        (void)replica_port_open(w, why, sizeof why); /* it is optional */
    }
    master_tick(w, &s->master, s->subscriber_count > 0, now_ns);
    if (s->master.node != before) JOURNAL(w->journal, client, INFO, "sentinel-master", "node=%u", s->master.node);
    names_tick(w, now_ns);
    address_check_tick(w, &s->address_check, now_ns);
    if (awaits_stop(w, now_ns)) return;
    bool is_master = archive_is_master(w);
    if (reach_is_main_side(w) && is_master) publish_failures(w);
    else if (s->subscriber_count > 0) /* they would hear nothing here, and the news later would be old */
        host_each(w->host, gate_sentinel.name, drop_subscriber, NULL);
    uint32_t accepted = transport_set_of(w->config);
    for (enum transport t = 0; t < TRANSPORT_COUNT; t++) {
        if (s->was_master && !is_master && s->announced[t] == w->node_id)
            host_each(w->host, gate_resp.name, close_client, &t);
        if ((accepted >> t & 1) != 0) announce_master(w, t);
    }
    s->was_master = is_master;
}
