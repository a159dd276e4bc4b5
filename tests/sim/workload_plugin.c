#include "tests/sim/workload_plugin.h"

#include <assert.h>

#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/swarm_impl.h"

enum { RESHAPES_MAX = 16 }; /* per workload: the cluster's checks follow only GROUPS_MAX partition ids */

void workload_fail(struct workload_context *x, const char *format, ...)
{
    char why[448];
    va_list args;
    va_start(args, format);
    vsnprintf(why, sizeof why, format, args);
    va_end(args);
    swarm_fail(x->swarm, "%s: %s", x->name, why);
}

uint64_t workload_below(struct workload_context *x, uint64_t n)
{
    assert(n > 0);
    return kv_random_next(&x->random) % n;
}

/* NULL: the node that was drawn is down. */
static struct node *random_node(struct workload_context *x)
{
    uint32_t id = 1 + (uint32_t)workload_below(x, cluster_size(x->cluster));
    return cluster_is_member(x->cluster, id) && cluster_up(x->cluster, id) ? node_of(x->cluster, id) : NULL;
}

uint32_t workload_keyspace(struct workload_context *x, const struct kv_keyspace *wanted)
{
    struct node *n = random_node(x);
    if (n == NULL) return 0;
    const struct kv_keyspace *known = keyspaces_named(n->desks[0].worker, wanted->name);
    if (known != NULL) return known->id;
    struct kv_keyspace k = *wanted;
    if (k.replicas == 0) k.replicas = cluster_replicas(x->cluster, 1);
    struct kv_buf bytes = {0};
    kv_keyspace_encode(&k, &bytes);
    struct kv_slice args[2] = {k.name, kv_buf_slice(&bytes)};
    node_ask(n, KV_OP_KSCREATE, KV_KEYSPACE_DEFAULT, args, 2);
    kv_buf_free(&bytes);
    return 0;
}

void workload_reshape(struct workload_context *x, uint32_t keyspace, struct kv_slice key)
{
    bool splits = workload_below(x, 2) == 0;
    struct node *n = random_node(x);
    if (n == NULL || x->swarm->healed || x->reshapes == RESHAPES_MAX) return;
    if (!swarm_plan_has(&x->swarm->plan, splits ? SWARM_DIVIDE : SWARM_UNITE)) return;
    const struct kv_keyspace *k = keyspaces_find(n->desks[0].worker, keyspace);
    struct kv_key at;
    if (k == NULL || kv_key_encode(&k->rule, key, &at) != KV_OK) return;
    const struct partition *p = map_find(n->desks[0].worker, kv_key_slice(&at));
    if (p == NULL) return;
    if (!splits) at = map_descriptor(p)->from;
    else if (k->kind == KV_KEY_HASH) kv_key_slot_start(keyspace, kv_slot(key), &at);
    struct kv_slice arg = kv_key_slice(&at);
    x->reshapes++;
    node_ask(n, splits ? KV_OP_KVSPLIT : KV_OP_KVMERGE, keyspace, &arg, 1);
}
