#include "server/protocol/sentinel/master.h"

#include "server/backup/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/core/address.h"
#include "server/replica/group/state.h"
#include "server/request/reach.h"

enum { LOOK_MS = 1000, BETTER_MS = 10000, CHOSEN_S = 600 };

bool master_is_reachable(const struct worker *w)
{
    return nodes_are_one(w) || address_reaches_redis(w->config);
}

bool master_can_serve(const struct worker *w, uint32_t node)
{
    const struct nodes_entry *n = nodes_find(w, node);
    if (n == NULL || n->state == KV_NODE_REMOVED || n->resp == 0) return false;
    if (node != w->node_id) {
        const struct peer_beat *beat = peer_latest_beat(w->peers, node);
        return beat != NULL && beat->serves_redis;
    }
    return nodes_takes_clients(w) && reach_is_main_side(w) && !w->stopping && !w->poisoned &&
           w->replicas->stall.state == STALL_NONE && master_is_reachable(w);
}

static uint32_t partitions_led(const struct worker *w, uint32_t node)
{
    const struct partition *p;
    uint32_t count = 0;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++)
        count += p->keyspace == keyspaces_default(w)->id && map_leader(p) == node;
    return count;
}

/* Of equals the lowest id; 0: none can serve. */
static uint32_t best_node_among(const struct worker *w, uint32_t excluded, uint32_t transports)
{
    const struct nodes_entry *n;
    uint32_t best = 0, best_led = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == excluded || !master_can_serve(w, n->id)) continue;
        uint32_t accepted = transport_set_at(w, n->id);
        if (accepted != 0 && (accepted & transports) == 0) continue;
        uint32_t led = partitions_led(w, n->id);
        if (best != 0 && led <= best_led) continue;
        best = n->id;
        best_led = led;
    }
    return best;
}

static uint32_t best_node_except(const struct worker *w, uint32_t excluded)
{
    return best_node_among(w, excluded, UINT32_MAX);
}

static uint32_t best_node(const struct worker *w)
{
    return best_node_except(w, 0);
}

static void adopt(const struct worker *w, struct sentinel_master *m, uint64_t epoch, uint32_t node, bool was_chosen)
{
    if (epoch == m->epoch && node == m->node) return;
    *m = (struct sentinel_master){.epoch = epoch, .node = node, .vouches = m->vouches, .was_chosen = was_chosen};
    if (was_chosen) m->look_ns = env_now_ns(w->env) + KV_SECONDS(CHOSEN_S);
}

struct hearsay {
    bool is_heard, vouches, has_subscribers;
    uint64_t epoch_max;
};

/* Adopts the latest choice of the other nodes, and sums up what else they say. */
static struct hearsay listen(const struct worker *w, struct sentinel_master *m)
{
    struct hearsay h = {.epoch_max = m->epoch};
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        const struct peer_beat *beat = peer_latest_beat(w->peers, n->id);
        if (beat == NULL) continue;
        h.is_heard = true;
        h.has_subscribers |= beat->has_sentinel_subscribers;
        if (beat->master_epoch > h.epoch_max) h.epoch_max = beat->master_epoch;
        bool is_older = beat->master_epoch < m->epoch || (beat->master_epoch == m->epoch && beat->master < m->node);
        if (beat->master == 0 || is_older) continue;
        adopt(w, m, beat->master_epoch, beat->master, beat->master_was_chosen);
        h.vouches = true;
    }
    return h;
}

static bool has_long_been_better(const struct worker *w, struct sentinel_master *m, uint64_t now_ns)
{
    if (now_ns < m->look_ns) return false;
    m->look_ns = now_ns + KV_MS(LOOK_MS);
    if (best_node(w) != w->node_id || partitions_led(w, w->node_id) <= partitions_led(w, m->node)) m->better_ns = 0;
    else if (m->better_ns == 0) m->better_ns = now_ns;
    return m->better_ns != 0 && now_ns - m->better_ns >= KV_MS(BETTER_MS);
}

void master_tick(struct worker *w, struct sentinel_master *m, bool has_subscribers, uint64_t now_ns)
{
    struct sentinel_master before = *m;
    struct hearsay h = listen(w, m);
    bool takes_over;
    if (master_can_serve(w, m->node)) {
        takes_over = has_long_been_better(w, m, now_ns) && !has_subscribers && !h.has_subscribers;
    } else { /* a node that has just started must first hear whom the others name */
        bool is_informed = h.is_heard || nodes_are_one(w);
        takes_over = is_informed && !h.vouches && best_node(w) == w->node_id;
    }
    if (takes_over) adopt(w, m, h.epoch_max + 1, w->node_id, false);
    m->vouches = master_can_serve(w, m->node);
    assert(m->epoch >= before.epoch);
    if (m->node != before.node || m->vouches != before.vouches) peers_beat_soon(w->peers);
}

bool master_fail_over(struct worker *w, struct sentinel_master *m)
{
    struct hearsay h = listen(w, m);
    uint32_t successor = best_node_except(w, master_can_serve(w, m->node) ? m->node : best_node(w));
    if (successor == 0) return false;
    adopt(w, m, h.epoch_max + 1, successor, true);
    m->vouches = true;
    peers_beat_soon(w->peers);
    return true;
}

static bool serves_transport(const struct worker *w, uint32_t node, enum transport transport)
{
    return master_can_serve(w, node) && transport_is_accepted(w, node, transport);
}

uint32_t master_announced(const struct worker *w, const struct sentinel_master *m, enum transport transport,
                          uint32_t before)
{
    if (!master_can_serve(w, m->node)) return before;
    return serves_transport(w, m->node, transport) ? m->node : best_node_among(w, 0, 1U << transport);
}

const struct nodes_entry *master_address(const struct worker *w, const struct sentinel_master *m,
                                         enum transport transport)
{
    if (!reach_is_main_side(w) || !archive_is_master(w)) return NULL;
    uint32_t node = serves_transport(w, m->node, transport) ? m->node : best_node_among(w, 0, 1U << transport);
    const struct nodes_entry *n = nodes_find(w, node);
    return n == NULL ? NULL : peers_locate(w->peers, n);
}
