/* The map of a cluster on the wire: its nodes, partitions and keyspaces.
 * (1) Only a map within the limits on nodes, partitions and replicas is encoded.
 * (2) Behind a decoder those limits hold, no node has id 0, and no partition has an empty range.
 * (3) kv_map_decode() writes its result only if the whole map is valid. */
#include <assert.h>

#include "client/base/host.h"
#include "client/base/key.h"
#include "client/wire/message_impl.h"

enum { PUBLIC_KEY_BYTES = 32, CLUSTER_ID_BYTES = 16 };

static bool is_long_name(struct kv_slice host)
{
    return host.size > KV_HOST_BYTES_MAX && kv_host_kind(host) == KV_HOST_NAME;
}

static Kv__Wire__Node *map_node_message(const struct kv_node_info *n, struct kv_arena *arena)
{
    Kv__Wire__Node *m = kv_arena_alloc(arena, sizeof *m);
    if (m == NULL) return NULL;
    kv__wire__node__init(m);
    m->id = n->id;
    m->has_long_host = is_long_name(n->host);
    m->long_host = kv_proto_bytes(n->host);
    m->host = kv_proto_bytes(m->has_long_host ? kv_str(KV_HOST_TOO_LONG) : n->host);
    m->port = n->port;
    m->has_key = n->key.size > 0;
    m->key = kv_proto_bytes(n->key);
    m->has_resp = n->resp != 0;
    m->resp = n->resp;
    m->has_resp_cluster = n->resp_cluster != 0;
    m->resp_cluster = n->resp_cluster;
    m->has_zone = n->zone.size > 0;
    m->zone = kv_proto_bytes(n->zone);
    m->has_machine = n->machine.size > 0;
    m->machine = kv_proto_bytes(n->machine);
    m->has_roles = n->roles != 0;
    m->roles = n->roles;
    m->has_state = n->state != KV_NODE_UP;
    m->state = (uint32_t)n->state;
    m->has_capacity = n->capacity != 0;
    m->capacity = n->capacity;
    return m;
}

static Kv__Wire__Partition *map_partition_message(const struct kv_partition_info *p, struct kv_arena *arena)
{
    assert(p->node_count <= KV_REPLICAS_MAX);
    Kv__Wire__Partition *m = kv_arena_alloc(arena, sizeof *m);
    if (m == NULL) return NULL;
    kv__wire__partition__init(m);
    m->id = p->id;
    m->keyspace = p->keyspace;
    m->range_epoch = p->range_epoch;
    m->conf_epoch = p->conf_epoch;
    m->has_from = p->from.size > 0;
    m->from = kv_proto_bytes(p->from);
    m->has_to = p->to.size > 0;
    m->to = kv_proto_bytes(p->to);
    m->has_leader = p->leader != 0;
    m->leader = p->leader;
    m->has_leaving = p->leaving != 0;
    m->leaving = p->leaving;
    m->n_nodes = p->node_count;
    m->nodes = (uint32_t *)p->nodes; /* only read */
    return m;
}

void kv_map_encode(const struct kv_map_info *map, struct kv_buf *out)
{
    assert(map->node_count <= KV_NODES_MAX && map->partition_count <= KV_PARTITIONS_MAX);
    struct kv_arena arena = {0};
    Kv__Wire__Map m = KV__WIRE__MAP__INIT;
    m.n_nodes = map->node_count;
    m.n_partitions = map->partition_count;
    m.nodes = kv_arena_alloc(&arena, m.n_nodes * sizeof *m.nodes);
    m.partitions = kv_arena_alloc(&arena, m.n_partitions * sizeof *m.partitions);
    bool ok = m.nodes != NULL && m.partitions != NULL;
    for (uint32_t i = 0; ok && i < map->node_count; i++) {
        m.nodes[i] = map_node_message(&map->nodes[i], &arena);
        ok = m.nodes[i] != NULL;
    }
    for (uint32_t i = 0; ok && i < map->partition_count; i++) {
        m.partitions[i] = map_partition_message(&map->partitions[i], &arena);
        ok = m.partitions[i] != NULL;
    }
    m.keyspaces = ok ? kv_arena_alloc(&arena, (map->keyspace_count + 1) * sizeof *m.keyspaces) : NULL;
    ok = m.keyspaces != NULL;
    for (uint32_t i = 0; ok && i < map->keyspace_count; i++) {
        m.keyspaces[m.n_keyspaces++] = message_from_keyspace(&map->keyspaces[i], &arena);
        ok = m.keyspaces[i] != NULL;
    }
    m.has_directory = map->directory != 0;
    m.directory = map->directory;
    m.has_nodes_version = map->nodes_version != 0;
    m.nodes_version = map->nodes_version;
    m.has_wall_ms = map->wall_ms != 0;
    m.wall_ms = map->wall_ms;
    m.has_feature_level = map->feature_level != 0;
    m.feature_level = map->feature_level;
    m.has_cluster = map->cluster.size > 0;
    m.cluster = kv_proto_bytes(map->cluster);
    if (ok) {
        message_pack(&m.base, -1, out);
    } else {
        out->failed = true;
    }
    kv_arena_free(&arena);
}

static enum kv_err map_node_read(const Kv__Wire__Node *m, struct kv_node_info *out)
{
    if (m->id == 0 || m->host.len > KV_HOST_BYTES_MAX) return KV_MALFORMED;
    if (m->host.len > 0 && memchr(m->host.data, 0, m->host.len) != NULL) return KV_MALFORMED;
    if (m->port > UINT16_MAX || m->resp > UINT16_MAX || m->resp_cluster > UINT16_MAX) return KV_BAD_ARGUMENT;
    if (m->has_key && m->key.len != PUBLIC_KEY_BYTES) return KV_MALFORMED;
    if (m->zone.len > KV_NAME_BYTES_MAX || m->state > KV_NODE_REMOVED || m->capacity > KV_NODE_CAPACITY_MAX)
        return KV_MALFORMED;
    if (m->machine.len > KV_NAME_BYTES_MAX) return KV_MALFORMED;
    *out = (struct kv_node_info){
        .id = m->id,
        .host = kv_proto_slice(m->host),
        .port = (uint16_t)m->port,
        .resp = (uint16_t)m->resp,
        .resp_cluster = (uint16_t)m->resp_cluster,
        .key = kv_proto_slice(m->key),
        .zone = kv_proto_slice(m->zone),
        .roles = m->roles,
        .state = (enum kv_node_state)m->state,
        .capacity = m->capacity,
        .machine = kv_proto_slice(m->machine),
    };
    if (kv_slice_eq(out->host, kv_str(KV_HOST_TOO_LONG)) && is_long_name(kv_proto_slice(m->long_host)))
        out->host = kv_proto_slice(m->long_host);
    return KV_OK;
}

void kv_node_encode(const struct kv_node_info *n, struct kv_buf *out)
{
    struct kv_arena arena = {0};
    const Kv__Wire__Node *m = map_node_message(n, &arena);
    if (m != NULL) message_pack(&m->base, -1, out);
    else out->failed = true;
    kv_arena_free(&arena);
}

enum kv_err kv_node_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_node_info *out)
{
    enum { FIELDS_MAX = 64 };
    enum kv_err err;
    const Kv__Wire__Node *m =
        (const Kv__Wire__Node *)message_unpack(&kv__wire__node__descriptor, bytes, FIELDS_MAX, arena, &err);
    return m == NULL ? err : map_node_read(m, out);
}

static enum kv_err map_partition_read(const Kv__Wire__Partition *m, struct kv_partition_info *out)
{
    if (m->n_nodes > KV_REPLICAS_MAX) return KV_TOO_BIG;
    if (m->from.len > KV_KEY_BYTES_MAX || m->to.len > KV_KEY_BYTES_MAX) return KV_TOO_BIG;
    struct kv_slice from = kv_proto_slice(m->from), to = kv_proto_slice(m->to);
    if (to.size > 0 && kv_slice_cmp(from, to) >= 0) return KV_MALFORMED;
    *out = (struct kv_partition_info){
        .id = m->id,
        .keyspace = m->keyspace,
        .range_epoch = m->range_epoch,
        .conf_epoch = m->conf_epoch,
        .leader = m->leader,
        .leaving = m->leaving,
        .from = from,
        .to = to,
        .node_count = (uint32_t)m->n_nodes,
    };
    for (size_t i = 0; i < m->n_nodes; i++) out->nodes[i] = m->nodes[i];
    return KV_OK;
}

enum kv_err kv_map_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_map_info *out)
{
    enum kv_err err;
    const Kv__Wire__Map *m = (const Kv__Wire__Map *)message_unpack(
        &kv__wire__map__descriptor, bytes, KV_NODES_MAX + KV_PARTITIONS_MAX + 2 * KV_KEYSPACES_MAX + 64, arena, &err);
    if (m == NULL) return err;
    if (m->n_nodes > KV_NODES_MAX || m->n_partitions > KV_PARTITIONS_MAX || m->n_keyspaces > 2 * KV_KEYSPACES_MAX)
        return KV_TOO_BIG;
    struct kv_map_info map = {.node_count = (uint32_t)m->n_nodes,
                              .partition_count = (uint32_t)m->n_partitions,
                              .keyspace_count = (uint32_t)m->n_keyspaces,
                              .directory = m->directory,
                              .nodes_version = m->nodes_version,
                              .cluster = kv_proto_slice(m->cluster),
                              .wall_ms = m->wall_ms <= INT64_MAX / 2 ? m->wall_ms : 0,
                              .feature_level = m->feature_level};
    if (m->has_cluster && m->cluster.len != CLUSTER_ID_BYTES) return KV_MALFORMED;
    map.keyspaces = kv_arena_alloc(arena, (m->n_keyspaces + 1) * sizeof *map.keyspaces);
    if (map.keyspaces == NULL) return KV_TOO_BIG;
    for (size_t i = 0; i < m->n_keyspaces; i++) {
        err = message_to_keyspace(m->keyspaces[i], arena, &map.keyspaces[i]);
        if (err != KV_OK) return err;
    }
    map.nodes = kv_arena_alloc(arena, m->n_nodes * sizeof *map.nodes);
    map.partitions = kv_arena_alloc(arena, m->n_partitions * sizeof *map.partitions);
    if (map.nodes == NULL || map.partitions == NULL) return KV_TOO_BIG;
    for (size_t i = 0; i < m->n_nodes; i++) {
        err = map_node_read(m->nodes[i], &map.nodes[i]);
        if (err != KV_OK) return err;
    }
    for (size_t i = 0; i < m->n_partitions; i++) {
        err = map_partition_read(m->partitions[i], &map.partitions[i]);
        if (err != KV_OK) return err;
    }
    *out = map;
    return KV_OK;
}
