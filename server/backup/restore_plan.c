#include "server/backup/restore_plan.h"

#include <assert.h>

#include "server/control/regrow.h"

/* Two majorities of unknown origin are taken for the default, as an alteration does. */
static struct kv_replication replication_of(const struct kv_keyspace *k)
{
    uint32_t majority = kv_quorum_count(KV_QUORUM_MAJORITY, k->replicas);
    uint8_t replicas = (uint8_t)k->replicas;
    if ((k->read_rule | k->write_rule) == KV_QUORUM_RULE_UNKNOWN && k->read_quorum == majority &&
        k->write_quorum == majority)
        return (struct kv_replication){replicas, KV_QUORUM_MAJORITY, KV_QUORUM_MAJORITY};
    return (struct kv_replication){replicas, kv_quorum_is_word(k->read_rule) ? k->read_rule : k->read_quorum,
                                   kv_quorum_is_word(k->write_rule) ? k->write_rule : k->write_quorum};
}

struct kv_keyspace restore_definition(const struct kv_keyspace *saved, uint32_t nodes)
{
    struct kv_keyspace k = *saved;
    k.id = k.first_partition = k.node_count = 0;
    k.has_stores = false;
    k.feed_ms = k.feed_version = 0;
    k.database = k.former_database = k.based_on = k.rule.first_id = 0;
    k.is_protected = k.allows_flushall = k.is_born_held = false;
    kv_keyspace_set_budget(&k, 0); /* until its keys are loaded */
    k.eviction = KV_EVICTION_NONE;
    if (k.replicas == 0) k.replicas = KV_REPLICAS_DEFAULT;
    if (k.target.replicas == 0) k.target = replication_of(&k);
    regrow_fit(&k, nodes);
    return k;
}

/* The saved number of replicas may only reflect a smaller cluster, so none is given up except to meet zones. */
struct kv_keyspace restore_default_alteration(const struct kv_keyspace *present, uint32_t replicas,
                                              const struct kv_keyspace *fitted)
{
    assert(kv_keyspace_is_default(present) && present->replicas == 0);
    struct kv_keyspace k = *present;
    k.based_on = kv_keyspace_digest(present);
    k.idempotency_retention_ms = fitted->idempotency_retention_ms;
    uint32_t saved = restore_saved_replicas(fitted);
    if (fitted->zone_count == 0 && (saved <= replicas || saved < KV_REPLICAS_DEFAULT)) return k;
    k.replicas = fitted->zone_count == 0 && fitted->replicas < replicas ? replicas : fitted->replicas;
    k.target = fitted->target;
    k.zone_count = fitted->zone_count;
    memcpy(k.zones, fitted->zones, sizeof k.zones);
    return k;
}

static uint32_t copies_of(const struct kv_range *ranges, uint32_t count, struct kv_slice key)
{
    uint32_t copies = 0;
    for (uint32_t i = 0; i < count; i++) copies += kv_range_has(ranges[i], key);
    return copies;
}

/* The number of copies falls only where a range ends. */
uint32_t backup_copies_min(const struct kv_keyspace *k, const struct kv_range *ranges, uint32_t count,
                           struct kv_key *where)
{
    struct kv_key start, end;
    kv_key_start(k->kind, k->id, &start);
    kv_key_end(k->kind, k->id, &end);
    *where = start;
    uint32_t fewest = copies_of(ranges, count, kv_key_slice(&start));
    for (uint32_t i = 0; i < count; i++) {
        struct kv_slice to = ranges[i].to;
        if (to.size > sizeof where->bytes) return 0;
        if (!kv_range_has((struct kv_range){kv_key_slice(&start), kv_key_slice(&end)}, to)) continue;
        uint32_t copies = copies_of(ranges, count, to);
        if (copies >= fewest) continue;
        fewest = copies;
        memcpy(where->bytes, to.data, to.size);
        where->size = (uint16_t)to.size;
    }
    return fewest;
}
