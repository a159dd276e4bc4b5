/* The reply of a write reaches its client although the leader's answer is lost, whatever its size. */
#include "tests/unit/sim/transactions.h"

constexpr size_t ELEMENT_BYTES = 1000000;

static void push_elements(uint32_t count)
{
    static char element[ELEMENT_BYTES];
    for (uint32_t i = 0; i < count; i++) {
        memset(element, 'a' + (int)i, sizeof element);
        ask_args(1, KV_OP_RPUSH, (struct kv_slice[]){kv_str("jobs"), kv_slice(element, sizeof element)}, 2);
    }
}

static void assert_elements(const struct answer *a, uint32_t count)
{
    struct kv_slice reply = kv_buf_slice(&a->text);
    struct resp_value v;
    ck_assert_msg(a->err == KV_OK && resp_next(&reply, SIZE_MAX, &v) == KV_OK, "%.100s", a->text.data);
    for (uint32_t i = 0; i < count; i++) {
        ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &v), KV_OK);
        ck_assert(v.text.size == ELEMENT_BYTES && v.text.data[ELEMENT_BYTES - 1] == 'a' + i);
    }
}

static bool is_measured;

static void measured(struct store_scan *, enum kv_err err)
{
    is_measured = err == KV_OK;
}

static uint64_t record_bytes(uint32_t node)
{
    struct store_scan scan = {.done = measured, .class = STORE_DEDUP, .only_measures = true};
    is_measured = false;
    store_scan(cluster_worker(cluster, node)->store, &scan);
    RUN_UNTIL(is_measured)
    store_scan_free(&scan);
    return scan.bytes;
}

START_TEST(a_forwarded_write_gets_its_reply_after_the_link_breaks)
{
    static const char *const pops[] = {"LPOP jobs 3", "EVAL return(redis.call('lpop',KEYS[1],3)) 1 jobs"};
    struct answer pop = {};
    start_partitioned();
    push_elements(4);
    uint32_t leader = leader_of("jobs"), origin = 1 + leader % 3;
    struct sim_host *from = cluster_host(cluster, leader), *to = cluster_host(cluster, origin);
    ask(origin, "EVAL return(redis.call('lpop',KEYS[1],3)) 1 jnone"); /* The leader learns the script. */
    sim_link_block(sim, from, to);
    send_line(origin, pops[_i], &pop);
    RUN_UNTIL(strcmp(ask(leader, "LLEN jobs"), ":1\r\n") == 0)
    sim_cut_connections(sim, from, to);
    sim_link_open(sim, from, to);
    wait_for(&pop);
    assert_elements(&pop, 3);
    ck_assert_str_eq(ask(leader, "LLEN jobs"), ":1\r\n");
    kv_buf_free(&pop.text);
    finish();
}
END_TEST

/* Its origin needs no record, so it runs the script itself. A client that may resend gets a refusal instead. */
START_TEST(a_reply_that_no_record_can_hold_is_never_at_risk)
{
    static const char *const pop = "EVAL return(redis.call('lpop',KEYS[1],14)) 1 jobs";
    start_partitioned();
    push_elements(15);
    uint32_t origin = 1 + leader_of("jobs") % 3;
    defaults.sequence = 7;
    ck_assert_ptr_nonnull(strstr(ask(origin, pop), "writes and returns more than 15 MiB (applied: no)"));
    defaults.sequence = 0;
    ask(origin, pop);
    assert_elements(&last, 14);
    ck_assert_str_eq(ask(origin, "LLEN jobs"), ":1\r\n");
    finish();
}
END_TEST

START_TEST(a_reply_that_its_origin_has_is_not_checkpointed)
{
    start_partitioned();
    push_elements(12);
    uint32_t leader = leader_of("jobs"), origin = 1 + leader % 3;
    ask(origin, "SET j 1"); /* The origin begins to announce its floor. */
    run_ms(1000);
    ask(origin, "LPOP jobs 12");
    run_ms(1000);
    store_checkpoint(cluster_worker(cluster, leader)->store, nullptr);
    ask(leader, "SET j 2");
    run_ms(1000);
    ck_assert_uint_lt(record_bytes(leader), ELEMENT_BYTES / 10);
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("kept replies");
    TCase *tc = tcase_create("kept replies");
    tcase_set_timeout(tc, 120);
    share_start(tc, partitioned_options);
    tcase_add_loop_test(tc, a_forwarded_write_gets_its_reply_after_the_link_breaks, 0, 2);
    tcase_add_test(tc, a_reply_that_no_record_can_hold_is_never_at_risk);
    tcase_add_test(tc, a_reply_that_its_origin_has_is_not_checkpointed);
    suite_add_tcase(s, tc);
    return unit_finish(s);
}
