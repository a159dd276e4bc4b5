#include "server/replica/reshape/founding.h"

#include "server/cluster/bootstrap.h"
#include "server/cluster/nodes.h"
#include "server/replica/group/group.h"

static void describe(const struct worker *w, uint32_t partition, uint32_t count, struct descriptor *d)
{
    const struct config *c = w->config;
    *d = (struct descriptor){.id = partition,
                             .range_epoch = 1,
                             .conf_epoch = 1,
                             .value_bytes_max = (uint32_t)c->value_max,
                             .dedup_retention_ms = KV_DEDUP_MS};
    if (partition == KV_PARTITION_SYSTEM) {
        d->keyspace = KV_KEYSPACE_SYSTEM;
        d->kind = DESCRIPTOR_RANGE;
        if (count != KV_PARTITIONS_DEFAULT) d->first_partitions = count;
        kv_key_range(KV_KEYSPACE_SYSTEM, kv_slice(NULL, 0), &d->from);
        kv_key_range(KV_KEYSPACE_SYSTEM + 1, kv_slice(NULL, 0), &d->to);
    } else {
        d->keyspace = KV_KEYSPACE_DEFAULT;
        d->kind = DESCRIPTOR_HASH;
        kv_key_slot_start(KV_KEYSPACE_DEFAULT, (uint16_t)((partition - 1) * KV_SLOTS / count), &d->from);
        kv_key_slot_start(KV_KEYSPACE_DEFAULT, (uint16_t)(partition * KV_SLOTS / count), &d->to);
    }
    /* Rotated, so that the first voters, who lead by preference, spread over the nodes. */
    uint32_t nodes = c->node_count == 0 ? 1 : c->node_count, fit[CONFIG_NODES_MAX] = {0}, fits = 0;
    for (uint32_t i = 0; i < c->node_count; i++)
        if (kv_node_has(c->nodes[i].roles, nodes_role_for(partition))) fit[fits++] = i;
    if (c->node_count == 0) fits = 1;
    for (uint32_t i = 0; i < fits && i < c->cluster_replicas; i++) {
        uint32_t at = fit[(partition + i) % fits];
        d->replicas[d->replica_count++] = (struct descriptor_replica){
            .id = at + 1, .node = c->node_count == 0 ? w->node_id : c->nodes[at].id, .role = DESCRIPTOR_VOTER, .store = STORE_ORIGINAL};
    }
    d->replica_next = nodes + 1;
}

static const struct descriptor_replica *own_replica(const struct worker *w, const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == w->node_id) return &d->replicas[i];
    return NULL;
}

static void create(struct worker *w, const struct descriptor *d, raft_id replica)
{
    if (!worker_may_begin(w, d->id, &(struct evidence){.kind = EVIDENCE_BIRTH, .replica = replica})) return;
    if (!worker_create_replica(w, d, replica, 0, 0)) worker_open_failed(w, d->id, KV_NO_SPACE);
}

void founding_begin(struct worker *w)
{
    const struct group *system = worker_group(w, KV_PARTITION_SYSTEM); /* it is created first */
    if (system == NULL ? !store_is_unused(w->store) : system->descriptor.conf_epoch > 1) return;
    uint32_t count = system != NULL ? descriptor_first_partitions(&system->descriptor) : bootstrap_partitions(w);
    for (uint32_t p = 0; p <= count; p++) {
        struct descriptor d;
        describe(w, p, count, &d);
        const struct descriptor_replica *own = own_replica(w, &d);
        if (own != NULL) create(w, &d, own->id);
    }
}
