#include "server/control/placement.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "client/base/hash.h"
#include "tests/unit/unit.h"

/* Plans are carried out at once here, so that what they come to is seen: a model of the cluster without the cluster. */
enum { NODES_MAX = 1100,
       STEPS_MAX = 1 << 20 };

struct model {
    struct placement_node nodes[NODES_MAX];
    struct placement_partition *parts;
    uint32_t node_count, part_count;
    struct placement_step *steps;
};

static void model_make(struct model *m, uint32_t nodes, uint32_t zones, uint32_t partitions, uint32_t replicas)
{
    *m = (struct model){.node_count = nodes, .part_count = partitions};
    m->parts = calloc(partitions, sizeof *m->parts);
    m->steps = calloc(STEPS_MAX, sizeof *m->steps);
    ck_assert_ptr_nonnull(m->parts);
    ck_assert_ptr_nonnull(m->steps);
    for (uint32_t i = 0; i < nodes; i++) m->nodes[i] = (struct placement_node){.id = 10 + i, .zone = i % zones, .may_take = true};
    for (uint32_t i = 0; i < partitions; i++) {
        m->parts[i] = (struct placement_partition){.id = i, .wanted = replicas, .count = replicas};
        for (uint32_t k = 0; k < replicas; k++) m->parts[i].nodes[k] = 10 + (i + k) % nodes;
    }
}

static void model_free(struct model *m)
{
    free(m->parts);
    free(m->steps);
}

static bool holds(const struct placement_partition *p, uint32_t node)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (p->nodes[i] == node) return true;
    return false;
}

static void carry_out(struct model *m, const struct placement_step *s)
{
    struct placement_partition *p = &m->parts[s->partition];
    if (s->reason == PLACEMENT_LEAD) {
        uint32_t at = 0;
        while (at < p->count && p->nodes[at] != s->to) at++;
        ck_assert_uint_lt(at, p->count);
        p->nodes[at] = p->nodes[0];
        p->nodes[0] = s->to;
        return;
    }
    ck_assert(s->to == 0 || !holds(p, s->to));
    if (s->from != 0) {
        uint32_t at = 0;
        while (at < p->count && p->nodes[at] != s->from) at++;
        ck_assert_uint_lt(at, p->count);
        memmove(p->nodes + at, p->nodes + at + 1, (p->count - at - 1) * sizeof *p->nodes);
        p->count--;
    }
    if (s->to != 0) p->nodes[p->count++] = s->to;
}

/* Until nothing is left to do; how many replicas moved. */
static uint32_t settle(struct model *m, uint32_t at_once)
{
    uint32_t moved = 0;
    for (uint32_t round = 0; round < 100000; round++) {
        uint32_t count = placement_plan(m->nodes, m->node_count, m->parts, m->part_count, 2, m->steps, at_once);
        ck_assert_uint_ne(count, UINT32_MAX);
        if (count == 0) return moved;
        for (uint32_t i = 0; i < count; i++) {
            carry_out(m, &m->steps[i]);
            moved += m->steps[i].reason != PLACEMENT_LEAD;
        }
    }
    ck_abort_msg("never settled");
}

static uint32_t load(const struct model *m, uint32_t node, bool leads)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < m->part_count; i++) count += leads ? m->parts[i].nodes[0] == node : holds(&m->parts[i], node);
    return count;
}

static void spreads_evenly(const struct model *m, uint32_t by)
{
    for (int leads = 0; leads < 2; leads++) {
        uint32_t least = UINT32_MAX, most = 0;
        for (uint32_t n = 0; n < m->node_count; n++) {
            uint32_t l = load(m, m->nodes[n].id, leads != 0);
            if (m->nodes[n].must_leave) {
                ck_assert_uint_eq(l, 0);
                continue;
            }
            if (!m->nodes[n].may_take) continue;
            if (l < least) least = l;
            if (l > most) most = l;
        }
        ck_assert_msg(most - least <= by, "%s: %u to %u", leads ? "leaders" : "replicas", least, most);
    }
}

START_TEST(what_is_even_stays)
{
    struct model m;
    model_make(&m, 5, 5, 40, 3);
    ck_assert_uint_eq(settle(&m, 100), 0);
    model_free(&m);
}
END_TEST

START_TEST(a_new_node_gets_its_share)
{
    struct model m;
    model_make(&m, 4, 4, 64, 3);
    for (uint32_t i = 0; i < m.part_count; i++) /* the fourth came later */
        for (uint32_t k = 0; k < 3; k++) m.parts[i].nodes[k] = 10 + (i + k) % 3;
    ck_assert_uint_eq(settle(&m, 4), 64 * 3 / 4); /* not one more than it has to take */
    spreads_evenly(&m, 2);
    model_free(&m);
}
END_TEST

/* One twice as large as the others, one of a tenth. */
START_TEST(replicas_are_spread_by_capacity)
{
    static const uint32_t fair[] = {30, 30, 30, 30, 60, 3};
    struct model m;
    model_make(&m, 6, 6, 61, 3);
    m.nodes[4].capacity = 200;
    m.nodes[5].capacity = 10;
    settle(&m, 1 + (uint32_t)_i * 7);
    for (uint32_t n = 0; n < 6; n++) {
        uint32_t l = load(&m, 10 + n, false);
        ck_assert_msg(l + 2 >= fair[n] && l <= fair[n] + 2, "node %u has %u", 10 + n, l);
    }
    m.nodes[4].capacity = 0; /* it is like the others again */
    settle(&m, 4);
    for (uint32_t n = 0; n < 5; n++) ck_assert_uint_le(load(&m, 10 + n, false), 37);
    m.nodes[0].must_leave = true;
    settle(&m, 4);
    ck_assert_uint_le(load(&m, 15, false), 6); /* what it had goes to the large ones */
    model_free(&m);
}
END_TEST

/* For how many partitions a replica elsewhere, put there by hand, is a reason to move any. Those on `large` stay. */
static uint32_t small_changes_begin(struct model *m, uint32_t large)
{
    uint32_t begun = 0;
    for (uint32_t i = 0; i < m->part_count; i++) {
        struct placement_partition was = m->parts[i];
        uint32_t to = 10;
        while (holds(&was, to)) to++;
        m->parts[i].nodes[was.nodes[1] == large ? 0 : 1] = to;
        uint32_t count = placement_plan(m->nodes, m->node_count, m->parts, m->part_count, 2, m->steps, STEPS_MAX);
        while (count > 0 && m->steps[count - 1].reason == PLACEMENT_LEAD) count--;
        begun += count > 0;
        m->parts[i] = was;
    }
    return begun;
}

/* What is small has much for its size with each replica: that is no reason to move one whenever there is one more. */
START_TEST(small_changes_move_nobody_by_capacity_either)
{
    struct model m;
    model_make(&m, 5, 5, 60, 2);
    for (uint32_t n = 1; n < 5; n++) m.nodes[n].capacity = 10 * n;
    settle(&m, STEPS_MAX);
    ck_assert_uint_eq(small_changes_begin(&m, 0), 0);
    model_free(&m);
}
END_TEST

/* Twice as large as each of three, it would have two fifths of three replicas each, more than there are partitions. The others share
 * what is left, and are not stirred by what it has no room for. */
START_TEST(a_large_one_among_few_has_one_of_each)
{
    struct model m;
    model_make(&m, 4, 4, 60, 3);
    for (uint32_t i = 0; i < m.part_count; i++) /* it came later */
        for (uint32_t k = 0; k < 3; k++) m.parts[i].nodes[k] = 10 + (i + k) % 3;
    m.nodes[3].capacity = 200;
    ck_assert_uint_eq(settle(&m, 1 + (uint32_t)_i * 5), 60);
    ck_assert_uint_eq(load(&m, 13, false), 60);
    for (uint32_t n = 0; n < 3; n++) ck_assert_uint_eq(load(&m, 10 + n, false), 40);
    ck_assert_uint_eq(small_changes_begin(&m, 13), 0);
    m.nodes[3].capacity = 10000; /* nor is it a measure for others while it is away */
    m.nodes[3].may_take = false;
    ck_assert_uint_eq(small_changes_begin(&m, 13), 0);
    model_free(&m);
}
END_TEST

/* Beside one a hundred times as large all others seem full. What that cannot take they take at once as it is to be, each its part. */
START_TEST(small_ones_share_what_a_large_one_cannot_take)
{
    struct model m;
    uint32_t moved = 0;
    model_make(&m, 12, 12, 50, 3);
    m.nodes[0].capacity = 10000;
    settle(&m, STEPS_MAX);
    ck_assert_uint_eq(load(&m, 10, false), 50);
    m.nodes[1].must_leave = true;
    uint32_t leave = load(&m, 11, false), count = placement_plan(m.nodes, 12, m.parts, m.part_count, 2, m.steps, STEPS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        moved += m.steps[i].reason != PLACEMENT_LEAD;
        carry_out(&m, &m.steps[i]);
    }
    ck_assert_uint_eq(moved, leave);
    for (uint32_t n = 2; n < 12; n++) ck_assert_uint_le(load(&m, 10 + n, false), 11);
    model_free(&m);
}
END_TEST

START_TEST(a_node_is_left)
{
    struct model m;
    model_make(&m, 6, 6, 60, 3);
    m.nodes[2].must_leave = true;
    m.nodes[2].may_take = false;
    uint32_t had = load(&m, 12, false);
    ck_assert_uint_le(settle(&m, 3), had + had / 4);
    spreads_evenly(&m, 3);
    model_free(&m);
}
END_TEST

START_TEST(nobody_to_take_it_is_no_reason_to_drop_it)
{
    struct model m;
    model_make(&m, 3, 3, 8, 3);
    m.nodes[0].must_leave = true;
    ck_assert_uint_eq(placement_plan(m.nodes, 3, m.parts, 8, 2, m.steps, 100), 0);
    model_free(&m);
}
END_TEST

/* Otherwise the drained node would get the only place, and the partition would stay a replica short. */
START_TEST(a_dead_node_is_left_before_a_drained_one)
{
    struct model m;
    model_make(&m, 4, 4, 1, 3);
    m.nodes[1].must_leave = m.nodes[2].must_leave = true;
    m.nodes[_i].is_away = true;
    ck_assert_uint_eq(placement_plan(m.nodes, 4, m.parts, 1, 2, m.steps, 100), 1);
    ck_assert_uint_eq(m.steps[0].from, m.nodes[_i].id);
    model_free(&m);
}
END_TEST

/* Three nodes for partition 0, four for data, one for nothing: each kind keeps to its own, and they are balanced apart. */
START_TEST(roles_are_kept_apart)
{
    enum { COORDINATORS = 3,
           STORAGE = 4 };
    const uint8_t no_data = 1u << PLACEMENT_STORAGE, no_system = 1u << PLACEMENT_COORDINATOR;
    struct model m;
    model_make(&m, COORDINATORS + STORAGE + 1, 8, 64, 3);
    m.parts[0].role = PLACEMENT_COORDINATOR;
    for (uint32_t k = 0; k < 3; k++) m.parts[0].nodes[k] = 10 + k;
    for (uint32_t i = 1; i < m.part_count; i++) /* on three of the four */
        for (uint32_t k = 0; k < 3; k++) m.parts[i].nodes[k] = 10 + COORDINATORS + (i + k) % 3;
    for (uint32_t n = 0; n < m.node_count; n++)
        m.nodes[n].lacks = n < COORDINATORS ? no_data : n < COORDINATORS + STORAGE ? no_system
                                                                                   : no_data | no_system;
    settle(&m, 4);
    for (uint32_t k = 0; k < 3; k++) ck_assert_uint_lt(m.parts[0].nodes[k], 10 + COORDINATORS);
    for (uint32_t n = 0; n < m.node_count; n++) {
        uint32_t l = load(&m, 10 + n, false);
        if (n < COORDINATORS) ck_assert_uint_eq(l, 1);
        else if (n < COORDINATORS + STORAGE) ck_assert_msg(l >= 46 && l <= 48, "node %u has %u", 10 + n, l);
        else ck_assert_uint_eq(l, 0);
    }

    m.nodes[COORDINATORS].lacks = no_data | no_system; /* started anew as a gateway */
    settle(&m, 4);
    ck_assert_uint_eq(load(&m, 10 + COORDINATORS, false), 0);
    m.nodes[0].lacks = no_data | no_system; /* likewise, and nobody else is there for partition 0 */
    settle(&m, 4);
    ck_assert(holds(&m.parts[0], 10));
    m.nodes[COORDINATORS + 1].lacks = 0; /* now one is */
    settle(&m, 4);
    ck_assert(!holds(&m.parts[0], 10) && holds(&m.parts[0], 10 + COORDINATORS + 1));
    model_free(&m);
}
END_TEST

START_TEST(zones_are_kept_apart)
{
    struct model m;
    model_make(&m, 9, 3, 90, 3);
    for (uint32_t i = 0; i < m.part_count; i++) /* all three in one zone */
        for (uint32_t k = 0; k < 3; k++) m.parts[i].nodes[k] = 10 + i % 3 + 3 * k;
    settle(&m, 7);
    for (uint32_t i = 0; i < m.part_count; i++) {
        uint32_t seen = 0;
        for (uint32_t k = 0; k < 3; k++) seen |= 1u << m.nodes[m.parts[i].nodes[k] - 10].zone;
        ck_assert_uint_eq(seen, 7);
    }
    spreads_evenly(&m, 3);
    model_free(&m);
}
END_TEST

/* Returns the most replicas that one zone holds, and then the most that one machine holds, as one number. */
static uint32_t worst_loss(const struct model *m, uint32_t chosen)
{
    uint32_t zones[3] = {}, machines[3][3] = {}, zone_max = 0, machine_max = 0;
    for (uint32_t n = 0; n < m->node_count; n++) {
        if ((chosen >> n & 1) == 0) continue;
        uint32_t zone = ++zones[m->nodes[n].zone], machine = ++machines[m->nodes[n].zone][m->nodes[n].machine];
        if (zone > zone_max) zone_max = zone;
        if (machine > machine_max) machine_max = machine;
    }
    return zone_max * 100 + machine_max;
}

/* The loop draws zones and machines. The result is compared with the best of all possible choices of nodes. */
START_TEST(no_failure_costs_more_replicas_than_it_must)
{
    struct model m;
    uint64_t random = (uint64_t)_i;
    uint32_t replicas = 2 + (uint32_t)_i % 4, zones = 1 + (uint32_t)_i / 4 % 3, best = UINT32_MAX;
    model_make(&m, replicas + (uint32_t)(kv_random_next(&random) % 5), 1, 20, replicas);
    for (uint32_t n = 0; n < m.node_count; n++) {
        m.nodes[n].zone = (uint32_t)(kv_random_next(&random) % zones);
        m.nodes[n].machine = (uint32_t)(kv_random_next(&random) % 3);
    }
    for (uint32_t chosen = 0; chosen < 1u << m.node_count; chosen++)
        if ((uint32_t)__builtin_popcount(chosen) == replicas && worst_loss(&m, chosen) < best)
            best = worst_loss(&m, chosen);
    settle(&m, 3);
    for (uint32_t i = 0; i < m.part_count; i++) {
        uint32_t chosen = 0;
        for (uint32_t k = 0; k < replicas; k++) chosen |= 1u << (m.parts[i].nodes[k] - 10);
        ck_assert_uint_eq(worst_loss(&m, chosen), best);
    }
    model_free(&m);
}
END_TEST

START_TEST(too_few_replicas_become_more)
{
    struct model m;
    model_make(&m, 5, 5, 20, 3);
    for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].count = 1 + i % 2;
    m.parts[7].is_busy = true; /* somebody is at it */
    settle(&m, 50);
    for (uint32_t i = 0; i < m.part_count; i++) ck_assert_uint_eq(m.parts[i].count, i == 7 ? 2 : 3);
    spreads_evenly(&m, 3);
    model_free(&m);
}
END_TEST

/* A thousand nodes, a hundred thousand partitions: a tenth of the nodes came a moment ago. */
START_TEST(a_large_cluster_converges)
{
    struct model m;
    model_make(&m, 1000, 20, 100000, 3);
    for (uint32_t i = 0; i < m.part_count; i++)
        for (uint32_t k = 0; k < 3; k++) m.parts[i].nodes[k] = 10 + (i * 7 + k) % 900;
    uint64_t bound = 0;
    for (uint32_t n = 0; n < 1000; n++) {
        m.nodes[n].zone = n % 20;
        uint32_t share = 3 * m.part_count / 1000;
        uint32_t l = n < 900 ? (3 * m.part_count) / 900 : 0;
        if (l > share) bound += l - share;
    }
    uint32_t moved = settle(&m, STEPS_MAX);
    printf("%u moves, of which %llu are needed in any case\n", moved, (unsigned long long)bound);
    ck_assert_uint_le(moved, bound + bound / 10);
    uint32_t loads[NODES_MAX] = {0}, least = UINT32_MAX, most = 0;
    for (uint32_t i = 0; i < m.part_count; i++)
        for (uint32_t k = 0; k < 3; k++) loads[m.parts[i].nodes[k] - 10]++;
    for (uint32_t n = 0; n < 1000; n++) {
        if (loads[n] < least) least = loads[n];
        if (loads[n] > most) most = loads[n];
    }
    ck_assert_uint_le(most - least, 2);
    model_free(&m);
}
END_TEST

START_TEST(too_many_replicas_become_fewer)
{
    struct model m;
    model_make(&m, 6, 3, 60, 5);
    for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].wanted = 3;
    uint32_t moved = settle(&m, 8);
    ck_assert_uint_ge(moved, 60 * 2); /* each loses two */
    for (uint32_t i = 0; i < m.part_count; i++) {
        ck_assert_uint_eq(m.parts[i].count, 3);
        for (uint32_t k = 0; k < 3; k++)
            for (uint32_t o = 0; o < k; o++) ck_assert_uint_ne((m.parts[i].nodes[k] - 10) % 3, (m.parts[i].nodes[o] - 10) % 3); /* one in each zone */
    }
    spreads_evenly(&m, 2);
    model_free(&m);
}
END_TEST

START_TEST(one_too_many_goes_where_it_is_away)
{
    struct model m;
    model_make(&m, 3, 3, 9, 3);
    for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].wanted = 1;
    m.nodes[0].is_away = true;
    m.nodes[0].may_take = false;
    uint32_t count = placement_plan(m.nodes, 3, m.parts, m.part_count, 2, m.steps, STEPS_MAX);
    ck_assert_uint_eq(count, m.part_count);
    for (uint32_t i = 0; i < count; i++) ck_assert_uint_eq(m.steps[i].from, m.nodes[0].id);
    model_free(&m);
}
END_TEST

/* As many nodes as are wanted, and one that lost the role: nothing could take what it has. */
START_TEST(one_too_many_goes_where_it_has_no_place)
{
    struct model m;
    model_make(&m, 3, 3, 9, 3); /* each node is the preferred leader of some */
    m.nodes[2].lacks = 1u << PLACEMENT_STORAGE;
    for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].wanted = 2;
    m.nodes[0].is_away = true; /* one of two is no majority */
    ck_assert_uint_eq(placement_plan(m.nodes, 3, m.parts, m.part_count, 2, m.steps, STEPS_MAX), 0);
    m.nodes[0].is_away = false;
    ck_assert_uint_eq(settle(&m, STEPS_MAX), m.part_count);
    for (uint32_t i = 0; i < m.part_count; i++) {
        ck_assert_uint_eq(m.parts[i].count, 2);
        ck_assert(!holds(&m.parts[i], 12));
    }
    for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].wanted = 3;
    m.nodes[2].lacks = 0;
    settle(&m, STEPS_MAX);
    for (uint32_t i = 0; i < m.part_count; i++) ck_assert_uint_eq(m.parts[i].count, 3);
    model_free(&m);
}
END_TEST

START_TEST(replicas_go_where_their_keyspace_may_be)
{
    struct model m;
    model_make(&m, 6, 3, 30, 2);
    for (uint32_t i = 0; i < 15; i++) {
        m.parts[i].is_zoned = true;
        m.parts[i].zones = 1u << 1 | 1u << 2;
    }
    for (uint32_t i = 15; i < 20; i++) {
        m.parts[i].is_zoned = true;
        m.parts[i].zones = i < 18 ? 1u << 5 : 0; /* nobody is there */
    }
    settle(&m, 8);
    for (uint32_t i = 0; i < 15; i++)
        for (uint32_t k = 0; k < 2; k++) ck_assert_uint_ne((m.parts[i].nodes[k] - 10) % 3, 0);
    for (uint32_t i = 15; i < 20; i++) ck_assert_uint_eq(m.parts[i].count, 2); /* none is given up for want of a place */
    model_free(&m);
}
END_TEST

START_TEST(zones_and_roles_both_hold)
{
    struct model m;
    model_make(&m, 9, 3, 30, 2);
    for (uint32_t n = 0; n < 9; n += 2) m.nodes[n].lacks = 1u << PLACEMENT_STORAGE; /* 10, 12 .. hold partition 0 alone */
    m.parts[0].role = PLACEMENT_COORDINATOR;
    m.parts[0].count = m.parts[0].wanted + 1; /* one too many there, and as many as are wanted elsewhere */
    m.parts[0].nodes[2] = 12;
    for (uint32_t i = 1; i < 30; i++) {
        m.parts[i].is_zoned = true;
        m.parts[i].zones = 1u << 1 | 1u << 2;
    }
    settle(&m, 8);
    ck_assert_uint_eq(m.parts[0].count, 2);
    for (uint32_t i = 1; i < 30; i++) {
        ck_assert_uint_eq(m.parts[i].count, 2);
        for (uint32_t k = 0; k < 2; k++) {
            uint32_t n = m.parts[i].nodes[k] - 10;
            ck_assert(n % 2 == 1 && n % 3 != 0); /* 11, 15, 17: nodes 1, 5, 7 */
        }
    }
    model_free(&m);
}
END_TEST

static double plan_seconds(uint32_t nodes, uint32_t partitions, bool is_loaded)
{
    struct model m;
    model_make(&m, nodes, 20, partitions, 3);
    for (uint32_t i = 0; i < partitions; i++)
        for (uint32_t k = 0; k < 3; k++) m.parts[i].nodes[k] = 10 + (i * 7 + k) % (nodes - nodes / 10);
    for (uint32_t i = 0; is_loaded && i < partitions; i++) m.parts[i].load = 1 + (i * 7919u) % 1000;
    double best = 1e9;
    for (int again = 0; again < 3; again++) {
        clock_t start = clock();
        ck_assert_uint_gt(placement_plan(m.nodes, nodes, m.parts, partitions, 2, m.steps, STEPS_MAX), 0);
        double took = (double)(clock() - start) / CLOCKS_PER_SEC;
        if (took < best) best = took;
    }
    model_free(&m);
    return best;
}

/* Eight times as much takes at most eight times as long, by log n more, and twice that for caches. */
START_TEST(time_grows_as_n_log_n)
{
    double small = plan_seconds(125, 12500, _i != 0), large = plan_seconds(1000, 100000, _i != 0);
    printf("%s: %.1f ms for 12,500 partitions, %.1f ms for 100,000\n", _i != 0 ? "by load" : "by count", small * 1e3, large * 1e3);
    ck_assert_msg(large <= small * 8 * 1.4 * 2 + 0.005, "%.4f s after %.4f s", large, small);
}
END_TEST

/* ---- by load ---- */

/* Of all nodes the most, over the mean. */
static double unevenness(const struct model *m)
{
    static double loads[NODES_MAX];
    double sum = 0, most = 0;
    memset(loads, 0, sizeof loads);
    for (uint32_t i = 0; i < m->part_count; i++) loads[m->parts[i].nodes[0] - 10] += (double)m->parts[i].load;
    for (uint32_t n = 0; n < m->node_count; n++) {
        sum += loads[n];
        if (loads[n] > most) most = loads[n];
    }
    return most / (sum / m->node_count);
}

/* What no plan can do better: the largest partition has to be somewhere. */
static double largest(const struct model *m)
{
    double sum = 0, most = 0;
    for (uint32_t i = 0; i < m->part_count; i++) {
        sum += (double)m->parts[i].load;
        if ((double)m->parts[i].load > most) most = (double)m->parts[i].load;
    }
    return most / (sum / m->node_count);
}

static uint32_t leads(const struct model *m, struct placement_step *steps, uint32_t at_once)
{
    return placement_plan(m->nodes, m->node_count, m->parts, m->part_count, 2, steps, at_once);
}

/* Three nodes that hold all of it, as after splits: who led the parent leads its sides. */
START_TEST(leaders_are_spread_by_load)
{
    struct model m;
    uint64_t random = 50 + (uint64_t)_i;
    model_make(&m, 3, 3, 8 + (uint32_t)_i % 40, 3);
    for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].load = 1 + kv_random_next(&random) % (i % 5 == 0 ? 1500 : 600);
    double bound = largest(&m);
    settle(&m, 1 + (uint32_t)_i % 8);
    ck_assert_uint_eq(leads(&m, m.steps, 100), 0); /* and stays */
    /* shaping.h splits what is over 0.4 of a share, where it can */
    ck_assert_msg(unevenness(&m) <= 1.3 || bound > 0.5, "%g, the largest being %g of a share", unevenness(&m), bound);
    model_free(&m);
}
END_TEST

/* A load that goes up and down by a tenth moves nobody once it is even. */
START_TEST(small_changes_of_load_move_nobody)
{
    struct model m;
    uint64_t random = 9;
    uint32_t steps = 0;
    model_make(&m, 5, 5, 100, 3);
    for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].load = 10000 + kv_random_next(&random) % 10000;
    settle(&m, 4);
    for (int round = 0; round < 50; round++) {
        for (uint32_t i = 0; i < m.part_count; i++) m.parts[i].load = m.parts[i].load * (95 + kv_random_next(&random) % 11) / 100;
        uint32_t count = leads(&m, m.steps, 100);
        for (uint32_t i = 0; i < count; i++) carry_out(&m, &m.steps[i]);
        steps += count;
    }
    ck_assert_uint_le(steps, 10);
    model_free(&m);
}
END_TEST

START_TEST(who_keeps_its_lead_keeps_it)
{
    struct model m;
    model_make(&m, 3, 3, 30, 3);
    for (uint32_t i = 0; i < m.part_count; i++) {
        m.parts[i].load = 100;
        m.parts[i].nodes[0] = 10;
        m.parts[i].nodes[1] = 11;
        m.parts[i].nodes[2] = 12;
        m.parts[i].keeps_lead = i < 29;
    }
    ck_assert_uint_eq(leads(&m, m.steps, 100), 1);
    ck_assert_uint_eq(m.steps[0].partition, 29);
    model_free(&m);
}
END_TEST

/* A thousand nodes and a hundred thousand partitions whose loads follow Zipf's law, with replicas to move besides. */
START_TEST(a_large_cluster_converges_by_load)
{
    struct model m;
    model_make(&m, 1000, 20, 100000, 3);
    for (uint32_t i = 0; i < m.part_count; i++) {
        m.parts[i].load = 20000000 / (1000 + (i * 7919u) % 100000);
        for (uint32_t k = 0; k < 3; k++) m.parts[i].nodes[k] = 10 + (i * 7 + k) % 900;
    }
    uint64_t bound = 100 * 300; /* the new nodes' share */
    uint32_t moved = settle(&m, STEPS_MAX);
    printf("%u moves, of which %llu are needed in any case; the most loaded node leads %.3f times the mean\n", moved, (unsigned long long)bound, unevenness(&m));
    ck_assert_uint_le(moved, bound + bound / 10);
    ck_assert(unevenness(&m) <= 1.0 + PLACEMENT_LOAD_SLACK_PERCENT / 100.0 + 0.1);
    model_free(&m);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("placement");
    TCase *tc = tcase_create("placement");
    suite_add_tcase(suite, tc);
    tcase_add_test(tc, what_is_even_stays);
    tcase_add_test(tc, a_new_node_gets_its_share);
    tcase_add_loop_test(tc, replicas_are_spread_by_capacity, 0, 5);
    tcase_add_test(tc, small_changes_move_nobody_by_capacity_either);
    tcase_add_loop_test(tc, a_large_one_among_few_has_one_of_each, 0, 5);
    tcase_add_test(tc, small_ones_share_what_a_large_one_cannot_take);
    tcase_add_test(tc, a_node_is_left);
    tcase_add_test(tc, nobody_to_take_it_is_no_reason_to_drop_it);
    tcase_add_loop_test(tc, a_dead_node_is_left_before_a_drained_one, 1, 3);
    tcase_add_test(tc, roles_are_kept_apart);
    tcase_add_test(tc, zones_are_kept_apart);
    tcase_add_loop_test(tc, no_failure_costs_more_replicas_than_it_must, 0, 120);
    tcase_add_test(tc, too_few_replicas_become_more);
    tcase_add_test(tc, too_many_replicas_become_fewer);
    tcase_add_test(tc, replicas_go_where_their_keyspace_may_be);
    tcase_add_test(tc, one_too_many_goes_where_it_has_no_place);
    tcase_add_test(tc, one_too_many_goes_where_it_is_away);
    tcase_add_test(tc, zones_and_roles_both_hold);
    tcase_add_test(tc, a_large_cluster_converges);
    tcase_add_loop_test(tc, time_grows_as_n_log_n, 0, 2);
    tcase_add_loop_test(tc, leaders_are_spread_by_load, 0, 200);
    tcase_add_test(tc, small_changes_of_load_move_nobody);
    tcase_add_test(tc, who_keeps_its_lead_keeps_it);
    tcase_add_test(tc, a_large_cluster_converges_by_load);
    tcase_set_timeout(tc, 120);
    return unit_finish(suite);
}
