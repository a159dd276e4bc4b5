#include "server/cluster/bootstrap.h"

#include <stdio.h>

#include "server/cluster/accident.h"
#include "server/cluster/lineage.h"
#include "server/cluster/nodes.h"
#include "server/cluster/upgrade.h"

enum { SILENT_PEER_MS = 3000 }; /* how long a majority waits for a peer that is connected but sends no heartbeat */
static const uint64_t store_unknown = UINT64_MAX; /* in a heartbeat: "you may have founded before I took notes" */

static bool is_original(const struct worker *w)
{
    return store_birthmark(w->store) == STORE_ORIGINAL;
}

void bootstrap_open(struct worker *w)
{
    struct lineage *l = w->lineage;
    accident_open(w);
    if (nodes_are_one(w)) return;
    bool is_new = store_birthmark(w->store) == store_id(w->store); /* neither a founder's nor damaged */
    bool asks = w->config->bootstrap && is_new && l->now.feature_level == 0;
    bool resumes = l->now.role == LINEAGE_CANDIDATE && (is_new || is_original(w));
    if (!store_is_unused(w->store) || !(asks || resumes)) return;
    w->awaits_bootstrap = true;
    l->now.role = LINEAGE_CANDIDATE;
    lineage_save_blocking(l); /* the next start may lack the flag */
    JOURNAL(w->journal, main, INFO, "bootstrap-waiting", "for=\"%s\"", "a majority of cluster.nodes");
}

void bootstrap_require_all(struct worker *w)
{
    w->lineage->needs_all = true;
}

bool bootstrap_is_refused(const struct worker *w)
{
    if (!w->awaits_bootstrap || !w->lineage->needs_all) return false;
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(w->peers, i)).node != nullptr; i++)
        if (peer.mismatch[0] != '\0') return true;
    return peers_shun(w->peers);
}

/* ---- the number of partitions ---- */

static uint32_t partitions_of(uint32_t field)
{
    return field == 0 ? KV_PARTITIONS_DEFAULT : field;
}

static bool has_decided(const struct worker *w)
{
    const struct lineage_record *r = &w->lineage->now;
    return r->partitions != 0 || r->founder_count > 0 || (is_original(w) && !nodes_are_one(w));
}

/* The lowest level that a candidate asks for. */
static uint32_t lowest_level(const struct worker *w)
{
    uint32_t level = (uint32_t)w->config->cluster_feature_level;
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(w->peers, i)).node != NULL; i++) {
        uint32_t wanted = peer.beat->bootstrap;
        if (wanted >= FEATURE_LEVEL_OLDEST && wanted < level) level = wanted;
    }
    return level;
}

uint32_t bootstrap_partitions(const struct worker *w)
{
    if (has_decided(w)) return partitions_of(w->lineage->now.partitions);
    return (uint32_t)w->config->cluster_partitions;
}

static void decide(struct worker *w, uint32_t partitions)
{
    if (!has_decided(w) && partitions != KV_PARTITIONS_DEFAULT) w->lineage->now.partitions = partitions;
}

static bool is_alike(const struct worker *w, struct peer_report peer)
{
    return partitions_of(peer.beat->partitions) == bootstrap_partitions(w);
}

/* ---- answering ---- */

/* Whether "I have no record of that node" means that this node never met it as a founder. */
static bool has_full_record(const struct worker *w)
{
    return w->lineage->now.role != LINEAGE_MEMBER || (nodes_version(w) == 0 && store_is_unused(w->store));
}

static void record_founders(struct worker *w)
{
    struct lineage_record *r = &w->lineage->now;
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(w->peers, i)).node != NULL && r->founder_count < KV_NODES_MAX; i++) {
        bool asks = peer.beat->bootstrap != 0 && has_full_record(w) && is_alike(w, peer);
        bool founds = peer.beat->birthmark == STORE_ORIGINAL || asks;
        if (!founds || peer.store == 0 || lineage_founder(r, peer.node->id) != 0) continue;
        decide(w, partitions_of(peer.beat->partitions));
        r->founders[r->founder_count].node = peer.node->id;
        r->founders[r->founder_count++].store = peer.store;
    }
}

void bootstrap_fill_beat(const struct worker *w, uint32_t to, struct peer_beat *beat)
{
    if (w->awaits_bootstrap) beat->bootstrap = (uint32_t)w->config->cluster_feature_level;
    if (bootstrap_partitions(w) != KV_PARTITIONS_DEFAULT) beat->partitions = bootstrap_partitions(w);
    beat->founded_as = lineage_founder(&w->lineage->durable, to);
    if (beat->founded_as == 0 && !has_full_record(w)) beat->founded_as = store_unknown;
}

enum kv_err bootstrap_admit(const struct worker *w, const struct hello *peer, char why[HELLO_MISMATCH_BYTES])
{
    uint64_t first = lineage_founder(&w->lineage->now, peer->node);
    if (!peer->is_founder || first == 0 || first == peer->store) return KV_OK;
    (void)snprintf(
        why, HELLO_MISMATCH_BYTES,
        "node %u founded this cluster a second time; node %u holds the first one's data; next: docs/guide/recovery.md",
        peer->node, w->node_id);
    return KV_WRONG_CLUSTER;
}

const char *bootstrap_advice(const struct worker *w)
{
    if (w->outdated_level != 0) return UPGRADE_OUTDATED_TEXT;
    if (w->awaits_bootstrap && w->lineage->needs_all)
        return "the cluster is not founded until all its pods run, empty and with the same cluster.partitions; "
               "next: kubectl get pods";
    if (peer_connected_count(w->peers) == 0)
        return w->awaits_bootstrap ? "no contact with any other node, so the cluster is not bootstrapped yet; next: "
                                     "start the other nodes of cluster.nodes with --bootstrap"
                                   : "no contact with any other node, and this one is empty; next: start the others, "
                                     "or, if the cluster is new, start every node once with --bootstrap";
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(w->peers, i)).node != NULL && w->awaits_bootstrap; i++)
        if (peer.beat->sequence != 0 && !is_alike(w, peer))
            return "the cluster is not bootstrapped, as its nodes differ in cluster.partitions; next: give all the "
                   "same number";
    if (w->awaits_bootstrap)
        return "the cluster is not bootstrapped yet; next: start a majority of cluster.nodes with --bootstrap";
    return "the cluster was never bootstrapped: this node and those it reaches are empty; next: if the cluster is "
           "new, start every node once with --bootstrap";
}

/* ---- asking ---- */

enum answer { ANSWER_AWAITED, ANSWER_NONE, ANSWER_AGREES, ANSWER_OBJECTS };

static enum answer answer_of(const struct worker *w, struct peer_report peer)
{
    if (peer.beat->sequence == 0) return peer.is_unreachable ? ANSWER_NONE : ANSWER_AWAITED;
    if (peer.beat->founded_as != 0 && peer.beat->founded_as != store_id(w->store)) return ANSWER_OBJECTS;
    if (!is_alike(w, peer)) return peer.beat->birthmark == STORE_ORIGINAL ? ANSWER_OBJECTS : ANSWER_NONE;
    return peer.beat->founded_as == 0 ? ANSWER_NONE : ANSWER_AGREES;
}

static bool holds_replicas(uint32_t roles)
{
    return kv_node_has(roles, KV_NODE_STORAGE) || kv_node_has(roles, KV_NODE_COORDINATOR);
}

static void give_up(struct worker *w, uint32_t objector)
{
    JOURNAL(w->journal, main, WARN, "bootstrap-ignored",
            "node=%u why=\"that node knows the cluster exists\" action=\"replicas are rebuilt from the other nodes\"",
            objector);
    w->awaits_bootstrap = false;
    peers_beat_soon(w->peers);
}

static bool may_found(struct worker *w, uint64_t now_ns)
{
    struct lineage *l = w->lineage;
    uint32_t voters = holds_replicas(nodes_roles(w)), agreed = voters, awaited = 0;
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(w->peers, i)).node != NULL; i++) {
        enum answer answer = answer_of(w, peer);
        if (answer == ANSWER_OBJECTS) {
            give_up(w, peer.node->id);
            return false;
        }
        awaited += answer == ANSWER_AWAITED;
        voters += holds_replicas(peer.node->roles);
        agreed += holds_replicas(peer.node->roles) && answer == ANSWER_AGREES;
    }
    if (l->needs_all ? agreed < voters : 2 * agreed <= voters) l->majority_ns = 0;
    else if (l->majority_ns == 0) l->majority_ns = now_ns;
    return l->majority_ns != 0 && (awaited == 0 || now_ns - l->majority_ns > KV_MS(SILENT_PEER_MS));
}

static bool is_creating_replicas(const struct worker *w)
{
    for (uint32_t partition = 0; partition <= bootstrap_partitions(w); partition++)
        if (store_group_is_coming(w->store, partition)) return true;
    return false;
}

bool bootstrap_tick(struct worker *w, uint64_t now_ns)
{
    struct lineage *l = w->lineage;
    if (w->poisoned || w->stopping) return false;
    if (!w->awaits_bootstrap && l->now.role == LINEAGE_CANDIDATE && !is_creating_replicas(w))
        l->now.role = is_original(w) ? LINEAGE_FOUNDER : LINEAGE_MEMBER;
    record_founders(w);
    if (!w->awaits_bootstrap) return false;
    if (!l->is_marking) {
        if ((w->outdated_level != 0 && !feature_is_known(w)) || !may_found(w, now_ns)) return false;
        decide(w, bootstrap_partitions(w));
        if (l->durable.partitions != l->now.partitions) return false;
        if (!feature_is_known(w)) feature_learn(w, lowest_level(w));
        l->is_marking = store_mark_original(w->store);
        return false;
    }
    if (!is_original(w)) return false;
    JOURNAL(w->journal, main, INFO, "bootstrap", "feature_level=%u partitions=%u", feature_level(w),
            bootstrap_partitions(w));
    w->awaits_bootstrap = false;
    peers_beat_soon(w->peers);
    return true;
}
