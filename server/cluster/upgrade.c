#include "server/cluster/upgrade.h"

#include <stdio.h>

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

static bool all_are_prepared(const struct worker *w)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        const struct peer *peer = peer_find(w->peers, n->id);
        if (is_other_member(w, n) && (peer == NULL || peer->beat.prepared < w->feature_floor)) return false;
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
static void note_outdated(struct worker *w, const struct peer *peer)
{
    uint32_t level = peer->beat.level != 0 ? peer->beat.level : peer->beat.bootstrap;
    if (feature_is_known(w) || w->outdated_level != 0 || level == 0 || level >= FEATURE_LEVEL_OLDEST) return;
    w->outdated_level = level;
    JOURNAL(w->journal, main, ERROR, "cluster-too-old", "node=%u feature_level=%u why=\"%s\"", peer->node.id, level,
            UPGRADE_OUTDATED_TEXT);
}

static void hear_peer(struct worker *w, struct peer *peer)
{
    feature_learn(w, peer->beat.level);
    follow_prepared(w, peer->beat.prepared);
    note_outdated(w, peer);
    if (peer->inbound == NULL || peer->supported_level >= level_needed(w)) return;
    link_drop(peer, feature_is_known(w) ? "its program is too old for this cluster" : UPGRADE_OUTDATED_TEXT);
    if (peer->inbound != NULL) w->link_events->drop_inbound(peer->inbound);
}

static void negotiate(struct worker *w)
{
    for (uint32_t i = 0; i < w->peers->count; i++) hear_peer(w, w->peers->list[i]);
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
    for (uint32_t i = 0; i < w->peers->count; i++) {
        const struct peer *peer = w->peers->list[i];
        if (peer_connected(w->peers, peer->node.id) && peer->beat.level < level) level = peer->beat.level;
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
    if (peer->role == HELLO_CLIENT || hello_level(peer) >= level_needed(w)) return KV_OK;
    if (feature_is_known(w))
        (void)snprintf(why, HELLO_MISMATCH_BYTES,
                       "the cluster needs feature level %u and this kvd supports %u; next: upgrade it",
                       w->feature_floor, hello_level(peer));
    else (void)snprintf(why, HELLO_MISMATCH_BYTES, "node %u stays out: %s", w->node_id, UPGRADE_OUTDATED_TEXT);
    return KV_VERSION;
}

bool upgrade_is_awaited(const struct worker *w, uint32_t node)
{
    const struct peer *peer = peer_find(w->peers, node);
    return peer != NULL && peer->supported_level != 0 && peer->supported_level < FEATURE_LEVEL_TOP;
}

/* Why that node prevents finalizing; NULL: it does not. */
static const char *obstacle(const struct worker *w, uint32_t node)
{
    if (!peer_is_heard(w->peers, node)) return "is unreachable; next: start it, or kvctl node replace";
    if (upgrade_is_awaited(w, node)) return "runs an older kvd; next: upgrade it";
    return NULL;
}

enum kv_err upgrade_finalize(struct worker *w, char *why, size_t why_size)
{
    const struct nodes_entry *n;
    if (w->feature_floor == FEATURE_LEVEL_TOP) return KV_OK;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        const char *reason = is_other_member(w, n) ? obstacle(w, n->id) : NULL;
        if (reason == NULL) continue;
        (void)snprintf(why, why_size, "node %u %s", n->id, reason);
        return KV_CONDITION;
    }
    JOURNAL(w->journal, main, INFO, "upgrade-finalizing", "feature_level=%d", FEATURE_LEVEL_TOP);
    w->feature_floor = FEATURE_LEVEL_TOP;
    return KV_OK;
}
