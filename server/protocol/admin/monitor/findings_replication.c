#include <ctype.h>
#include <inttypes.h>

#include "client/base/host.h"
#include "server/ap/quorum.h"
#include "server/cluster/accident.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/original.h"
#include "server/cluster/owners.h"
#include "server/control/jobs.h"
#include "server/control/removal.h"
#include "server/core/feature.h"
#include "server/protocol/admin/monitor/state.h"
#include "server/replica/group/copied.h"

/* The checks of nodes and of their replicas. */

bool findings_is_alive(const struct examination *e, uint32_t node)
{
    for (uint32_t i = 0; i < e->alive_count; i++)
        if (e->alive[i] == node) return true;
    return owners_is_linked(e->w, node);
}

/* ---- advice ---- */

void findings_report_dead(const struct examination *e, struct finding *f, uint32_t node)
{
    const struct nodes_entry *n = nodes_find(e->w, node);
    bool is_draining = n != NULL && n->state == KV_NODE_DRAINING;
    if (!findings_catalog_serves(e)) {
        finding_append(f->advice, "No node can be replaced without a majority. Start node %u", node);
        finding_report(e, f, "", "systemctl start kvd");
        return;
    }
    char why[200];
    if (removal_check_replace(e->w, node, why, sizeof why) != KV_OK) {
        why[0] = (char)toupper((unsigned char)why[0]);
        finding_append(f->advice, "%s. Start or reconnect it", why);
        finding_report(e, f, "", "systemctl start kvd");
        return;
    }
    uint32_t replicas = nodes_replicas(e->w, node);
    bool may_go = replicas == 0 || (is_draining && replicas == quorum_stranded_on(e->w, node, false));
    if (!may_go && is_draining && jobs_drain_can_end(e->w, node)) {
        finding_append(f->advice, "Start or reconnect node %u. ", node);
        finding_report(e, f, "If its machine or its data is lost, wait for its drain", "kvctl job list");
        return;
    }
    finding_append(f->risky_advice, "Only if its machine or its data is lost, ");
    if (replicas == 0) finding_offer_risky(f, "remove it", "kvctl node remove %u", node);
    else if (may_go)
        finding_offer_risky(f, "give up the AP writes that only it has", "kvctl node remove %u --force", node);
    else finding_offer_risky(f, "replace it", "kvctl node replace %u", node);
    finding_append(f->advice, "Reconnect node %u, or start it on its machine", node);
    finding_report(e, f, "", "systemctl start kvd");
}

void findings_report_wait(const struct examination *e, struct finding *f, uint32_t node)
{
    const struct nodes_entry *n = nodes_find(e->w, node);
    if (n == NULL) {
        finding_report(e, f, "Wait until the replicas are rebuilt", "kvctl ready --timeout 10m");
        return;
    }
    bool is_v6 = strchr(n->host, ':') != NULL;
    finding_append(f->advice, "Node %u catches up by itself, unless its disk or its load prevents that. ", node);
    if (findings_any_leaderless(e)) finding_append(f->advice, "It may wait for the partitions that have no leader. ");
    finding_report(e, f, "Stop no other node until it has", "kvctl ready --addr %s%s%s:%u --timeout 10m",
                   is_v6 ? "[" : "", kv_host_name(n->host), is_v6 ? "]" : "", n->native);
}

/* ---- nodes ---- */

static void check_link(const struct examination *e, const struct nodes_entry *n)
{
    struct finding f = finding_of(FINDING_NODE_UNREACHABLE, "node", n->id);
    if (findings_is_alive(e, n->id)) {
        finding_append(f.text, "node %u at %s runs, but not every node has a link to it", n->id, n->host);
        finding_append(f.advice, "Check the network and the firewall between the nodes, on port %u. ", n->native);
        if (e->w->config->fault_enabled) finding_report(e, &f, "If the cut was injected, end it", "kvctl fault clear");
        else finding_report(e, &f, "Its log says why a link fails", "journalctl -u kvd --grep link-");
        return;
    }
    finding_append(f.text, "node %u at %s is unreachable", n->id, n->host);
    uint64_t gone_ns = peer_gone_ns(e->w->peers, n->id, env_now_ns(e->w->env));
    if (gone_ns != UINT64_MAX) finding_append(f.advice, "No link for %s. ", finding_duration(gone_ns / KV_MS(1)).text);
    findings_report_dead(e, &f, n->id);
}

static void check_membership(const struct examination *e)
{
    struct finding f = finding_of(FINDING_NO_CLUSTER, "node", e->w->node_id);
    if (e->w->outdated_level != 0 && !feature_is_known(e->w)) {
        finding_append(f.text, "node %u stays out of its cluster, which is at feature level %u", e->w->node_id,
                       e->w->outdated_level);
        finding_offer_risky(&f, "Only once you need no rollback, finish that upgrade", "kvctl upgrade finalize");
        finding_report(e, &f, "First run kvd " KV_FEATURE_OLDEST_RELEASE " on all nodes. See the level of each node",
                       "kvctl upgrade status");
    } else if (peers_shun(e->w->peers)) {
        finding_append(f.text, "the other nodes refuse node %u", e->w->node_id);
        finding_report(e, &f,
                       "It was removed, is too old, is a copy, or has another cluster's data. Its log says which",
                       "journalctl -u kvd --grep link-refused");
    } else if (accident_is_disputed(e->w)) {
        finding_append(f.text, "node %u refuses requests: " ACCIDENT_TEXT, e->w->node_id);
        finding_report(e, &f, "It has lost its data. Stop it, move its directory away, and ask that cluster's doctor",
                       "kvctl doctor --addr OTHER_NODE");
    } else if (!keyspaces_are_known(e->w)) {
        finding_append(f.text, "node %u has not heard from its cluster", e->w->node_id);
        finding_offer_risky(&f, "Only if the cluster is new, start every node once with",
                            "kvd --config FILE --bootstrap");
        finding_report(e, &f, "Start the other nodes", "systemctl start kvd");
    }
}

static bool keeps_replicas(const struct nodes_entry *n)
{
    return n->state != KV_NODE_REMOVED && n->state != KV_NODE_DRAINING &&
           (kv_node_has(n->roles, KV_NODE_STORAGE) || kv_node_has(n->roles, KV_NODE_COORDINATOR));
}

/* Placement takes a node without a zone for a zone of its own, so no partition on it counts as misplaced. */
static void check_zone(const struct examination *e)
{
    const struct nodes_entry *self = nodes_find(e->w, e->w->node_id), *n;
    if (self == NULL || self->zone[0] != '\0' || !keeps_replicas(self)) return;
    for (uint32_t i = 0; (n = nodes_at(e->w, i)) != NULL; i++) {
        if (n->zone[0] == '\0' || !keeps_replicas(n)) continue;
        struct finding f = finding_of(FINDING_ZONE_MISSING, "node", self->id);
        finding_append(f.text, "node %u has no zone, but node %u is in zone %s", self->id, n->id, n->zone);
        finding_report(e, &f, "Two replicas of a partition may be at one site. Restart the node with its zone",
                       "kvd --config FILE --zone NAME");
        return;
    }
}

/* ---- replicas ---- */

/* The first voter on that node, 0 for any, to which a leader here gives that standing; NULL: none. */
static const struct status_replica *follower_find(const struct examination *e, uint32_t node, enum standing standing,
                                                  const struct group_status **group)
{
    for (uint32_t k = 0; k < e->status->groups.count; k++) {
        const struct group_status *g = *group = &e->status->groups.at[k];
        for (uint32_t i = 0; g->role == RAFT_LEADER && i < g->replicas.count; i++) {
            const struct status_replica *r = &g->replicas.at[i];
            if ((node == 0 || r->node == node) && r->role != DESCRIPTOR_LEARNER && r->standing == standing) return r;
        }
    }
    return NULL;
}

static void check_followers(const struct examination *e, uint32_t node)
{
    const struct group_status *g;
    const struct status_replica *r = follower_find(e, node, STANDING_BEHIND, &g);
    if (r == NULL) return;
    struct finding f = finding_of(FINDING_REPLICA_BEHIND, "node", node);
    finding_append(f.text, "replicas on node %u have not caught up, among them that of partition %u", node, g->id);
    findings_report_wait(e, &f, node);
}

static void check_own_replicas(const struct examination *e)
{
    const struct node_status *s = e->status;
    if (s->replicas_behind == 0 || monitor_ms_since(e->w, e->w->monitor->behind_ns) < FINDING_GRACE_MS) return;
    struct finding f = finding_of(FINDING_REPLICA_BEHIND, "node", s->node);
    finding_append(f.text, "%u replicas on node %u have not caught up", s->replicas_behind, s->node);
    findings_report_wait(e, &f, s->node);
}

bool findings_are_pending(const struct examination *e)
{
    const struct group_status *g;
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(e->w, i)) != NULL; i++)
        if (map_descriptor(p)->frozen_merge != 0) return true; /* it serves again when the merge ends */
    return e->status->replicas_behind > 0 || follower_find(e, 0, STANDING_UNCONFIRMED, &g) != NULL ||
           findings_any_leaderless(e);
}

static void check_quarantine(const struct examination *e, const struct group_status *g)
{
    const struct quarantine_status *q = &g->quarantine;
    if (q->index == 0) return;
    struct finding f = finding_of(FINDING_QUARANTINED, "partition", g->id);
    finding_append(f.text, "partition %u is quarantined: applying entry %" PRIu64 " (%s) is fatal to its node", g->id,
                   q->index, q->operation);
    if (strcmp(q->voiding, "impossible") != 0)
        finding_offer_risky(&f, "Only if that fails and all replicas are quarantined, discard that write",
                            "kvctl partition void %u %" PRIu64, g->id, q->index);
    finding_report(e, &f, "Remove the cause, then apply the entry again", "kvctl partition retry %u", g->id);
}

static void check_copy(const struct examination *e)
{
    struct copied_wait wait = copied_wait(e->w);
    if (wait.partitions == 0 || e->status->uptime_ms < FINDING_GRACE_MS) return;
    struct finding f = finding_of(FINDING_COPY_WAITS, "node", e->status->node);
    finding_append(f.text, "the directory of node %u is a copy and may lack writes, so %u of its replicas wait for %s",
                   e->status->node, wait.partitions, wait.peers);
    finding_offer_risky(&f, "Only if those are lost, accept that writes may be missing, and then restart the node",
                        "rm %s/" ORIGINAL_FILE, e->status->config->node_data);
    finding_report(e, &f, "Start them", "systemctl start kvd");
}

void findings_of_replication(const struct examination *e)
{
    const struct node_status *s = e->status;
    check_membership(e);
    check_copy(e);
    check_zone(e);
    findings_of_partitions(e);
    check_own_replicas(e);
    for (const struct status_link *link = s->links.at; link < s->links.at + s->links.count; link++) {
        if (link->is_up) check_followers(e, link->node);
        else check_link(e, nodes_find(e->w, link->node));
    }
    for (uint32_t i = 0; i < s->groups.count; i++)
        if (i == 0 || s->groups.at[i - 1].id != s->groups.at[i].id || s->groups.at[i - 1].quarantine.index == 0)
            check_quarantine(e, &s->groups.at[i]);
    if (s->replicas_rolled_back == 0) return;
    struct finding f = finding_of(FINDING_ROLLED_BACK, "node", s->node);
    finding_append(f.text, "%u replicas on node %u had lost committed entries", s->replicas_rolled_back, s->node);
    finding_report(e, &f,
                   "Was an older copy of its directory restored? The replicas are rebuilt by themselves. "
                   "Once they are, restart the node",
                   "systemctl restart kvd");
}
