#include "server/control/placement.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "client/base/map.h"
#include "client/wire/message.h"

/* Nodes that may take something stand in buckets by how much they have, so that the one with the least is found at once and
 * changes its place in constant time. What they have is measured as if each were as large as the largest of them; beside a much
 * larger one many stand in the last bucket, whatever they have. */
#define NONE UINT32_MAX
enum { TRIES = 64 };

struct place {                 /* of a node */
    uint32_t held;             /* replicas; in the end partitions that it is to lead */
    uint32_t room;             /* partitions of the role that it has no replica of */
    uint32_t load, next, prev; /* in its bucket */
    double weight;             /* of what it leads, by load */
    bool listed;
    bool has_share; /* by its capacity; else that would be more than there are partitions */
};
struct plan {
    const struct placement_node *nodes;
    struct placement_partition *parts; /* as they will be */
    uint32_t node_count, part_count;
    struct kv_map by_id; /* places of nodes: they are looked up several times for each replica */
    struct place *places;
    uint32_t *heads, load_max; /* buckets */
    uint32_t least;            /* no lower bucket holds a node */
    uint32_t capacity_max;     /* of the nodes in buckets */
    bool leads;                /* it is about leaders: capacities do not count */
    bool *touched;             /* by partition: it has its step */
    enum placement_role role;  /* whose partitions are looked at, and whose nodes stand in buckets */
    struct placement_step *steps;
    uint32_t step_count, steps_max;
};

static uint32_t position(const struct plan *p, uint32_t id)
{
    const struct place *at = kv_map_get(&p->by_id, id);
    return at == NULL ? NONE : (uint32_t)(at - p->places);
}

/* ---- capacity ---- */

static uint32_t capacity_of(const struct placement_node *n)
{
    return n->capacity == 0 ? KV_NODE_CAPACITY_DEFAULT : n->capacity;
}

/* So many replicas there, in those of the largest node. */
static uint64_t measured(const struct plan *p, uint32_t n, uint32_t held)
{
    return p->leads ? held : (uint64_t)held * p->capacity_max / capacity_of(&p->nodes[n]);
}

/* By what it would have with one more: of two that have nothing the larger one comes first. */
static uint32_t bucket_of(const struct plan *p, uint32_t n)
{
    uint64_t load = measured(p, n, p->places[n].held + 1);
    if (load > 0) load--; /* 0: it is larger than all in buckets */
    return load < p->load_max ? (uint32_t)load : p->load_max;
}

/* Whether `a` would have less than `b`, for its size, had either one more. */
static bool has_less(const struct plan *p, uint32_t a, uint32_t b)
{
    return (uint64_t)(p->places[a].held + 1) * capacity_of(&p->nodes[b]) < (uint64_t)(p->places[b].held + 1) * capacity_of(&p->nodes[a]);
}

/* Whether `to` with one more has less than `from` has now. Each such move makes the sum of held * (held + 1) / capacity less,
 * so they come to an end. */
static bool gains(const struct plan *p, uint32_t from, uint32_t to)
{
    return (uint64_t)(p->places[to].held + 1) * capacity_of(&p->nodes[from]) < (uint64_t)p->places[from].held * capacity_of(&p->nodes[to]);
}

/* No bucket from here on has anybody that gains over `from`, which holds something. */
static uint64_t gains_end(const struct plan *p, uint32_t from)
{
    return ((uint64_t)p->places[from].held * p->capacity_max - 1) / capacity_of(&p->nodes[from]);
}

/* ---- buckets ---- */

static void list_in(struct plan *p, uint32_t n)
{
    struct place *at = &p->places[n];
    at->prev = NONE;
    at->next = p->heads[at->load];
    if (at->next != NONE) p->places[at->next].prev = n;
    p->heads[at->load] = n;
    at->listed = true;
    if (at->load < p->least) p->least = at->load;
}

static void list_out(struct plan *p, uint32_t n)
{
    struct place *at = &p->places[n];
    if (at->prev != NONE) p->places[at->prev].next = at->next;
    else p->heads[at->load] = at->next;
    if (at->next != NONE) p->places[at->next].prev = at->prev;
    at->listed = false;
}

static void load_change(struct plan *p, uint32_t n, int by)
{
    if (n == NONE) return;
    bool listed = p->places[n].listed;
    if (listed) list_out(p, n);
    p->places[n].held = by > 0 ? p->places[n].held + 1 : p->places[n].held - 1;
    p->places[n].load = bucket_of(p, n);
    if (listed) list_in(p, n);
}

static bool takes(const struct plan *p, uint32_t n)
{
    return p->nodes[n].may_take && !p->nodes[n].must_leave && (p->nodes[n].lacks >> p->role & 1) == 0;
}

static void loads_begin(struct plan *p)
{
    p->least = p->capacity_max = 0;
    for (uint32_t i = 0; i <= p->load_max; i++) p->heads[i] = NONE;
    for (uint32_t n = 0; n < p->node_count; n++)
        if (takes(p, n) && capacity_of(&p->nodes[n]) > p->capacity_max) p->capacity_max = capacity_of(&p->nodes[n]);
    for (uint32_t n = 0; n < p->node_count; n++) {
        p->places[n].listed = false;
        p->places[n].load = bucket_of(p, n);
        if (takes(p, n)) list_in(p, n);
    }
}

static uint32_t least_load(struct plan *p)
{
    while (p->least <= p->load_max && p->heads[p->least] == NONE) p->least++;
    return p->least;
}

/* ---- where a replica may go ---- */

static bool holds(const struct placement_partition *part, uint32_t node)
{
    for (uint32_t i = 0; i < part->count; i++)
        if (part->nodes[i] == node) return true;
    return false;
}

static uint32_t zone_of(const struct plan *p, uint32_t node)
{
    uint32_t n = position(p, node);
    return n == NONE ? NONE : p->nodes[n].zone;
}

static bool is_in_zones(const struct placement_partition *part, uint32_t zone)
{
    return !part->is_zoned || (zone < 64 && (part->zones >> zone & 1) != 0);
}

/* Measures how many replicas would fail together with the node at position `n`, if the one on node `leaves` were gone.
 * Those in its zone weigh more than any number on its machine. */
static uint32_t crowding(const struct plan *p, const struct placement_partition *part, uint32_t n, uint32_t leaves)
{
    uint32_t sum = 0;
    for (uint32_t i = 0; i < part->count && n != NONE; i++) {
        uint32_t other = part->nodes[i] == leaves ? NONE : position(p, part->nodes[i]);
        if (other == NONE || p->nodes[other].zone != p->nodes[n].zone) continue;
        sum += PLACEMENT_REPLICAS_MAX + (p->nodes[other].machine == p->nodes[n].machine ? 2u : 1u);
    }
    return sum;
}

/* Chooses the node with the least load among those with the least crowding, within TRIES candidates. Unless `from` is
 * NONE, the node must gain over it. */
static uint32_t taker(struct plan *p, const struct placement_partition *part, uint32_t leaves, uint32_t from)
{
    uint32_t best = NONE, best_crowd = NONE, tries = 0;
    uint64_t end = from == NONE ? NONE : gains_end(p, from);
    for (uint32_t l = least_load(p); l < end && l <= p->load_max && tries < TRIES; l++)
        for (uint32_t n = p->heads[l]; n != NONE && tries < TRIES; n = p->places[n].next) {
            if (holds(part, p->nodes[n].id) || !is_in_zones(part, p->nodes[n].zone)) continue;
            tries++;
            if (from != NONE && !gains(p, from, n)) continue;
            uint32_t crowd = crowding(p, part, n, leaves);
            bool is_last = l == p->load_max;
            if (crowd > best_crowd || (crowd == best_crowd && !(is_last && has_less(p, n, best)))) continue;
            best = n;
            best_crowd = crowd;
            if (crowd == 0 && !is_last) return best;
        }
    return best;
}

static bool is_full(const struct plan *p)
{
    return p->step_count == p->steps_max;
}

static void step_add(struct plan *p, enum placement_reason reason, uint32_t part, uint32_t from, uint32_t to)
{
    p->touched[part] = true;
    p->steps[p->step_count++] =
        (struct placement_step){.reason = reason, .partition = p->parts[part].id, .from = from, .to = to};
}

/* `at`: of the replica that goes; `count`: none goes. It comes behind the others: it is not preferred as a leader. */
static void take(struct plan *p, enum placement_reason reason, uint32_t part, uint32_t at, uint32_t taker_at)
{
    struct placement_partition *x = &p->parts[part];
    uint32_t from = at < x->count ? x->nodes[at] : 0;
    step_add(p, reason, part, from, p->nodes[taker_at].id);
    if (from != 0) {
        load_change(p, position(p, from), -1);
        memmove(x->nodes + at, x->nodes + at + 1, (x->count - at - 1) * sizeof *x->nodes);
        x->count--;
    }
    x->nodes[x->count++] = p->nodes[taker_at].id;
    load_change(p, taker_at, 1);
}

/* ---- the steps ---- */

static bool must_leave(const struct plan *p, uint32_t node)
{
    uint32_t n = position(p, node);
    return n == NONE || p->nodes[n].must_leave || (p->nodes[n].lacks >> p->role & 1) != 0;
}

static bool is_to_leave(const struct plan *p, const struct placement_partition *x, uint32_t node)
{
    return must_leave(p, node) || !is_in_zones(x, zone_of(p, node));
}

/* Nodes with a replica that are there, but for `leaves`. */
static uint32_t present(const struct plan *p, const struct placement_partition *x, uint32_t leaves)
{
    uint32_t count = 0;
    for (uint32_t at = 0; at < x->count; at++) {
        uint32_t n = position(p, x->nodes[at]);
        count += n != NONE && !p->nodes[n].is_away && x->nodes[at] != leaves;
    }
    return count;
}

static bool is_away(const struct plan *p, uint32_t node)
{
    uint32_t n = position(p, node);
    return n == NONE || p->nodes[n].is_away;
}

/* Is `a` to go rather than `b`, places of two replicas? */
static bool goes_rather(const struct plan *p, const struct placement_partition *x, uint32_t a, uint32_t b)
{
    bool leaves = is_to_leave(p, x, x->nodes[a]), is_gone = is_away(p, x->nodes[a]);
    if (leaves != is_to_leave(p, x, x->nodes[b])) return leaves;
    if (is_gone != is_away(p, x->nodes[b])) return is_gone;
    if (b == 0) return true;
    uint32_t n = position(p, x->nodes[a]), m = position(p, x->nodes[b]);
    uint32_t a_crowd = crowding(p, x, n, 0), b_crowd = crowding(p, x, m, 0);
    if (a_crowd != b_crowd) return a_crowd > b_crowd;
    return n != NONE && m != NONE && has_less(p, m, n);
}

/* One more than wanted ends, no more at a time. Whoever must leave and has another place goes there as it is. */
static void shrink(struct plan *p)
{
    for (uint32_t i = 0; i < p->part_count && !is_full(p); i++) {
        struct placement_partition *x = &p->parts[i];
        uint32_t best = 0;
        if (x->is_busy || p->touched[i] || x->role != p->role || x->count <= x->wanted || x->count < 2) continue;
        for (uint32_t at = 1; at < x->count; at++)
            if (goes_rather(p, x, at, best)) best = at;
        if (present(p, x, x->nodes[best]) < x->wanted / 2 + 1) continue;
        step_add(p, PLACEMENT_SHRINK, i, x->nodes[best], 0);
        load_change(p, position(p, x->nodes[best]), -1);
        memmove(x->nodes + best, x->nodes + best + 1, (x->count - best - 1) * sizeof *x->nodes);
        x->count--;
    }
}

/* The place of the replica that is to leave next, or `x->count`. One that is away comes first, as it is a copy less. */
static uint32_t next_to_leave(const struct plan *p, const struct placement_partition *x)
{
    uint32_t first = x->count;
    for (uint32_t at = 0; at < x->count; at++) {
        if (!is_to_leave(p, x, x->nodes[at])) continue;
        if (is_away(p, x->nodes[at])) return at;
        if (first == x->count) first = at;
    }
    return first;
}

static void leave_and_complete(struct plan *p)
{
    for (uint32_t i = 0; i < p->part_count && !is_full(p); i++) {
        struct placement_partition *x = &p->parts[i];
        if (x->is_busy || x->role != p->role) continue;
        uint32_t at = next_to_leave(p, x);
        if (at == x->count && x->count >= x->wanted) continue;
        if (at == x->count && x->count == PLACEMENT_REPLICAS_MAX) continue;
        uint32_t to = taker(p, x, at < x->count ? x->nodes[at] : 0, NONE);
        if (to != NONE) take(p, at < x->count ? PLACEMENT_LEAVE : PLACEMENT_COMPLETE, i, at, to);
    }
}

/* Each move lowers the partition's sum of crowding, which balancing never raises. So the moves come to an end. */
static void spread(struct plan *p)
{
    for (uint32_t i = 0; i < p->part_count && !is_full(p); i++) {
        struct placement_partition *x = &p->parts[i];
        if (x->is_busy || p->touched[i] || x->role != p->role) continue;
        for (uint32_t at = 0; at < x->count && !p->touched[i]; at++) {
            uint32_t node = x->nodes[at], crowd = crowding(p, x, position(p, node), node);
            uint32_t to = crowd == 0 ? NONE : taker(p, x, node, NONE);
            if (to != NONE && crowding(p, x, to, node) < crowd) take(p, PLACEMENT_SPREAD, i, at, to);
        }
    }
}

/* Whether a node had more than the one with `least` even without `slack` of what it has. */
static bool is_apart(const struct plan *p, uint32_t least, uint32_t slack)
{
    for (uint32_t n = 0; least <= p->load_max && n < p->node_count; n++)
        if (p->places[n].listed && p->places[n].held > slack && measured(p, n, p->places[n].held - slack) > least) return true;
    return false;
}

/* A node has one replica of a partition at most, so a large one among few may have all that it can and less than its share. */
static void rooms_see(struct plan *p)
{
    uint32_t count = 0;
    for (uint32_t n = 0; n < p->node_count; n++) p->places[n].room = 0;
    for (uint32_t i = 0; i < p->part_count; i++) {
        const struct placement_partition *x = &p->parts[i];
        if (x->role != p->role) continue;
        count++;
        for (uint32_t at = 0; at < x->count; at++) {
            uint32_t n = position(p, x->nodes[at]);
            if (n != NONE) p->places[n].room++;
        }
    }
    for (uint32_t n = 0; n < p->node_count; n++) p->places[n].room = count - p->places[n].room;
}

static uint32_t least_with_room(const struct plan *p)
{
    uint32_t least = NONE;
    for (uint32_t n = 0; n < p->node_count; n++)
        if (p->places[n].listed && p->places[n].room > 0 && p->places[n].load < least) least = p->places[n].load;
    return least;
}

/* Of all that have a share: what they are to have, and could. */
struct fair {
    uint64_t held, capacity;
};

/* Who cannot have its share is to have what it can, and the others share the rest. */
static struct fair fair_see(struct plan *p)
{
    struct fair f = {0};
    for (uint32_t n = 0; n < p->node_count; n++) {
        p->places[n].has_share = p->places[n].listed;
        if (p->places[n].listed) f.held += p->places[n].held, f.capacity += capacity_of(&p->nodes[n]);
    }
    for (bool again = true; again;) { /* the rest may be too much for another one */
        again = false;
        for (uint32_t n = 0; n < p->node_count; n++) {
            uint64_t most = (uint64_t)p->places[n].held + p->places[n].room, capacity = capacity_of(&p->nodes[n]);
            if (!p->places[n].has_share || f.held * capacity <= most * f.capacity) continue;
            p->places[n].has_share = false;
            f.held -= most;
            f.capacity -= capacity;
            again = true;
        }
    }
    return f;
}

/* Down to what it has when all have the same for their size, or one more. */
static uint32_t fair_share(const struct plan *p, const struct fair *f, uint32_t n)
{
    assert(f->capacity > 0); /* not all have less than their share */
    return (uint32_t)((f->held * capacity_of(&p->nodes[n]) + f->capacity - 1) / f->capacity);
}

/* From who has more than a fair share to who has less; then from who has just that to who lacks more than one. If there is nothing of
 * either kind, from anybody: what a large node lacks yet may be on small ones that have no more than their share. */
static void balance(struct plan *p, uint32_t slack)
{
    rooms_see(p);
    if (!is_apart(p, least_with_room(p), slack)) return;
    const struct fair fair = fair_see(p);
    uint32_t before = p->step_count;
    for (uint32_t over = 0; over < 2 || (over == 2 && p->step_count == before); over++)
        for (uint32_t i = 0; i < p->part_count && !is_full(p); i++) {
            struct placement_partition *x = &p->parts[i];
            if (x->is_busy || p->touched[i] || x->role != p->role) continue;
            for (uint32_t at = x->count; at-- > 0;) { /* the preferred leader last */
                uint32_t n = position(p, x->nodes[at]);
                if (n == NONE || !p->places[n].listed || (over < 2 && p->places[n].held + over <= fair_share(p, &fair, n))) continue;
                uint32_t to = taker(p, x, x->nodes[at], n);
                if (to == NONE || crowding(p, x, to, x->nodes[at]) > crowding(p, x, n, x->nodes[at])) continue;
                take(p, PLACEMENT_BALANCE, i, at, to);
                break;
            }
        }
}

static void gather(struct plan *p)
{
    for (uint32_t i = 0; i < p->part_count && !is_full(p); i++) {
        struct placement_partition *x = &p->parts[i];
        if (x->is_busy || p->touched[i]) continue;
        for (uint32_t at = 1; at < x->count; at++) {
            if (x->nodes[at] != x->wanted_leader) continue;
            step_add(p, PLACEMENT_LEAD, i, x->nodes[0], x->wanted_leader);
            x->nodes[at] = x->nodes[0];
            x->nodes[0] = x->wanted_leader;
            break;
        }
    }
}

static void lead_counts(struct plan *p)
{
    p->leads = true;
    for (uint32_t n = 0; n < p->node_count; n++) p->places[n].held = 0;
    for (uint32_t i = 0; i < p->part_count; i++) {
        uint32_t n = p->parts[i].count == 0 ? NONE : position(p, p->parts[i].nodes[0]);
        if (n != NONE) p->places[n].held++;
    }
}

/* The voter with the least, of those that may take something. */
static uint32_t lead_taker(const struct plan *p, const struct placement_partition *x)
{
    uint32_t best = NONE;
    for (uint32_t at = 1; at < x->count; at++) {
        uint32_t n = position(p, x->nodes[at]);
        if (n == NONE || !p->places[n].listed) continue;
        const struct place *a = &p->places[n], *b = best == NONE ? NULL : &p->places[best];
        if (b == NULL || a->weight < b->weight || (a->weight == b->weight && a->load < b->load)) best = n;
    }
    return best;
}

static void lead_by_count(struct plan *p, uint32_t slack)
{
    if (!is_apart(p, least_load(p), slack)) return;
    for (uint32_t i = 0; i < p->part_count && !is_full(p); i++) {
        const struct placement_partition *x = &p->parts[i];
        if (x->is_busy || x->keeps_lead || p->touched[i] || x->role != p->role || x->count < 2) continue;
        uint32_t first = position(p, x->nodes[0]);
        if (first == NONE) continue;
        uint32_t best = lead_taker(p, x);
        if (best == NONE || p->places[best].load + 1 >= p->places[first].load) continue;
        step_add(p, PLACEMENT_LEAD, i, x->nodes[0], p->nodes[best].id);
        load_change(p, first, -1);
        load_change(p, best, 1);
    }
}

/* ---- leaders by load ---- */

struct weighed {
    double weight;
    uint32_t at;
};

static int weight_order(const void *a, const void *b)
{
    const struct weighed *x = a, *y = b;
    if (x->weight != y->weight) return x->weight > y->weight ? -1 : 1;
    return x->at < y->at ? -1 : x->at > y->at;
}

/* A tenth of all load counts as if it were every partition's alike, so that those without any are spread too. */
static double weigh(struct plan *p, struct weighed *order, uint64_t load_all)
{
    double each = (double)load_all / 10 / p->part_count, sum = 0;
    uint32_t nodes = 0;
    for (uint32_t n = 0; n < p->node_count; n++) p->places[n].weight = 0;
    for (uint32_t i = 0; i < p->part_count; i++) {
        const struct placement_partition *x = &p->parts[i];
        uint32_t n = x->count == 0 ? NONE : position(p, x->nodes[0]);
        order[i] = (struct weighed){(double)x->load + each, i};
        if (n != NONE) p->places[n].weight += order[i].weight;
    }
    for (uint32_t n = 0; n < p->node_count; n++)
        if (p->places[n].listed) sum += p->places[n].weight, nodes++;
    qsort(order, p->part_count, sizeof *order, weight_order);
    return nodes == 0 ? 0 : sum / nodes;
}

/* The heaviest first, as long as they fit; then whatever leaves the two nodes more alike. Either makes the sum of the squares of
 * all weights less, so it comes to an end. */
static bool lead_by_load(struct plan *p, uint64_t load_all)
{
    struct weighed *order = calloc(p->part_count + 1, sizeof *order);
    if (order == NULL) return false;
    double fair = weigh(p, order, load_all), most = 0;
    for (uint32_t n = 0; n < p->node_count; n++)
        if (p->places[n].listed && p->places[n].weight > most) most = p->places[n].weight;
    bool is_uneven = most * 100 > fair * (100 + PLACEMENT_LOAD_SLACK_PERCENT);
    for (int fits = 1; is_uneven && fits >= 0; fits--)
        for (uint32_t k = 0; k < p->part_count && !is_full(p); k++) {
            const struct placement_partition *x = &p->parts[order[k].at];
            double w = order[k].weight;
            if (x->is_busy || x->keeps_lead || p->touched[order[k].at] || x->role != p->role || x->count < 2) continue;
            uint32_t from = position(p, x->nodes[0]), to = from == NONE ? NONE : lead_taker(p, x);
            if (to == NONE || p->places[from].weight <= fair * 1.02) continue;
            double after = p->places[to].weight + w;
            if (fits ? after > fair * 1.02 : after > p->places[from].weight * 0.97) continue;
            step_add(p, PLACEMENT_LEAD, order[k].at, x->nodes[0], p->nodes[to].id);
            p->places[from].weight -= w;
            p->places[to].weight = after;
        }
    free(order);
    return true;
}

static bool lead(struct plan *p, uint32_t slack)
{
    uint64_t load_all = 0;
    for (uint32_t i = 0; i < p->part_count; i++) load_all += p->parts[i].load;
    if (load_all > 0) return lead_by_load(p, load_all);
    lead_by_count(p, slack);
    return true;
}

static bool prepare(struct plan *p, const struct placement_partition *parts)
{
    uint64_t replicas = 0;
    for (uint32_t i = 0; i < p->part_count; i++) replicas += parts[i].count + parts[i].wanted;
    p->load_max = (uint32_t)replicas + 1;
    p->places = calloc(p->node_count + 1, sizeof *p->places);
    p->heads = calloc((size_t)p->load_max + 1, sizeof *p->heads);
    p->touched = calloc(p->part_count + 1, sizeof *p->touched);
    p->parts = calloc(p->part_count + 1, sizeof *p->parts);
    if (p->places == NULL || p->heads == NULL || p->touched == NULL || p->parts == NULL) return false;
    memcpy(p->parts, parts, p->part_count * sizeof *parts);
    for (uint32_t n = 0; n < p->node_count; n++)
        if (!kv_map_put(&p->by_id, p->nodes[n].id, &p->places[n])) return false;
    for (uint32_t i = 0; i < p->part_count; i++)
        for (uint32_t k = 0; k < parts[i].count; k++) {
            uint32_t n = position(p, parts[i].nodes[k]);
            if (n != NONE) p->places[n].held++;
        }
    return true;
}

/* Each kind of step for the partitions of all roles before the next kind: the most urgent come first. */
static bool plan_make(struct plan *p, uint32_t slack)
{
    enum kind { LEAVE,
                SHRINK,
                SPREAD,
                BALANCE,
                LEAD,
                KINDS };
    for (uint32_t kind = 0; kind < KINDS; kind++) {
        if (kind == LEAD) {
            gather(p);
            lead_counts(p);
        }
        for (uint32_t role = PLACEMENT_ROLES; role-- > 0;) {
            p->role = (enum placement_role)role;
            loads_begin(p);
            switch ((enum kind)kind) {
            case LEAVE: leave_and_complete(p); break;
            case SHRINK: shrink(p); break;
            case SPREAD: spread(p); break;
            case BALANCE: balance(p, slack); break;
            case LEAD:
                if (!lead(p, slack)) return false;
                break;
            case KINDS: break;
            }
        }
    }
    return true;
}

uint32_t placement_plan(const struct placement_node *nodes, uint32_t node_count,
                        const struct placement_partition *partitions, uint32_t partition_count, uint32_t slack,
                        struct placement_step *steps, uint32_t steps_max)
{
    struct plan p = {.nodes = nodes, .node_count = node_count, .part_count = partition_count, .steps = steps, .steps_max = steps_max};
    uint32_t count = UINT32_MAX;
    if (prepare(&p, partitions) && plan_make(&p, slack)) count = p.step_count;
    kv_map_free(&p.by_id);
    free(p.places);
    free(p.heads);
    free(p.touched);
    free(p.parts);
    return count;
}
