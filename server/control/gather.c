#include "server/control/gather.h"

#include "server/cluster/map.h"
#include "server/control/placement.h"
#include "server/control/shape.h"
#include "server/control/state.h"
#include "server/replica/group/group.h"

constexpr uint64_t DOMINANT_PERCENT = 90;
constexpr uint64_t LIGHT_SETTLES = 12; /* The load must be light for so many times coordinator.settle. */

struct demand { /* This sums up the load of the partitions that follow the master. */
    uint64_t load;
    const struct shaping_partition *busiest;
    uint64_t load_with_busiest; /* This load is of the partitions that prefer the same leader as the busiest. */
    bool is_saturated;
};

static bool follows_master(const struct shape *s, uint32_t at)
{
    const struct shaping_partition *p = &s->partitions[at];
    bool is_first = at == 0 || p[-1].keyspace != p->keyspace;
    bool is_last = at + 1 == s->count || p[1].keyspace != p->keyspace;
    return p->is_adaptive && (p->created <= 1 || (is_first && is_last));
}

static bool is_dominant(uint64_t load, const struct demand *d)
{
    return load * 100 >= d->load * DOMINANT_PERCENT;
}

static struct demand demand_of(const struct worker *w, const struct shape *s,
                               const struct placement_partition *partitions, uint64_t now_ns)
{
    struct demand d = {};
    for (uint32_t i = 0; i < s->count; i++) {
        if (!follows_master(s, i)) continue;
        const struct shaping_partition *p = &s->partitions[i];
        d.load += p->load;
        if (d.busiest == nullptr || p->load > d.busiest->load) d.busiest = p;
        d.is_saturated |= shape_is_saturating(&s->limits, load_report_of(w, map_at(w, i), now_ns));
    }
    for (uint32_t i = 0; i < s->count && d.busiest != nullptr; i++)
        if (follows_master(s, i) && partitions[i].nodes[0] == partitions[d.busiest - s->partitions].nodes[0])
            d.load_with_busiest += s->partitions[i].load;
    /* A configured coordinator.split.load says how much one leader can serve. */
    if (!s->limits.is_by_saturation) d.is_saturated = d.load >= s->limits.split_load;
    else if (!s->limits.has_room) d.is_saturated = false;
    return d;
}

static void spread_update(const struct worker *w, struct gather *g, const struct demand *d, bool was_spread,
                          uint64_t now_ns)
{
    if (g->spread_load == 0 && (d->is_saturated || was_spread)) g->spread_load = d->load;
    if (d->is_saturated || 2 * d->load >= g->spread_load) g->heavy_ns = now_ns;
    if (now_ns - g->heavy_ns >= LIGHT_SETTLES * w->config->coordinator_settle) g->spread_load = 0;
}

static bool has_voter_on(const struct placement_partition *p, uint32_t node)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (p->nodes[i] == node) return true;
    return false;
}

void gather_plan(struct worker *w, const struct shape *shape, uint32_t master, uint64_t now_ns,
                 struct placement_partition *partitions)
{
    struct gather *g = &w->control->gather;
    const struct group *catalog = worker_group(w, KV_PARTITION_SYSTEM);
    struct demand d = demand_of(w, shape, partitions, now_ns);
    bool is_new_term = g->led_ns != catalog->led_ns;
    if (is_new_term) gather_free(g);
    /* If busy partitions prefer different leaders, an earlier coordinator has spread them. */
    bool was_spread =
        is_new_term && catalog->lead_term > 1 && w->replicas->loads.weighs && !is_dominant(d.load_with_busiest, &d);
    spread_update(w, g, &d, was_spread, now_ns);

    struct kv_map arrived = {};
    for (uint32_t i = 0; i < shape->count; i++) {
        struct placement_partition *p = &partitions[i];
        bool is_spread = g->spread_load != 0 && !is_dominant(shape->partitions[i].load, &d);
        if (!follows_master(shape, i) || is_spread || !has_voter_on(p, master)) continue;
        p->keeps_lead = true;
        bool has_arrived = p->nodes[0] == master || (g->master == master && kv_map_get(&g->arrived, p->id) != nullptr);
        if (has_arrived) (void)kv_map_put(&arrived, p->id, g); /* Without memory, the operator's choice is undone. */
        else p->wanted_leader = master;
    }
    /* Gathered leaders are uneven on purpose, which is no reason to replace the coordinator. */
    for (uint32_t i = 0; i < shape->count && arrived.count > 0; i++)
        partitions[i].keeps_lead |= partitions[i].id == KV_PARTITION_SYSTEM;
    kv_map_free(&g->arrived);
    g->arrived = arrived;
    g->master = master;
    g->led_ns = catalog->led_ns;
}

void gather_free(struct gather *g)
{
    kv_map_free(&g->arrived);
    *g = (struct gather){};
}
