#include "server/protocol/admin/load_hot.h"

#include <math.h>
#include <stdlib.h>

#include "client/base/json.h"
#include "server/replica/group/group.h"

/* KVHOT: the sketches of this node's partitions, put together. Each key is led by one node, so those of all nodes make
 * a list of the cluster's, but for reads of level `any` at followers. */
struct hot_key {
    const struct group *g;
    const struct sketch_counter *counter;
    struct kv_slice name;
    double seconds; /* for which it was counted */
    double ops;     /* a second; rounded as it is shown, so that keys which look equally hot are ordered by name */
};

static int heat_order(const void *a, const void *b)
{
    const struct hot_key *x = a, *y = b;
    if (x->ops != y->ops) return x->ops > y->ops ? -1 : 1;
    if (!kv_slice_eq(x->name, y->name)) return kv_slice_cmp(x->name, y->name);
    return kv_slice_cmp(x->counter->key, y->counter->key);
}

static struct hot_key hot_key_of(const struct group *g, const struct sketch_counter *c, double since_tick)
{
    double seconds = fmax(g->load.hot->seconds + since_tick, 1);
    return (struct hot_key){.g = g,
                            .counter = c,
                            .name = kv_key_user(g->rule.kind, c->key),
                            .seconds = seconds,
                            .ops = rint(c->weight / seconds * 10) / 10};
}

static void hot_key_json(const struct hot_key *k, struct kv_json *j)
{
    const struct sketch_counter *c = k->counter;
    double rate = c->weight / k->seconds, of_partition = load_rate(&k->g->load);
    kv_json_object(j, NULL);
    kv_json_hex(j, "key", k->name);
    kv_json_u64(j, "keyspace", k->g->descriptor.keyspace);
    kv_json_u64(j, "partition", k->g->id);
    kv_json_bool(j, "leads", k->g->load.leads);
    kv_json_double(j, "ops", k->ops, 1);
    kv_json_double(j, "reads", c->reads / k->seconds, 1);
    kv_json_double(j, "writes", (c->weight - c->error - c->reads) / k->seconds, 1);
    kv_json_double(j, "error", c->error / k->seconds, 1);
    kv_json_double(j, "share", of_partition < rate ? 1.0 : rate / of_partition, 3);
    kv_json_object_end(j);
}

void load_hot_json(const struct worker *w, struct hot_query q, struct kv_buf *out)
{
    double since_tick = (double)(env_now_ns(w->env) - w->replicas->loads.tick_ns) / 1e9;
    uint32_t count = 0, room = 0;
    assert(q.limit > 0);
    for (const struct load *l = w->replicas->loads.active; l != NULL; l = l->next)
        room += l->hot == NULL ? 0 : l->hot->keys.count;
    struct hot_key *keys = calloc(room + 1, sizeof *keys);
    if (keys == NULL) {
        out->failed = true;
        return;
    }
    for (const struct load *l = w->replicas->loads.active; l != NULL; l = l->next) {
        const struct group *g = container_of((struct load *)(uintptr_t)l, struct group, load);
        if (l->hot == NULL || g->id == KV_PARTITION_SYSTEM) continue;
        if (q.keyspace != UINT32_MAX && g->descriptor.keyspace != q.keyspace) continue;
        for (uint32_t i = 0; i < l->hot->keys.count; i++)
            keys[count++] = hot_key_of(g, &l->hot->keys.counters[i], since_tick);
    }
    assert(count <= room);
    qsort(keys, count, sizeof *keys, heat_order);
    struct kv_json j = kv_json_writer(out);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, "node", w->node_id);
    kv_json_array(&j, "hot");
    for (uint32_t i = 0; i < count && i < q.limit; i++) hot_key_json(&keys[i], &j);
    kv_json_array_end(&j);
    kv_json_object_end(&j);
    free(keys);
}
