#ifndef UNIT_SIM_AP_OWNERS_H
#define UNIT_SIM_AP_OWNERS_H
/* Five nodes and a sloppy keyspace of one partition. Partition 0 and `default` are on nodes 1 to 3. */
#include "tests/sim/cluster_copy.h"
#include "tests/unit/sim/ap_cluster.h"

enum { KEYS = 40, NODES_1_2_3 = 0x0E, NODES_1_4_5 = 0x32, NODES_4_5 = 0x30 };

static inline void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
    c->ap_repair = KV_SECONDS(2);
}

static inline void begin(uint32_t owners, enum kv_key_kind kind)
{
    static const uint32_t roles[] = {0, 0, 0, 0, KV_NODE_STORAGE | KV_NODE_GATEWAY, KV_NODE_STORAGE | KV_NODE_GATEWAY};
    start((struct cluster_options){.nodes = 5, .replicas = 3, .roles_of = roles, .tune = tune});
    for (uint32_t id = 1; id <= KV_PARTITIONS_DEFAULT; id++)
        for (uint32_t from = 4; from <= 5; from++) {
            const struct partition *p = map_get(cluster_worker(cluster, 1), id);
            uint32_t held = 0, to = 1;
            for (uint32_t i = 0; i < map_descriptor(p)->replica_count; i++)
                held |= 1u << map_descriptor(p)->replicas[i].node;
            if ((held >> from & 1) == 0) continue;
            while ((held >> to & 1) != 0) to++;
            RUN_UNTIL((askf(1, "KVMOVE %u %u %u", id, from, to), last.err == KV_OK))
            run_ms(2000);
        }
    create_ap("a", kind);
    place_on(owners);
    fill(1, KEYS);
}

static inline void assert_refused(enum kv_err err, const char *cause)
{
    const char *text = (const char *)last.text.data;
    ck_assert_msg(last.err == err && strstr(text, cause) != NULL, "%s: %s", kv_err_name(last.err), text);
}

static inline const char *remove_node(uint32_t node, const char *option)
{
    uint32_t keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    const char *reply = askf(cluster_up(cluster, 1) ? 1 : 2, "KSNODE %u removed%s", node, option);
    defaults.keyspace = keyspace;
    return reply;
}

static inline void lose_disk(uint32_t node)
{
    cluster_crash(cluster, node, SIM_POWER);
    cluster_wipe(cluster, node);
}

static inline void lead_catalog(uint32_t node)
{
    uint32_t keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    RUN_UNTIL((askf(2, "KVLEAD 0 %u", node), last.err == KV_OK))
    defaults.keyspace = keyspace;
    RUN_UNTIL(map_leader(map_get(cluster_worker(cluster, 2), KV_PARTITION_SYSTEM)) == node)
}

/* Of the owners 1, 4 and 5, the last is down. The others have lost their disks, and node 1 is back. */
static inline void leave_only_copy_down(void)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    cluster_crash(cluster, 5, SIM_KILL);
    lose_disk(1);
    lose_disk(4);
    ck_assert(cluster_start(cluster, 1));
    run_ms(3 * MAP_TELL_AGAIN_S * 1000);
}

static inline void give_up(uint32_t id)
{
    uint32_t keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    askf(2, "KSGIVEUP %u -", id);
    defaults.keyspace = keyspace;
}

static inline void assert_lost(void)
{
    static const char *const commands[] = {"GET k1", "DBSIZE", "SCAN 0", "SET k1 v"};
    for (uint32_t node = 1; node <= cluster_size(cluster); node++) {
        for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
            ask(node, commands[i]);
            assert_refused(KV_UNAVAILABLE, "is lost");
        }
        ck_assert(!ap_sync_is_complete(ap_at(node), shard_at(node))); /* by which a backup goes */
    }
    ck_assert_ptr_nonnull(strstr(ask(2, "KVDOCTOR"), "kvctl partition give-up"));
}

static inline void delete_and_purge(uint32_t keys)
{
    for (uint32_t i = 0; i < keys; i++) ck_assert_str_eq(askf(2, "DEL k%u", i), ":1\r\n");
    uint32_t other = ap_shard_member(shard_at(1), 4) >= 0 ? 4 : 2;
    RUN_UNTIL(ap_at(1)->stats.purged == keys && ap_at(other)->stats.purged == keys)
}

static inline void restore_and_start(uint32_t node, const struct cluster_copy *copy)
{
    cluster_crash(cluster, node, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    ck_assert(cluster_start(cluster, node));
}
#endif
