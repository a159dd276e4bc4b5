#include "server/protocol/admin/load_hot.h"

#include <math.h>
#include <stdlib.h>

#include "client/base/json.h"
#include "server/cluster/keyspaces.h"
#include "server/replica/group/group.h"

/* KVHOT: the sketches of this node's partitions and meters, put together. A request is counted by the replica that
 * serves it, or else by the node that coordinates it (meter.h). So a key's rates on all nodes add up. */
struct hot_partition {
    const struct sketch *sketch;
    uint32_t id, keyspace;
    bool leads;     /* This is false only for the reads that a follower serves. */
    double seconds; /* The sketch has counted keys for this long. */
    double rate;    /* This node counts so many requests a second in the partition. */
};

struct hot_key {
    struct hot_partition partition;
    const struct sketch_counter *counter;
    struct kv_slice name;
    double ops; /* The rate is rounded as it is shown, so that keys which look equally hot are ordered by name. */
};

static int heat_order(const void *a, const void *b)
{
    const struct hot_key *x = a, *y = b;
    if (x->ops != y->ops) return x->ops > y->ops ? -1 : 1;
    if (!kv_slice_eq(x->name, y->name)) return kv_slice_cmp(x->name, y->name);
    return kv_slice_cmp(x->counter->key, y->counter->key);
}

/* Appends a struct hot_key for each key that was sampled more than once. A key that enters a full sketch inherits the
 * weight of the key that it displaces, so after a single sample it would look busy even if it was used only once. */
static void keys_append(const struct worker *w, struct hot_query q, struct hot_partition p, struct kv_buf *keys)
{
    const struct kv_keyspace *k = keyspaces_find(w, p.keyspace);
    if (k == nullptr || keyspaces_is_hidden(w, k->id) || (q.keyspace != UINT32_MAX && p.keyspace != q.keyspace)) return;
    for (const struct sketch_counter *c = p.sketch->counters; c < p.sketch->counters + p.sketch->count; c++) {
        if (!c->is_repeated) continue;
        struct hot_key key = {.partition = p,
                              .counter = c,
                              .name = kv_key_user(k->kind, c->key),
                              .ops = rint(c->weight / p.seconds * 10) / 10};
        kv_buf_append(keys, &key, sizeof key);
    }
}

static void keys_collect(const struct worker *w, struct hot_query q, struct kv_buf *keys)
{
    double since_tick = (double)(env_now_ns(w->env) - w->replicas->loads.tick_ns) / 1e9;
    for (const struct load *l = w->replicas->loads.active; l != nullptr; l = l->next) {
        const struct group *g = container_of((struct load *)(uintptr_t)l, struct group, load);
        if (l->hot == nullptr || g->id == KV_PARTITION_SYSTEM || keyspaces_is_ap(w, g->descriptor.keyspace)) continue;
        struct hot_partition p = {.sketch = &l->hot->keys,
                                  .id = g->id,
                                  .keyspace = g->descriptor.keyspace,
                                  .leads = l->leads,
                                  .seconds = fmax(l->hot->seconds + since_tick, 1),
                                  .rate = load_rate(l)};
        keys_append(w, q, p, keys);
    }
    uint32_t cursor = 0;
    for (const struct meter *m; (m = meter_next(w, &cursor)) != nullptr;) {
        double seconds = meter_seconds(w, m);
        struct hot_partition p = {.sketch = &m->hot,
                                  .id = m->partition.id,
                                  .keyspace = m->partition.keyspace,
                                  .leads = true,
                                  .seconds = seconds,
                                  .rate = (m->reads + m->writes) / seconds};
        keys_append(w, q, p, keys);
    }
}

static void hot_key_json(const struct hot_key *k, struct kv_json *j)
{
    const struct sketch_counter *c = k->counter;
    const struct hot_partition *p = &k->partition;
    double rate = c->weight / p->seconds;
    kv_json_object(j, NULL);
    kv_json_hex(j, "key", k->name);
    kv_json_u64(j, "keyspace", p->keyspace);
    kv_json_u64(j, "partition", p->id);
    kv_json_bool(j, "leads", p->leads);
    kv_json_double(j, "ops", k->ops, 1);
    kv_json_double(j, "reads", c->reads / p->seconds, 1);
    kv_json_double(j, "writes", (c->weight - c->error - c->reads) / p->seconds, 1);
    kv_json_double(j, "error", c->error / p->seconds, 1);
    kv_json_double(j, "share", p->rate < rate ? 1.0 : rate / p->rate, 3);
    kv_json_object_end(j);
}

void load_hot_json(const struct worker *w, struct hot_query q, struct kv_buf *out)
{
    struct kv_buf all = {0};
    assert(q.limit > 0);
    keys_collect(w, q, &all);
    out->failed |= all.failed;
    struct hot_key *keys = (void *)all.data;
    size_t count = all.size / sizeof *keys;
    if (count > 0) qsort(keys, count, sizeof *keys, heat_order);
    struct kv_json j = kv_json_writer(out);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, "node", w->node_id);
    kv_json_array(&j, "hot");
    for (size_t i = 0; i < count && i < q.limit; i++) hot_key_json(&keys[i], &j);
    kv_json_array_end(&j);
    kv_json_object_end(&j);
    kv_buf_free(&all);
}
