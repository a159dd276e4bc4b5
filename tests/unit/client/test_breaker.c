#include "client/router.h"
#include "tests/unit/unit.h"

static const uint64_t start_ns = KV_SECONDS(100), later_ns = KV_SECONDS(101);

static void record(struct kv_breaker *b, int count, bool failed, uint64_t now_ns)
{
    for (int i = 0; i < count; i++) {
        kv_breaker_sent(b, now_ns);
        kv_breaker_record(b, failed, now_ns);
    }
}

START_TEST(it_opens_at_half_of_the_window_and_forgets_what_is_older)
{
    struct kv_breaker b = {0};
    for (int round = 0; round < 5; round++) {
        record(&b, 49, true, start_ns);
        record(&b, 51, false, start_ns);
        ck_assert_int_eq(kv_breaker_state(&b, start_ns), KV_BREAKER_CLOSED);
        ck_assert_uint_eq(b.failures, 49);
    }
    record(&b, 50, true, start_ns);
    ck_assert_int_eq(kv_breaker_state(&b, start_ns), KV_BREAKER_OPEN);
    record(&b, 100, false, start_ns);
    ck_assert_uint_eq(kv_breaker_blocks_until(&b, start_ns), later_ns);
}
END_TEST

START_TEST(ten_probes_decide)
{
    struct kv_breaker b = {0};
    record(&b, 50, true, start_ns);
    struct kv_breaker other = b;
    record(&b, 4, true, later_ns);
    record(&b, 5, false, later_ns);
    ck_assert_int_eq(kv_breaker_state(&b, later_ns), KV_BREAKER_HALF_OPEN);
    record(&b, 1, false, later_ns);
    ck_assert_int_eq(kv_breaker_state(&b, later_ns), KV_BREAKER_CLOSED);
    ck_assert_uint_eq(b.failures, 0);
    record(&other, 5, true, later_ns);
    ck_assert_int_eq(kv_breaker_state(&other, later_ns), KV_BREAKER_OPEN);
    ck_assert_uint_eq(other.trips, 2);
}
END_TEST

START_TEST(probes_that_never_report_are_replaced)
{
    struct kv_breaker b = {0};
    record(&b, 50, true, start_ns);
    for (uint64_t now_ns = later_ns; now_ns < later_ns + KV_SECONDS(3); now_ns += KV_SECONDS(1)) {
        int passed = 0;
        for (; passed < 100 && kv_breaker_blocks_until(&b, now_ns) <= now_ns; passed++) kv_breaker_sent(&b, now_ns);
        ck_assert_int_eq(passed, KV_BREAKER_PROBES);
    }
}
END_TEST

START_TEST(routes_avoid_an_open_node_and_fail_fast_only_on_request)
{
    struct env_addr nodes[] = {{"127.0.0.1", 1}, {"127.0.0.1", 2}};
    struct router *r = router_create(&(struct router_options){.seeds = nodes, .seed_count = 2});
    struct route_attempt attempt = {.deadline_ns = KV_SECONDS(200)};
    for (int i = 0; i < 50; i++) router_breaker_record(r, &nodes[0], true, start_ns);
    router_learn_success(r, &nodes[0]); /* a node that fails every other call is never in backoff for long */
    for (int i = 0; i < 10; i++) ck_assert_uint_eq(router_next(r, &attempt, start_ns).to.port, 2);
    for (int i = 0; i < 50; i++) router_breaker_record(r, &nodes[1], true, start_ns);
    ck_assert_int_eq(router_next(r, &attempt, start_ns).action, ROUTE_SEND);

    router_set_fail_fast(r, true);
    struct route route = router_next(r, &attempt, start_ns);
    ck_assert(route.action == ROUTE_GIVE_UP && route.is_open_circuit && route.delay_ns == KV_SECONDS(1));
    ck_assert_int_eq(router_next(r, &attempt, later_ns).action, ROUTE_SEND);
    router_destroy(r);
}
END_TEST

UNIT_MAIN("breaker", it_opens_at_half_of_the_window_and_forgets_what_is_older, ten_probes_decide,
          probes_that_never_report_are_replaced, routes_avoid_an_open_node_and_fail_fast_only_on_request)
