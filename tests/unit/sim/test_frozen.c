#include "server/cluster/map.h"
#include "server/replica/group/group.h"
#include "tests/sim/cluster.h"
#include "tests/unit/unit.h"
#include <sodium.h>

/* A node that heard of a partition while that was frozen for a merge, and holds no replica of it, hears that it is no more:
 * a freeze and its end change neither epoch, and a coordinator leaves alone what is frozen. */
START_TEST(what_is_thawed_is_heard_of)
{
    enum { NODES = 4,
           REPLICAS = 3 };
    struct sim *sim = sim_create(&(struct sim_options){.seed = 7, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 300000}});
    ck_assert_ptr_nonnull(sim);
    struct cluster *c = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = NODES, .replicas = REPLICAS, .seed = 7, .sync_min_ns = 100000, .sync_max_ns = 200000});
    ck_assert_ptr_nonnull(c);
    for (uint32_t i = 1; i <= NODES; i++) ck_assert(cluster_start(c, i));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    struct worker *w = NULL;
    const struct partition *p = NULL;
    for (uint32_t i = 1; i <= NODES && p == NULL; i++) {
        w = cluster_worker(c, i);
        for (uint32_t k = 0; p == NULL && map_at(w, k) != NULL; k++)
            if (group_of(map_at(w, k)) == NULL) p = map_at(w, k);
    }
    ck_assert_ptr_nonnull(p);
    uint32_t leader = map_leader(p);
    struct descriptor d = *map_descriptor(p);
    d.frozen_merge = 1;
    map_learn(w, &d, leader, p->term - 1, OBSTACLE_NONE); /* of a leader before: not any more */
    ck_assert_uint_eq(map_descriptor(p)->frozen_merge, 0);
    map_learn(w, &d, leader, p->term, OBSTACLE_NONE);
    ck_assert_uint_eq(map_descriptor(p)->frozen_merge, 1);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(15)); /* leaders tell again every ten */
    ck_assert_uint_eq(map_descriptor(p)->frozen_merge, 0);
    cluster_destroy(c);
    sim_destroy(sim);
}
END_TEST

static void hear(struct worker *w, uint32_t id, uint32_t range_epoch, const char *from, const char *to)
{
    struct descriptor d = {.id = id, .keyspace = 999, .kind = DESCRIPTOR_RANGE, .range_epoch = range_epoch};
    const struct kv_key_rule rule = {.kind = KV_KEY_RANGE, .keyspace = d.keyspace};
    ck_assert_int_eq(kv_key_encode(&rule, kv_str(from), &d.from), KV_OK);
    ck_assert_int_eq(kv_key_encode(&rule, kv_str(to), &d.to), KV_OK);
    map_learn(w, &d, 1, 1, OBSTACLE_NONE);
    map_settle(w);
}

/* A node misses a merge, and next hears of a later split whose boundary lies inside the absorbed partition. */
START_TEST(a_partition_ends_when_several_own_its_keys)
{
    struct sim *sim = sim_create(&(struct sim_options){.seed = 7, .wall_start_ms = 1767225600000});
    struct cluster *c = cluster_create(&(struct cluster_options){.sim = sim, .nodes = 1, .seed = 7});
    ck_assert(cluster_start(c, 1));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(1));
    struct worker *w = cluster_worker(c, 1);
    hear(w, 100, 6, "a", "m");
    hear(w, 101, 6, "m", "z");
    hear(w, 100, 8, "a", "r");
    ck_assert(!map_has_ended(w, 101)); /* it is all that is known of the keys from r on */
    hear(w, 102, 8, "r", "z");
    ck_assert(map_has_ended(w, 101));
    ck_assert(!map_has_ended(w, 100) && !map_has_ended(w, 102));
    cluster_destroy(c);
    sim_destroy(sim);
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return EXIT_FAILURE;
    Suite *suite = suite_create("frozen");
    TCase *tc = tcase_create("frozen");
    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, what_is_thawed_is_heard_of);
    tcase_add_test(tc, a_partition_ends_when_several_own_its_keys);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
