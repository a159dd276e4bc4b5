#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "server/admin/health.h"
#include "server/admin/status.h"
#include "server/admin/usage.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/nodes.h"
#include "server/cluster/seats.h"
#include "server/gateway/host.h"
#include "server/gateway/traffic.h"
#include "server/group/quarantine.h"
#include "server/net/peer.h"
#include "server/net/siblings.h"
#include "server/quorum/quorum.h"

/* What the node says about itself: KVSTATUS (JSON), KVMAP. */

static int id_order(const void *a, const void *b)
{
    const struct group *x = *(struct group *const *)a, *y = *(struct group *const *)b;
    return x->id < y->id ? -1 : x->id > y->id;
}

/* All groups by their ids, to be freed, NULL behind the last; NULL: none, or no memory. */
static struct group **groups_sorted(const struct worker *w)
{
    struct group **groups = calloc(w->groups.count + 1, sizeof *groups);
    uint32_t cursor = 0, count = 0;
    uint64_t id;
    void *v;
    if (groups == NULL) return NULL;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) groups[count++] = v;
    qsort(groups, count, sizeof *groups, id_order);
    return groups;
}

static void replica_json(const struct group *g, const struct raft_status *s, const struct descriptor_replica *r,
                         struct kv_buf *out)
{
    static const char *const roles[] = {"voter", "learner", "incoming", "outgoing"};
    uint64_t match = r->id == g->replica ? s->last : 0;
    bool active = r->id == g->replica || r->id == s->leader;
    for (uint8_t i = 0; i < s->peer_count; i++)
        if (s->peers[i].id == r->id) {
            match = s->peers[i].match;
            active = active || s->peers[i].active;
        }
    kv_buf_printf(out, "{\"id\":%u,\"node\":%u,\"role\":\"%s\",\"match\":%llu,\"active\":%s}", r->id, r->node,
                  roles[r->role], (unsigned long long)match, active ? "true" : "false");
}

static bool is_full(const struct worker *w)
{
    return siblings_node_is_full(w);
}

static unsigned long line_id(struct kv_slice line)
{
    static const char before[] = "{\"id\":";
    return line.size < sizeof before ? 0 : strtoul((const char *)line.data + sizeof before - 1, NULL, 10);
}

static int line_order(const void *a, const void *b)
{
    unsigned long x = line_id(*(const struct kv_slice *)a), y = line_id(*(const struct kv_slice *)b);
    return x < y ? -1 : x > y;
}

struct kv_slice *status_lines(struct kv_slice text, uint32_t *count)
{
    uint32_t room = 0;
    *count = 0;
    for (size_t i = 0; i < text.size; i++) room += text.data[i] == '\n';
    struct kv_slice *lines = calloc(room + 1, sizeof *lines);
    for (size_t at = 0; lines != NULL && *count < room; at += lines[(*count)++].size + 1) {
        const uint8_t *end = memchr(text.data + at, '\n', text.size - at);
        lines[*count] = kv_slice(text.data + at, (size_t)(end - text.data) - at);
    }
    return lines;
}

/* Groups of all workers by their ids, as members of an array. */
static void groups_merge(struct worker *w, struct kv_slice others, struct kv_buf *out)
{
    struct kv_buf text = {0};
    uint32_t count;
    status_groups(w, &text);
    kv_buf_append_slice(&text, others);
    struct kv_slice *lines = status_lines(kv_buf_slice(&text), &count);
    if (lines != NULL) qsort(lines, count, sizeof *lines, line_order);
    for (uint32_t n = 0; lines != NULL && n < count; n++) {
        if (n > 0) kv_buf_append_u8(out, ',');
        kv_buf_append_slice(out, lines[n]);
    }
    free(lines);
    kv_buf_free(&text);
}

static void links_json(const struct worker *w, struct kv_buf *out)
{
    const struct nodes_entry *n;
    const char *comma = "";
    kv_buf_append_text(out, ",\"links\":[");
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || n->state == KV_NODE_REMOVED) continue;
        kv_buf_printf(out, "%s{\"node\":%u,\"up\":%s}", comma, n->id,
                      peer_connected(w->peers, n->id) ? "true" : "false");
        comma = ",";
    }
    kv_buf_append_u8(out, ']');
}

void status_json(struct worker *w, struct kv_buf *out, struct kv_slice others)
{
    struct store_stats st = node_store_stats(w);
    struct node_reads reads = node_reads(w);
    uint64_t now = env_now_ns(w->env), id = store_id(w->store);
    uint8_t store[8];
    uint32_t keyspaces;
    uint64_t directory;
    (void)keyspaces_all(w, &keyspaces, &directory);
    for (int i = 0; i < 8; i++) store[i] = (uint8_t)(id >> (56 - 8 * i));
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    char roles[KV_NODE_ROLES_TEXT_BYTES];
    kv_node_roles_text(self == NULL ? 0 : self->roles, roles);
    kv_buf_printf(out, "{\"node\":%u,\"roles\":\"%s\",\"store\":\"", w->node_id, roles);
    kv_hex_encode(out, kv_slice(store, sizeof store));
    kv_buf_append_text(out, "\",\"cluster\":");
    kv_json_string(out, kv_str(w->config->cluster_name));
    if (st.free_bytes <= INT64_MAX) kv_buf_printf(out, ",\"free_bytes\":%llu", (unsigned long long)st.free_bytes);
    health_json(w, out);
    quorum_status_json(w, out);
    links_json(w, out);
    traffic_json(host_traffic(w->host), out);
    kv_buf_printf(out,
                  ",\"version\":\"%s\",\"uptime_ms\":%llu,\"full\":%s,\"clock_alarm\":%s,\"clock_ahead_ms\":%lld,\"log_bytes\":%llu,"
                  "\"disk_bytes\":%llu,\"memtable_bytes\":%llu,\"connections\":%u,\"peers\":%u,\"workers\":%u,\"directory\":%llu,\"served\":{\"reads\":%llu,\"writes\":%llu},"
                  "\"reads\":{\"linearizable\":%llu,\"lease\":%llu,\"bounded\":%llu,\"any\":%llu,\"rounds\":%llu,\"sent\":%llu},\"groups\":[",
                  KVD_VERSION, (unsigned long long)((now - w->started_ns) / 1000000u),
                  is_full(w) ? "true" : "false", w->clock.alarm ? "true" : "false",
                  (long long)w->clock.ahead_ms, (unsigned long long)st.log_bytes,
                  (unsigned long long)(st.log_bytes + st.checkpoint_bytes),
                  (unsigned long long)(st.memtable_bytes + st.frozen_bytes), host_connections(w->host),
                  peer_connected_count(w->peers), siblings_count(w), (unsigned long long)directory, (unsigned long long)reads.served[LOAD_READ],
                  (unsigned long long)reads.served[LOAD_WRITE], (unsigned long long)reads.of[KV_LEVEL_LINEARIZABLE],
                  (unsigned long long)reads.of[KV_LEVEL_LEASE], (unsigned long long)reads.of[KV_LEVEL_BOUNDED],
                  (unsigned long long)reads.of[KV_LEVEL_ANY], (unsigned long long)reads.rounds, (unsigned long long)w->reads_sent);
    groups_merge(w, others, out);
    kv_buf_append_text(out, "]}");
}

void status_groups(struct worker *w, struct kv_buf *out)
{
    uint64_t now = env_now_ns(w->env);
    struct group **groups = groups_sorted(w);
    for (uint32_t n = 0; groups != NULL && groups[n] != NULL; n++) {
        const struct group *g = groups[n];
        struct raft_status s;
        raft_status(g->raft, now, &s);
        kv_buf_printf(out,
                      "{\"id\":%u,\"worker\":%u,\"keyspace\":%u,\"role\":\"%s\",\"leader\":%u,\"term\":%llu,\"commit\":%llu,"
                      "\"applied\":%llu,\"last\":%llu,\"compacted\":%llu,\"range_epoch\":%u,\"conf_epoch\":%u,\"lease\":%s,\"quiet\":%s,"
                      "\"reads\":%.1f,\"writes\":%.1f,\"bytes\":",
                      g->id, w->o.index, g->descriptor.keyspace, raft_role_text(s.role), group_leader_node(g),
                      (unsigned long long)s.term, (unsigned long long)s.commit, (unsigned long long)g->applied,
                      (unsigned long long)s.last, (unsigned long long)s.compacted, g->descriptor.range_epoch, g->descriptor.conf_epoch,
                      s.lease_held ? "true" : "false", s.quiet ? "true" : "false", g->load.rates[LOAD_READ], g->load.rates[LOAD_WRITE]);
        if (load_is_sized(g)) kv_buf_printf(out, "%llu", (unsigned long long)load_bytes(g));
        else kv_buf_append_text(out, "null"); /* soon after it was split or merged */
        if (g->is_quarantined) quarantine_json(g, out);
        kv_buf_printf(out, ",\"keys\":%llu,\"replicas\":[", (unsigned long long)store_tally(w->store, g->id).keys);
        for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
            if (i > 0) kv_buf_append_u8(out, ',');
            replica_json(g, &s, &g->descriptor.replicas[i], out);
        }
        kv_buf_append_text(out, "]}\n");
    }
    free(groups);
}

/* All partitions this node knows: its own, and those that others told of. */
static struct kv_partition_info *partitions_tell(struct worker *w, uint32_t *count)
{
    const struct partition *at;
    struct kv_partition_info *out = calloc(w->map->range_count + 1, sizeof *out);
    *count = 0;
    for (uint32_t i = 0; out != NULL && (at = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_descriptor(at);
        struct kv_partition_info *p = &out[(*count)++];
        *p = (struct kv_partition_info){.id = d->id,
                                        .keyspace = d->keyspace,
                                        .range_epoch = d->range_epoch,
                                        .conf_epoch = d->conf_epoch,
                                        .leader = map_leader(at),
                                        .from = kv_key_slice(&d->from),
                                        .to = kv_key_slice(&d->to)};
        for (uint32_t r = 0; r < d->replica_count && p->node_count < KV_REPLICAS_MAX; r++) {
            if (d->replicas[r].role != DESCRIPTOR_LEARNER) p->nodes[p->node_count++] = d->replicas[r].node;
            if (d->replicas[r].role == DESCRIPTOR_VOTER_OUTGOING) p->leaving = d->replicas[r].node;
        }
    }
    return out;
}

void status_map(struct worker *w, struct kv_buf *out)
{
    struct kv_node_info nodes[KV_NODES_MAX];
    struct kv_map_info map = {.nodes = nodes};
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->state == KV_NODE_REMOVED) continue;
        nodes[map.node_count++] = (struct kv_node_info){.id = n->id,
                                                        .host = kv_str(n->host),
                                                        .port = n->native,
                                                        .resp = n->resp,
                                                        .resp_cluster = n->resp_cluster,
                                                        .key = kv_slice(n->key, sizeof n->key),
                                                        .zone = kv_str(n->zone),
                                                        .roles = n->roles,
                                                        .capacity = n->capacity,
                                                        .state = n->state};
    }
    map.nodes_version = nodes_version(w);
    map.cluster = kv_slice(w->cluster_id, sizeof w->cluster_id);
    map.partitions = partitions_tell(w, &map.partition_count);
    if (map.partitions == NULL) return;
    uint32_t count;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &map.directory);
    map.keyspaces = calloc(count + 1, sizeof *map.keyspaces);
    for (uint32_t i = 0; map.keyspaces != NULL && i < count; i++) {
        map.keyspaces[map.keyspace_count] = all[i];
        map.keyspaces[map.keyspace_count++].split_count = 0; /* where partitions are says the map itself */
    }
    kv_map_encode(&map, out);
    free(map.partitions);
    free(map.keyspaces);
}
