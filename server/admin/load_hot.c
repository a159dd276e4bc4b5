#include "server/admin/load_hot.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/json.h"
#include "server/group/group.h"

/* KVHOT: the sketches of this node's partitions, of all its workers, put together. Each key is led by one node, so those of all nodes make a
 * list of the cluster's, but for reads of level `any` at followers. */
struct hot_key {
    const struct group *g;
    const struct sketch_counter *counter;
    double rate;
};

/* A part is a sequence of these, each followed by the bytes of its key. */
struct hot_record {
    struct kv_slice key;
    uint32_t keyspace, partition;
    bool leads;
    double ops, reads, writes, error; /* a second */
    double share;                     /* of the partition's load */
};

static int rate_order(const void *a, const void *b)
{
    const struct hot_key *x = a, *y = b;
    if (x->rate != y->rate) return x->rate > y->rate ? -1 : 1;
    return kv_slice_cmp(x->counter->key, y->counter->key);
}

static double seconds_of(const struct load_hot *h, double since_tick)
{
    double seconds = h->seconds + since_tick;
    return seconds < 1 ? 1 : seconds;
}

/* Rounded as it is shown, so that keys which look equally hot are ordered by name. */
static double rate_shown(double rate)
{
    char text[32];
    (void)snprintf(text, sizeof text, "%.1f", rate);
    return strtod(text, NULL);
}

static void record_put(const struct hot_key *k, double seconds, struct kv_buf *out)
{
    const struct sketch_counter *c = k->counter;
    struct kv_slice key = kv_key_user(k->g->rule.kind, c->key);
    struct hot_record r;
    memset(&r, 0, sizeof r); /* its padding is copied too */
    r.key.size = key.size;
    r.keyspace = k->g->descriptor.keyspace;
    r.partition = k->g->id;
    r.leads = k->g->load.leads;
    r.ops = rate_shown(k->rate);
    r.reads = c->reads / seconds;
    r.writes = (c->weight - c->error - c->reads) / seconds;
    r.error = c->error / seconds;
    r.share = load_rate(&k->g->load) < k->rate ? 1.0 : k->rate / load_rate(&k->g->load);
    kv_buf_append(out, &r, sizeof r);
    kv_buf_append_slice(out, key);
}

static void record_take(struct kv_slice *parts, struct hot_record *r)
{
    assert(parts->size >= sizeof *r);
    memcpy(r, parts->data, sizeof *r);
    assert(r->key.size <= parts->size - sizeof *r);
    r->key.data = parts->data + sizeof *r;
    *parts = kv_slice(r->key.data + r->key.size, parts->size - sizeof *r - r->key.size);
}

void load_hot_part(const struct worker *w, struct hot_query q, struct kv_buf *out)
{
    double since_tick = (double)(env_now_ns(w->env) - w->replicas->loads.tick_ns) / 1e9;
    uint32_t count = 0, room = 0;
    for (const struct load *l = w->replicas->loads.active; l != NULL; l = l->next) room += l->hot == NULL ? 0 : l->hot->keys.count;
    struct hot_key *keys = calloc(room + 1, sizeof *keys);
    for (const struct load *l = w->replicas->loads.active; keys != NULL && l != NULL; l = l->next) {
        const struct group *g = container_of((struct load *)(uintptr_t)l, struct group, load);
        if (l->hot == NULL || g->id == KV_PARTITION_SYSTEM) continue;
        if (q.keyspace != UINT32_MAX && g->descriptor.keyspace != q.keyspace) continue;
        for (uint32_t i = 0; i < l->hot->keys.count; i++) {
            const struct sketch_counter *c = &l->hot->keys.counters[i];
            keys[count++] = (struct hot_key){.g = g, .counter = c, .rate = c->weight / seconds_of(l->hot, since_tick)};
        }
    }
    assert(count <= room);
    if (keys == NULL) out->failed = true;
    else qsort(keys, count, sizeof *keys, rate_order);
    for (uint32_t i = 0; i < count && i < q.limit; i++)
        record_put(&keys[i], seconds_of(keys[i].g->load.hot, since_tick), out);
    free(keys);
}

static int record_order(const void *a, const void *b)
{
    const struct hot_record *x = a, *y = b;
    char of_x[24], of_y[24];
    if (x->ops != y->ops) return x->ops > y->ops ? -1 : 1;
    if (!kv_slice_eq(x->key, y->key)) return kv_slice_cmp(x->key, y->key);
    (void)snprintf(of_x, sizeof of_x, "%u,%u", x->keyspace, x->partition);
    (void)snprintf(of_y, sizeof of_y, "%u,%u", y->keyspace, y->partition);
    return strcmp(of_x, of_y);
}

static void record_json(const struct hot_record *r, struct kv_json *j)
{
    kv_json_object(j, NULL);
    kv_json_hex(j, "key", r->key);
    kv_json_u64(j, "keyspace", r->keyspace);
    kv_json_u64(j, "partition", r->partition);
    kv_json_bool(j, "leads", r->leads);
    kv_json_double(j, "ops", r->ops, 1);
    kv_json_double(j, "reads", r->reads, 1);
    kv_json_double(j, "writes", r->writes, 1);
    kv_json_double(j, "error", r->error, 1);
    kv_json_double(j, "share", r->share, 3);
    kv_json_object_end(j);
}

void load_hot_json(const struct worker *w, struct hot_query q, struct kv_slice parts, struct kv_buf *out)
{
    struct hot_record *records = calloc(parts.size / sizeof *records + 1, sizeof *records);
    uint32_t count = 0;
    assert(q.limit > 0);
    if (records == NULL) {
        out->failed = true;
        return;
    }
    while (parts.size > 0) record_take(&parts, &records[count++]);
    qsort(records, count, sizeof *records, record_order);
    struct kv_json j = kv_json_writer(out);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, "node", w->node_id);
    kv_json_array(&j, "hot");
    for (uint32_t i = 0; i < count && i < q.limit; i++) record_json(&records[i], &j);
    kv_json_array_end(&j);
    kv_json_object_end(&j);
    free(records);
}
