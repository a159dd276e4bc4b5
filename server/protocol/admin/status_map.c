#include <stdlib.h>

#include "client/base/host.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer_clock.h"
#include "server/cluster/nodes.h"
#include "server/cluster/upgrade.h"
#include "server/protocol/admin/status.h"
#include "server/protocol/gateway/own_address.h"

/* The answer to KVMAP. */

/* All partitions this node knows: its own, and those that their leaders told of. */
static struct kv_partition_info *partitions_tell(struct worker *w, uint32_t *count)
{
    const struct partition *at;
    struct kv_partition_info *out = calloc(w->map->range_count + 1, sizeof *out);
    *count = 0;
    for (uint32_t i = 0; out != NULL && (at = map_at(w, i)) != NULL; i++) {
        if (map_is_silent(at)) continue;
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

void status_map(struct worker *w, const struct request *asker, struct kv_buf *out)
{
    struct kv_node_info nodes[KV_NODES_MAX];
    struct kv_map_info map = {.nodes = nodes};
    const struct nodes_entry *n;
    bool is_copy = peers_is_copy(w->peers); /* its client is not to be sent to the original */
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->state == KV_NODE_REMOVED || (is_copy && n->id != w->node_id)) continue;
        n = peers_locate(w->peers, n);
        const char *host = asker == NULL ? n->host : own_address_for_request(asker, n->host);
        nodes[map.node_count++] = (struct kv_node_info){.id = n->id,
                                                        .host = kv_str(kv_host_name(host)),
                                                        .port = n->native,
                                                        .resp = n->resp,
                                                        .resp_cluster = n->resp_cluster,
                                                        .key = kv_slice(n->key, sizeof n->key),
                                                        .zone = kv_str(n->zone),
                                                        .machine = kv_str(n->machine),
                                                        .roles = n->roles,
                                                        .capacity = n->capacity,
                                                        .state = n->state};
    }
    map.nodes_version = is_copy ? 0 : nodes_version(w);
    map.cluster = kv_slice(w->cluster_id, sizeof w->cluster_id);
    map.wall_ms = peer_clock_is_awaited(w) ? 0 : peer_clock_now_ms(w);
    map.feature_level = upgrade_level_in_reach(w);
    map.partitions = partitions_tell(w, &map.partition_count);
    if (map.partitions == NULL) return;
    uint32_t count;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &map.directory);
    map.keyspaces = calloc(count + 1, sizeof *map.keyspaces);
    for (uint32_t i = 0; map.keyspaces != NULL && i < count; i++) {
        map.keyspaces[map.keyspace_count] = all[i];
        map.keyspaces[map.keyspace_count++].split_count = 0; /* where partitions are says the map itself */
    }
    const struct partition *system = map_get(w, KV_PARTITION_SYSTEM); /* founded with the limit of `default` */
    if (map.keyspaces != NULL && map.keyspace_count > 0 && map.keyspaces[0].value_bytes_max == 0 && system != NULL &&
        map_descriptor(system) != NULL)
        map.keyspaces[0].value_bytes_max = map_descriptor(system)->value_bytes_max;
    kv_map_encode(&map, out);
    free(map.partitions);
    free(map.keyspaces);
}
