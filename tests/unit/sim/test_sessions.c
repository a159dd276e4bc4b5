/* The records of forwarded writes: dropped once nobody can ask for them, and kept while somebody can. */
#include "tests/unit/sim/batch/scripts.h"

enum { WRITES = 200 };

static uint32_t leader, gateway, third;
static struct answer sent;

static void begin(void)
{
    start((struct cluster_options){.nodes = 3, .partitions = 1, .tune = keep_placement});
    teach(INCR);
    leader = leader_of("n");
    gateway = 1 + leader % 3;
    third = 1 + gateway % 3;
    ck_assert_str_eq(ask(gateway, "SET n 0"), "+OK\r\n");
    run_ms(500); /* the session is announced */
}

static void send_increment(bool is_script)
{
    if (is_script) send_script(gateway, KV_OP_EVAL, INCR, "n", &sent);
    else send_args(gateway, KV_OP_INCR, (struct kv_slice[]){kv_str("n")}, 1, &sent);
}

static bool is_scanned;
static void scanned(struct store_scan *s, enum kv_err err)
{
    (void)s;
    ck_assert_int_eq(err, KV_OK);
    is_scanned = true;
}

static uint32_t records_on(uint32_t node)
{
    struct store_scan s = {.done = scanned, .class = STORE_DEDUP, .rows_max = 10 * WRITES, .bytes_max = 1 << 20};
    is_scanned = false;
    store_scan(cluster_worker(cluster, node)->store, &s);
    RUN_UNTIL(is_scanned)
    uint32_t count = s.row_count;
    store_scan_free(&s);
    return count;
}

START_TEST(answered_writes_leave_no_record)
{
    begin();
    uint32_t before[] = {0, records_on(1), records_on(2), records_on(3)};
    for (int i = 1; i <= WRITES; i++) {
        send_increment(_i == 1);
        ck_assert_int_eq(number_of(&sent), i);
    }
    run_ms(500);
    for (uint32_t node = 1; node <= 3; node++) ck_assert_uint_eq(records_on(node), before[node]);
}
END_TEST

START_TEST(long_replies_leave_no_record)
{
    begin();
    ck_assert_str_eq(ask(gateway, "SETRANGE n 2000 x"), ":2001\r\n");
    run_ms(500);
    uint32_t before[] = {0, records_on(1), records_on(2), records_on(3)};
    (void)ask(gateway, "GETDEL n");
    ck_assert_uint_gt(last.text.size, 2001);
    run_ms(500);
    for (uint32_t node = 1; node <= 3; node++) ck_assert_uint_eq(records_on(node), before[node]);
}
END_TEST

/* The second number differs from the first only where a session's pieces have theirs. */
START_TEST(a_callers_own_number_is_no_piece_of_another_reply)
{
    begin();
    ck_assert_str_eq(ask(gateway, "SETRANGE n 2000 x"), ":2001\r\n");
    memset(defaults.client, 'c', sizeof defaults.client);
    defaults.sequence = 1;
    (void)ask(gateway, "GETDEL n");
    defaults.sequence += UINT64_C(1) << 48;
    ck_assert_str_eq(ask(gateway, "INCR n"), ":1\r\n");
    defaults.sequence = 1;
    (void)ask(gateway, "GETDEL n");
    ck_assert_uint_gt(last.text.size, 2001);
    defaults.sequence = 0;
}
END_TEST

static void checkpointed(struct store_wait *w, enum kv_err err)
{
    (void)w;
    ck_assert_int_eq(err, KV_OK);
    is_scanned = true;
}

static void restart_from_checkpoint(uint32_t node)
{
    struct store_wait wait = {.done = checkpointed};
    is_scanned = false;
    store_checkpoint(cluster_worker(cluster, node)->store, &wait);
    RUN_UNTIL(is_scanned)
    cluster_crash(cluster, node, SIM_KILL);
    ck_assert(cluster_start(cluster, node));
}

/* The third replica applies both sendings long after the answer. The leader may have lost its memory in between. */
START_TEST(a_write_whose_reply_is_lost_runs_once_everywhere)
{
    begin();
    struct sim_host *from = cluster_host(cluster, leader), *to = cluster_host(cluster, gateway);
    sim_link_block(sim, from, to);
    send_increment(_i % 2 == 1);
    RUN_UNTIL(strcmp(ask(leader, "GET n"), "$1\r\n1\r\n") == 0)
    if (_i >= 2) restart_from_checkpoint(leader);
    else sim_link_block(sim, from, cluster_host(cluster, third));
    sim_cut_connections(sim, from, to);
    sim_link_open(sim, from, to);
    ck_assert_int_eq(number_of(&sent), 1);
    run_ms(200);
    sim_link_open(sim, from, cluster_host(cluster, third));
    ck_assert_str_eq(ask(leader, "GET n"), "$1\r\n1\r\n");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("sessions");
    TCase *tc = tcase_create("sessions");
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, NULL, finish_alike);
    tcase_add_loop_test(tc, answered_writes_leave_no_record, 0, 2);
    tcase_add_test(tc, long_replies_leave_no_record);
    tcase_add_test(tc, a_callers_own_number_is_no_piece_of_another_reply);
    tcase_add_loop_test(tc, a_write_whose_reply_is_lost_runs_once_everywhere, 0, 4);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
