#include "tests/sim/cluster.h"
#include "tests/unit/unit.h"
#include <sodium.h>

/* Nodes that stop at the same time do not go on handing each other what they lead: whoever stays gets it, and if nobody does
 * there is nothing to wait for. */
enum { NODES = 3,
       GROUPS = 9,
       HANDED_MAX = GROUPS * (NODES - 1), /* by each node but the last, before it hears that the next one stops too */
       STOP_MS = 500 };

static struct sim *sim;
static struct cluster *cluster;
static uint32_t handed_over;

static void on_event(void *context, uint32_t node, const char *event)
{
    (void)context, (void)node;
    handed_over += strcmp(event, "hand-over") == 0;
}

static void begin(void)
{
    sim = sim_create(&(struct sim_options){.seed = 9, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 300000}});
    cluster = cluster_create(&(struct cluster_options){.sim = sim,
                                                       .nodes = NODES,
                                                       .seed = 9,
                                                       .event = on_event,
                                                       .log_levels = "debug",
                                                       .sync_min_ns = 100000,
                                                       .sync_max_ns = 200000});
    for (uint32_t node = 1; node <= NODES; node++) ck_assert(cluster_start(cluster, node));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(8)); /* leaderships stand where they belong */
    handed_over = 0;
}

static void end(void)
{
    cluster_destroy(cluster);
    sim_destroy(sim);
}

/* SIGTERM to the first `count` nodes, a moment apart. */
static void stop(uint32_t count)
{
    uint64_t began_ns = sim_now_ns(sim);
    for (uint32_t node = 1; node <= count; node++) {
        cluster_stop(cluster, node);
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(1));
    }
    for (uint32_t stopped = 0; stopped < count; stopped += cluster_reap(cluster)) ck_assert(sim_step(sim));
    ck_assert_uint_le(handed_over, HANDED_MAX);
    ck_assert_uint_le(sim_now_ns(sim) - began_ns, KV_MS(STOP_MS));
}

START_TEST(all_at_once)
{
    begin();
    stop(NODES);
    end();
}
END_TEST

START_TEST(all_but_one)
{
    uint64_t applied;
    begin();
    stop(NODES - 1);
    ck_assert_uint_eq(cluster_leaders(cluster, &applied), GROUPS);
    end();
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("stopping");
    TCase *c = tcase_create("stopping");
    tcase_add_test(c, all_at_once);
    tcase_add_test(c, all_but_one);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
