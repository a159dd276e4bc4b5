#include "server/ap/needs.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/fault.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/commands/catalog/restore_record.h"
#include "server/keys/eviction/quota.h"
#include "server/protocol/admin/monitor/findings.h"
#include "server/protocol/gateway/own_address.h"
#include "server/protocol/http/exchange.h"

/* GET /v1/cluster: the cluster as this node sees it, and as far as the caller may read it. */

static void nodes_json(const struct worker *w, struct gate *g, struct kv_json *j)
{
    const struct nodes_entry *n;
    kv_json_array(j, "nodes");
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        char roles[KV_NODE_ROLES_TEXT_BYTES];
        if (n->state == KV_NODE_REMOVED) continue;
        n = peers_locate(w->peers, n);
        kv_node_roles_text(n->roles, roles);
        kv_json_object(j, NULL);
        kv_json_u64(j, "id", n->id);
        kv_json_str(j, "state", kv_node_state_text(n->state));
        kv_json_str(j, "roles", roles);
        kv_json_u64(j, "native", n->native);
        kv_json_u64(j, "resp", n->resp);
        kv_json_u64(j, "http", http_port_of(w, n));
        kv_json_bytes_member(j, "host", kv_str(own_address_for(g, n->host)));
        kv_json_bytes_member(j, "zone", kv_str(n->zone));
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

void http_keyspace_members(const struct kv_keyspace *k, struct kv_json *j)
{
    kv_json_u64(j, "id", k->id);
    kv_json_str(j, "kind", kv_key_kind_text(k->kind));
    kv_json_str(j, "mode", kv_mode_text(k->mode));
    if (k->mode == KV_MODE_AP) kv_json_str(j, "conflict", kv_conflict_text(k->conflict));
    if (k->mode == KV_MODE_AP) kv_json_bool(j, "strict", k->strict);
    kv_json_bytes_member(j, "name", k->name);
}

static void keyspaces_json(const struct worker *w, struct access_caller *caller, struct kv_json *j)
{
    uint32_t count;
    uint64_t directory;
    const struct kv_keyspace *keyspaces = keyspaces_all(w, &count, &directory);
    kv_json_array(j, "keyspaces");
    for (uint32_t i = 0; i < count; i++) {
        if (keyspace_is_hidden(&keyspaces[i]) || !access_allows(w, caller, keyspaces[i].id, RIGHT_READ)) continue;
        kv_json_object(j, NULL);
        http_keyspace_members(&keyspaces[i], j);
        kv_json_bool(j, "feed", keyspaces[i].feed_ms != 0);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

/* Enough replicas for a write are on nodes whose disks are not full. */
static bool has_room(const struct worker *w, const struct descriptor *d)
{
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    struct roster r = owners_roster(w, d);
    for (struct roster_member *m = r.at; m < r.at + r.count; m++)
        m->standing = peer_is_full(w->peers, m->node) ? STANDING_AWAY : STANDING_WHOLE;
    uint32_t copies = verdict_copies(k);
    if (copies > 1) copies = ap_quorum_among(k->write_quorum, r.count, k);
    return verdict_of(&r, copies).serves;
}

/* What keeps it from serving in full even with a quorum; NULL: nothing that this node knows of. */
static const char *obstacle_of(const struct worker *w, const struct partition *p)
{
    static const char *const names[] = {NULL, "quarantined", "restoring", "read_only"};
    static_assert(sizeof names / sizeof *names == OBSTACLE_COUNT, "one for each");
    const struct descriptor *d = map_descriptor(p);
    struct quota_status quota;
    if (map_obstacle(p) != OBSTACLE_NONE) return names[map_obstacle(p)];
    if (!has_room(w, d)) return "disk_full";
    return quota_status(w, d->keyspace, &quota) && quota.is_spent ? "over_budget" : NULL;
}

static void partitions_json(struct worker *w, struct access_caller *caller, struct kv_json *j)
{
    const struct partition *p;
    struct node_status status;
    status_collect(w, (struct status_groups){0}, &status);
    kv_json_array(j, "partitions");
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_descriptor(p);
        if (keyspaces_is_hidden(w, d->keyspace)) continue;
        if (d->id != KV_PARTITION_SYSTEM && !access_allows(w, caller, d->keyspace, RIGHT_READ)) continue;
        kv_json_object(j, NULL);
        kv_json_u64(j, "id", d->id);
        kv_json_u64(j, "keyspace", d->keyspace);
        kv_json_u64(j, "leader", map_leader(p));
        kv_json_str(j, "health", findings_partition_health(&(struct examination){.w = w, .status = &status}, p));
        const char *obstacle = obstacle_of(w, p);
        if (obstacle != NULL) kv_json_str(j, "obstacle", obstacle);
        kv_json_array(j, "nodes");
        for (uint32_t r = 0; r < d->replica_count; r++) kv_json_u64(j, NULL, d->replicas[r].node);
        kv_json_array_end(j);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

/* So that a page asks for nothing that would be refused, and audited. */
static void user_json(struct worker *w, struct access_caller *caller, struct kv_json *j)
{
    struct access_login login;
    bool has_login = caller->kind == CALLER_PASSWORD && access_account(w, kv_str(caller->name), &login);
    kv_json_object(j, "user");
    if (has_login) kv_json_str(j, "name", caller->name);
    kv_json_str(j, "start", has_login ? login.start : "default");
    bool has_info = access_permits(w, caller, nullptr, &(struct kv_request){.op = KV_OP_KVSTATUS}, nullptr);
    bool has_keys = access_permits(w, caller, nullptr, &(struct kv_request){.op = KV_OP_KVHOT}, nullptr);
    kv_json_bool(j, "may_monitor", has_info && access_may_monitor(w, caller));
    kv_json_bool(j, "may_read_all", has_info && access_allows(w, caller, ACCESS_CLUSTER, RIGHT_READ));
    kv_json_bool(j, "may_see_hot_keys", has_keys && access_allows(w, caller, ACCESS_CLUSTER, RIGHT_READ));
    kv_json_object_end(j);
}

static const char *membership_of(const struct worker *w)
{
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    if (self != NULL && self->state == KV_NODE_REMOVED) return "removed";
    return peers_shun(w->peers) ? "refused" : "member";
}

static void injected_json(const struct worker *w, struct kv_json *j)
{
    struct kv_buf faults = {0};
    fault_json(w->peers, &faults);
    if (faults.failed) j->out->failed = true;
    else kv_json_raw(j, "injected", kv_buf_slice(&faults));
    kv_buf_free(&faults);
}

void http_cluster(struct http_exchange *x)
{
    struct worker *w = x->connection->w;
    struct kv_buf json = {0};
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, "node", w->node_id);
    kv_json_bool(&j, "faults_enabled", w->config->fault_enabled);
    kv_json_bytes_member(&j, "name", kv_str(w->config->cluster_name));
    kv_json_str(&j, "membership", membership_of(w));
    kv_json_bool(&j, "read_only", archive_is_standby(w));
    user_json(w, &x->connection->gate->caller, &j);
    injected_json(w, &j);
    nodes_json(w, x->connection->gate, &j);
    keyspaces_json(w, &x->connection->gate->caller, &j);
    partitions_json(w, &x->connection->gate->caller, &j);
    kv_json_object_end(&j);
    http_respond_json(x, 200, &json);
}
