#include "server/cluster/map.h"
#include "server/replica/group/group.h"
#include "tests/sim/cluster.h"
#include "tests/unit/unit.h"
#include <sodium.h>

/* A partition that was just born is led within a few round trips and syncs, also where a sync takes longer than a tick: a vote that is on
 * its way to the disk is worth waiting for. */
enum { NODES = 3,
       SLOT = 100,
       SYNCS = 4 }; /* of the candidate and of who votes for it, and for each the one under way before */
static const uint64_t sync_ms[] = {1, 10, 40};

static struct sim *sim;
static struct cluster *cluster;

static struct partition *child(uint32_t node)
{
    return map_slot(cluster_worker(cluster, node), SLOT);
}

START_TEST(a_slow_disk_costs_no_more_than_its_syncs)
{
    uint64_t sync_ns = KV_MS(sync_ms[_i]);
    sim = sim_create(&(struct sim_options){.seed = 5, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = KV_MS(1), .delay_max_ns = KV_MS(1)}});
    cluster = cluster_create(&(struct cluster_options){.sim = sim, .nodes = NODES, .seed = 5, .sync_min_ns = sync_ns, .sync_max_ns = sync_ns});
    for (uint32_t node = 1; node <= NODES; node++) ck_assert(cluster_start(cluster, node));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(8));

    uint32_t parent = child(1)->id, leader = map_leader(child(1));
    cluster_divide(cluster, leader, SLOT);
    while (child(leader)->id == parent) ck_assert(sim_step(sim));
    uint64_t born_ns = sim_now_ns(sim);
    while (!group_leads(group_of(child(leader)))) {
        ck_assert(sim_step(sim));
        uint64_t took_ns = sim_now_ns(sim) - born_ns;
        ck_assert_msg(took_ns <= KV_MS(30) + SYNCS * sync_ns, "no leader after %u ms, in term %u", (unsigned)(took_ns / 1000000),
                      (unsigned)raft_term_now(group_of(child(leader))->raft));
    }
    cluster_destroy(cluster);
    sim_destroy(sim);
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("born");
    TCase *c = tcase_create("born");
    tcase_add_loop_test(c, a_slow_disk_costs_no_more_than_its_syncs, 0, sizeof sync_ms / sizeof *sync_ms);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
