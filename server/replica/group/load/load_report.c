#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/commands/collection/element_key.h"
#include "server/replica/group/group.h"

/* What a partition serves is known some time after its leader or its range changed: coordinator.settle. All else is measured by that:
 * everything is told as often, what is in use twice as often, and what was told holds six times as long. */
enum { STALE = 6 };
static const double lighter_side_min = 0.2; /* of the load: with less a split spreads nothing */

/* The border between two slots of a hash keyspace, any key else. */
static size_t border_bytes(const struct descriptor *d)
{
    return d->kind == DESCRIPTOR_HASH ? KV_KEY_PREFIX_BYTES_MAX : 0;
}

static struct kv_slice border_of(const struct descriptor *d, struct kv_slice key)
{
    struct kv_slice border = element_safe_boundary((enum kv_key_kind)d->kind, key);
    return kv_slice_cmp(border, kv_key_slice(&d->from)) > 0 ? border : kv_slice(NULL, 0);
}

/* Where to halve it is told only of what may have to be. */
static void report_of(const struct group *g, struct peer_load *out)
{
    const struct load *l = &g->load;
    const struct config *c = g->w->config;
    const struct descriptor *d = &g->descriptor;
    double rate = load_rate(l);
    *out = (struct peer_load){.group = g->id, .range_epoch = d->range_epoch, .rate = (uint64_t)(rate + 0.999), .has_bytes = load_is_sized(g)};
    if (out->has_bytes) out->bytes = load_bytes(g);
    uint64_t split_load = c->coordinator_split_load;
    bool is_hot = split_load == 0 ? saturation_is_reached(g->w) : rate >= (double)split_load;
    if (is_hot && l->hot != NULL && l->hot->sample.count > 0) {
        struct kv_range range = {kv_key_slice(&d->from), kv_key_slice(&d->to)};
        double lighter = sample_median(&l->hot->sample, range, border_bytes(d), &out->median);
        out->is_lone = lighter < lighter_side_min;
        out->median = out->is_lone ? kv_slice(NULL, 0) : border_of(d, out->median);
    }
    bool is_adaptive = l->hot != NULL && keyspaces_is_adaptive(g->w, d->keyspace);
    if (is_adaptive && l->hot->keyless > 0)
        out->keyless = (uint64_t)(rate * l->hot->keyless / (l->hot->keyless + l->hot->spans.weight));
    if (is_adaptive && out->median.size > 0) {
        double share = slot_spans_crossing(&l->hot->spans, load_slots(g), kv_key_slot(out->median));
        out->would_cross = (uint64_t)(share * (double)(out->rate - out->keyless));
    }
    if (out->has_bytes && out->bytes > c->coordinator_split_bytes && l->middle != NULL)
        out->middle = border_of(d, kv_key_slice(l->middle));
}

/* The node that leads partition 0; 0: not known. */
static uint32_t recipient(const struct worker *w)
{
    const struct partition *system = map_get(w, KV_PARTITION_SYSTEM);
    return system == NULL ? 0 : map_leader(system);
}

void load_report_send(struct worker *w, const struct peer_load *l)
{
    uint32_t node = recipient(w);
    if (node == w->node_id) load_learn(w, l);
    else if (node != 0) peer_send_load(w->peers, node, l);
}

static void tell(struct group *g, uint64_t now_ns)
{
    struct peer_load l;
    uint64_t since = g->led_ns > g->load.since_ns ? g->led_ns : g->load.since_ns;
    if (!group_leads(g) || g->id == KV_PARTITION_SYSTEM || now_ns - since < g->w->config->coordinator_settle) return;
    if (g->load.link != NULL && (g->load.range_epoch != g->descriptor.range_epoch || !g->load.leads)) return; /* noticed with the next tick */
    report_of(g, &l);
    load_report_send(g->w, &l);
}

void load_tell(struct worker *w, uint64_t now_ns)
{
    struct loads *l = &w->replicas->loads;
    uint32_t node = recipient(w), cursor = 0;
    uint64_t id;
    void *v;
    if (node == 0 || nodes_are_one(w) || w->poisoned || now_ns < l->tell_ns) return;
    l->tell_ns = now_ns + w->config->coordinator_settle / 2;
    if (now_ns < l->tell_all_ns && node == l->told_node) {
        for (const struct load *at = l->active; at != NULL; at = at->next)
            tell(container_of((struct load *)(uintptr_t)at, struct group, load), now_ns);
        return;
    }
    l->tell_all_ns = now_ns + w->config->coordinator_settle;
    l->told_node = node;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) {
        struct group *g = v;
        if (!load_is_sized(g)) l->checkpoint = 0; /* sizes are to be taken, though none was written */
        tell(g, now_ns);
    }
}

/* ---- at who leads partition 0 ---- */

static void key_keep(struct kv_slice *key, struct kv_slice told)
{
    uint8_t *own = told.size == 0 ? NULL : malloc(told.size);
    if (own != NULL) memcpy(own, told.data, told.size);
    free((void *)(uintptr_t)key->data);
    *key = kv_slice(own, own == NULL ? 0 : told.size);
}

void load_learn(struct worker *w, const struct peer_load *l)
{
    struct partition *p = map_get(w, l->group);
    const struct descriptor *d = p == NULL ? NULL : map_descriptor(p);
    if (d != NULL && l->is_of_coordinated) {
        p->crossings.told_ns = env_now_ns(w->env);
        p->crossings.across.count += l->across;
        if (d->range_epoch == l->range_epoch) p->crossings.inside.count += l->inside;
        return;
    }
    if (d == NULL || d->range_epoch != l->range_epoch) return;
    struct load_report *r = p->load;
    if (r != NULL && r->range_epoch != l->range_epoch) { /* another range: nothing of it is known */
        load_report_free(r);
        r = p->load = NULL;
    }
    if (r == NULL) r = p->load = calloc(1, sizeof *r);
    if (r == NULL) return;
    r->range_epoch = l->range_epoch;
    r->told_ns = env_now_ns(w->env);
    r->rate = l->rate;
    r->keyless = l->keyless < l->rate ? l->keyless : l->rate;
    r->would_cross = l->would_cross;
    r->has_bytes = l->has_bytes;
    r->bytes = l->bytes;
    r->is_lone = l->is_lone;
    key_keep(&r->median, l->median);
    key_keep(&r->middle, l->middle);
}

struct load_report *load_report_of(const struct worker *w, const struct partition *p, uint64_t now_ns)
{
    struct load_report *r = p->load;
    const struct descriptor *d = map_descriptor(p);
    bool holds = r != NULL && d != NULL && r->range_epoch == d->range_epoch && now_ns < r->told_ns + STALE * w->config->coordinator_settle; /* told later than now, if the same tick did */
    return holds ? r : NULL;
}
