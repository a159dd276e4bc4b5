#ifndef UNIT_SIM_AP_CLUSTER_H
#define UNIT_SIM_AP_CLUSTER_H
/* A simulated cluster with AP keyspaces, for tests of what operators do to it. */
#include <stdarg.h>

#include "server/ap/ap.h"
#include "tests/unit/sim/commands.h"

static inline struct ap *ap_at(uint32_t node)
{
    return cluster_worker(cluster, node)->ap;
}

static inline __attribute__((format(printf, 2, 3))) const char *askf(uint32_t node, const char *format, ...)
{
    char command[128];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(command, sizeof command, format, args);
    va_end(args);
    return ask(node, command);
}

/* The first partition of the keyspace that commands go to. */
static inline struct ap_shard *shard_at(uint32_t node)
{
    uint32_t cursor = 0;
    struct ap_shard *s;
    while ((s = ap_layout_next(&ap_at(node)->layout, &cursor)) != NULL && s->descriptor.keyspace != defaults.keyspace)
        continue;
    ck_assert_ptr_nonnull(s);
    return s;
}

static inline void create_ap(const char *name, enum kv_key_kind kind)
{
    struct kv_keyspace k = {
        .name = kv_str(name), .kind = kind, .partitions = 1, .replicas = 3, .mode = KV_MODE_AP, .sloppy = true};
    define_keyspace(KV_OP_KSCREATE, &k);
}

/* Moves the first partition to the nodes of a mask. */
static inline void place_on(uint32_t nodes)
{
    for (uint32_t to = 1; to <= cluster_size(cluster); to++) {
        const struct ap_shard *s = shard_at(1);
        uint32_t at = 0;
        if ((nodes >> to & 1) == 0 || ap_shard_member(s, to) >= 0) continue;
        while ((nodes >> s->members[at].node & 1) != 0) at++;
        uint32_t from = s->members[at].node, keyspace = defaults.keyspace, id = s->descriptor.id;
        defaults.keyspace = KV_KEYSPACE_DEFAULT;
        RUN_UNTIL((askf(1, "KVMOVE %u %u %u", id, from, to), last.err == KV_OK))
        defaults.keyspace = keyspace;
        RUN_UNTIL(ap_shard_member(shard_at(1), from) < 0)
    }
    run_ms(2000);
}

/* Keys k0, k1 and so on, on all owners. */
static inline void fill(uint32_t node, uint32_t keys)
{
    defaults.write_quorum = KV_QUORUM_ALL;
    for (uint32_t i = 0; i < keys; i++) ck_assert_str_eq(askf(node, "SET k%u v%u", i, i), "+OK\r\n");
    defaults.write_quorum = KV_QUORUM_DEFAULT;
}

/* Cuts the nodes of a mask off from the others; 0 heals. */
static inline void cut_off(uint32_t nodes)
{
    for (uint32_t a = 1; a <= cluster_size(cluster); a++)
        for (uint32_t b = 1; b <= cluster_size(cluster); b++) {
            if (a == b) continue;
            bool is_cut = (nodes >> a & 1) != (nodes >> b & 1);
            (is_cut ? sim_link_block : sim_link_open)(sim, cluster_host(cluster, a), cluster_host(cluster, b));
            if (is_cut) (void)sim_cut_connections(sim, cluster_host(cluster, a), cluster_host(cluster, b));
        }
}
#endif
