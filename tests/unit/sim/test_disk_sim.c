#include "tests/sim/world/disk_sim.h"
#include "tests/unit/unit.h"

static void never_done(struct disk_request *q, enum kv_err err)
{
    (void)q;
    ck_abort_msg("a request of a dead process completed with %d", err);
}

/* A dead node still asks for work while it is taken down, then drains the disk and frees its requests. */
START_TEST(the_end_of_a_hang_touches_no_request_of_a_dead_process)
{
    struct sim *sim = sim_create(&(struct sim_options){.seed = 1});
    struct sim_host *host = sim_host_add(sim, "10.0.0.1");
    struct disk_sim *d = disk_sim_create(&(struct disk_sim_options){.sim = sim, .host = host});
    struct disk *disk = disk_sim_disk(d);
    disk_sim_hang(d, true, true);
    sim_host_kill(host, SIM_KILL);
    disk_sim_crash(d, SIM_KILL);

    struct disk_request q = {.done = never_done};
    disk->ops->append(disk, &q);
    disk->ops->drain(disk);
    q.ns = UINT64_MAX;
    disk_sim_hang(d, false, false);
    sim_host_start(host);
    disk_sim_restart(d);
    sim_run_until(sim, KV_SECONDS(1));
    ck_assert_uint_eq(q.ns, UINT64_MAX);
    disk_sim_destroy(d);
    sim_destroy(sim);
}
END_TEST

UNIT_MAIN("disk_sim", the_end_of_a_hang_touches_no_request_of_a_dead_process)
