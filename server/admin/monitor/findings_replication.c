#include <inttypes.h>

#include "server/admin/health.h"
#include "server/admin/monitor/state.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/control/coordinator.h"
#include "server/core/members.h"
#include "server/net/peer.h"

/* The checks of nodes, partitions and replicas. Partitions are judged by the map, which every node has, so the last
 * survivor still knows what is missing. */
enum { ELECTION_GRACE_MS = 3000, BEHIND_ENTRIES = 100000, KEYSPACES_NAMED = 3 };

enum partition_health { PARTITION_WHOLE, PARTITION_SHORT, PARTITION_LEADERLESS, PARTITION_LOST };

static bool is_linked(const struct examination *e, uint32_t node)
{
    return node == e->w->node_id || peer_connected(e->w->peers, node);
}

static bool is_alive(const struct examination *e, uint32_t node)
{
    for (uint32_t i = 0; i < e->alive_count; i++)
        if (e->alive[i] == node) return true;
    return is_linked(e, node);
}

/* ---- partitions ---- */

static enum partition_health partition_health(const struct examination *e, const struct partition *p)
{
    const struct descriptor *d = map_descriptor(p);
    const struct kv_keyspace *k = keyspaces_find(e->w, d->keyspace);
    if (k == NULL && p->id != KV_PARTITION_SYSTEM) return PARTITION_WHOLE; /* it is being dropped */
    uint32_t voters = 0, alive = 0;
    for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++) {
        if (r->role == DESCRIPTOR_LEARNER || r->role == DESCRIPTOR_VOTER_OUTGOING) continue;
        voters++;
        alive += is_alive(e, r->node);
    }
    bool is_ap = k != NULL && k->mode == KV_MODE_AP; /* it serves without a leader */
    if (is_ap ? alive == 0 : 2 * alive <= voters) return PARTITION_LOST;
    if (!is_ap && !health_partition_is_led(e->w, p)) return PARTITION_LEADERLESS;
    bool awaits_nodes = k != NULL && (voters < k->replicas || voters < k->target.replicas);
    bool is_short = alive < voters || awaits_nodes || voters < coordinator_replicas(e->w, d->keyspace);
    return is_short ? PARTITION_SHORT : PARTITION_WHOLE;
}

bool findings_any_leaderless(const struct examination *e)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(e->w, i)) != NULL; i++)
        if (partition_health(e, p) >= PARTITION_LEADERLESS) return true;
    return false;
}

static enum partition_health health_of_check(enum finding_check check)
{
    if (check == FINDING_MAJORITY_LOST) return PARTITION_LOST;
    if (check == FINDING_LEADERLESS) return PARTITION_LEADERLESS;
    return check == FINDING_UNDER_REPLICATED ? PARTITION_SHORT : PARTITION_WHOLE;
}

void findings_partitions_json(const struct examination *e, enum finding_check check, struct kv_json *j)
{
    const struct partition *p;
    if (health_of_check(check) == PARTITION_WHOLE) return;
    kv_json_array(j, "partitions");
    for (uint32_t i = 0; (p = map_at(e->w, i)) != NULL; i++)
        if (partition_health(e, p) == health_of_check(check)) kv_json_u64(j, NULL, p->id);
    kv_json_array_end(j);
}

struct tally {
    uint32_t partitions, keyspaces, last_keyspace;
    uint32_t dead_node; /* one that holds a replica of them; 0: none */
    char names[FINDING_TEXT_BYTES];
};

/* The map is in key order, so the partitions of a keyspace come together. */
static void tally_add(struct tally *t, const struct examination *e, const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count && t->dead_node == 0; i++)
        if (!is_alive(e, d->replicas[i].node)) t->dead_node = d->replicas[i].node;
    if (t->partitions++ > 0 && t->last_keyspace == d->keyspace) return;
    const struct kv_keyspace *k = keyspaces_find(e->w, d->keyspace);
    struct kv_slice name = k != NULL ? k->name : kv_str("the catalog");
    const char *comma = t->keyspaces++ > 0 ? ", " : "";
    t->last_keyspace = d->keyspace;
    if (t->keyspaces <= KEYSPACES_NAMED)
        finding_append(t->names, "%s%.*s", comma, (int)name.size, (const char *)name.data);
    else if (t->keyspaces == KEYSPACES_NAMED + 1) finding_append(t->names, " and more");
}

static struct finding finding_of_tally(enum finding_check check, const struct tally *t, const char *what)
{
    struct finding f = finding_of(check, NULL, 0);
    finding_append(f.text, "%u %s %s (%s)", t->partitions, t->partitions == 1 ? "partition has" : "partitions have",
                   what, t->names);
    return f;
}

static bool has_catalog_majority(const struct examination *e)
{
    const struct partition *p = map_get(e->w, KV_PARTITION_SYSTEM);
    return p != NULL && map_descriptor(p) != NULL && partition_health(e, p) != PARTITION_LOST;
}

static void check_partitions(const struct examination *e)
{
    struct tally tallies[PARTITION_LOST + 1] = {0};
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(e->w, i)) != NULL; i++) {
        enum partition_health health = partition_health(e, p);
        if (health != PARTITION_WHOLE) tally_add(&tallies[health], e, map_descriptor(p));
    }
    const struct tally *t = &tallies[PARTITION_LOST];
    if (t->partitions > 0) {
        struct finding f = finding_of_tally(FINDING_MAJORITY_LOST, t, "no majority of replicas in reach");
        finding_report(e, &f,
                       "Start or reconnect the unreachable nodes. Only if they are lost for good, follow \"A lost "
                       "majority\" in the runbook: stop the survivors, start a new cluster, and run",
                       "kvctl backup rebuild DATA_DIR.. NEW_BACKUP_DIR");
    }
    t = &tallies[PARTITION_LEADERLESS];
    uint64_t since_ns = e->w->monitor->leaderless_ns;
    if (t->partitions > 0 && since_ns != 0 && env_now_ns(e->w->env) - since_ns >= KV_MS(ELECTION_GRACE_MS)) {
        struct finding f = finding_of_tally(FINDING_LEADERLESS, t, "no leader in reach");
        finding_report(e, &f, "A majority of their nodes runs. Restore the links between them, and see who can vote",
                       "kvctl status");
    }
    t = &tallies[PARTITION_SHORT];
    if (t->partitions == 0) return;
    struct finding f = finding_of_tally(FINDING_UNDER_REPLICATED, t, "too few replicas");
    if (t->dead_node != 0 && has_catalog_majority(e)) {
        finding_append(f.advice, "Start or reconnect node %u. ", t->dead_node);
        finding_report(e, &f, "If its machine or its data is lost, replace it", "kvctl node replace %u", t->dead_node);
    } else if (t->dead_node != 0) {
        finding_report(e, &f, "Start the unreachable nodes", "systemctl start kvd");
    } else {
        finding_report(e, &f, "Replicas are added by themselves. If kvctl job list shows no move, add a node",
                       "kvctl node add");
    }
}

/* ---- nodes ---- */

static void check_link(const struct examination *e, const struct nodes_entry *n)
{
    struct finding f = finding_of(FINDING_NODE_UNREACHABLE, "node", n->id);
    if (is_alive(e, n->id)) {
        finding_append(f.text, "node %u at %s runs, but not every node has a link to it", n->id, n->host);
        finding_append(f.advice, "Check the network and the firewall between the nodes, on port %u. ", n->native);
        if (e->w->config->fault_enabled) finding_report(e, &f, "If the cut was injected, end it", "kvctl fault clear");
        else finding_report(e, &f, "Its log says why a link fails", "journalctl -u kvd --grep link-");
        return;
    }
    finding_append(f.text, "node %u at %s is unreachable", n->id, n->host);
    uint64_t gone_ns = peer_gone_ns(e->w->peers, n->id, env_now_ns(e->w->env));
    if (gone_ns != UINT64_MAX) finding_append(f.advice, "No link for %s. ", finding_duration(gone_ns / KV_MS(1)).text);
    if (has_catalog_majority(e))
        finding_report(e, &f, "Start or reconnect it. If its machine or its data is lost, replace it",
                       "kvctl node replace %u", n->id);
    else finding_report(e, &f, "No node can be replaced without a majority. Start it", "systemctl start kvd");
}

static void check_membership(const struct examination *e)
{
    struct finding f = finding_of(FINDING_NO_CLUSTER, "node", e->w->node_id);
    if (peers_shun(e->w->peers)) {
        finding_append(f.text, "the other nodes refuse node %u", e->w->node_id);
        finding_report(e, &f, "It was removed, is too old, or has another cluster's data. Its log says which",
                       "journalctl -u kvd --grep link-refused");
    } else if (!keyspaces_are_known(e->w)) {
        finding_append(f.text, "node %u has not heard from its cluster", e->w->node_id);
        finding_report(e, &f, "Start the other nodes. Only if the cluster is new, start every node once with",
                       "kvd --config FILE --bootstrap");
    }
}

/* ---- replicas ---- */

/* One on a node without a link is found as under-replication. */
static bool is_behind(const struct examination *e, const struct group_status *g, const struct status_replica *r)
{
    if (r->role == DESCRIPTOR_LEARNER || !is_linked(e, r->node) || r->match >= g->commit) return false;
    return !r->is_active || g->commit - r->match > BEHIND_ENTRIES;
}

static void check_followers(const struct examination *e, uint32_t node)
{
    const struct status_groups groups = e->status->groups;
    for (const struct group_status *g = groups.at; g != NULL && g < groups.at + groups.count; g++) {
        for (uint32_t i = 0; g->role == RAFT_LEADER && i < g->replicas.count; i++) {
            const struct status_replica *r = &g->replicas.at[i];
            if (r->node != node || !is_behind(e, g, r)) continue;
            struct finding f = finding_of(FINDING_REPLICA_BEHIND, "node", node);
            finding_append(f.text, "replicas on node %u do not keep up: that of partition %u lacks %" PRIu64 " entries",
                           node, g->id, g->commit - r->match);
            finding_report(e, &f, "If this lasts, check its disk and its load, or move its replicas away",
                           "kvctl node drain %u", node);
            return;
        }
    }
}

static void check_quarantine(const struct examination *e, const struct group_status *g)
{
    const struct quarantine_status *q = &g->quarantine;
    if (q->index == 0) return;
    struct finding f = finding_of(FINDING_QUARANTINED, "partition", g->id);
    finding_append(f.text, "partition %u is quarantined: applying entry %" PRIu64 " (%s) is fatal to its node", g->id,
                   q->index, q->operation);
    if (strcmp(q->voiding, "impossible") == 0) {
        finding_report(e, &f, "Remove the cause, then apply the entry again", "kvctl partition retry %u", g->id);
        return;
    }
    finding_append(f.advice, "Remove the cause and run kvctl partition retry %u. ", g->id);
    finding_report(e, &f, "Or, if all replicas are quarantined, discard that write", "kvctl partition void %u %" PRIu64,
                   g->id, q->index);
}

void findings_of_replication(const struct examination *e)
{
    const struct node_status *s = e->status;
    check_membership(e);
    check_partitions(e);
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
