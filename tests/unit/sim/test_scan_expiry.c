#include "tests/unit/sim/commands.h"

/* The leader's clock is 300 ms ahead. What it has reported as expired must stay so under the next leader. */
static void expiry_is_final(const char *scan, const char *empty)
{
    start((struct cluster_options){.nodes = 3});
    uint32_t leader = leader_of("a");
    ck_assert_str_eq(ask(leader, "SET a 1 PX 2000"), "+OK\r\n");
    sim_host_wall_jump(cluster_host(cluster, leader), (int64_t)KV_MS(300));
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(1720));
    ck_assert_str_eq(ask(leader, scan), empty);
    cluster_transfer(cluster, leader);
    RUN_UNTIL(leader_of("a") != leader && leader_of("a") != 0)
    ck_assert_str_eq(ask(leader, "EXISTS a"), ":0\r\n");
    finish();
}

START_TEST(a_key_that_a_scan_saw_expire_stays_gone)
{
    expiry_is_final("DBSIZE", ":0\r\n");
    expiry_is_final("KEYS *", "*0\r\n");
}
END_TEST

START_TEST(a_scan_ends_while_keys_keep_expiring)
{
    start((struct cluster_options){.nodes = 3});
    uint64_t first_ms = env_wall_ms(cluster_worker(cluster, 1)->env) + 5000, first_ns = sim_now_ns(sim) + KV_SECONDS(5);
    for (unsigned i = 0; i < 500; i++) {
        char command[64];
        snprintf(command, sizeof command, "SET {a}%u v PXAT %llu", i, (unsigned long long)first_ms + i);
        ask(1, command);
    }
    sim_run_until(sim, first_ns + KV_MS(100));
    long live = strtol(ask(1, "DBSIZE") + 1, NULL, 10);
    ck_assert_int_le(live, 400);
    ck_assert_int_gt(live, 350);
    finish();
}
END_TEST

UNIT_MAIN("scan expiry", a_key_that_a_scan_saw_expire_stays_gone, a_scan_ends_while_keys_keep_expiring)
