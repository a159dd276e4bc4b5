#include "tests/sim/workloads/workload_plugin.h"

#include <assert.h>

#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/commands/types/pieces.h"
#include "server/core/feature.h"
#include "server/core/limits.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/row_check.h"
#include "tests/sim/swarm_impl.h"

enum { CHECK_STATES_MAX = 200000 };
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

uint64_t workload_attempts_put_off(const struct workload_context *x)
{
    return x->swarm->attempts_put_off;
}

uint32_t workload_first_level(const struct workload_context *x)
{
    return x->swarm->plan.is_unfinalized ? FEATURE_LEVEL_OLDEST : COMMAND_FEATURE;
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
    const struct kv_keyspace *known = keyspaces_named(n->worker, wanted->name);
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
    const struct kv_keyspace *k = keyspaces_find(n->worker, keyspace);
    struct kv_key at;
    if (k == NULL || kv_key_encode(&k->rule, key, &at) != KV_OK) return;
    const struct partition *p = map_find(n->worker, kv_key_slice(&at));
    if (p == NULL) return;
    if (!splits) at = map_descriptor(p)->from;
    else if (k->kind == KV_KEY_HASH) kv_key_slot_start(keyspace, kv_slot(key), &at);
    struct kv_slice arg = kv_key_slice(&at);
    x->reshapes++;
    node_ask(n, splits ? KV_OP_KVSPLIT : KV_OP_KVMERGE, keyspace, &arg, 1);
}

void workload_fill_disk(struct workload_context *x, uint32_t node, uint64_t for_ns)
{
    struct swarm *w = x->swarm;
    if (w->healed || !swarm_plan_has(&w->plan, SWARM_DISK_FULL)) return;
    sim_note(x->sim, x->host, "%s: fills the disk of node %u", x->name, node);
    struct disk_mem *d = disk_sim_mem(cluster_disk(x->cluster, node));
    disk_mem_capacity_set(d, disk_mem_bytes(d) + 1);
    w->full[node] = true;
    sim_after(x->sim, NULL, &w->calms[node].event, for_ns);
}

void workload_ask(struct workload_context *x, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct node *n = random_node(x);
    if (n != NULL) node_ask(n, op, KV_KEYSPACE_DEFAULT, args, count);
}

void workload_drop_keyspace(struct workload_context *x, struct kv_slice name)
{
    workload_ask(x, KV_OP_KSDROP, (struct kv_slice[]){name, kv_str("FORCE")}, 2);
}

static void check_partition_rows(struct workload_context *x, const struct node *d, const struct group *g)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct row_check check = {.kind = g->rule.kind, .range = range};
    const enum store_class classes[] = {STORE_LOCKS, STORE_DATA, STORE_ELEMENTS};
    enum kv_err err = KV_NOT_FOUND;
    for (size_t i = 0; i < sizeof classes / sizeof classes[0] && err == KV_NOT_FOUND; i++) {
        struct store_iterator rows;
        store_iterator_open(&rows, d->worker->store, classes[i], range, STORE_ASCENDING);
        for (struct store_row row; (err = store_iterator_next(&rows, &row)) == KV_OK;) {
            row.class = classes[i];
            row_check_add(&check, &row);
        }
        store_iterator_close(&rows);
    }
    if (!row_check_end(&check) && err == KV_NOT_FOUND)
        workload_fail(x, "node %u, partition %u: %s", d->id, g->id, check.why);
    x->checked++;
}

void workload_check_rows(struct workload_context *x, uint32_t keyspace)
{
    for (uint32_t i = 1; i <= cluster_size(x->cluster); i++) {
        const struct node *d = node_of(x->cluster, i);
        uint32_t cursor = 0;
        uint64_t id;
        for (void *value; d->worker != NULL && kv_map_next(&d->worker->groups, &cursor, &id, &value);) {
            const struct group *g = value;
            if (g->descriptor.keyspace == keyspace && group_leads(g) && !g->installing && !g->rowless)
                check_partition_rows(x, d, g);
        }
    }
}

bool workload_has_crossed(struct workload_context *x, uint32_t keyspace)
{
    for (uint32_t i = 1; i <= cluster_size(x->cluster); i++) {
        const struct worker *w = cluster_worker(x->cluster, i);
        const struct partition *p;
        if (w == NULL) continue;
        if (w->replicas->loads.crossed > 0) return true;
        for (uint32_t at = 0; (p = map_at(w, at)) != NULL; at++)
            if (p->keyspace == keyspace && p->range_epoch > 1) return true;
    }
    return false;
}

void workload_check_history(struct workload_context *x, const struct history *h)
{
    struct check_result r;
    check_history(h, &(struct check_options){.order = x->swarm->o.order, .limit = CHECK_STATES_MAX}, &r);
    if (r.verdict == CHECK_UNDECIDED) {
        x->swarm->out->undecided = true;
    } else if (r.verdict != CHECK_VALID) {
        char text[sizeof x->swarm->out->why] = "";
        FILE *f = fmemopen(text, sizeof text - 1, "w");
        assert(f != NULL);
        check_print(h, &r, "history", f);
        fclose(f);
        if (r.cycle != NULL) check_print(h, &r, "history", stderr); /* A cycle seldom fits into the text. */
        workload_fail(x, "%s", text);
    }
    check_result_free(&r);
}

static bool store_holds(const struct group *g, struct kv_slice key, const char *expected)
{
    struct kv_slice row;
    struct value v;
    enum kv_err err = store_get(g->w->store, STORE_DATA, key, kv_slice(NULL, 0), &row);
    if (expected == NULL) return err == KV_NOT_FOUND;
    struct kv_arena memory = {0};
    bool holds = err == KV_OK && value_read(key, row, &v) == KV_OK &&
                 pieces_join(&g->w->replicas->exec_state, g->rule.kind, key, &v, &memory) == KV_OK &&
                 kv_slice_eq(v.payload, kv_str(expected));
    kv_arena_free(&memory);
    return holds;
}

void workload_check_replicas(struct workload_context *x, uint32_t keyspace, const char *key, const char *expected)
{
    uint32_t replicas = 0;
    for (uint32_t i = 1; i <= cluster_size(x->cluster); i++) {
        const struct node *d = node_of(x->cluster, i);
        if (!cluster_is_member(x->cluster, d->id)) continue;
        const struct kv_keyspace *k = keyspaces_find(d->worker, keyspace);
        struct kv_key encoded;
        if (k == NULL || kv_key_encode(&k->rule, kv_str(key), &encoded) != KV_OK) continue;
        const struct partition *p = map_find(d->worker, kv_key_slice(&encoded));
        const struct group *g = p == NULL ? NULL : worker_group(d->worker, p->id);
        if (g == NULL || g->installing || g->rowless) continue;
        replicas++;
        if (!store_holds(g, kv_key_slice(&encoded), expected))
            workload_fail(x, "node %u, partition %u: %s is not %s", d->id, p->id, key, expected ? expected : "absent");
    }
    if (replicas == 0) workload_fail(x, "no replica covers %s in keyspace %u", key, keyspace);
}
