#include "server/replica/group/load/meter.h"

#include <math.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/replica/group/group.h"

constexpr double SILENT_RATE = 0.02; /* A meter with fewer requests a second is freed. */
constexpr uint32_t FREED_PER_DECAY_MAX = 64;

static void meter_free(struct meter *m)
{
    sketch_clear(&m->hot);
    free(m);
}

/* Returns nullptr if memory runs out. A split or a merge makes the meter start again. */
static struct meter *meter_of(struct meters *all, struct meter_partition partition)
{
    struct meter *m = kv_map_get(&all->by_partition, partition.id);
    if (m != nullptr && m->partition.range_epoch == partition.range_epoch) return m;
    if (m != nullptr) meter_free(kv_map_remove(&all->by_partition, partition.id));
    m = calloc(1, sizeof *m);
    if (m == nullptr || !kv_map_put(&all->by_partition, partition.id, m)) {
        free(m);
        return nullptr;
    }
    m->partition = partition;
    return m;
}

/* The gap between two samples is random. With a fixed gap, a client that cycles through some keys could always be
 * sampled at the same key. */
void meter_count(struct worker *w, struct meter_partition partition, struct kv_slice key, bool is_write)
{
    struct loads *loads = &w->replicas->loads;
    struct meter *m = meter_of(&loads->meters, partition);
    if (m == nullptr) return;
    *(is_write ? &m->writes : &m->reads) += 1;
    loads->meters.counted++;
    if (m->requests_to_sample > 1) {
        m->requests_to_sample--;
        return;
    }
    uint32_t gap = loads->meters.gap > 1 ? loads->meters.gap : 1;
    m->requests_to_sample = 1 + (uint32_t)(kv_random_next(&loads->meters.random) % (2 * (uint64_t)gap - 1));
    if (key.size > 0) sketch_add(&m->hot, key, gap, !is_write);
}

void meters_decay(struct meters *all, double seconds)
{
    uint32_t cursor = 0, silent[FREED_PER_DECAY_MAX], silent_count = 0;
    uint64_t id;
    double keep = LOAD_WINDOW_S / (LOAD_WINDOW_S + seconds);
    all->gap = 1 + (uint32_t)((double)all->counted / seconds / LOAD_SAMPLES_MAX);
    all->counted = 0;
    for (void *value; kv_map_next(&all->by_partition, &cursor, &id, &value);) {
        struct meter *m = value;
        m->reads *= keep;
        m->writes *= keep;
        m->seconds = (m->seconds + seconds) * keep;
        sketch_decay(&m->hot, keep);
        if (m->requests_to_sample > 2 * all->gap) m->requests_to_sample = all->gap; /* The load has fallen. */
        if (m->reads + m->writes < SILENT_RATE * m->seconds && silent_count < FREED_PER_DECAY_MAX)
            silent[silent_count++] = m->partition.id;
    }
    for (uint32_t i = 0; i < silent_count; i++) meter_free(kv_map_remove(&all->by_partition, silent[i]));
}

void meters_free(struct meters *all)
{
    uint32_t cursor = 0;
    uint64_t id;
    for (void *m; kv_map_next(&all->by_partition, &cursor, &id, &m);) meter_free(m);
    kv_map_free(&all->by_partition);
}

const struct meter *meter_next(const struct worker *w, uint32_t *cursor)
{
    uint64_t id;
    void *m;
    return kv_map_next(&w->replicas->loads.meters.by_partition, cursor, &id, &m) ? m : nullptr;
}

double meter_seconds(const struct worker *w, const struct meter *m)
{
    return fmax(m->seconds + (double)(env_now_ns(w->env) - w->replicas->loads.tick_ns) / 1e9, 1);
}
