#include <stdlib.h>

#include "server/cluster/net/distance.h"
#include "server/cluster/net/fault.h"
#include "server/cluster/net/peer_clock.h"
#include "server/cluster/net/peer_impl.h"
#include "server/core/address.h"

/* Which links there are: to all nodes of the list but this one. And what is known of the nodes behind them. */

struct peer *peer_find(const struct peers *p, uint32_t node)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (p->list[i]->node.id == node) return p->list[i];
    return NULL;
}

bool peer_add(struct peers *p, const struct nodes_entry *node)
{
    enum { STARTING_S = 10 };
    struct peer *peer = calloc(1, sizeof *peer);
    if (peer != NULL) peer->channel_memory = calloc(1, channel_memory());
    if (peer == NULL || peer->channel_memory == NULL || p->count == KV_NODES_MAX) {
        free(peer);
        return false;
    }
    peer->p = p;
    peer->node = *node;
    peer->seen_ns = env_now_ns(p->w->env); /* its absence counts from here on */
    /* A node that joins is listed before it listens. */
    if (p->w->tick_ns != 0) peer->starting_until_ns = peer->seen_ns + KV_SECONDS(STARTING_S);
    p->list[p->count++] = peer;
    return true;
}

static void peer_free(struct peer *peer)
{
    free(peer->channel_memory);
    kv_buf_free(&peer->batch);
    kv_buf_free(&peer->out);
    kv_buf_free(&peer->forwards.frame);
    kv_buf_free(&peer->delay.outbound);
    kv_buf_free(&peer->delay.inbound);
    kv_map_free(&peer->forwards.open);
    free(peer);
}

struct peer *peer_of_member(struct peers *p, uint32_t node)
{
    const struct nodes_entry *known = nodes_find(p->w, node);
    if (peer_find(p, node) == NULL && known != NULL) (void)peer_add(p, known); /* sooner than peers_sync() */
    return peer_find(p, node);
}

void peer_drop_inbound(struct peer *peer)
{
    const struct link_events *events = peer->p->w->link_events;
    struct gate *waiting = peer->admission.applicant.gate;
    peer->admission.applicant.gate = NULL;
    if (waiting != NULL) events->drop_inbound(waiting);
    if (peer->inbound != NULL) events->drop_inbound(peer->inbound);
}

/* It belongs to the cluster no more, or its place is another's. */
static void peer_leave(struct peers *p, uint32_t at)
{
    struct peer *peer = p->list[at];
    link_drop(peer, "the node was removed from the cluster");
    p->list[at] = p->list[--p->count];
    peer_drop_inbound(peer);
    if (!p->stopping) p->w->link_events->down(p->w, peer->node.id);
    peer_free(peer);
}

static bool same_node(const struct nodes_entry *a, const struct nodes_entry *b)
{
    return strcmp(a->host, b->host) == 0 && a->native == b->native && memcmp(a->key, b->key, sizeof a->key) == 0;
}

/* Links to all nodes of the list but this one. Outside of what peers call: some of them end here. */
static bool peers_sync(struct peers *p)
{
    const struct nodes_entry *n;
    bool ok = true;
    if (p->serial == nodes_serial(p->w)) return true;
    for (uint32_t i = p->count; i-- > 0;) {
        n = nodes_find(p->w, p->list[i]->node.id);
        if (n == NULL || n->state == KV_NODE_REMOVED || !same_node(n, &p->list[i]->node)) peer_leave(p, i);
    }
    for (uint32_t i = 0; (n = nodes_at(p->w, i)) != NULL; i++)
        if (n->id != p->w->node_id && n->state != KV_NODE_REMOVED && peer_find(p, n->id) == NULL) ok = peer_add(p, n) && ok;
    if (ok) p->serial = nodes_serial(p->w);
    return ok;
}

enum kv_err peers_create(struct worker *w, struct peers **out)
{
    struct peers *p = calloc(1, sizeof *p);
    if (p == NULL) return KV_NO_SPACE;
    p->w = w;
    p->process = worker_random(w) | 1;
    kv_arena_init(&p->arena, 4 * CHANNEL_FRAME_BYTES_MAX);
    p->history = history_open(w, p->process);
    if (p->history == NULL || !peers_sync(p)) {
        peers_destroy(p);
        return KV_NO_SPACE;
    }
    *out = p;
    return KV_OK;
}

void peers_start(struct peers *p)
{
    peer_clock_compare(p);
    for (uint32_t i = 0; i < p->count; i++) link_dial(p->list[i]);
}

void peers_stop(struct peers *p)
{
    p->stopping = true;
    for (uint32_t i = 0; i < p->count; i++) link_drop(p->list[i], "this node is stopping");
    history_stop(p->history);
}

void peers_destroy(struct peers *p)
{
    if (p == NULL) return;
    for (uint32_t i = 0; i < p->count; i++) {
        struct peer *peer = p->list[i];
        link_free(peer);
        peer_free(peer);
    }
    kv_arena_free(&p->arena);
    free(p->history);
    free(p->faults);
    free(p);
}

void peers_tick(struct peers *p, uint64_t now_ns)
{
    if (p->stopping) return;
    (void)peers_sync(p); /* short of memory: again with the next tick */
    peer_clock_compare(p);
    fault_expire(p, now_ns);
    if (p->count > 0) history_tick(p->history, now_ns);
    for (uint32_t i = 0; i < p->count; i++) link_tick(p->list[i], now_ns);
    if (p->w->o.keepalive != NULL && p->w->is_beat) links_tell_keepalive(p);
}

void peers_excuse(struct peers *p, uint32_t node, uint64_t silence_ns, uint64_t now_ns)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (node == 0 || p->list[i]->node.id == node) link_excuse(p->list[i], silence_ns, now_ns);
}

void peers_beat_soon(struct peers *p)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (p->list[i]->state == LINK_UP) p->list[i]->beat_ns = 0;
}

void peers_flush(struct peers *p)
{
    for (uint32_t i = 0; i < p->count; i++) {
        struct peer *peer = p->list[i];
        link_seal(peer);
        if (peer->state != LINK_UP) continue;
        flows_pump(&peer->flows, worker_event_now_ns(p->w));
        if (channel_pending(peer->channel) > 0) channel_flush(peer->channel, &peer->out);
        if (peer->out.failed || peer->flows.failed) link_drop(peer, "out of memory");
        else link_write(peer);
    }
}

uint64_t peer_gone_ns(const struct peers *p, uint32_t node, uint64_t now_ns)
{
    const struct peer *peer = peer_find(p, node);
    if (peer == NULL) return UINT64_MAX;
    return peer->state == LINK_UP ? 0 : now_ns - (peer->seen_ns != 0 ? peer->seen_ns : p->w->started_ns) + 1;
}

uint64_t peer_birthmark(const struct peers *p, uint32_t node)
{
    const struct worker *w = p->w;
    if (node == w->node_id) return w->awaits_bootstrap ? 0 : store_birthmark(w->store);
    const struct peer *peer = peer_find(p, node);
    return peer != NULL ? peer->birthmark : 0;
}

const struct kv_choice *peer_choice(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer->state == LINK_UP ? &peer->forwards.choice : NULL;
}

bool peer_connected(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer->state == LINK_UP;
}

bool peer_is_heard(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer->state == LINK_UP && peer->inbound != NULL;
}

uint32_t peer_connected_count(const struct peers *p)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < p->count; i++) count += p->list[i]->state == LINK_UP;
    return count;
}

static const struct nodes_entry *relocate(struct nodes_entry *out, const struct nodes_entry *n,
                                          const struct config_node *to)
{
    *out = *n;
    memcpy(out->host, to->host, sizeof out->host);
    out->native = to->native;
    if (n->resp != 0 && to->resp != 0) out->resp = to->resp;
    if (n->resp_cluster != 0 && to->resp_cluster != 0) out->resp_cluster = to->resp_cluster;
    return out;
}

static bool is_at(const struct config_node *listed, const char *host, uint16_t port)
{
    return listed->native == port && strcmp(listed->host, host) == 0;
}

const struct nodes_entry *peers_locate(struct peers *p, const struct nodes_entry *n)
{
    const struct config *c = p->w->config;
    struct env_addr now;
    if (n->id == p->w->node_id && address_has_moved(p->w, &now)) {
        struct config_node self = {
            .native = now.port, .resp = (uint16_t)c->resp_port, .resp_cluster = (uint16_t)c->resp_cluster_port};
        memcpy(self.host, now.host, sizeof self.host);
        return relocate(&p->located, n, &self);
    }
    struct peer *peer = peer_find(p, n->id);
    const struct config_node *listed = peer == NULL ? NULL : link_listing(peer);
    if (listed == NULL || is_at(listed, n->host, n->native)) return n;
    bool is_outdated = peer->told.port != 0 && !is_at(listed, peer->told.host, peer->told.port);
    return is_outdated ? n : relocate(&peer->located, n, listed);
}

struct history *peers_history(const struct peers *p)
{
    return p->history;
}

bool peers_are_tried(const struct peers *p)
{
    for (uint32_t i = 0; i < p->count && !p->is_copy; i++)
        if (!p->list[i]->is_tried) return false;
    return true;
}

bool peers_shun(const struct peers *p)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < p->count; i++) count += p->list[i]->shuns;
    return p->is_copy || count > p->count / 2;
}

bool peers_is_copy(const struct peers *p)
{
    return p->is_copy;
}

bool peers_expel(const struct peers *p)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < p->count; i++) count += p->list[i]->expels;
    return p->is_copy || count > p->count / 2;
}

uint64_t peer_backlog(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    if (peer == NULL || peer->socket == NULL) return 0;
    const struct link *l = container_of(peer->socket, struct link, socket);
    return peer->batch.size + peer->flows.queued_bytes + peer->out.size + peer->delay.outbound.size +
           (l->writing ? l->sending.size : 0);
}

bool peer_is_slow(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer->is_slow;
}

bool peers_any_slow(const struct peers *p)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(p->w, i)) != NULL; i++)
        if (peer_is_slow(p, n->id)) return true;
    return false;
}

uint64_t peers_allow_distance(const struct worker *w, uint64_t near_ns)
{
    return near_ns + distance_ns(w->config);
}

void peer_report_lost_messages(struct peers *p, uint32_t node, uint64_t channel_bits)
{
    struct peer *peer = peer_find(p, node);
    if (peer != NULL) peer->lost_channels |= channel_bits;
}

void peer_doubt_messages(struct peers *p, uint32_t node, uint64_t channel_bits)
{
    struct peer *peer = peer_find(p, node);
    if (peer == NULL || channel_bits == 0) return;
    if (peer->state != LINK_UP) {
        peer_report_lost_messages(p, node, channel_bits);
        return;
    }
    peer->doubted_channels |= channel_bits;
    peer->doubted_beat = 0;
}

uint64_t peer_round_trip_ns(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL ? peer->round_trip_ns : 0;
}

uint32_t peer_via(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer->state == LINK_UP ? peer->tunnel.via : 0;
}

struct flows_options peer_flows_options(const struct worker *w, struct channel *channel)
{
    return (struct flows_options){.channel = channel, .horizon_ns = w->config->raft_election / 3};
}

void peer_inbound_slow(struct peers *p, uint32_t node, uint64_t now_ns)
{
    struct peer *peer = peer_find(p, node);
    if (peer != NULL) peer->queued_ns = peer->slow_ns = now_ns;
}

bool peer_is_full(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL ? peer->is_full : node == p->w->node_id && store_is_full(p->w->store);
}

bool peers_any_full(const struct peers *p)
{
    bool full = store_is_full(p->w->store);
    for (uint32_t i = 0; i < p->count; i++) full = full || p->list[i]->is_full;
    return full;
}

bool peer_is_stopping(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL ? peer->is_stopping : node == p->w->node_id && p->w->stopping;
}

bool peer_is_compacting(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer_is_heard(p, node) && peer->beat.compacting;
}

const struct peer_beat *peer_latest_beat(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer_is_heard(p, node) && peer->beat.sequence != 0 ? &peer->beat : NULL;
}

const struct peer_clients *peer_clients(const struct peers *p, uint32_t node)
{
    const struct peer *peer = peer_find(p, node);
    return peer != nullptr ? &peer->clients : nullptr;
}

void peer_inbound_opened(struct peers *p, const struct hello *hello, struct gate *g)
{
    struct peer *peer = peer_of_member(p, hello->node);
    if (peer == NULL) return;
    if (peer->inbound != NULL) p->w->link_events->drop_inbound(peer->inbound);
    peer->inbound = g;
    peer->supported_level = hello->level;
    peer->store = hello->store;
    peer->told.port = 0;
    peer->beat = (struct peer_beat){0};
}

bool peer_is_inbound(const struct peers *p, uint32_t node, const struct gate *g)
{
    const struct peer *peer = peer_find(p, node);
    return peer != NULL && peer->inbound == g;
}

void peer_inbound_closed(struct peers *p, uint32_t node, const struct gate *g)
{
    struct peer *peer = peer_find(p, node);
    if (peer != NULL && peer->admission.applicant.gate == g) peer->admission.applicant.gate = NULL;
    if (peer == NULL || peer->inbound != g) return; /* it had gone over to another */
    peer->inbound = NULL;
    if (!p->stopping) p->w->link_events->down(p->w, node);
}

void peer_drop_link(struct peers *p, uint32_t node, const char *why)
{
    struct peer *peer = peer_find(p, node);
    if (peer != nullptr) link_drop(peer, why);
}

void peer_disconnect(struct peers *p, uint32_t node, const char *why)
{
    struct peer *peer = peer_find(p, node);
    if (peer == nullptr || peer->inbound == nullptr) return;
    link_drop(peer, why);
    if (peer->inbound != nullptr) p->w->link_events->drop_inbound(peer->inbound);
}

struct peer_forwards *peer_forwards(struct peers *p, uint32_t node)
{
    struct peer *peer = peer_find(p, node);
    return peer == nullptr ? nullptr : &peer->forwards;
}
