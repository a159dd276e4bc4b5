#include "server/cluster/map.h"
#include "server/protocol/admin/status.h"
#include "server/replica/reshape/leave.h"
#include "tests/unit/sim/calm_cluster.h"
#include <string.h>

/* A replica moves while another one is gone for good. As soon as the old one has left, the leader loses power: it must come back knowing
 * that the change is committed, since by the members of before those who are there have no quorum. */
enum { NODES = 4,
       PARTITION = 1 };
static uint32_t leads, mover, successor; /* nodes; the replica of `mover` goes to `successor` */
static uint32_t third;                   /* has the remaining replica */
static bool has_left;

static void on_event(void *context, uint32_t node, const char *event)
{
    (void)context;
    has_left = has_left || (node == mover && strcmp(event, "replica-leaves") == 0);
}

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

static struct group *group_at(uint32_t node)
{
    return cluster_up(cluster, node) ? worker_group(cluster_worker(cluster, node), PARTITION) : NULL;
}

static uint32_t leader(void)
{
    for (uint32_t node = 1; node <= NODES; node++)
        if (group_at(node) != NULL && group_leads(group_at(node))) return node;
    return 0;
}

static void move(uint32_t at, uint32_t from, uint32_t to)
{
    char nodes[2][8];
    snprintf(nodes[0], sizeof nodes[0], "%u", from);
    snprintf(nodes[1], sizeof nodes[1], "%u", to);
    ask(at, KV_OP_KVMOVE, "1", nodes[0], nodes[1]);
}

static void write_one(uint32_t at)
{
    char key[16];
    uint32_t i = 0;
    do snprintf(key, sizeof key, "k%u", i++);
    while (kv_slot(kv_str(key)) >= 2048);
    ask(at, KV_OP_SET, key, "value", NULL);
}

static void cluster_begin(uint64_t seed)
{
    sim = sim_create(&(struct sim_options){.seed = seed, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 1000000}});
    cluster = cluster_create(&(struct cluster_options){.sim = sim,
                                                       .nodes = NODES,
                                                       .replicas = 3,
                                                       .seed = seed,
                                                       .tune = tune,
                                                       .event = on_event,
                                                       .sync_min_ns = KV_MS(1),
                                                       .sync_max_ns = KV_MS(30)});
    for (uint32_t node = 1; node <= NODES; node++) ck_assert(cluster_start(cluster, node));
    run(5000);
    leads = leader();
    ck_assert_uint_ne(leads, 0);
    for (successor = 1; group_at(successor) != NULL;) successor++;
    mover = 0;
    for (uint32_t node = 1; node <= NODES; node++)
        if (node != leads && node != successor) *(mover == 0 ? &mover : &third) = node;
    has_left = false;
}

static void move_begin(uint64_t seed)
{
    cluster_begin(seed);
    cluster_crash(cluster, third, SIM_POWER);
    run(1000);
    ck_assert_uint_eq(leader(), leads);
    move(leads, mover, successor);
}

/* With writes a commit reaches who goes as soon as anybody. */
static void run_until(bool (*is_so)(void), bool writes)
{
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(20); !is_so() && sim_now_ns(sim) < end_ns;) {
        if (writes) write_one(leads);
        for (uint64_t until = sim_now_ns(sim) + 200000; !is_so() && sim_now_ns(sim) < until && sim_step(sim);) {
        }
    }
    ck_assert(is_so());
}

static void leader_returns(void)
{
    run(100);
    ck_assert(cluster_start(cluster, leads));
    run(5000);
    ck_assert_msg(leader() != 0, "nodes %u and %u cannot elect a leader without node %u, which left", leads, successor, mover);
    ck_assert_ptr_null(group_at(mover));
    cluster_destroy(cluster);
    sim_destroy(sim);
}

static bool mover_has_left(void)
{
    return has_left;
}

START_TEST(who_stays_knows_that_it_left)
{
    move_begin((uint64_t)_i);
    run_until(mover_has_left, _i % 2 == 1);
    cluster_crash(cluster, leads, SIM_POWER);
    leader_returns();
}
END_TEST

static bool mover_knows(void)
{
    return has_left || descriptor_excludes(&group_at(mover)->descriptor, group_at(mover)->replica);
}

/* To find its removal in its own checkpoint is no more reason to leave than to apply it. */
START_TEST(a_restart_does_not_make_it_leave_earlier)
{
    move_begin((uint64_t)_i);
    run_until(mover_knows, true);
    cluster_crash(cluster, leads, SIM_POWER);
    store_checkpoint(group_at(mover)->w->store, NULL);
    run(150);
    cluster_crash(cluster, mover, SIM_KILL);
    ck_assert(cluster_start(cluster, mover));
    leader_returns();
}
END_TEST

static bool is_joint(void)
{
    return descriptor_is_joint(&group_at(leads)->descriptor);
}

static bool counts_on_mover(uint32_t node)
{
    const struct group *g = group_at(node);
    for (uint32_t i = 0; i < g->conf.voter_count; i++)
        if (group_node_of(g, g->conf.voters[i]) == mover) return true;
    return g->conf.old_count > 0;
}

static bool leader_does_without_mover(void)
{
    return !counts_on_mover(leads);
}

static void set_link(uint32_t a, uint32_t b, void (*set)(struct sim *s, struct sim_host *from, struct sim_host *to))
{
    set(sim, cluster_host(cluster, a), cluster_host(cluster, b));
    set(sim, cluster_host(cluster, b), cluster_host(cluster, a));
}

/* Only the leader knows that the joint configuration has ended, and it loses its disk. The other two need the old voter
 * to elect a leader. */
START_TEST(the_old_voter_stays_until_a_majority_knows_of_its_removal)
{
    cluster_begin((uint64_t)_i);
    move(leads, mover, successor);
    run_until(leader_does_without_mover, false);
    set_link(leads, third, sim_link_block);
    set_link(leads, successor, sim_link_block);
    run(200);
    ck_assert(counts_on_mover(third) && counts_on_mover(successor));
    bool looks_done = !descriptor_is_changing(&group_at(leads)->descriptor);
    cluster_crash(cluster, leads, SIM_POWER);
    cluster_wipe(cluster, leads);
    run(5000);
    ck_assert_msg(leader() != 0, "nodes %u and %u cannot elect a leader", third, successor);
    ck_assert_msg(!looks_done, "a coordinator beside the leader would have let node %u be removed", mover);
    ck_assert(!counts_on_mover(leader()));
    ck_assert_ptr_null(group_at(mover));
    end();
}
END_TEST

START_TEST(the_map_says_who_is_leaving)
{
    struct kv_buf bytes = {0};
    struct kv_arena arena = {0};
    struct kv_map_info map;
    move_begin(1);
    run_until(is_joint, false);
    status_map(cluster_worker(cluster, leads), NULL, &bytes);
    ck_assert_int_eq(kv_map_decode(kv_buf_slice(&bytes), &arena, &map), KV_OK);
    ck_assert_uint_gt(map.partition_count, PARTITION);
    for (uint32_t i = 0; i < map.partition_count; i++) ck_assert_uint_eq(map.partitions[i].leaving, map.partitions[i].id == PARTITION ? mover : 0);
    kv_arena_free(&arena);
    kv_buf_free(&bytes);
    cluster_destroy(cluster);
    sim_destroy(sim);
}
END_TEST

static bool mover_has_joint_entry(void)
{
    struct raft_status s;
    raft_status(group_at(mover)->raft, env_now_ns(group_at(mover)->w->env), &s);
    return s.conf_pending;
}

static bool one_leads(void)
{
    return group_leads(group_at(mover)) || (group_at(leads) != NULL && group_leads(group_at(leads)));
}

/* One of two voters is removed, and the other restarts halfway. True: the one that goes won the election. */
static bool shrink_to_one_with_election(uint64_t seed)
{
    sim = sim_create(&(struct sim_options){
        .seed = seed, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = KV_MS(1), .delay_max_ns = KV_MS(2)}});
    cluster = cluster_create(&(struct cluster_options){.sim = sim,
                                                       .nodes = 2,
                                                       .replicas = 2,
                                                       .seed = seed,
                                                       .tune = tune,
                                                       .sync_min_ns = KV_MS(1),
                                                       .sync_max_ns = KV_MS(1)});
    for (uint32_t node = 1; node <= 2; node++) ck_assert(cluster_start(cluster, node));
    run(5000);
    leads = group_leads(group_at(1)) ? 1 : 2;
    mover = 3 - leads;
    move(leads, mover, 0);
    run_until(mover_has_joint_entry, false);
    cluster_crash(cluster, leads, SIM_KILL);
    run(2000);
    ck_assert(cluster_start(cluster, leads));
    run_until(one_leads, false);
    bool mover_led = group_leads(group_at(mover));
    run(5000);
    ck_assert(group_leads(group_at(leads)));
    ck_assert_uint_eq(group_at(leads)->descriptor.replica_count, 1);
    end();
    return mover_led;
}

START_TEST(a_leader_that_goes_hands_over_to_the_only_voter_that_stays)
{
    for (uint64_t seed = 1; !shrink_to_one_with_election(seed); seed++) ck_assert_uint_lt(seed, 30);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("departure");
    TCase *tc = tcase_create("departure");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, who_stays_knows_that_it_left, 0, unit_sized(10, 60));
    tcase_add_loop_test(tc, a_restart_does_not_make_it_leave_earlier, 0, unit_sized(5, 30));
    tcase_add_loop_test(tc, the_old_voter_stays_until_a_majority_knows_of_its_removal, 0, unit_sized(4, 30));
    tcase_add_test(tc, the_map_says_who_is_leaving);
    tcase_add_test(tc, a_leader_that_goes_hands_over_to_the_only_voter_that_stays);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
