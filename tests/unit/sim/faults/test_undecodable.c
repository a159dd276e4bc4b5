/* R7: a committed entry that does not decode is never skipped. Its node stops before it, and the others go on. */
#include "tests/unit/sim/faults/text.h"

enum { LEADER = 1, FOLLOWER = 2, CLIENT = 3 };

static void hang_others(uint32_t node, bool hangs)
{
    for (uint32_t other = 1; other <= 3; other++)
        if (other != node) disk_sim_hang(cluster_disk(cluster, other), hangs, false);
}

START_TEST(an_undecodable_entry_stops_its_node)
{
    uint32_t node = (uint32_t)_i, count = 0;
    struct answer a = {0};
    struct log_entry e;
    start_partitioned();
    lead_at(LEADER, "a");
    settle();
    struct group *g = replica_of(node, "a");
    uint64_t applied = g->applied;
    hang_others(node, true);
    send_text(LEADER, "INCR a", 0, &a);
    run_for(KV_MS(10));
    ck_assert_int_eq(log_cached(store_log(g->w->store), g->id, applied + 1, 1, SIZE_MAX, &e, &count), KV_OK);
    memset((void *)(uintptr_t)e.bytes.data, 0xff, e.bytes.size); /* in the cache; the disk has it already */
    hang_others(node, false);
    RUN_UNTIL(g->w->poisoned)
    ck_assert_uint_eq(g->applied, applied);
    wait_for(&a);
    ck_assert_int_eq(a.applied, node == LEADER ? KV_APPLIED_MAYBE : KV_APPLIED_YES);
    RUN_UNTIL(cluster_reap(cluster) == 1)
    ck_assert(cluster_start(cluster, node));
    settle();
    ck_assert_str_eq(ask_text(CLIENT, "GET a", 0), "$1\r\n1\r\n");
    kv_buf_free(&a.text);
    finish_with_same_rows();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("undecodable");
    TCase *c = tcase_create("undecodable");
    tcase_add_loop_test(c, an_undecodable_entry_stops_its_node, LEADER, FOLLOWER + 1);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
