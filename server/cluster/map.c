#include "server/cluster/map.h"

#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"

struct partition *map_get(const struct worker *w, uint32_t id)
{
    return kv_map_get(&w->map->partitions, id);
}

bool map_init(struct worker *w)
{
    w->map = calloc(1, sizeof *w->map);
    if (w->map == NULL) return false;
    kv_slab_init(&w->map->partitions_slab, sizeof(struct partition));
    return true;
}

struct replica *map_replica(const struct worker *w, uint32_t id)
{
    const struct partition *p = map_get(w, id);
    return p == NULL ? NULL : p->replica;
}

struct partition *map_make(struct worker *w, uint32_t id)
{
    struct partition *p = map_get(w, id);
    if (p != NULL) return p;
    p = kv_slab_take(&w->map->partitions_slab);
    if (p == NULL || !kv_map_put(&w->map->partitions, id, p)) {
        kv_slab_give(&w->map->partitions_slab, p);
        return NULL;
    }
    *p = (struct partition){.id = id, .collected_end = &p->collected};
    return p;
}

const struct descriptor *map_descriptor(const struct partition *p)
{
    return p->replica != NULL ? p->replica->descriptor : p->told;
}

uint32_t map_leader(const struct partition *p)
{
    return p->replica != NULL ? p->replica->ops->leader(p->replica) : p->leader;
}

enum obstacle map_obstacle(const struct partition *p)
{
    return p->replica != NULL ? p->replica->ops->obstacle(p->replica) : p->obstacle;
}

uint32_t map_way(const struct worker *w, const struct partition *p)
{
    uint32_t leader = map_leader(p);
    if (p->replica != NULL || p->told == NULL) return leader;
    if (leader != 0 && peer_connected(w->peers, leader)) return leader;
    for (uint32_t i = 0; i < p->told->replica_count; i++)
        if (peer_connected(w->peers, p->told->replicas[i].node)) return p->told->replicas[i].node;
    return 0;
}

bool map_serves(const struct partition *p)
{
    return p->replica != NULL && p->replica->ops->can_serve(p->replica);
}

uint32_t map_nearest(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = map_descriptor(p);
    uint64_t now_ns = env_now_ns(w->env), least = UINT64_MAX;
    uint32_t node = 0, start = (uint32_t)(w->reads_sent % DESCRIPTOR_REPLICAS_MAX); /* equals take turns */
    for (uint32_t i = 0; d != NULL && i < d->replica_count; i++) {
        const struct descriptor_replica *r = &d->replicas[(start + i) % d->replica_count];
        const struct kv_choice *c = peer_choice(w->peers, r->node);
        if (c == NULL || r->role == DESCRIPTOR_LEARNER) continue;
        uint64_t cost = kv_choice_cost(c, now_ns);
        if (cost >= least) continue;
        least = cost;
        node = r->node;
    }
    return node;
}

bool map_is_out_of_touch(const struct worker *w, const struct partition *p, uint64_t now_ns)
{
    return p->replica != NULL ? p->replica->ops->is_out_of_touch(p->replica, now_ns) : map_way(w, p) == 0;
}

bool map_is_led(const struct worker *w, const struct partition *p)
{
    uint32_t leader = map_leader(p);
    if (leader == 0 || map_is_out_of_touch(w, p, env_now_ns(w->env))) return false;
    return leader == w->node_id || peer_connected(w->peers, leader);
}

bool map_is_led_lately(const struct worker *w, const struct partition *p)
{
    enum { SILENCE_S = MAP_TELL_AGAIN_S * 5 / 2 }; /* one announcement may be lost */
    bool is_fresh = env_now_ns(w->env) - p->announced_ns < KV_SECONDS(SILENCE_S);
    return map_is_led(w, p) && (p->replica != NULL || is_fresh);
}

/* ---- looking up ---- */

static struct kv_range range_of(const struct partition *p)
{
    const struct descriptor *d = map_descriptor(p);
    return (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
}

static int range_order(const void *a, const void *b)
{
    const struct partition *x = *(struct partition *const *)a, *y = *(struct partition *const *)b;
    int order = kv_slice_cmp(range_of(x).from, range_of(y).from);
    if (order != 0) return order;
    uint32_t ex = map_descriptor(x)->range_epoch, ey = map_descriptor(y)->range_epoch;
    return ex != ey ? (ex < ey ? -1 : 1) : x->id < y->id ? -1
                                                         : x->id > y->id;
}

static void paint_slots(struct worker *w, uint16_t colour, const struct descriptor *d)
{
    uint32_t from = kv_key_slot(kv_key_slice(&d->from));
    uint32_t to = d->to.size == 0 ? KV_SLOTS : kv_key_slot(kv_key_slice(&d->to));
    for (uint32_t slot = from; slot < to && slot < KV_SLOTS; slot++) {
        const struct partition *there = w->map->slot_partitions[w->map->slots[slot]];
        if (there == NULL || map_descriptor(there)->range_epoch <= d->range_epoch) w->map->slots[slot] = colour;
    }
}

static bool is_newer(const struct descriptor *d, const struct descriptor *old)
{
    if (old == NULL) return true;
    return d->range_epoch != old->range_epoch ? d->range_epoch > old->range_epoch : d->conf_epoch > old->conf_epoch;
}

const struct descriptor *map_newest_descriptor(const struct partition *p)
{
    const struct descriptor *d = map_descriptor(p);
    return p->told != NULL && is_newer(p->told, d) ? p->told : d;
}

static bool is_from_row(const struct partition *p)
{
    return p->is_from_row && p->told != NULL && map_newest_descriptor(p) == p->told;
}

bool map_is_silent(const struct partition *p)
{
    return is_from_row(p) && p->replica == NULL && p->leader == 0;
}

typedef const struct descriptor *describe_fn(const struct partition *p);

/* What begins last before a key holds it, unless a later and wider partition has absorbed it. */
static inline struct partition *find(const struct worker *w, struct kv_slice encoded, describe_fn *describe)
{
    uint32_t low = 0, high = w->map->range_count; /* the first that begins behind the key */
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (kv_slice_cmp(range_of(w->map->ranges[middle]).from, encoded) <= 0) low = middle + 1;
        else high = middle;
    }
    struct partition *best = NULL;
    for (uint32_t back = 0; low-- > 0 && back < 16; back++) {
        struct partition *p = w->map->ranges[low];
        const struct descriptor *d = describe(p);
        if (!kv_range_has((struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)}, encoded)) continue;
        if (best == NULL || describe(best)->range_epoch < d->range_epoch) best = p;
    }
    return best;
}

static bool has_later_owners(const struct worker *w, struct kv_range range, uint32_t range_epoch, describe_fn *describe)
{
    do {
        const struct partition *owner = find(w, range.from, describe);
        if (owner == NULL || describe(owner)->range_epoch <= range_epoch) return false;
        if (describe == map_newest_descriptor && is_from_row(owner)) return false;
        range.from = kv_key_slice(&describe(owner)->to);
    } while (range.from.size != 0 && kv_range_has(range, range.from));
    return true;
}

const struct descriptor *map_newest_owner(const struct worker *w, struct kv_slice encoded)
{
    const struct partition *p = find(w, encoded, map_newest_descriptor);
    return p == NULL ? NULL : map_newest_descriptor(p);
}

bool map_has_later_owners(const struct worker *w, struct kv_range range, uint32_t range_epoch)
{
    return has_later_owners(w, range, range_epoch, map_newest_descriptor);
}

/* Told of long ago: later owners have all of its keys. */
static bool is_overtaken(const struct worker *w, const struct partition *p)
{
    return p->replica == NULL && has_later_owners(w, range_of(p), p->told->range_epoch, map_descriptor);
}

/* Else they would pile up behind merges, until map_find() does not look far enough back any more. */
static void forget_overtaken(struct worker *w)
{
    for (uint32_t before = UINT32_MAX; before != w->map->range_count;) {
        before = w->map->range_count;
        for (uint32_t i = 0; i < w->map->range_count;) {
            struct partition *p = w->map->ranges[i];
            if (!is_overtaken(w, p)) {
                i++;
                continue;
            }
            memmove(w->map->ranges + i, w->map->ranges + i + 1, (w->map->range_count - i - 1) * sizeof(struct partition *));
            w->map->range_count--;
            free(p->told);
            p->told = NULL;
            p->range_epoch = 0;
            p->has_ended = true;
        }
    }
}

void map_settle(struct worker *w)
{
    w->map->is_stale = false;
    w->map->generation++;
    w->observer->before_remap(w);
    struct partition **ranges = realloc(w->map->ranges, (w->map->partitions.count + 1) * sizeof *ranges);
    if (ranges == NULL) abort(); /* nothing could be found any more; the log replays all of it */
    w->map->ranges = ranges;
    w->map->range_count = 0;
    w->map->slots_keyspace = keyspaces_default(w)->id;
    memset(w->map->slots, 0, sizeof w->map->slots);
    uint32_t cursor = 0;
    uint16_t colours = 0; /* at most one a slot */
    uint64_t id;
    void *v;
    while (kv_map_next(&w->map->partitions, &cursor, &id, &v)) {
        struct partition *p = v;
        const struct descriptor *d = map_descriptor(p);
        p->range_epoch = 0;
        if (d == NULL) continue;
        p->keyspace = d->keyspace;
        p->range_epoch = d->range_epoch;
        ranges[w->map->range_count++] = p;
    }
    qsort(ranges, w->map->range_count, sizeof *ranges, range_order);
    forget_overtaken(w);
    for (uint32_t i = 0; i < w->map->range_count; i++) {
        struct partition *p = ranges[i];
        const struct descriptor *d = map_descriptor(p);
        if (d->kind != DESCRIPTOR_HASH || d->keyspace != w->map->slots_keyspace || colours == KV_SLOTS) continue;
        w->map->slot_partitions[++colours] = p;
        paint_slots(w, colours, d);
    }
    for (uint32_t block = 0; block < KV_SLOTS / NODE_SLOT_BLOCK; block++) {
        const uint16_t *of = &w->map->slots[block * NODE_SLOT_BLOCK];
        bool is_mixed = memcmp(of, of + 1, (NODE_SLOT_BLOCK - 1) * sizeof *of) != 0; /* some slot is not like the one before */
        w->map->slot_blocks[block] = is_mixed ? NODE_SLOTS_MIXED : of[0];
    }
}

void map_changed(struct worker *w)
{
    w->map->is_stale = true;
    worker_turn(w);
}

bool map_is_sound(const struct worker *w)
{
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (!w->map->is_stale && kv_map_next(&w->map->partitions, &cursor, &id, &v)) {
        const struct partition *p = v;
        const struct descriptor *d = map_descriptor(p);
        if (p->range_epoch != (d == NULL ? 0 : d->range_epoch) || (d != NULL && p->keyspace != d->keyspace)) return false;
    }
    return true;
}

struct partition *map_at(const struct worker *w, uint32_t index)
{
    return index < w->map->range_count ? w->map->ranges[index] : NULL;
}

struct partition *map_find(const struct worker *w, struct kv_slice encoded)
{
    return find(w, encoded, map_descriptor);
}

bool map_has_ended(const struct worker *w, uint32_t id)
{
    const struct partition *p = map_get(w, id);
    struct store_group sg;
    if (p != NULL && (p->replica != NULL || p->has_ended)) return p->replica == NULL;
    return store_group_get(w->store, id, &sg) && sg.absorbed != 0;
}

bool map_is_whole(const struct worker *w, const struct kv_keyspace *k)
{
    struct kv_key at, end;
    kv_key_start(k->kind, k->id, &at);
    kv_key_end(k->kind, k->id, &end);
    while (kv_slice_cmp(kv_key_slice(&at), kv_key_slice(&end)) < 0) {
        const struct partition *p = map_find(w, kv_key_slice(&at));
        if (p == NULL) return false;
        if (map_descriptor(p)->to.size == 0) return true;
        at = map_descriptor(p)->to;
    }
    return true;
}

struct partition *map_ending(const struct worker *w, struct kv_slice encoded)
{
    struct partition *best = NULL;
    for (uint32_t i = 0; i < w->map->range_count; i++) {
        struct partition *p = w->map->ranges[i];
        struct kv_range r = range_of(p);
        if (kv_slice_cmp(r.from, encoded) >= 0 || (r.to.size != 0 && kv_slice_cmp(r.to, encoded) < 0)) continue;
        if (best == NULL || map_descriptor(best)->range_epoch < map_descriptor(p)->range_epoch) best = p;
    }
    return best != NULL && kv_slice_eq(range_of(best).to, encoded) ? best : NULL;
}

/* ---- replicas here ---- */

/* A freeze and its end are of the same epochs: of these the word of the leader that was heard last counts. */
static bool is_frozen_otherwise(const struct partition *p, const struct descriptor *d, uint64_t term)
{
    const struct descriptor *told = p->told;
    return told != NULL && term >= p->term && told->frozen_merge != d->frozen_merge && told->range_epoch == d->range_epoch && told->conf_epoch == d->conf_epoch;
}

static void forget_told(struct partition *p)
{
    free(p->told);
    p->told = NULL;
    p->is_from_row = false;
}

void map_add_replica(struct worker *w, struct replica *replica)
{
    struct partition *p = map_make(w, replica->descriptor->id);
    if (p == NULL) abort(); /* out of memory at a start, or amid an entry: the log replays it exactly */
    p->replica = replica;
    p->has_ended = false;
    if (p->told != NULL && !is_newer(p->told, replica->descriptor)) forget_told(p);
    map_settle(w);
}

/* What was told meanwhile may be newer than what the replica came to know before it went. */
void map_remove_replica(struct worker *w, struct partition *p)
{
    const struct replica *replica = p->replica;
    uint64_t term = replica->ops->term(replica);
    uint32_t leader = replica->ops->leader(replica); /* a replica that was removed may hear from none */
    if (term > p->term || (term == p->term && leader != 0)) {
        p->leader = leader;
        p->term = term;
    }
    if (p->told == NULL || !is_newer(p->told, replica->descriptor)) {
        forget_told(p);
        p->told = malloc(sizeof *p->told);
        if (p->told != NULL) {
            *p->told = *replica->descriptor;
            p->told->list = kv_slice(NULL, 0);
        }
    }
    p->replica = NULL;
    if (p->leader == w->node_id) p->leader = 0;
    map_settle(w);
}

/* ---- learning ---- */

/* True: `d` has replaced what was told. */
static bool learn(struct worker *w, struct partition *p, const struct descriptor *d, bool replaces_equal)
{
    /* Removed, perhaps while it was cut off. A voter would ask its fellows, and hear it from them; a learner, a quiet one and one that has
     * applied its own removal never ask. */
    if (p->replica != NULL && !is_newer(p->replica->descriptor, d)) p->replica->ops->described(p->replica, d);
    /* Who has a replica knows by itself, or will; unless that goes before it knew. */
    if ((!is_newer(d, p->told) && !replaces_equal) || (p->replica != NULL && !is_newer(d, p->replica->descriptor)))
        return false;
    struct descriptor *copy = p->told == NULL ? malloc(sizeof *copy) : p->told;
    if (copy == NULL) return false;
    *copy = *d;
    copy->list = kv_slice(NULL, 0); /* borrowed, and of no use to who only looks keys up */
    p->told = copy;
    p->has_ended = false;
    map_changed(w);
    return true;
}

static void note_alive(struct partition *p, const struct descriptor *d)
{
    if (p->told == NULL || !is_newer(p->told, d)) p->is_from_row = false;
}

void map_learn(struct worker *w, const struct descriptor *d, uint32_t leader, uint64_t term, enum obstacle obstacle)
{
    struct partition *p = map_make(w, d->id);
    if (p == NULL || keyspaces_is_gone(w, d->keyspace)) return;
    if (term >= p->term || (p->told != NULL && d->range_epoch > p->told->range_epoch)) { /* RECLAIM sets terms back */
        p->term = term;
        p->leader = leader;
        p->obstacle = obstacle;
        p->announced_ns = env_now_ns(w->env);
    }
    note_alive(p, d);
    (void)learn(w, p, d, is_frozen_otherwise(p, d, term));
}

void map_learn_leaderless(struct worker *w, const struct descriptor *d, uint32_t sender)
{
    struct partition *p = map_make(w, d->id);
    if (p == NULL || p->has_ended || keyspaces_is_gone(w, d->keyspace)) return;
    if (p->leader == sender) p->leader = 0;
    if (learn(w, p, d, false)) p->is_from_row = true;
}

void map_recall(struct worker *w, const struct descriptor *d)
{
    struct partition *p = map_make(w, d->id);
    if (p != NULL) note_alive(p, d);
    if (p != NULL && p->replica == NULL && !p->has_ended) (void)learn(w, p, d, false);
}

/* A hint has no term, and this node repeats it in its own refusals. So it never overrides what a replica here
 * knows, or makes this node the leader: nodes would keep each other from finding the real one. */
void map_learn_leader(struct worker *w, uint32_t id, uint32_t leader)
{
    struct partition *p = map_get(w, id);
    if (p == NULL || p->replica != NULL || leader == 0) return;
    p->leader = leader == w->node_id ? 0 : leader;
}

void map_forget(struct worker *w)
{
    uint32_t cursor = 0;
    bool any = w->map->slots_keyspace != 0 && w->map->slots_keyspace != keyspaces_default(w)->id;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->map->partitions, &cursor, &id, &v)) {
        struct partition *p = v;
        if (p->told == NULL || !keyspaces_is_gone(w, p->told->keyspace)) continue;
        free(p->told);
        p->told = NULL; /* the line stays: what is under way comes back to it */
        any = true;
    }
    if (any) map_settle(w); /* at once: nothing may be found without a descriptor */
}

void load_report_free(struct load_report *r)
{
    if (r == NULL) return;
    free((void *)(uintptr_t)r->median.data);
    free((void *)(uintptr_t)r->middle.data);
    free(r);
}

void map_free(struct worker *w)
{
    if (w->map == NULL) return;
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->map->partitions, &cursor, &id, &v)) {
        free(((struct partition *)v)->told);
        load_report_free(((struct partition *)v)->load);
    }
    kv_slab_free(&w->map->partitions_slab);
    kv_map_free(&w->map->partitions);
    free(w->map->ranges);
    free(w->map);
}
