#include "server/request/reach.h"

#include "server/cluster/bootstrap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/core/feature.h"
#include "server/request/state.h"

enum { GRACE_MS_MIN = 1000 }; /* links that were dropped by mistake are back by then */

bool reach_has_majority(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = p == NULL || p->has_ended ? NULL : map_newest_descriptor(p);
    return d != NULL && owners_verdict(w, d).has_quorum;
}

static uint64_t grace_ns(const struct worker *w)
{
    return w->config->resp_deadline > KV_MS(GRACE_MS_MIN) ? w->config->resp_deadline : KV_MS(GRACE_MS_MIN);
}

/* A replica counts as present until its node has been gone for the whole grace. An unknown node may be new. */
bool reach_is_lost(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = p == NULL || p->has_ended ? NULL : map_newest_descriptor(p);
    if (d == NULL || map_is_led(w, p) || keyspaces_is_ap(w, d->keyspace)) return false;
    struct roster r = owners_roster(w, d);
    for (struct roster_member *m = r.at; m < r.at + r.count; m++) {
        if (m->standing != STANDING_AWAY) continue;
        uint64_t gone_ns = peer_gone_ns(w->peers, m->node, env_now_ns(w->env));
        if (gone_ns < grace_ns(w) || gone_ns == UINT64_MAX) m->standing = STANDING_WHOLE;
    }
    return !verdict_of(&r, 0).has_quorum;
}

bool reach_serves(const struct worker *w, uint32_t keyspace)
{
    const struct partition *p;
    keyspace = keyspaces_current_id(w, keyspace);
    if (keyspaces_is_ap(w, keyspace)) return true;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++)
        if (p->keyspace == keyspace && reach_has_majority(w, p)) return true;
    return false;
}

static bool serves_all_of_default(const struct worker *w)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++)
        if (p->keyspace == keyspaces_default(w)->id && !reach_has_majority(w, p)) return false;
    return true;
}

static bool is_main_side(const struct worker *w)
{
    const struct nodes_entry *n;
    uint32_t here = 0, elsewhere = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || peer_connected(w->peers, n->id)) here++;
        else if (n->state != KV_NODE_REMOVED) elsewhere++;
    }
    if (elsewhere == 0) return true;
    if (!reach_serves(w, KV_KEYSPACE_DEFAULT)) return false;
    if (here > elsewhere || serves_all_of_default(w)) return true;
    return here == elsewhere && reach_has_majority(w, map_get(w, KV_PARTITION_SYSTEM));
}

void reach_tick(struct worker *w, uint64_t now_ns)
{
    struct node_reach *r = &w->routing->reach;
    if (w->map->is_stale) map_settle(w);
    if (nodes_are_one(w) || reach_has_majority(w, map_get(w, KV_PARTITION_SYSTEM)) ||
        reach_serves(w, KV_KEYSPACE_DEFAULT)) {
        if (r->state == REACH_CUT_OFF) JOURNAL(w->journal, peer, INFO, "in-touch", "action=\"serving Redis clients\"");
        *r = (struct node_reach){.state = REACH_IN_TOUCH, .is_main_side = is_main_side(w)};
        return;
    }
    if (r->lost_ns == 0) *r = (struct node_reach){.state = REACH_OUT_OF_TOUCH, .lost_ns = now_ns};
    if (r->state == REACH_CUT_OFF || now_ns - r->lost_ns < grace_ns(w)) return;
    r->state = REACH_CUT_OFF;
    JOURNAL(w->journal, peer, WARN, "cut-off", "action=\"sending Redis clients away\"");
}

enum reach_state reach_state(const struct worker *w)
{
    return w->routing->reach.state;
}

bool reach_is_main_side(const struct worker *w)
{
    return w->routing->reach.is_main_side;
}

const char *reach_why_not(const struct worker *w)
{
    if (peers_shun(w->peers)) return REACH_SHUNNED;
    const char *advice = feature_is_known(w) ? NULL : bootstrap_advice(w);
    return advice != NULL ? advice : "no contact with a majority of the cluster; ask another node";
}
