#include "server/cluster/upgrade.h"

#include <stdio.h>

#include "client/base/text.h"
#include "server/cluster/lineage.h"
#include "server/cluster/nodes.h"
#include "server/core/feature.h"

static uint32_t prepared_here(const struct worker *w)
{
    return feature_level_of_format(store_format(w->store));
}

/* A store, here or elsewhere, has been raised to that level. */
static void follow_prepared(struct worker *w, uint32_t level)
{
    if (level >= FEATURE_LEVEL_OLDEST && level <= FEATURE_LEVEL_TOP && level > w->feature_floor)
        w->feature_floor = level;
}

static void raise_format(struct worker *w)
{
    if (w->feature_floor > prepared_here(w) && w->feature_floor > w->feature_raising) {
        w->feature_raising = w->feature_floor;
        store_format_raise(w->store, feature_format_of_level(w->feature_floor), NULL);
    }
}

/* A store in use is at the oldest level or above: the start refuses all others (migrate/data_level.h). */
void upgrade_open(struct worker *w)
{
    w->feature_level = FEATURE_LEVEL_OLDEST;
    feature_learn(w, w->lineage->now.feature_level);
    if (!store_is_unused(w->store)) feature_learn(w, FEATURE_LEVEL_OLDEST);
    if (!feature_is_known(w) && nodes_are_one(w)) feature_learn(w, (uint32_t)w->config->cluster_feature_level);
    follow_prepared(w, prepared_here(w));
    raise_format(w);
}

static bool is_other_member(const struct worker *w, const struct nodes_entry *n)
{
    return n->id != w->node_id && n->state != KV_NODE_REMOVED;
}

static bool is_left_out(const struct worker *w, uint32_t node)
{
    for (uint32_t i = 0; i < w->lineage->left_out_count; i++)
        if (w->lineage->left_out[i] == node) return true;
    return false;
}

static bool all_are_prepared(const struct worker *w)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (!is_other_member(w, n) || is_left_out(w, n->id)) continue;
        if (peer_report_of(w->peers, n->id).beat->prepared < w->feature_floor) return false;
    }
    return prepared_here(w) >= w->feature_floor;
}

/* The level that a peer must support. In an outdated cluster only nodes that have been upgraded can tell news. */
static uint32_t level_needed(const struct worker *w)
{
    if (feature_is_known(w)) return w->feature_floor;
    return w->outdated_level != 0 ? FEATURE_LEVEL_TOP : FEATURE_LEVEL_OLDEST;
}

/* (3) */
static void note_outdated(struct worker *w, struct peer_report peer)
{
    uint32_t level = peer.beat->level != 0 ? peer.beat->level : peer.beat->bootstrap;
    if (level == 0) level = peer.supported_level;
    if (feature_is_known(w) || w->outdated_level != 0 || level == 0 || level >= FEATURE_LEVEL_OLDEST) return;
    w->outdated_level = level;
    JOURNAL(w->journal, main, ERROR, "cluster-too-old", "node=%u feature_level=%u why=\"%s\"", peer.node->id, level,
            UPGRADE_OUTDATED_TEXT);
}

static void hear_peer(struct worker *w, struct peer_report peer)
{
    feature_learn(w, peer.beat->level);
    follow_prepared(w, peer.beat->prepared);
    note_outdated(w, peer);
    const char *why = feature_is_known(w) ? "its program is too old for this cluster" : UPGRADE_OUTDATED_TEXT;
    if (peer.supported_level < level_needed(w)) peer_disconnect(w->peers, peer.node->id, why);
}

static void negotiate(struct worker *w)
{
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(w->peers, i)).node != NULL; i++) hear_peer(w, peer);
    if (w->feature_level < w->feature_floor && all_are_prepared(w)) feature_learn(w, w->feature_floor);
    if (!feature_is_known(w) || w->lineage->now.feature_level == w->feature_level) return;
    w->lineage->now.feature_level = w->feature_level;
    JOURNAL(w->journal, main, INFO, "feature-level", "feature_level=%u", w->feature_level);
}

void upgrade_tick(struct worker *w)
{
    if (w->poisoned) return;
    negotiate(w);
    raise_format(w);
}

uint32_t upgrade_level_in_reach(const struct worker *w)
{
    uint32_t level = feature_level(w);
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(w->peers, i)).node != NULL; i++) {
        if (peer_connected(w->peers, peer.node->id) && peer.beat->level < level) level = peer.beat->level;
    }
    return level;
}

void upgrade_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    beat->level = feature_is_known(w) ? feature_level(w) : 0;
    beat->prepared = prepared_here(w);
}

enum kv_err upgrade_admit(const struct worker *w, const struct hello *peer, char why[HELLO_MISMATCH_BYTES])
{
    if (peer->role == HELLO_CLIENT || peer->level >= level_needed(w)) return KV_OK;
    if (feature_is_known(w))
        (void)snprintf(why, HELLO_MISMATCH_BYTES,
                       "the cluster needs feature level %u and this kvd supports %u; next: upgrade it",
                       w->feature_floor, peer->level);
    else (void)snprintf(why, HELLO_MISMATCH_BYTES, "node %u stays out: %s", w->node_id, UPGRADE_OUTDATED_TEXT);
    return KV_VERSION;
}

/* The node ran an older kvd when it last connected. */
static bool is_awaited(const struct worker *w, uint32_t node)
{
    uint32_t level = peer_report_of(w->peers, node).supported_level;
    return level != 0 && level < FEATURE_LEVEL_TOP;
}

/* False, with `why`: that node prevents finalizing. */
static bool check_node(const struct worker *w, uint32_t node, char *why, size_t why_size)
{
    bool is_heard = node == w->node_id || peer_is_heard(w->peers, node);
    if (is_left_out(w, node) && is_heard)
        (void)snprintf(why, why_size, "node %u is running, and only a dead node is left out", node);
    else if (is_left_out(w, node) || w->feature_floor == FEATURE_LEVEL_TOP) return true;
    else if (!is_heard)
        (void)snprintf(why, why_size, "node %u is unreachable; next: start it, or kvctl upgrade finalize --without %u",
                       node, node);
    else if (is_awaited(w, node)) (void)snprintf(why, why_size, "node %u runs an older kvd; next: upgrade it", node);
    else return true;
    return false;
}

enum kv_err upgrade_finalize(struct worker *w, const struct kv_slice *left_out, uint32_t count, char *why,
                             size_t why_size)
{
    struct lineage *l = w->lineage;
    const struct nodes_entry *n;
    uint64_t id;
    if (feature_level(w) == FEATURE_LEVEL_TOP) return KV_OK;
    l->left_out_count = 0;
    (void)snprintf(why, why_size, "the cluster has no such node to leave out; next: kvctl node list");
    if (count > KV_NODES_MAX) return KV_NOT_FOUND;
    for (uint32_t i = 0; i < count; i++) {
        if (!kv_parse_u64(left_out[i], &id) || id > UINT32_MAX || nodes_find(w, (uint32_t)id) == NULL)
            return KV_NOT_FOUND;
        l->left_out[i] = (uint32_t)id;
    }
    l->left_out_count = count;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->state == KV_NODE_REMOVED || check_node(w, n->id, why, why_size)) continue;
        l->left_out_count = 0;
        return KV_CONDITION;
    }
    if (w->feature_floor < FEATURE_LEVEL_TOP)
        JOURNAL(w->journal, main, INFO, "upgrade-finalizing", "feature_level=%d left_out=%u", FEATURE_LEVEL_TOP, count);
    w->feature_floor = FEATURE_LEVEL_TOP;
    return KV_OK;
}
