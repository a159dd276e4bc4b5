#include "tests/unit/sim/transactions.h"

static bool is_frozen(uint32_t node)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, node), i)) != NULL; i++)
        if (map_descriptor(p)->frozen_merge != 0) return true;
    return false;
}

/* The follower dies before it has confirmed the freeze, so the merge cannot go on. */
START_TEST(a_follower_that_dies_in_a_merge_costs_no_client_an_error)
{
    struct answer merge = {0};
    start_partitioned(1);
    uint32_t driver = leader_of("h"), victim = 1;
    while (victim == driver || victim == leader_of("a")) victim++;
    defaults.deadline_ms = 10000; /* a job waits longer than a client */
    send_reshape(driver, KV_OP_KVMERGE, "h", &merge);
    defaults.deadline_ms = 0;
    RUN_UNTIL(is_frozen(driver))
    cluster_crash(cluster, victim, (enum sim_death)_i);
    ck_assert_str_eq(ask(driver, "SET i 1"), "+OK\r\n");
    const char *why = wait_for(&merge);
    ck_assert_msg(merge.err == KV_UNAVAILABLE && strstr(why, "is down") != NULL, "%s: %s", kv_err_name(merge.err), why);
    kv_buf_free(&merge.text);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("merge");
    TCase *tc = tcase_create("merge");
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, NULL, finish);
    tcase_add_loop_test(tc, a_follower_that_dies_in_a_merge_costs_no_client_an_error, SIM_KILL, SIM_POWER + 1);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
